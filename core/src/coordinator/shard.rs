//! The contract between the coordinator runtime and the state machine of one internal partition.
//!
//! A step changes memory at once and emits the records that describe the change. The runtime
//! appends records in order and holds each response until every record emitted so far, including
//! those of the same step, is committed. If an append fails, it drops the shard and loads it again.
//!
//! The records of one step share a batch if they fit in one. Otherwise they are split, so a shard
//! must be able to load from any prefix of its records.

use std::fmt::Debug;

use bytes::Bytes;

use super::{
    VerificationGuard,
    fan_out::{self, Route},
};
use crate::{
    acl::Subject,
    batch::{Batch, BatchBuilder, BuildError, Compression, Marker, NewRecord, ProducerState},
    capacity::Capacity,
    config::Layers,
    controller::image::{Change, MetadataImage},
    event::Event,
    ids::{ConnectionId, NodeId, Offset},
    planted::PlantedSet,
    protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody},
    replay_check::StoredState,
    replication::Partition,
    time::{Instant, Now, Timestamp},
};

/// Identifies a request until the shard responds to it, possibly in a later step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplyToken(pub(crate) u64);

/// A record of the internal topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardRecord {
    pub(crate) key: Bytes,
    /// `None` is a tombstone.
    pub(crate) value: Option<Bytes>,
}

impl ShardRecord {
    /// Returns a batch of this record alone. Its size does not depend on the timestamp.
    pub(crate) fn compressed(
        &self,
        compression: Compression,
        timestamp: i64,
    ) -> Result<Batch, BuildError> {
        let mut builder = BatchBuilder::new(compression);
        builder.append(&self.at(timestamp))?;
        builder.build_batch()
    }

    pub(crate) fn at(&self, timestamp: i64) -> NewRecord<'_> {
        NewRecord::new(timestamp, Some(&self.key), self.value.as_deref())
    }
}

/// The broker's state, as a step sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardContext<'broker> {
    pub(crate) now: Now,
    /// The time by which state expires.
    pub(crate) expiry_time: Timestamp,
    pub(crate) image: &'broker MetadataImage,
    /// Changes with the set of partitions in the image.
    pub(crate) topics_version: u64,
    pub(crate) layers: Layers<'broker>,
    /// The largest key plus value that the runtime can append.
    pub(crate) max_record_bytes: usize,
    /// The sum of [`Shard::bytes`] over this broker's other shards of the topic.
    pub(crate) other_shards_bytes: usize,
    /// Whether the log would accept a write with acks=all.
    pub(crate) is_writable: bool,
    /// The high watermark and the log end before this turn of the runtime.
    pub(crate) uncommitted: (Offset, Offset),
    /// The shards that run in this turn, this one included.
    pub(crate) running_shards: usize,
}

impl ShardContext<'_> {
    /// Returns this shard's part of the work that all shards together may do in a turn.
    pub(crate) fn share_of(&self, capacity: Capacity, planted: PlantedSet) -> usize {
        capacity.size(planted).div_ceil(self.running_shards)
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'request> {
    pub(crate) token: ReplyToken,
    pub(crate) version: i16,
    pub(crate) client_id: &'request str,
    /// As Kafka prints it: `/127.0.0.1`.
    pub(crate) client_host: &'request str,
    pub(crate) connection: ConnectionId,
    pub(crate) subject: Option<&'request Subject>,
}

/// The output of a step.
#[derive(Debug)]
pub(crate) struct Effects<Task> {
    pub(crate) records: Vec<ShardRecord>,
    pub(crate) responses: Vec<(ReplyToken, ResponseBody)>,
    pub(crate) events: Vec<Event>,
    /// Makes the records part of this producer's transaction.
    pub(crate) producer: Option<ProducerState>,
    /// Appended after the records.
    pub(crate) marker: Option<Marker>,
    /// Each starts once every record emitted so far is committed.
    pub(crate) tasks: Vec<Task>,
    /// The responses reveal only committed state, so they need not wait.
    pub(crate) is_committed: bool,
}

impl<Task> Default for Effects<Task> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            responses: Vec::new(),
            events: Vec::new(),
            producer: None,
            marker: None,
            tasks: Vec::new(),
            is_committed: false,
        }
    }
}

/// A request for the broker to deliver. It must report the response, or that there is none.
#[derive(Debug)]
pub(crate) struct BrokerCall {
    pub(crate) id: CallId,
    pub(crate) node: NodeId,
    pub(crate) version: i16,
    pub(crate) request: RequestBody,
}

/// The sender of a [`BrokerCall`], and its own number for it.
pub(crate) type CallId = (BrokerCaller, u64);

/// The components that send requests to brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerCaller {
    Transactions,
    ShareState,
    Schemas,
    DeadLetters,
    Links,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CoordinatorKind {
    Group,
    Transaction,
    Share,
    Schema,
}

/// A record of a known type that cannot be decoded. The shard must not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("corrupt coordinator record: {0}")]
pub(crate) struct CorruptRecord(pub(crate) &'static str);

/// The state machine of one partition of an internal topic.
pub(crate) trait Shard {
    /// Work outside the shard, such as a request to another broker.
    type Task: Debug;

    /// Finds the shards of a request, in a topic with so many partitions.
    fn route(request: &mut RequestBody, version: i16, partitions: i32) -> Route;

    /// Adds one shard's response to those of the others.
    fn merge(whole: &mut ResponseBody, part: ResponseBody) {
        fan_out::merge(whole, part);
    }

    /// Returns whether the API is rejected while the ISR is below `min.insync.replicas`.
    fn is_write(api: ApiKey) -> bool;

    /// Checks a request against the log's producer state, before the shard changes its memory.
    fn admit(
        _request: &RequestBody,
        _guard: Option<VerificationGuard>,
        _partition: &Partition,
        _planted: PlantedSet,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    /// Creates an empty shard. `seed` must differ between loads.
    fn new(layers: Layers<'_>, seed: [u8; 32], planted: PlantedSet) -> Self;

    /// Names the losses that `seedlog recover` has accepted in this replica. Only called before [`Shard::on_loaded`].
    fn set_losses(&mut self, _losses: &[String]) {}

    /// Applies a stored record. Only called before [`Shard::on_loaded`].
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord>;

    /// Applies a stored record of a transaction.
    fn replay_transactional(
        &mut self,
        _producer_id: i64,
        _key: &[u8],
        _value: Option<&[u8]>,
    ) -> Result<(), CorruptRecord> {
        Err(CorruptRecord("unexpected transactional record"))
    }

    fn replay_marker(&mut self, _marker: Marker) {}

    /// Responds from the records so far, while the topic is a mirror. Its shard keeps loading until the cutover.
    fn read_mirror(&self, request: &RequestBody, version: i16) -> ResponseBody {
        Self::error_response(request, version, ErrorCode::CoordinatorNotAvailable)
    }

    /// Starts timers and catches up with the metadata image.
    fn on_loaded(&mut self, context: &ShardContext<'_>, effects: &mut Effects<Self::Task>);

    /// Handles a request whose keys all belong to this shard. Each token gets exactly one response.
    fn handle(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects<Self::Task>,
    );

    /// Estimates the memory that counts towards a per-broker limit, in constant time.
    fn bytes(&self) -> usize {
        0
    }

    /// Lists what a load of the records so far must restore. The simulator compares it with such a load.
    fn stored_state(&self, state: &mut StoredState);

    /// Returns when [`Shard::on_timeout`] is due. It stays in the past while work remains.
    fn deadline(&self) -> Option<Instant>;

    /// Runs due timers, up to its [share](ShardContext::share_of) of the turn.
    fn on_timeout(&mut self, context: &ShardContext<'_>, effects: &mut Effects<Self::Task>);

    /// Reacts to a deleted topic or a broker config, which the image already reflects; `None` means the image was replaced.
    fn on_metadata(
        &mut self,
        context: &ShardContext<'_>,
        change: Option<&Change>,
        effects: &mut Effects<Self::Task>,
    );

    /// Builds the response that fails all of `request` with `error`.
    fn error_response(request: &RequestBody, version: i16, error: ErrorCode) -> ResponseBody;
}
