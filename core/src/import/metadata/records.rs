//! Kafka's metadata records, and the state that they add up to.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    acl::Acl,
    config::OverrideMap,
    controller::{features::KAFKA_METADATA_VERSION, image::ResourceKind},
    coordinator::{CorruptRecord, Decoded, Reader},
    ids::{Epoch, NodeId, Uuid},
    security::Credential,
};

pub(super) const BEGIN_TRANSACTION: usize = 23;
pub(super) const END_TRANSACTION: usize = 24;
pub(super) const ABORT_TRANSACTION: usize = 25;

const FRAME_VERSION: usize = 1;
const NO_LEADER_CHANGE: i32 = -2;
const UNKNOWN: CorruptRecord = CorruptRecord("unknown type or version");
const NO_SUCH_PARTITION: CorruptRecord = CorruptRecord("unknown topic or partition");

type Replay = fn(&mut State, &mut Reader<'_>, usize) -> Decoded<()>;

/// Each record type of Kafka 4.4, with its highest version.
const TYPES: &[(usize, usize, Replay)] = &[
    (0, 4, State::register_broker),
    (1, 0, |state, record, _| {
        state.brokers.remove(&NodeId(record.i32()?));
        Ok(())
    }),
    (2, 0, State::add_topic),
    (3, 2, State::set_partition),
    (4, 0, State::set_config),
    (5, 2, State::change_partition),
    // A broker is fenced or unfenced.
    (7, 0, ignore),
    (8, 0, ignore),
    (9, 0, State::remove_topic),
    (10, 0, State::add_token),
    (11, 0, State::set_credential),
    (12, 0, |state, record, _| {
        let name = record.str()?.to_owned();
        state.features.insert(name, record.i16()?);
        Ok(())
    }),
    (14, 0, State::set_quota),
    (15, 0, |state, record, _| {
        let (_broker, _epoch) = (record.i32()?, record.i64()?);
        state.next_producer_id = record.i64()?;
        Ok(())
    }),
    // A broker's registration changes.
    (17, 3, ignore),
    (18, 0, State::add_acl),
    (19, 0, |state, record, _| {
        state.acls.remove(&Uuid(record.fixed()?));
        Ok(())
    }),
    // Nothing happens.
    (20, 0, ignore),
    (21, 0, |state, record, _| {
        // The states before and after a migration.
        state.needs_zookeeper = !matches!(record.i8()?, 0 | 3);
        Ok(())
    }),
    (22, 0, |state, record, _| {
        (state.credentials).remove(&(record.str()?.to_owned(), record.i8()?));
        Ok(())
    }),
    (BEGIN_TRANSACTION, 0, ignore),
    (END_TRANSACTION, 0, ignore),
    (ABORT_TRANSACTION, 0, ignore),
    (26, 0, |state, record, _| {
        state.tokens.remove(record.str()?);
        Ok(())
    }),
    // A controller registers, eligible leader replicas are cleared, and a controller is unregistered.
    (27, 0, ignore),
    (28, 0, ignore),
    (29, 0, ignore),
];

#[derive(Clone, Debug)]
pub(in crate::import) struct Topic {
    pub(in crate::import) name: String,
    pub(in crate::import) partitions: BTreeMap<i32, Partition>,
}

#[derive(Clone, Debug)]
pub(in crate::import) struct Partition {
    pub(super) replicas: Vec<NodeId>,
    pub(in crate::import) leader_epoch: Epoch,
    /// Zero for a partition from a snapshot.
    pub(in crate::import) created_ms: i64,
    /// When it lost its leader, if it has none.
    pub(in crate::import) leaderless_ms: Option<i64>,
}

/// The entity types of a quota, each with a name or else as the default entity.
pub(super) type Entity = Vec<(String, Option<String>)>;

#[derive(Clone, Debug, Default)]
pub(in crate::import) struct State {
    /// The time of the record that is being replayed; zero in a snapshot.
    pub(super) now_ms: i64,
    /// The highest `metadata.version` of the release that ran last. The cluster's own may be lower.
    pub(super) release_level: i16,
    pub(super) features: BTreeMap<String, i16>,
    /// Each with the number of its log directories, if Kafka records them.
    pub(super) brokers: BTreeMap<NodeId, usize>,
    pub(in crate::import) topics: BTreeMap<Uuid, Topic>,
    /// The names of the topics that were deleted after the snapshot.
    pub(in crate::import) removed_topics: BTreeSet<String>,
    /// By resource type and name.
    pub(super) configs: BTreeMap<(i8, String), OverrideMap>,
    pub(super) acls: BTreeMap<Uuid, Acl<'static>>,
    /// By user and mechanism.
    pub(super) credentials: BTreeMap<(String, i8), Credential>,
    pub(super) quotas: BTreeMap<(Entity, String), f64>,
    pub(super) tokens: BTreeSet<String>,
    pub(super) next_producer_id: i64,
    pub(super) needs_zookeeper: bool,
}

/// Returns the type and the version of a record, and the reader of its fields.
pub(super) fn open(record: &[u8]) -> Decoded<(usize, usize, Reader<'_>)> {
    let mut reader = Reader::flexible(record);
    if reader.varint()? != FRAME_VERSION {
        return Err(UNKNOWN);
    }
    Ok((reader.varint()?, reader.varint()?, reader))
}

const fn ignore(_: &mut State, _: &mut Reader<'_>, _: usize) -> Decoded<()> {
    Ok(())
}

fn nodes(record: &mut Reader<'_>) -> Decoded<Vec<NodeId>> {
    record.array(|it| it.i32().map(NodeId))
}

impl State {
    pub(super) fn replay(&mut self, record: &[u8]) -> Decoded<()> {
        let (kind, version, mut reader) = open(record)?;
        let row = TYPES.iter().find(|it| it.0 == kind && version <= it.1);
        row.ok_or(UNKNOWN)?.2(self, &mut reader, version)
    }

    fn register_broker(&mut self, record: &mut Reader<'_>, version: usize) -> Decoded<()> {
        let id = NodeId(record.i32()?);
        if version >= 2 {
            let _is_migrating = record.i8()?;
        }
        let (_incarnation, _epoch) = (record.fixed::<16>()?, record.i64()?);
        record.array::<(), ()>(|endpoint| {
            let (_name, _host) = (endpoint.str()?, endpoint.str()?);
            let (_port, _protocol) = (endpoint.i16()?, endpoint.i16()?);
            endpoint.end()
        })?;
        record.array::<(), ()>(|feature| {
            let (name, _min, max) = (feature.str()?, feature.i16()?, feature.i16()?);
            if name == KAFKA_METADATA_VERSION.0 {
                self.release_level = max;
            }
            feature.end()
        })?;
        let (_rack, _is_fenced) = (record.nullable_str()?, record.i8()?);
        if version >= 1 {
            let _is_stopping = record.i8()?;
        }

        let directories: Vec<[u8; 16]> = record.end_with_tag(|it| it.array(Reader::fixed))?;
        self.brokers.insert(id, directories.len());
        Ok(())
    }

    fn add_topic(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let topic = Topic {
            name: record.str()?.to_owned(),
            partitions: BTreeMap::new(),
        };
        self.topics.insert(Uuid(record.fixed()?), topic);
        Ok(())
    }

    fn remove_topic(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let topic = self.topics.remove(&Uuid(record.fixed()?));
        let name = topic.ok_or(NO_SUCH_PARTITION)?.name;
        self.removed_topics.insert(name.clone());
        self.configs.remove(&(ResourceKind::Topic.code(), name));
        Ok(())
    }

    fn set_partition(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let (index, topic_id) = (record.i32()?, Uuid(record.fixed()?));
        let replicas = nodes(record)?;
        let (_isr, _removing, _adding) = (nodes(record)?, nodes(record)?, nodes(record)?);
        let (leader, leader_epoch) = (record.i32()?, Epoch(record.i32()?));

        let partition = Partition {
            replicas,
            leader_epoch,
            created_ms: self.now_ms,
            leaderless_ms: (leader < 0).then_some(self.now_ms),
        };
        let topic = self.topics.get_mut(&topic_id).ok_or(NO_SUCH_PARTITION)?;
        topic.partitions.insert(index, partition);
        Ok(())
    }

    fn change_partition(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let (index, topic_id) = (record.i32()?, Uuid(record.fixed()?));
        let topic = self.topics.get_mut(&topic_id);
        let partition = topic.and_then(|it| it.partitions.get_mut(&index));
        let partition = partition.ok_or(NO_SUCH_PARTITION)?;
        record.end_with_tags(|tag, field| {
            if tag == 1 {
                let leader = field.i32()?;
                if leader != NO_LEADER_CHANGE {
                    partition.leader_epoch.0 = partition.leader_epoch.0.saturating_add(1);
                    partition.leaderless_ms = (leader < 0).then_some(self.now_ms);
                }
            } else if tag == 2 {
                partition.replicas = nodes(field)?;
            }
            Ok(())
        })
    }

    fn set_config(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let resource = (record.i8()?, record.str()?.to_owned());
        let configs = self.configs.entry(resource).or_default();
        match (record.str()?, record.nullable_str()?) {
            (name, Some(value)) => configs.insert(name.to_owned(), value.to_owned()),
            (name, None) => configs.remove(name),
        };
        Ok(())
    }

    fn add_token(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let (_owner, _requester) = (record.str()?, record.str()?);
        record.array::<(), ()>(|renewer| renewer.str().map(drop))?;
        let _timestamps = record.fixed::<24>()?;
        self.tokens.insert(record.str()?.to_owned());
        Ok(())
    }

    fn set_credential(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let key = (record.str()?.to_owned(), record.i8()?);
        let credential = Credential {
            salt: record.bytes()?.into(),
            stored_key: record.bytes()?.into(),
            server_key: record.bytes()?.into(),
            iterations: record.i32()?.cast_unsigned(),
        };
        self.credentials.insert(key, credential);
        Ok(())
    }

    fn set_quota(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let entity: BTreeSet<(String, Option<String>)> = record.array(|part| {
            let (kind, name) = (part.str()?.to_owned(), part.nullable_str()?);
            part.end().map(|()| (kind, name.map(str::to_owned)))
        })?;
        let key = (Vec::from_iter(entity), record.str()?.to_owned());
        match (f64::from_be_bytes(record.fixed()?), record.i8()?) {
            (value, 0) => self.quotas.insert(key, value),
            _ => self.quotas.remove(&key),
        };
        Ok(())
    }

    fn add_acl(&mut self, record: &mut Reader<'_>, _: usize) -> Decoded<()> {
        let id = Uuid(record.fixed()?);
        // The fields are read in the order in which they are written here.
        let acl = Acl {
            resource_type: record.i8()?,
            name: record.str()?.to_owned().into(),
            pattern_type: record.i8()?,
            principal: record.str()?.to_owned().into(),
            host: record.str()?.to_owned().into(),
            operation: record.i8()?,
            permission_type: record.i8()?,
        };
        self.acls.insert(id, acl);
        Ok(())
    }
}
