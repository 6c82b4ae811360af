//! Compares the quorum's replica and the metadata image with those that a restart would load.

use bytes::Bytes;

use super::Cluster;
use crate::{
    controller::{image::MetadataImage, records::Record},
    raft::StoredLog,
    replay_check::{Comparison, Perform},
    time::Now,
};

impl Cluster {
    pub(crate) fn compare_with_replay(
        &self,
        now: Now,
        perform: &mut Perform<'_>,
    ) -> Option<Comparison> {
        let uncommitted = StoredLog::records_from(&self.raft, self.controller.committed_end())?;
        let result = StoredLog::read(now, perform).and_then(|stored| {
            stored.compare(&self.raft)?;
            let memory = extended(self.image().clone(), &uncommitted)?;
            let replayed = extended(MetadataImage::new(), &stored.records)?;
            if memory.state_hash() != replayed.state_hash() {
                return Err(format!("the image at offset {} differs", stored.last.end));
            }
            Ok(())
        });
        Some(Comparison {
            machine: "metadata",
            difference: result.err(),
        })
    }
}

fn extended(mut image: MetadataImage, records: &[Bytes]) -> Result<MetadataImage, String> {
    for bytes in records {
        let record = Record::decode(bytes).map_err(|error| error.to_string())?;
        let _ = image.replay(&record).map_err(|error| error.to_string())?;
    }
    Ok(image)
}
