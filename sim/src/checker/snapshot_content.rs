//! SnapshotContent: a metadata snapshot, whether written or fetched, holds the state and the voters of the committed log at its
//! offset. A node that loads a snapshot wrongly shows it in the next one that it writes.

use std::collections::BTreeMap;

use seedlog_core::{
    batch::{BatchIter, Records},
    controller::{image::MetadataImage, records::Record},
};

use super::{Check, Checker, Seen, Verdict};
use crate::{
    disk::Disk,
    model::{METADATA_DIRECTORY, ReferenceModel, Voters, metadata_records, voters_in},
};

const NAME: &str = "SnapshotContent";

#[derive(Debug, Default)]
pub(super) struct SnapshotContent {
    /// The committed records, each with the end of its batch.
    log: Vec<(i64, Record)>,
    end: i64,
    /// The state after the first `replayed` of them.
    image: MetadataImage,
    replayed: usize,
    checked: BTreeMap<usize, i64>,
}

impl Checker for SnapshotContent {
    fn name(&self) -> &'static str {
        NAME
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, disk } = *seen else {
            return;
        };
        if model.is_quorum_exempt(node) {
            return;
        }
        if probe.committed_metadata > self.end {
            self.log
                .extend(metadata_records(disk, self.end, probe.committed_metadata));
            self.end = probe.committed_metadata;
        }
        if let Some(end) = probe.quorum.snapshot
            && self.checked.insert(node, end) != Some(end)
        {
            let result = self.check(model, disk, end);
            verdict.check(result.map_err(|it| it.within(format_args!("broker {}", node + 1))));
        }
    }
}

impl SnapshotContent {
    fn check(&mut self, model: &ReferenceModel, disk: &Disk, end: i64) -> Check {
        let (image, voters) = read_snapshot(disk, end).unzip();
        ensure!(
            image.map(|it| it.state_hash()) == Some(self.hash_at(end)),
            NAME: "a metadata snapshot holds the state of the committed log",
            "the snapshot at offset {end} differs"
        );

        // Until the log has a voter set, the configured voters count.
        let (voters, committed) = (voters.flatten(), model.voter_sets(end).next());
        ensure!(
            committed.is_none() || voters.as_ref() == committed,
            NAME: "a metadata snapshot holds the committed voters",
            "the snapshot at offset {end} has {voters:?} instead of {committed:?}"
        );
        Ok(())
    }

    fn hash_at(&mut self, end: i64) -> u64 {
        let count = self.log.partition_point(|(at, _)| *at <= end);
        if count < self.replayed {
            (self.image, self.replayed) = (MetadataImage::new(), 0);
        }
        for (_, record) in &self.log[self.replayed..count] {
            // A record that does not fit stops the brokers, which other checkers report.
            let _ = self.image.replay(record);
        }
        self.replayed = count;
        self.image.state_hash()
    }
}

fn read_snapshot(disk: &Disk, end: i64) -> Option<(MetadataImage, Option<Voters>)> {
    let prefix = format!("{METADATA_DIRECTORY}/{end:020}-");
    let (_, file) = disk
        .files()
        .into_iter()
        .find(|(path, _)| path.contains(&prefix) && path.ends_with(".checkpoint"))?;
    let (content, _) = disk.content(file)?;
    let (mut image, mut voters) = (MetadataImage::new(), None);
    for batch in BatchIter::new(content, 0) {
        let batch = batch.ok()?;
        if batch.header().attributes().is_control() {
            voters = voters_in(batch.bytes()).or(voters);
            continue;
        }
        for record in Records::open(batch.bytes(), content.len()).ok()?.iter() {
            let _ = image
                .replay(&Record::decode(record.ok()?.value?).ok()?)
                .ok()?;
        }
    }
    Some((image, voters))
}
