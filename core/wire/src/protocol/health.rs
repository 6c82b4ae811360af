//! Health reports for which Kafka has no field. They travel as tagged fields, which Kafka and older releases ignore.
//!
//! The encoding is that of [`super::balancing`]. A later release may append fields.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes};

use super::{
    balancing::{brokers, count, put_brokers, put_count, put_text, tagged, text, untagged},
    messages::{
        BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, DescribeQuorumResponseData,
    },
    release::ReleaseReport,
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
    /// A wall clock has jumped, or differs from the majority's.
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
    #[doc(hidden)]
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
    /// From a field of its own; `None` if the controller runs Kafka or a release before 0.2.0.
    #[doc(hidden)]
    pub releases: Option<ReleaseReport>,
}

impl HealthReport {
    /// Leaves the response of a healthy cluster as Kafka's.
    #[doc(hidden)]
    pub fn attach(&self, response: &mut DescribeQuorumResponseData) {
        if *self != Self::default() {
            let mut data = Vec::new();
            put_brokers(&mut data, &self.stalled_disks);
            put_count(&mut data, self.internal_partitions_to_grow);
            put_conditions(&mut data, &self.conditions);
            response._unknown_tagged_fields = tagged(data);
        }
    }

    #[doc(hidden)]
    pub fn from_response(response: &DescribeQuorumResponseData) -> Option<Self> {
        let data = &mut untagged(&response._unknown_tagged_fields)?;
        Some(Self {
            stalled_disks: brokers(data)?,
            internal_partitions_to_grow: count(data)?,
            releases: None,
            conditions: conditions(data).unwrap_or_default(),
        })
    }
}

/// Makes a heartbeat request fencing because of a stalled disk.
#[doc(hidden)]
pub fn report_stalled_disk(request: &mut BrokerHeartbeatRequestData) {
    request.want_fence = true;
    request._unknown_tagged_fields = tagged(vec![1]);
}

#[doc(hidden)]
pub fn reports_stalled_disk(request: &BrokerHeartbeatRequestData) -> bool {
    untagged(&request._unknown_tagged_fields).is_some_and(|data| data.first() == Some(&1))
}

/// A heartbeat's fields after the flag of a stalled disk.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct BrokerReport {
    /// The static settings that decide what is kept or acknowledged.
    pub defaults: Settings,
    pub conditions: Vec<Condition>,
}

impl BrokerReport {
    #[doc(hidden)]
    pub fn attach(&self, request: &mut BrokerHeartbeatRequestData) {
        let mut data = vec![reports_stalled_disk(request).into()];
        put_settings(&mut data, &self.defaults);
        put_conditions(&mut data, &shortened(&self.conditions));
        request._unknown_tagged_fields = tagged(data);
    }

    /// Returns `None` for a heartbeat of an older release.
    #[doc(hidden)]
    pub fn from_request(request: &BrokerHeartbeatRequestData) -> Option<Self> {
        let data = &mut untagged(&request._unknown_tagged_fields)?;
        data.truncate(REPORT_BYTES_MAX);
        data.try_get_u8().ok()?;
        Some(Self {
            defaults: settings(data)?,
            conditions: conditions(data).unwrap_or_default(),
        })
    }
}

/// Adds the defaults of all brokers to a heartbeat response.
#[doc(hidden)]
pub fn relay_defaults(
    response: &mut BrokerHeartbeatResponseData,
    reports: &BTreeMap<NodeId, BrokerReport>,
) {
    let mut data = Vec::new();
    put_count(&mut data, reports.len());
    for (broker, report) in reports {
        data.put_i32(broker.0);
        put_settings(&mut data, &report.defaults);
    }
    response._unknown_tagged_fields = tagged(data);
}

#[doc(hidden)]
pub fn relayed_defaults(
    response: &BrokerHeartbeatResponseData,
) -> Option<BTreeMap<NodeId, Settings>> {
    let data = &mut untagged(&response._unknown_tagged_fields)?;
    (0..count(data)?)
        .map(|_| Some((NodeId(data.try_get_i32().ok()?), settings(data)?)))
        .collect()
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
        let mut request = BrokerHeartbeatRequestData::default();
        report.attach(&mut request);
        let cut = Condition::new(long.kind, "€".repeat(1_365));
        let received = BrokerReport::from_request(&request).unwrap();
        assert_eq!(received.conditions, [cut, short]);
    }
}
