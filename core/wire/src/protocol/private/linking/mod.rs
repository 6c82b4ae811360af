//! The payloads of cluster links.
//!
//! They are JSON, so a later release may add members.
//! A response must never have a new enum variant, since the previous release could not read it.

mod checkpoint;
mod notes;
mod proposals;
mod sightings;
mod status;

use serde::{Deserialize, Serialize};

pub use self::{
    checkpoint::{Checkpoint, CheckpointUpdate, CopyState, OffsetPair},
    notes::{Note, NoteKind, exclusion_command, inclusion_command, shell_word},
    proposals::{
        AclChange, AclChanges, Completeness, LinkChange, MirrorPartitionV1, MirrorProposals,
        Proposal, SourceEpochV1, SourceTopic,
    },
    sightings::{Sighting, Sightings},
    status::{
        Cutover, Failure, FailureKind, LeaderStatus, LinkReport, LinkStatus, MirrorState,
        MirrorStatus, OpenTransaction, Phase, Preview, Readings, Skipped, SyncStatus, TopicSize,
        TopicSizes,
    },
};
use super::{Carrier, encoding::json_payload};
use crate::{
    ids::{Offset, Uuid},
    protocol::messages::{
        AlterPartitionReassignmentsRequestData, ListPartitionReassignmentsRequestData,
    },
};

/// The settings of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSpec {
    /// The plaintext bootstrap servers; empty if each broker has a file with the servers and the security settings.
    pub source: String,
    /// A regular expression that matches the whole names of the topics to mirror.
    pub topics: String,
    /// The same for groups.
    pub groups: String,
    /// A regular expression for the topics to leave out; empty for none. `None` keeps the link's.
    #[serde(default)]
    pub exclude_topics: Option<String>,
    /// The same for groups.
    #[serde(default)]
    pub exclude_groups: Option<String>,
}

/// A change of a link. A list of topics holds their ids in this cluster, and `None` stands for the whole link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkAction {
    /// Creates the link.
    Create(LinkSpec),
    /// Surveys the source from the broker that gets the request. Repeat it until the report has a [`Preview`].
    Preview(LinkSpec),
    /// Replaces the settings. Existing mirrors stay.
    Alter(LinkSpec),
    /// Closes the connections to the source.
    Pause,
    /// Ends a pause, cancels unfinished promotions and resyncs, and retries the failures that may have been fixed.
    Resume,
    /// Deletes a link that has no mirrors left.
    Delete,
    /// Makes topics writable once the source is drained, unless [`LinkCommand::wait_ms`] ends first.
    Promote(Option<Vec<Uuid>>),
    /// Makes topics writable at once.
    Failover(Option<Vec<Uuid>>),
    /// Replaces mirrors with empty ones, as soon as the source has topics of those names.
    Resync(Vec<Uuid>),
    /// Forgets the offsets that the source deleted before they were mirrored.
    AcceptSkipped,
    /// Takes or renews the exclusive right to copy records after the cutover, and stores the progress.
    Checkpoint(CheckpointUpdate),
}

/// A command for one link. Sending it twice does no harm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCommand {
    /// The link.
    pub name: String,
    /// The change.
    pub action: LinkAction,
    /// After this long, the controller cancels a promotion. `None` sets no deadline.
    #[serde(default)]
    pub wait_ms: Option<u64>,
    /// Whether `Create` and `Alter` allow new mirrors that are more open than their source, and `Promote` a cutover of weaker ones.
    #[serde(default)]
    pub accepts_weaker: bool,
}

json_payload!(LinkCommand);

impl LinkCommand {
    /// Returns the request that carries the command. A successful response has a [`LinkReport`].
    #[must_use]
    pub fn to_request(&self) -> AlterPartitionReassignmentsRequestData {
        AlterPartitionReassignmentsRequestData::default().with_payload(self)
    }
}

/// A request for one broker's [`LinkReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkQuery {
    /// The link; `None` for all.
    pub name: Option<String>,
    /// Whether to list only the partitions that the broker leads.
    pub only_led: bool,
    /// Whether to leave out the partitions and the notes.
    #[serde(default)]
    pub is_brief: bool,
    /// The topic whose checkpoints to list.
    #[serde(default)]
    pub checkpoints_of: Option<Uuid>,
}

json_payload!(LinkQuery);

impl LinkQuery {
    /// Returns the request that carries the query.
    #[must_use]
    pub fn to_request(&self) -> ListPartitionReassignmentsRequestData {
        ListPartitionReassignmentsRequestData::default()
            .with_topics(Some(Vec::new()))
            .with_payload(self)
    }
}

/// Marks an OffsetCommit as a link's, and orders the link's readings of the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SyncStamp {
    /// It rises whenever another broker, or another incarnation, takes the link over.
    pub generation: i64,
    pub round: i64,
}

json_payload!(SyncStamp);

/// A partition whose offset a link's commit could not store, because the group is in use here and has another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetConflict {
    pub topic_id: Uuid,
    pub partition: i32,
    /// `None` if the group has no offset here.
    pub here: Option<Offset>,
    pub source: Offset,
}

/// The conflicts of a link's commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetConflicts(pub Vec<OffsetConflict>);

json_payload!(OffsetConflicts);

/// Limits ListGroups to the groups whose offsets the link with this id has stored.
///
/// The response repeats it, without which release 0.4.0 discards the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsOfLink(pub Uuid);

json_payload!(GroupsOfLink);
