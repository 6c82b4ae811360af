//! The health of brokers and of the cluster. A later release may append fields.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use super::{
    DiskUse, Payload, ReleaseReport,
    encoding::{brokers, count, put_brokers, put_count, put_text, text},
    load::{disks, put_disks},
};
use crate::ids::NodeId;

/// The most that a controller keeps of one heartbeat's report.
const REPORT_BYTES_MAX: usize = 16 << 10;

type Settings = BTreeMap<String, String>;

/// The kind of a [`Condition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConditionKind {
    /// Brokers differ in a default that decides what is kept or acknowledged.
    DefaultsDiffer,
    /// A wall clock differs from the majority's, or no time has a majority.
    Clock,
    /// Requests to the object store fail.
    StoreFailed,
    /// A broker's object store is not the cluster's.
    StoreDiffers,
    /// The cluster is restored or copied, and the original may still use the object store.
    StoreNotOwned,
    /// Committed objects are missing or corrupt.
    ObjectsMissing,
    /// A kind that only a later release knows.
    Unknown,
    /// A follower is much slower than the others, and is left out of ISRs.
    SlowFollower,
    /// A restored cluster still reads the objects of the old one.
    RestoreUnfinished,
    /// The quorum tolerates no failure, although the configuration lists more controllers.
    TooFewVoters,
    /// A share group's dead letters cannot be written, so its deliveries stop.
    DeadLettersBlocked,
    /// A mirror partition no longer follows its source.
    MirrorFailed,
    /// A link cannot use its source.
    SourceUnreachable,
    /// A link's source has records above a cutover offset.
    SourceWritten,
    /// A link is paused, by an operator or by a forced quorum.
    LinkPaused,
    /// This node has no contact with a quorum leader. Only that node can report it.
    QuorumLost,
    /// A broker's disk has no space for its replicas.
    DiskFull,
    /// A broker's file system cannot tell the directories of two topics apart.
    NamesCollide,
    /// A broker is about to reject new groups or schemas, or does so, because their memory is at its limit.
    StateLimit,
    /// A link's group offsets are older than their limit, so a failover would repeat much work.
    LinkBehind,
    /// A link lacks a topic or records of its source, or a group has other offsets here.
    LinkIncomplete,
    /// Clients wait long because a part of a broker's memory budget is full.
    BudgetFull,
    /// A stored DENY ACL denies nothing.
    DenyIneffective,
    /// A transaction that no coordinator ends holds back `read_committed` consumers.
    TransactionHanging,
    /// A follower has committed records that its leader lacks, and stays out of the ISR.
    TruncationRejected,
    /// A wall clock has jumped ahead and no majority contradicts it, as after a sleep. Only expiry waits.
    ClockJumped,
    /// The files of the Kafka node that a broker has imported still take space.
    KafkaFiles,
    /// The active controller rejects a node that is older than the previous release.
    ReleaseTooOld,
    /// A certificate in a node's key store or trust store expires soon, or has expired.
    CertificateExpiring,
    /// A node's disk will be full within hours at the present rate.
    DiskFilling,
}

impl ConditionKind {
    /// The kinds that this release reports.
    pub const ALL: &[Self] = &[
        Self::DefaultsDiffer,
        Self::Clock,
        Self::StoreFailed,
        Self::StoreDiffers,
        Self::StoreNotOwned,
        Self::ObjectsMissing,
        Self::SlowFollower,
        Self::RestoreUnfinished,
        Self::TooFewVoters,
        Self::DeadLettersBlocked,
        Self::MirrorFailed,
        Self::SourceUnreachable,
        Self::SourceWritten,
        Self::LinkPaused,
        Self::QuorumLost,
        Self::DiskFull,
        Self::NamesCollide,
        Self::StateLimit,
        Self::LinkBehind,
        Self::LinkIncomplete,
        Self::BudgetFull,
        Self::DenyIneffective,
        Self::TransactionHanging,
        Self::TruncationRejected,
        Self::ClockJumped,
        Self::KafkaFiles,
        Self::ReleaseTooOld,
        Self::CertificateExpiring,
        Self::DiskFilling,
    ];

    /// Returns the name in metrics and log lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DefaultsDiffer => "defaults_differ",
            Self::Clock => "clock",
            Self::StoreFailed => "store_failed",
            Self::StoreDiffers => "store_differs",
            Self::StoreNotOwned => "store_not_owned",
            Self::ObjectsMissing => "objects_missing",
            Self::SlowFollower => "slow_follower",
            Self::RestoreUnfinished => "restore_unfinished",
            Self::TooFewVoters => "too_few_voters",
            Self::DeadLettersBlocked => "dead_letters_blocked",
            Self::MirrorFailed => "mirror_failed",
            Self::SourceUnreachable => "source_unreachable",
            Self::SourceWritten => "source_written",
            Self::LinkPaused => "link_paused",
            Self::QuorumLost => "quorum_lost",
            Self::DiskFull => "disk_full",
            Self::NamesCollide => "names_collide",
            Self::StateLimit => "state_limit",
            Self::LinkBehind => "link_behind",
            Self::LinkIncomplete => "link_incomplete",
            Self::BudgetFull => "budget_full",
            Self::DenyIneffective => "deny_ineffective",
            Self::TransactionHanging => "transaction_hanging",
            Self::TruncationRejected => "truncation_rejected",
            Self::ClockJumped => "clock_jumped",
            Self::KafkaFiles => "kafka_files",
            Self::ReleaseTooOld => "release_too_old",
            Self::CertificateExpiring => "certificate_expiring",
            Self::DiskFilling => "disk_filling",
            Self::Unknown => "unknown",
        }
    }
}

/// A mistake or a failure that endangers records, or holds their delivery or deletion back.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Condition {
    /// Its kind.
    pub kind: ConditionKind,
    /// The cause and the remedy. It may quote the object store, so escape it.
    pub message: String,
}

impl Condition {
    pub const fn new(kind: ConditionKind, message: String) -> Self {
        Self { kind, message }
    }
}

fn put_conditions(data: &mut Vec<u8>, conditions: &[Condition]) {
    put_count(data, conditions.len());
    for condition in conditions {
        put_text(data, condition.kind.name());
        put_text(data, &condition.message);
    }
}

/// A controller drops all conditions of a report that is too long, so the messages share half of its limit.
fn shortened(conditions: &[Condition]) -> Vec<Condition> {
    let bytes_max = REPORT_BYTES_MAX / 2 / conditions.len().max(1);
    let shorten = |it: &Condition| {
        let message = &it.message[..it.message.floor_char_boundary(bytes_max)];
        Condition::new(it.kind, message.to_owned())
    };
    conditions.iter().map(shorten).collect()
}

fn conditions(data: &mut Bytes) -> Option<Vec<Condition>> {
    let number = count(data)?;
    let read = |_| {
        let name = text(data)?;
        let kind = ConditionKind::ALL.iter().find(|it| it.name() == name);
        Some(Condition::new(
            kind.map_or(ConditionKind::Unknown, |it| *it),
            text(data)?,
        ))
    };
    (0..number).map(read).collect()
}

fn put_settings(data: &mut Vec<u8>, settings: &Settings) {
    put_count(data, settings.len());
    for (name, value) in settings {
        put_text(data, name);
        put_text(data, value);
    }
}

fn settings(data: &mut Bytes) -> Option<Settings> {
    (0..count(data)?)
        .map(|_| Some((text(data)?, text(data)?)))
        .collect()
}

/// The problems that only the active controller knows, from its DescribeQuorum response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthReport {
    /// The brokers whose last heartbeat reported a stalled disk.
    pub stalled_disks: Vec<NodeId>,
    /// The partitions of internal topics that have fewer replicas than configured, although there are brokers for more.
    pub internal_partitions_to_grow: usize,
    /// The conditions of all nodes.
    pub conditions: Vec<Condition>,
    /// The disks of the live brokers that report them.
    pub disks: Vec<(NodeId, DiskUse)>,
    /// The brokers that get no new replicas.
    pub cordoned: Vec<NodeId>,
    /// From a field of its own; `None` if the controller runs Kafka.
    pub releases: Option<ReleaseReport>,
}

impl Payload for HealthReport {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        put_brokers(&mut data, &self.stalled_disks);
        put_count(&mut data, self.internal_partitions_to_grow);
        put_conditions(&mut data, &self.conditions);
        put_disks(&mut data, &self.disks);
        put_brokers(&mut data, &self.cordoned);
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        Some(Self {
            stalled_disks: brokers(&mut data)?,
            internal_partitions_to_grow: count(&mut data)?,
            releases: None,
            conditions: conditions(&mut data).unwrap_or_default(),
            disks: disks(&mut data).unwrap_or_default(),
            cordoned: brokers(&mut data).unwrap_or_default(),
        })
    }
}

/// What a broker adds to its heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerHealth {
    /// Whether a stalled disk is why the heartbeat requests fencing.
    pub is_disk_stalled: bool,
    /// `None` until the broker adds it, just before it sends the heartbeat.
    pub report: Option<BrokerReport>,
}

/// The part of a heartbeat that the controller keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerReport {
    /// The static settings that decide what is kept or acknowledged.
    pub defaults: Settings,
    pub conditions: Vec<Condition>,
}

impl BrokerHealth {
    pub const STALLED_DISK: Self = Self {
        is_disk_stalled: true,
        report: None,
    };
}

impl Payload for BrokerHealth {
    fn encode(&self) -> Bytes {
        let mut data = vec![self.is_disk_stalled.into()];
        if let Some(report) = &self.report {
            put_settings(&mut data, &report.defaults);
            put_conditions(&mut data, &shortened(&report.conditions));
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        data.truncate(REPORT_BYTES_MAX);
        Some(Self {
            is_disk_stalled: data.try_get_u8().ok()? == 1,
            report: settings(&mut data).map(|defaults| BrokerReport {
                defaults,
                conditions: conditions(&mut data).unwrap_or_default(),
            }),
        })
    }
}

/// The [`BrokerReport::defaults`] of all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayedDefaults(pub BTreeMap<NodeId, Settings>);

impl Payload for RelayedDefaults {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        put_count(&mut data, self.0.len());
        for (broker, defaults) in &self.0 {
            data.put_i32(broker.0);
            put_settings(&mut data, defaults);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let mut defaults = BTreeMap::new();
        for _ in 0..count(&mut data)? {
            defaults.insert(NodeId(data.try_get_i32().ok()?), settings(&mut data)?);
        }
        Some(Self(defaults))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_hides_no_condition() {
        let long = Condition::new(ConditionKind::SourceUnreachable, "€".repeat(10_000));
        let short = Condition::new(ConditionKind::MirrorFailed, "short".to_owned());
        let report = BrokerReport {
            defaults: Settings::new(),
            conditions: vec![long.clone(), short.clone()],
        };
        let health = BrokerHealth {
            is_disk_stalled: false,
            report: Some(report),
        };
        let cut = Condition::new(long.kind, "€".repeat(1_365));
        let received = BrokerHealth::decode(health.encode())
            .unwrap()
            .report
            .unwrap();
        assert_eq!(received.conditions, [cut, short]);
    }
}
