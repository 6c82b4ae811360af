//! Leader and follower logic: ISR, acks and the high watermark.
//!
//! A [`Partition`] is one replica, and [`Partitions`] is the table of all replicas on this broker. They request work from the
//! broker with a [`PartitionAction`] and report results with an [`Outcome`]. A record is *stored* on a replica once it is written or
//! fsynced, whichever the topic's [`FlushPolicy`] requires.
//!
//! The caller must:
//! - apply assignments in metadata log order, and only after its own registration, so that a restarted broker never leads in an
//!   epoch from before the restart;
//! - call [`Partition::check_fetch`], read, and call [`Partition::note_fetch`] in one step;
//! - perform each action once, and retry an ISR proposal until its result is known.

mod acks;
mod alter_partition;
mod config;
mod divergence;
mod effects;
mod fetch_sessions;
mod fetcher;
mod fetchers;
mod fetching;
mod following;
mod isr;
mod known_brokers;
mod leadership;
mod new_partition;
mod outcome;
mod partition;
mod partitions;
mod payload;
mod progress;
mod read_replica;
mod remote_reader;
mod settings;
mod slot;
mod stragglers;
mod throttle;
pub mod wire;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use acks::ParkedAcks;
pub use acks::{Accepted, AckToken, Acks};
pub(crate) use alter_partition::{
    AlterPartitionCall, IsrProposals, PartitionAltered, SettledProposal,
};
pub use config::ReplicationConfig;
pub use divergence::EpochEnd;
pub use effects::{Effects, ForeignDirectory};
#[cfg(test)]
pub(crate) use fetch_sessions::SessionResponse;
pub(crate) use fetch_sessions::{
    FetchContext, FetchSessions, ReadPartition, SessionError, SessionRequest,
};
pub use fetcher::{
    Delivery, Fetcher, FetcherRequest, LeaderOffsetRequest, ReplicaFetchPartition,
    ReplicaFetchRequest, ReplicaFetchResponse,
};
pub(crate) use fetchers::Fetchers;
pub(crate) use fetching::{FetchClaim, FetchGrant};
pub use fetching::{FetchRejection, Reader};
pub use following::{FetchPosition, FetchedPartition, LeaderOffset, LeaderOffsetQuery, Readiness};
pub(crate) use isr::IsrResponse;
pub use isr::{IsrMember, IsrProposal, ProposalId};
pub use known_brokers::{KnownBroker, KnownBrokers};
pub use leadership::{LeaderAssignment, Leadership};
pub use new_partition::NewPartition;
pub use outcome::Outcome;
pub(crate) use partition::PartitionAction;
pub(crate) use partition::SequencedBatch;
pub use partition::{
    Acknowledged, AppendFailure, AppendRejection, FlushPolicy, Partition, PartitionState,
};
pub(crate) use partition::{Elections, Freshness, Tiers};
pub(crate) use partitions::SlotScan;
pub use partitions::{Context, Partitions};
pub(crate) use progress::FollowerFetch;
pub use progress::FollowerProgress;
pub use read_replica::{ReadableReplica, preferred_read_replica};
pub(crate) use remote_reader::RemoteRead;
pub use settings::TopicSettings;
pub use slot::SlotId;
pub(crate) use slot::TopicSlots;
pub(crate) use stragglers::{STALL_TIMEOUT, Stragglers};
pub(crate) use throttle::{ByteRateLimiter, RateLimit};

pub use crate::event::PayloadFault;

#[doc(inline)]
pub use crate::ids::TopicIdPartition;
