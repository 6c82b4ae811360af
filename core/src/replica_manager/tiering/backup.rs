//! Uploads what a restore needs besides the records: the metadata without its secrets, the manifests, the offsets of groups, and the schemas.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::retained::Retained;
use crate::{
    cluster::Cluster,
    config::{broker_key, tiering::is_set, topic_keys},
    controller::{
        Capability,
        decide::OFFSETS_TOPIC,
        image::{Manifest, MetadataImage, ResourceKind},
        records::{BrokerDefaultsV1, Record},
    },
    deletion::{TAKEOVER, retention_defaults},
    ids::{Offset, TopicIdPartition},
    planted::Planted,
    registry,
    remote::{
        StoreError, StoreOp, StoreResult,
        format::encode_fields,
        keys::{Keys, ObjectName},
    },
    replica_manager::Env,
    replication::Partitions,
};

/// Brokers other than the housekeeper back the metadata up once in this many ticks, in case that one cannot.
const SPARE_TICKS: u64 = 10;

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
    Manifest(TopicIdPartition),
}

/// A key holds the position of the source log, so it sorts after earlier backups, and an unchanged log is not uploaded again.
#[derive(Debug, Default)]
pub(super) struct Backups {
    due: VecDeque<Series>,
    uploading: Option<PendingUpload>,
    uploaded: BTreeMap<Series, String>,
    /// The metadata's end at its last backup, not counting claims, which no backup has.
    metadata_end: Option<u64>,
    /// One backup per tick is read back, so that a lost one is uploaded again.
    checks: usize,
    checking: Option<PendingCheck>,
    is_check_due: bool,
    ticks: u64,
    /// The tiered partitions in this broker's last metadata backup, and in the one that it is uploading.
    covered: [BTreeSet<TopicIdPartition>; 2],
    /// An upload has asked for a metadata backup since the last tick.
    is_demanded: bool,
    /// The generation, the start and the last base of the manifests of the partitions that this broker leads.
    manifests: BTreeMap<TopicIdPartition, (u32, Offset, Option<Offset>)>,
    /// Those that are uploaded now, and after the next tick.
    changed: [BTreeSet<TopicIdPartition>; 2],
    retained: Retained,
    /// Where the remote log starts in the manifest that is being uploaded.
    next_start: Offset,
}

/// The store request that writes a backup.
#[derive(Debug)]
struct PendingUpload {
    id: u64,
    series: Series,
    key: String,
}

/// The store request that checks whether a backup still exists.
#[derive(Debug)]
struct PendingCheck {
    id: u64,
    series: Series,
}

fn first_base(manifest: &Manifest) -> Offset {
    let first = manifest.segments().next();
    first
        .map_or(Offset::MAX, |it| it.base)
        .min(manifest.start())
}

impl Backups {
    pub(super) fn tick(&mut self, is_housekeeper: bool, partitions: &Partitions) {
        (self.is_check_due, self.is_demanded, self.ticks) = (true, false, self.ticks + 1);
        self.retained.tick();
        if self.changed[0].is_empty() {
            self.changed.swap(0, 1);
        }
        let has_metadata = is_housekeeper || self.ticks.is_multiple_of(SPARE_TICKS);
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

    /// Returns whether a restore would know a partition, and otherwise sees to that. Its records stay on disk until then.
    pub(super) fn covers(&mut self, partition: TopicIdPartition) -> bool {
        let is_covered = self.covered[0].contains(&partition);
        if !is_covered && !std::mem::replace(&mut self.is_demanded, true) {
            self.metadata_end = None;
            self.due.push_front(Series::Metadata);
        }
        is_covered
    }

    /// A restore finds the extensions of the last segment in a listing, so they need no backup.
    pub(super) fn on_manifest(&mut self, partition: TopicIdPartition, manifest: &Manifest) {
        let state = (
            manifest.generation(),
            manifest.start(),
            manifest.last().map(|it| it.base),
        );
        let before = self.manifests.insert(partition, state).unwrap_or_default();
        if before.0 != state.0 {
            // A backup from the time without tiering may be the latest.
            self.covered.iter_mut().for_each(|it| {
                it.remove(&partition);
            });
        }
        if before != state {
            self.changed[1].insert(partition);
        }
    }

    /// Returns whether an object is [`Retained`], and then plans the next backup of its manifest.
    pub(super) fn defers_deletion(&mut self, image: &MetadataImage, name: ObjectName) -> bool {
        let from = self.retained.start(name.partition);
        let is_deferred = image.supports(Capability::ManifestBackups)
            && image.remote.get(name.partition).is_some_and(|it| {
                it.generation() == name.generation && (from..first_base(it)).contains(&name.base)
            });
        self.changed[1].extend(is_deferred.then_some(name.partition));
        is_deferred
    }

    pub(super) fn forget(&mut self, partition: TopicIdPartition) {
        self.manifests.remove(&partition);
        self.uploaded.remove(&Series::Manifest(partition));
    }

    fn retry(&mut self, series: Series) {
        self.uploaded.remove(&series);
        if let Series::Manifest(partition) = series {
            self.changed[1].insert(partition);
        }
    }

    pub(super) fn run(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
        state: CoordinatorState<'_>,
    ) {
        // Each check reads back the latest backup of one series, in turn.
        if std::mem::take(&mut self.is_check_due) && self.checking.is_none() {
            self.checks = (self.checks + 1)
                .checked_rem(self.uploaded.len())
                .unwrap_or(0);
            let next = self.uploaded.iter().nth(self.checks);
            self.checking = next.map(|(series, key)| PendingCheck {
                id: partitions.store().read_back(key.clone(), 0..1),
                series: *series,
            });
        }

        // One backup runs at a time. A series whose key is unchanged has nothing new.
        while self.uploading.is_none()
            && let Some(series) = self
                .due
                .pop_front()
                .or_else(|| self.changed[0].pop_first().map(Series::Manifest))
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
                Series::Metadata => Some(metadata(env.cluster(), &mut self.covered[1])),
                Series::Manifest(partition) => manifest(env.cluster().image(), partition),
                Series::Groups(index) => (state.offsets)(index),
                Series::Schemas => state.schemas.map(|(it, _)| it.export()),
            };
            let Some(mut fields) = fields else { continue };

            let remote = &env.cluster().image().remote;
            match series {
                Series::Manifest(key) => {
                    self.next_start = first_base(remote.get(key).expect("its records were read"));
                }
                Series::Metadata => self.retained.prune(|key| remote.get(key).is_some()),
                Series::Groups(_) | Series::Schemas => {}
            }

            fields.push(Bytes::copy_from_slice(
                &env.io.now.wall.as_millis().to_be_bytes(),
            ));
            let id = partitions.store().submit(StoreOp::Put {
                key: key.clone(),
                parts: vec![encode_fields(&fields)],
            });
            self.uploading = Some(PendingUpload { id, series, key });
        }
    }

    fn has_new_metadata(&mut self, env: &Env<'_>) -> bool {
        let end = env.cluster().committed_end().unsigned_abs();
        let end = end.wrapping_sub(env.cluster().image().remote.claim().sequence);
        if self.metadata_end.replace(end) != Some(end) {
            self.uploaded.remove(&Series::Metadata);
        }
        !self.uploaded.contains_key(&Series::Metadata)
    }

    /// Returns the prefixes to sweep.
    pub(super) fn on_result(
        &mut self,
        env: &Env<'_>,
        keys: &Keys,
        id: u64,
        result: &StoreResult,
    ) -> Vec<String> {
        if let Some(PendingCheck { series, .. }) = self.checking.take_if(|check| check.id == id)
            && matches!(result.as_deref(), Ok([]) | Err(StoreError::Missing))
        {
            self.retry(series);
        }
        let Some(PendingUpload { series, key, .. }) =
            self.uploading.take_if(|upload| upload.id == id)
        else {
            return Vec::new();
        };
        if result.is_err() {
            self.retry(series);
            if let Series::Manifest(partition) = series
                && !env.io.planted.has(Planted::DELETION_NEEDS_PUT)
                && self.retained.on_failure(env.io.now.instant, partition)
            {
                return vec![keys.partition(partition)];
            }
            return Vec::new();
        }
        let mut prefixes = Vec::from_iter(key.rfind('/').map(|at| key[..=at].to_owned()));
        match series {
            Series::Metadata => self.covered.swap(0, 1),
            Series::Manifest(partition) => {
                self.retained.on_backup(partition, self.next_start);
                prefixes.push(keys.partition(partition));
            }
            Series::Groups(_) | Series::Schemas => {}
        }
        if !matches!(series, Series::Manifest(it) if !self.manifests.contains_key(&it)) {
            self.uploaded.insert(series, key);
        }
        prefixes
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
            env.cluster().committed_end()
        ),
        Series::Manifest(partition) => format!(
            "{}{:020}.backup",
            partitions.store().keys()?.manifest_backups(partition),
            env.cluster().committed_end()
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

fn manifest(image: &MetadataImage, partition: TopicIdPartition) -> Option<Vec<Bytes>> {
    let mut fields = Vec::new();
    image.for_each_of_manifest(partition, &mut |it| {
        fields.push(it.encode().expect("the record was committed").into())
    })?;
    Some(fields)
}

fn metadata(cluster: &Cluster, tiered: &mut BTreeSet<TopicIdPartition>) -> Vec<Bytes> {
    let (image, mut fields) = (cluster.image(), Vec::new());
    tiered.clear();

    image.for_each_but_segments(&mut |mut record| {
        if let Record::RemoteLog(log) = &mut record {
            let partition = TopicIdPartition::new(log.topic_id, log.partition_id);
            let configs = image
                .topic_by_id(log.topic_id)
                .map(|it| image.topic_configs(it.name().as_str()));
            tiered.extend(
                configs
                    .filter(|it| is_set(it, topic_keys::REMOTE_STORAGE_ENABLE.name()))
                    .map(|_| partition),
            );
            // A restore then knows the committed end, even if its objects are lost.
            log.segment = image
                .remote
                .get(partition)
                .filter(|_| image.supports(Capability::ManifestBackups))
                .and_then(|it| it.last());
        }

        // The store gets no secret and nothing that belongs to one broker.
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
            | Record::ClientQuota(_)
            | Record::RateQuota(_) => true,
            _ => false,
        };
        if is_included {
            fields.push(record.encode().expect("the record was committed").into());
        }
    });

    if image.supports(Capability::BrokerDefaults) {
        let record = Record::from(BrokerDefaultsV1 {
            broker_id: BrokerDefaultsV1::AGREED,
            values: retention_defaults(&cluster.layers()),
        });
        fields.push(record.encode().expect("the record is small").into());
    }
    fields
}
