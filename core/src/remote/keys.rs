//! The names of objects. Numbers have a fixed width, so a listing is in offset order.

use crate::{
    controller::records::{RemoteLogV1, RemoteSegmentV1, StoreClaimV1},
    ids::{Epoch, NodeId, Offset, TopicIdPartition, Uuid},
};

pub(crate) const BACKUPS: &str = "backups/";

/// The keys of one cluster, which no other cluster writes or deletes.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    cluster: String,
}

/// A chunk or an index of a remote segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectName {
    pub(crate) partition: TopicIdPartition,
    pub(crate) generation: u32,
    pub(crate) base: Offset,
    pub(crate) upload_epoch: Epoch,
    pub(crate) attempt: u64,
    /// The first offset of a chunk, or the last that an index covers.
    pub(crate) offset: Offset,
    pub(crate) is_index: bool,
}

/// An object that shows who uses the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Marker {
    /// The marker of a broker, with its epoch.
    Broker(NodeId, i64),
    Claim(StoreClaimV1),
}

/// An object among a cluster's marks that names another cluster, while a restore copies from one to the other.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RestorePointer {
    /// The other has the objects that this one lacks.
    Source,
    /// The other needs this one's objects.
    Reader,
    /// The copy from the other has ended with gaps, which a later one may fill. Brokers ignore it.
    Gaps,
}

impl ObjectName {
    pub(crate) const fn index(log: &RemoteLogV1, segment: &RemoteSegmentV1) -> Self {
        Self {
            partition: TopicIdPartition::new(log.topic_id, log.partition_id),
            generation: log.generation,
            base: segment.base,
            upload_epoch: segment.upload_epoch,
            attempt: segment.attempt,
            offset: segment.end.saturating_sub(1),
            is_index: true,
        }
    }

    /// Returns a chunk of the same segment.
    pub(crate) const fn chunk(self, offset: Offset) -> Self {
        Self {
            offset,
            is_index: false,
            ..self
        }
    }
}

impl Keys {
    pub(crate) fn new(cluster_id: &str) -> Self {
        // An id from `meta.properties` may be any text.
        let escape = |byte: u8| match byte {
            b'-' | b'_' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => char::from(byte).to_string(),
            _ => format!("_.{byte:02x}"),
        };
        Self {
            cluster: cluster_id.bytes().map(escape).collect(),
        }
    }

    /// Returns whether an id, as it is or as a listing shows it, is that of the cluster with this part of a key.
    pub(crate) fn names(id: &str, cluster: &str) -> bool {
        cluster == id || cluster == Self::new(id).cluster
    }

    pub(crate) fn is_named(&self, id: &str) -> bool {
        Self::names(id, &self.cluster)
    }

    pub(crate) fn backups(&self) -> String {
        format!("{BACKUPS}{}/", self.cluster)
    }

    pub(crate) fn manifest_backups(
        &self,
        TopicIdPartition {
            topic_id,
            partition: index,
        }: TopicIdPartition,
    ) -> String {
        format!("{}manifest-{topic_id}-{index}/", self.backups())
    }

    pub(crate) fn segments(&self) -> String {
        format!("segments/{}/", self.cluster)
    }

    pub(crate) fn markers(&self) -> String {
        format!("clusters/{}/", self.cluster)
    }

    pub(crate) fn marker(&self, marker: Marker) -> String {
        match marker {
            Marker::Broker(id, epoch) => format!("{}broker-{id}-{epoch}", self.markers()),
            Marker::Claim(it) => format!(
                "{}claim-{:020}-{:016x}",
                self.markers(),
                it.sequence,
                it.token
            ),
        }
    }

    /// Returns `None` for a key that [`Self::marker`] did not make.
    pub(crate) fn parse_marker(&self, key: &str) -> Option<Marker> {
        let (kind, fields) = key.rsplit_once('/')?.1.split_once('-')?;
        let (first, second) = fields.split_once('-')?;
        let marker = match kind {
            "broker" => Marker::Broker(NodeId(first.parse().ok()?), second.parse().ok()?),
            _ => Marker::Claim(StoreClaimV1 {
                sequence: first.parse::<u64>().ok()?.min(u64::MAX - 2),
                token: u64::from_str_radix(second, 16).ok()?,
            }),
        };
        (self.marker(marker) == key).then_some(marker)
    }

    pub(crate) fn pointer(&self, pointer: RestorePointer, other: &Self) -> String {
        let kind = match pointer {
            RestorePointer::Source => "source",
            RestorePointer::Reader => "reader",
            RestorePointer::Gaps => "gaps",
        };
        format!("{}{kind}-{}", self.markers(), other.cluster)
    }

    /// Returns the other cluster.
    pub(crate) fn parse_pointer(&self, pointer: RestorePointer, key: &str) -> Option<Self> {
        let cluster = key.rsplit_once('/')?.1.split_once('-')?.1.to_owned();
        Some(Self { cluster }).filter(|it| self.pointer(pointer, it) == key)
    }

    /// Returns a key that sorts before the objects of the segments from `base` on, and after those of earlier ones.
    pub(crate) fn before_segment(&self, log: &RemoteLogV1, base: Offset) -> String {
        format!(
            "{}{:010}-{base:020}",
            self.partition(TopicIdPartition::new(log.topic_id, log.partition_id)),
            log.generation
        )
    }

    pub(crate) fn topic(&self, topic_id: Uuid) -> String {
        format!("{}{topic_id}/", self.segments())
    }

    pub(crate) fn partition(
        &self,
        TopicIdPartition {
            topic_id,
            partition: index,
        }: TopicIdPartition,
    ) -> String {
        format!("{}{index}/", self.topic(topic_id))
    }

    pub(crate) fn object(&self, name: ObjectName) -> String {
        let ObjectName {
            generation,
            base,
            upload_epoch,
            attempt,
            offset,
            ..
        } = name;
        let kind = if name.is_index { "index" } else { "chunk" };
        format!(
            "{}{generation:010}-{base:020}-{upload_epoch}-{attempt:016x}-{offset:020}.{kind}",
            self.partition(name.partition)
        )
    }

    /// Returns `None` for a key that [`Self::object`] did not make.
    pub(crate) fn parse(&self, key: &str) -> Option<ObjectName> {
        let mut path = key.split('/').skip(2);
        let partition =
            TopicIdPartition::new(Uuid::from_base64(path.next()?)?, path.next()?.parse().ok()?);
        let mut fields = path.next()?.split(['-', '.']);
        let name = ObjectName {
            partition,
            generation: fields.next()?.parse().ok()?,
            base: fields.next()?.parse().ok()?,
            upload_epoch: Epoch(fields.next()?.parse().ok()?),
            attempt: u64::from_str_radix(fields.next()?, 16).ok()?,
            offset: fields.next()?.parse().ok()?,
            is_index: fields.next()? == "index",
        };
        (self.object(name) == key).then_some(name)
    }
}

/// Returns the directory of a backup's key. Its keys sort from the oldest to the latest.
pub(crate) fn backup_series(key: &str) -> Option<&str> {
    let (series, version) = key
        .strip_prefix(BACKUPS)?
        .strip_suffix(".backup")?
        .rsplit_once('/')?;
    version
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'-')
        .then_some(series)
}

/// Returns the topic of a manifest's backup.
pub(crate) fn manifest_topic(key: &str) -> Option<Uuid> {
    Uuid::from_base64(
        backup_series(key)?
            .split_once("/manifest-")?
            .1
            .rsplit_once('-')?
            .0,
    )
}
