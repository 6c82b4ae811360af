//! Uploads what a restore needs besides the records: the metadata without its secrets, the offsets of groups, and the schemas.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::{
    cluster::remote_logs,
    config::broker_key,
    controller::{
        decide::OFFSETS_TOPIC,
        image::{MetadataImage, ResourceKind},
        records::Record,
    },
    deletion::TAKEOVER,
    ids::Offset,
    registry,
    remote::{StoreError, StoreOp, StoreResult, format::encode_fields},
    replica_manager::Env,
    replication::Partitions,
};

/// The state that this broker's coordinators have loaded.
#[derive(Clone, Copy)]
pub(crate) struct CoordinatorState<'a> {
    /// Returns the keys and values of the committed offsets in a partition of `__consumer_offsets`.
    pub(crate) offsets: &'a dyn Fn(i32) -> Option<Vec<Bytes>>,
    /// With the offset after its last change.
    pub(crate) schemas: Option<(&'a registry::Store, Offset)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Series {
    Metadata,
    Groups(i32),
    Schemas,
}

/// A key holds the position of the source log, so it sorts after earlier backups, and an unchanged log is not uploaded again.
#[derive(Debug, Default)]
pub(super) struct Backups {
    due: VecDeque<Series>,
    uploading: Option<(u64, Series, String)>,
    uploaded: BTreeMap<Series, String>,
    /// The metadata's end at its last backup, not counting claims, which no backup has.
    metadata_end: Option<u64>,
    /// One backup per tick is read back, so that a lost one is uploaded again.
    checks: usize,
    checking: Option<(u64, Series)>,
    is_check_due: bool,
}

impl Backups {
    pub(super) fn tick(&mut self, has_metadata: bool, partitions: &Partitions) {
        self.is_check_due = true;
        if self.due.is_empty() {
            self.due.extend(has_metadata.then_some(Series::Metadata));
            self.due
                .extend(partitions.slot(registry::TOPIC, 0).map(|_| Series::Schemas));
            self.due.extend(
                partitions
                    .of_topic(OFFSETS_TOPIC)
                    .map(|(_, it)| Series::Groups(it.name().partition)),
            );
        }
    }

    pub(super) fn run(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
        state: CoordinatorState<'_>,
    ) {
        if std::mem::take(&mut self.is_check_due) && self.checking.is_none() {
            self.checks = (self.checks + 1)
                .checked_rem(self.uploaded.len())
                .unwrap_or(0);
            let next = self.uploaded.iter().nth(self.checks);
            self.checking = next
                .map(|(series, key)| (partitions.store().read_back(key.clone(), 0..1), *series));
        }
        while self.uploading.is_none()
            && let Some(series) = self.due.pop_front()
        {
            if series == Series::Metadata && !self.has_new_metadata(env) {
                continue;
            }
            let Some(key) = key(env, partitions, state, series)
                .filter(|it| self.uploaded.get(&series) != Some(it))
            else {
                continue;
            };
            let fields = match series {
                Series::Metadata => Some(metadata(env.cluster().image())),
                Series::Groups(index) => (state.offsets)(index),
                Series::Schemas => state.schemas.map(|(it, _)| it.export()),
            };
            let Some(mut fields) = fields else { continue };
            fields.push(Bytes::copy_from_slice(
                &env.io.now.wall.as_millis().to_be_bytes(),
            ));
            let id = partitions.store().submit(StoreOp::Put {
                key: key.clone(),
                parts: vec![encode_fields(&fields)],
            });
            self.uploading = Some((id, series, key));
        }
    }

    fn has_new_metadata(&mut self, env: &Env<'_>) -> bool {
        let end = remote_logs::committed_end(env.cluster()).unsigned_abs();
        let end = end.wrapping_sub(env.cluster().image().remote.claim().sequence);
        if self.metadata_end.replace(end) != Some(end) {
            self.uploaded.remove(&Series::Metadata);
        }
        !self.uploaded.contains_key(&Series::Metadata)
    }

    /// Returns the prefix under which earlier backups are now garbage.
    pub(super) fn on_result(&mut self, id: u64, result: &StoreResult) -> Option<String> {
        if let Some((_, series)) = self.checking.take_if(|it| it.0 == id)
            && matches!(result.as_deref(), Ok([]) | Err(StoreError::Missing))
        {
            self.uploaded.remove(&series);
        }
        let (_, series, key) = self
            .uploading
            .take_if(|it| it.0 == id)
            .filter(|_| result.is_ok())?;
        let prefix = key[..=key.rfind('/')?].to_owned();
        self.uploaded.insert(series, key);
        Some(prefix)
    }
}

fn key(
    env: &Env<'_>,
    partitions: &mut Partitions,
    state: CoordinatorState<'_>,
    series: Series,
) -> Option<String> {
    let prefix = partitions.store().keys()?.backups();
    Some(match series {
        Series::Metadata => format!(
            "{prefix}metadata/{:020}.backup",
            remote_logs::committed_end(env.cluster())
        ),
        Series::Groups(index) => {
            let partition = partitions
                .get(partitions.slot(OFFSETS_TOPIC, index)?)
                .filter(|it| it.log().end() > 0)?;
            format!(
                "{prefix}groups-{index}/{:010}-{:020}.backup",
                partition.leader_epoch()?.0,
                partition.log().end()
            )
        }
        Series::Schemas => {
            let partition = partitions.get(partitions.slot(registry::TOPIC, 0)?)?;
            // An id that is not committed may yet go to another schema.
            let (_, end) = state
                .schemas
                .filter(|(_, end)| *end <= partition.high_watermark())?;
            format!(
                "{prefix}schemas/{:010}-{end:020}.backup",
                partition.leader_epoch()?.0
            )
        }
    })
}

fn metadata(image: &MetadataImage) -> Vec<Bytes> {
    let mut fields = Vec::new();
    image.for_each_but_segments(&mut |record| {
        let is_included = match &record {
            Record::Config(it) if it.resource_type != ResourceKind::Topic.code() => {
                it.resource_name.is_empty()
                    && it.name != TAKEOVER
                    && broker_key(&it.name).is_some_and(|key| !key.kind().is_sensitive())
            }
            Record::Config(_)
            | Record::FeatureLevel(_)
            | Record::ClusterId(_)
            | Record::Topic(_)
            | Record::Partition(_)
            | Record::RemoteLog(_)
            | Record::ProducerIds(_)
            | Record::GroupConfig(_)
            | Record::Acl(_)
            | Record::ClientQuota(_) => true,
            _ => false,
        };
        if is_included {
            fields.push(record.encode().expect("the record was committed").into());
        }
    });
    fields
}
