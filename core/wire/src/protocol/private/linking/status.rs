//! The state of links as one broker knows it.
//!
//! Metadata records contain [`Phase`], [`Failure`], [`Skipped`] and [`Cutover`]: their fields are frozen, and variants go last.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{Checkpoint, LinkSpec, Note, json_payload};
use crate::ids::{Epoch, Offset, Uuid};

/// A partition under load always lags a little.
const CAUGHT_UP_MS: i64 = 5_000;

/// How far a topic has moved. A link has the phase that it gives to new topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It follows the source.
    Mirroring,
    /// It waits to be replaced.
    Resyncing,
    /// It waits for the source to drain.
    Promoting,
    /// It is writable, and has all records that the source had.
    Promoted,
    /// It is writable, and may lack records.
    FailedOver,
}

impl Phase {
    /// Returns whether the cutover has happened.
    #[must_use]
    pub const fn is_stopped(self) -> bool {
        matches!(self, Self::Promoted | Self::FailedOver)
    }
}

/// The cause of a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The source has lost or replaced mirrored records.
    Diverged,
    /// The source no longer has the partition.
    TopicDeleted,
    /// The source's topic has another id.
    TopicRecreated,
    /// The source has another cluster id.
    ClusterChanged,
    /// A batch has format v0 or v1.
    OldFormat,
    /// A batch is invalid in every fetch.
    Corrupt,
    /// The source may have removed tombstones or markers that the mirror needs.
    Compacted,
}

impl FailureKind {
    /// Returns the name in metrics and JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Diverged => "diverged",
            Self::TopicDeleted => "topic_deleted",
            Self::TopicRecreated => "topic_recreated",
            Self::ClusterChanged => "cluster_changed",
            Self::OldFormat => "old_format",
            Self::Corrupt => "corrupt",
            Self::Compacted => "compacted",
        }
    }

    /// Returns what the operator can do.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Diverged | Self::TopicRecreated => {
                "keep these records with `seedlog link failover`, or replace them with `seedlog link resync`"
            }
            Self::TopicDeleted => {
                "keep these records with `seedlog link failover`, or delete the topic"
            }
            Self::ClusterChanged => {
                "correct the address and run `seedlog link resume`, or replace all mirrors with `seedlog link resync`"
            }
            Self::OldFormat | Self::Corrupt => {
                "repair or delete those records at the source, then run `seedlog link resume`"
            }
            Self::Compacted => {
                "run `seedlog link resync`; if the topic is compacted, first raise delete.retention.ms at the source"
            }
        }
    }
}

/// Why a partition no longer follows its source. Its records stay readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The cause.
    pub kind: FailureKind,
    /// The offset at which it was found.
    pub offset: Offset,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.kind {
            FailureKind::Diverged => "the source has lost or replaced mirrored records",
            FailureKind::TopicDeleted => "the topic was deleted at the source",
            FailureKind::TopicRecreated => "the topic was recreated at the source",
            FailureKind::ClusterChanged => "another cluster has the source's address",
            FailureKind::OldFormat => "the source has a batch in format v0 or v1",
            FailureKind::Corrupt => "the source keeps sending an invalid batch",
            FailureKind::Compacted => {
                "the mirror fell so far behind that the source may have removed tombstones or transaction markers that it needs"
            }
        };
        write!(f, "{cause} (offset {})", self.offset)
    }
}

/// The offsets that the source deleted before they were mirrored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// The start of the latest range.
    pub from: Offset,
    /// Its end, exclusive.
    pub to: Offset,
    /// The number of offsets in all ranges.
    pub total: i64,
}

/// Where the mirrored records of a writable partition end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cutover {
    /// The first offset that this cluster wrote.
    pub offset: Offset,
    /// The number of open transactions that were aborted.
    pub aborted: u64,
    /// The source's end when the leader last saw it.
    pub source_end: Option<Offset>,
    /// In milliseconds since the Unix epoch.
    pub time_ms: i64,
}

/// The state of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorState {
    /// It follows the source.
    Mirroring,
    /// Its link is paused, it waits for a resync, or it is open to all although its source is not.
    Paused,
    /// See [`MirrorStatus::failure`].
    Failed,
    /// It waits for the source to drain.
    Promoting,
    /// It is writable.
    Stopped,
}

impl MirrorState {
    /// Returns the name in metrics and command output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Mirroring => "mirroring",
            Self::Paused => "paused",
            Self::Failed => "failed",
            Self::Promoting => "promoting",
            Self::Stopped => "stopped",
        }
    }
}

/// The part of a partition's status that only its leader knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderStatus {
    /// The leader epoch in this cluster.
    pub epoch: Epoch,
    /// The log start offset.
    pub start: Offset,
    /// The high watermark.
    pub end: Offset,
    /// The last stable offset.
    pub stable: Offset,
    /// The source's latest leader epoch in which its log was found to continue this one.
    pub source_epoch: Option<Epoch>,
    /// The time since the partition last had all of the source's records.
    pub behind_ms: Option<i64>,
    /// Why the leader is retrying.
    pub error: Option<String>,
    /// The transaction that holds the last stable offset back.
    #[serde(default)]
    pub open_transaction: Option<OpenTransaction>,
}

/// A transaction without a marker in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenTransaction {
    pub producer_id: i64,
    pub first_offset: Offset,
}

/// The status of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    /// The topic.
    pub topic: String,
    /// Its id in this cluster.
    pub topic_id: Uuid,
    /// Its id at the source; zero if the source has none.
    pub source_id: Uuid,
    /// The partition index.
    pub partition: i32,
    /// The state.
    pub state: MirrorState,
    /// Its topic's phase.
    pub phase: Phase,
    /// Why it failed. A failover keeps this.
    pub failure: Option<Failure>,
    /// The offsets that it never got.
    pub skipped: Option<Skipped>,
    /// Set shortly after it has stopped.
    pub cutover: Option<Cutover>,
    /// The source's high watermark; `None` unless it is recent.
    pub source_end: Option<Offset>,
    /// `None` unless the leader has reported.
    pub leader: Option<LeaderStatus>,
}

impl MirrorStatus {
    /// Returns the number of the source's offsets that are not here; `None` if it is unknown.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        let end = match self.state {
            MirrorState::Stopped => self.cutover?.offset,
            MirrorState::Failed | MirrorState::Paused => return None,
            MirrorState::Mirroring | MirrorState::Promoting => self.leader.as_ref()?.end,
        };
        Some(self.source_end?.saturating_sub(end).max(0))
    }

    /// Returns the time since the partition last had all of the source's records.
    #[must_use]
    pub fn behind_ms(&self) -> Option<i64> {
        self.leader.as_ref()?.behind_ms
    }

    /// Returns whether the partition lacks at most the source's last seconds, or no longer follows it.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        let is_recent = self.behind_ms().is_some_and(|ms| ms <= CAUGHT_UP_MS);
        self.state == MirrorState::Stopped || self.lag().is_some_and(|lag| lag == 0 || is_recent)
    }
}

/// The progress of the broker that syncs a link's topics and groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncStatus {
    /// Whether it has tried the source since the link last changed.
    pub has_surveyed: bool,
    /// The time since the stored group offsets were read from the source.
    pub offsets_age_ms: Option<u64>,
    /// The link's version at that time.
    #[serde(default)]
    pub offsets_version: Option<u32>,
    /// `None` from a release that does not count them.
    #[serde(default)]
    pub readings: Option<Readings>,
}

/// One broker's readings of the source's group offsets, numbered from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readings {
    /// The number of the last one that has begun.
    pub begun: u64,
    /// The number of the last one whose offsets are all stored; 0 if there is none.
    pub stored: u64,
}

/// The status of one link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    /// Its name.
    pub name: String,
    /// Its settings.
    pub spec: LinkSpec,
    /// The source's cluster id, once it is pinned.
    pub cluster_id: Option<String>,
    /// Whether it is paused.
    pub is_paused: bool,
    /// The phase of the link as a whole.
    pub phase: Phase,
    /// `None` unless the syncing broker has reported.
    pub sync: Option<SyncStatus>,
    /// The findings.
    pub notes: Vec<Note>,
    /// The partitions, by name.
    pub partitions: Vec<MirrorStatus>,
    /// The checkpoints that the query asked for; `None` below feature level 7, which stores none.
    #[serde(default)]
    pub checkpoints: Option<Vec<Checkpoint>>,
}

impl LinkStatus {
    /// Returns whether the mirrors have caught up, and group offsets have been stored.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        let has_offsets = self
            .sync
            .is_some_and(|sync| sync.has_surveyed && sync.offsets_age_ms.is_some());
        self.phase.is_stopped()
            || has_offsets && self.partitions.iter().all(MirrorStatus::is_caught_up)
    }

    /// Returns whether a failover now would cost no more than the lag and the age of the offsets that this status shows.
    #[must_use]
    pub fn is_green(&self) -> bool {
        let has_skipped = |partition: &MirrorStatus| {
            partition.skipped.is_some() && partition.state != MirrorState::Stopped
        };
        self.is_caught_up()
            && !self.is_paused
            && !self.partitions.iter().any(has_skipped)
            && !self.notes.iter().any(|note| note.kind.needs_attention())
    }
}

/// By topic name.
pub type TopicSizes = BTreeMap<String, TopicSize>;

/// How much a topic holds at the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSize {
    /// The sum of its partitions' offset ranges; `None` unless all were listed.
    pub offsets: Option<i64>,
    /// The size of one copy on the source's disks; `None` unless the link may describe them.
    pub bytes: Option<i64>,
}

/// What a new link would mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The topics, with their partition counts.
    pub topics: Vec<(String, usize)>,
    /// The number of groups with offsets.
    pub groups: usize,
    /// By topic.
    #[serde(default)]
    pub sizes: TopicSizes,
    /// What would not carry over.
    pub notes: Vec<Note>,
}

/// The response to a command or a query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The end of the metadata that a query reflects, or that contains a command's effect.
    pub metadata_offset: Offset,
    /// The links that a query named.
    pub links: Vec<LinkStatus>,
    /// The result of a preview, once there is one.
    pub preview: Option<Preview>,
}

json_payload!(LinkReport);

impl LinkReport {
    /// Combines the reports of two brokers: the later metadata, and what either knows besides.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        if other.metadata_offset > self.metadata_offset {
            return other.merge(self);
        }
        for theirs in other.links {
            let Some(link) = self.links.iter_mut().find(|it| it.name == theirs.name) else {
                continue;
            };
            link.sync = link.sync.or(theirs.sync);
            link.notes.extend(theirs.notes);
            link.notes.sort();
            link.notes.dedup();
            let key = |it: &MirrorStatus| (it.topic_id, it.partition);
            let mut known =
                BTreeMap::from_iter(theirs.partitions.into_iter().map(|it| (key(&it), it)));
            for partition in &mut link.partitions {
                if let Some(other) = known.remove(&key(partition)) {
                    partition.source_end = partition.source_end.max(other.source_end);
                    let leaders = other.leader.into_iter().chain(partition.leader.take());
                    partition.leader = leaders.max_by_key(|it| it.epoch);
                }
            }
        }
        self
    }
}
