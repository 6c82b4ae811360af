//! The transactional ids of one `__transaction_state` partition: their records, timers and waiting requests.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    ADD_PARTITIONS_BATCHED_SINCE, admin,
    last_holders::{self, LastHolders},
    limits::{check_record_size, expiration_ms, shard_count},
    records,
    requests::{self, UNSET_PRODUCER},
    state::{Blocked, State, Transaction},
};
use crate::{
    batch::NO_PRODUCER_EPOCH,
    capacity::Capacity,
    config::{Layers, broker_keys},
    controller::{Capability, image::Change},
    coordinator::{
        TRANSACTION_STATE_LIMIT,
        fan_out::{self, Route},
        shard::{Caller, CorruptRecord, ReplyToken, Shard, ShardContext, ShardRecord},
        state_limit,
    },
    event::Event,
    ids::TopicPartition,
    planted::{Planted, PlantedSet},
    protocol::{
        ApiKey, ErrorCode, RequestBody, ResponseBody,
        messages::write_txn_markers_request::WritableTxnMarker,
    },
    replay_check::StoredState,
    time::Instant,
};

type Id = Arc<str>;
type Effects = crate::coordinator::shard::Effects<Task>;

/// Work for a transactional id outside its shard.
#[derive(Debug)]
pub(crate) enum Task {
    /// The marker lacks its topics and coordinator epoch.
    WriteMarkers(Id, WritableTxnMarker, BTreeSet<TopicPartition>),
    AllocateProducerId(Id),
}

/// A request waits this long for the previous transaction's markers. Kafka rejects it at once, which costs the client a backoff.
const WAIT_MS: u64 = 1_000;
/// The same for a broker's request, which holds up the others on its connection.
const BROKER_WAIT_MS: u64 = 200;
const WAITING_PER_ID_MAX: usize = 64;
/// Kafka's default `max.block.ms`.
const RETRY_WINDOW_MS: i64 = 60_000;
/// How many idle ids one step evicts, and how far it looks for each. Not a capacity: a new id is rejected if none is found.
const EVICTIONS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Timeout,
    Wait(ReplyToken),
}

#[derive(Debug)]
struct Entry {
    txn: Transaction,
    timer: Option<Instant>,
}

#[derive(Debug)]
struct Waiting {
    token: ReplyToken,
    version: i16,
    request: RequestBody,
    deadline: Instant,
}

#[derive(Debug)]
pub(crate) struct TransactionShard {
    entries: BTreeMap<Id, Entry>,
    bytes: usize,
    waiting: BTreeMap<Id, VecDeque<Waiting>>,
    timers: BTreeSet<(Instant, Id, Timer)>,
    /// The ids without a transaction, by their expiry.
    idle: BTreeSet<(Instant, Id)>,
    last_holders: LastHolders,
    /// For all shards of this broker.
    max_bytes: usize,
    unused_ids: Vec<i64>,
    expiration_ms: i64,
    planted: PlantedSet,
}

impl TransactionShard {
    pub(super) fn on_markers_written(
        &mut self,
        context: &ShardContext<'_>,
        id: &Id,
        effects: &mut Effects,
    ) {
        let mut txn = self.entries[id].txn.clone();
        txn.complete();
        self.store(context, id, txn, effects);
        self.resume(context, id, effects);
    }

    pub(super) fn on_producer_id(
        &mut self,
        context: &ShardContext<'_>,
        id: &Id,
        producer_id: i64,
        effects: &mut Effects,
    ) {
        if producer_id != UNSET_PRODUCER.0 {
            self.unused_ids.push(producer_id);
        }
        self.resume(context, id, effects);
    }

    fn resume(&mut self, context: &ShardContext<'_>, id: &Id, effects: &mut Effects) {
        for waiting in self.waiting.remove(id).unwrap_or_default() {
            self.timers
                .remove(&(waiting.deadline, id.clone(), Timer::Wait(waiting.token)));
            self.execute(context, id, waiting, effects);
        }
    }

    fn execute(
        &mut self,
        context: &ShardContext<'_>,
        id: &Id,
        call: Waiting,
        effects: &mut Effects,
    ) {
        // A producer that resumes after its id has expired is checked against the id's last holder.
        let unknown = Transaction::UNINITIALIZED;
        let before = self.entries.get(id).map_or(&unknown, |entry| &entry.txn);
        let resumed = requests::resumed_producer(&call.request).filter(|_| *before == unknown);
        let last_holder = resumed.and_then(|resumed| self.last_holders.get(id, resumed));
        let is_forgotten = last_holder.is_none();

        // The request changes a copy, so that a state without room leaves no trace.
        let mut txn = last_holder.unwrap_or_else(|| before.clone());
        let mut result = requests::apply(
            &mut txn,
            context,
            (&call.request, call.version),
            &mut self.unused_ids,
            self.planted,
        );
        if resumed.is_some() && result.is_err() {
            txn = unknown.clone();
            if is_forgotten && matches!(result, Err(Blocked::Error(ErrorCode::ProducerFenced))) {
                effects.events.push(last_holders::forgotten(id));
            }
        }
        assert!(
            txn.producer_id != before.producer_id || txn.epoch >= before.epoch,
            "a producer's epoch never decreases"
        );

        // Even a blocked request may have changed the state: InitProducerId aborts the open transaction, and then waits.
        let has_grown = *before == unknown || txn.partitions.len() > before.partitions.len();
        if txn != *before {
            if *before == unknown {
                self.evict(context, effects);
            }
            if has_grown && let Err(message) = self.check_room(context, id, &txn) {
                effects.events.push(Event::TransactionRejected {
                    transactional_id: id.to_string(),
                    message,
                });
                result = Err(ErrorCode::PolicyViolation.into());
            } else {
                self.store(context, id, txn, effects);
            }
        } else if result.is_ok()
            && txn.state == State::Ongoing
            && requests::is_verification(&call.request)
        {
            // A deposed coordinator would verify a transaction that its successor has ended, and the write would then hang.
            // It cannot commit this record, a tombstone for an id that is never valid.
            effects.records.push(ShardRecord {
                key: records::encode_key(""),
                value: None,
            });
        }
        effects.is_committed |= self.planted.has(Planted::PRODUCER_EPOCH_BEFORE_COMMIT)
            && call.request.api() == ApiKey::InitProducerId;

        // A blocked request runs again when its obstacle is gone, or at its deadline.
        let may_wait = context.now.instant < call.deadline
            && self.waiting.get(id).map_or(0, VecDeque::len) < WAITING_PER_ID_MAX;
        let error = match result {
            Ok(response) => return effects.responses.push((call.token, response)),
            Err(Blocked::Error(error)) => error,
            Err(blocked) if may_wait => {
                if blocked == Blocked::ProducerId {
                    effects.tasks.push(Task::AllocateProducerId(id.clone()));
                }
                self.timers
                    .insert((call.deadline, id.clone(), Timer::Wait(call.token)));
                return self.waiting.entry(id.clone()).or_default().push_back(call);
            }
            Err(Blocked::Markers) => ErrorCode::ConcurrentTransactions,
            Err(Blocked::ProducerId) => ErrorCode::CoordinatorLoadInProgress,
        };
        effects.responses.push((
            call.token,
            requests::error_response(&call.request, call.version, error),
        ));
    }

    /// Expires the oldest idle ids while the broker is over its limit. A small shard is not the cause, and its ids may be in use.
    fn evict(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let allowed = self
            .max_bytes
            .saturating_sub(context.other_shards_bytes)
            .max(self.max_bytes / 2 / shard_count(context));
        for _ in 0..EVICTIONS_MAX {
            // The retry of a recent commit must still learn that it succeeded.
            let may_retry = |txn: &Transaction| {
                txn.state == State::CompleteCommit
                    && context.now.wall.as_millis().saturating_sub(txn.updated_ms) < RETRY_WINDOW_MS
            };
            let mut oldest = self
                .idle
                .iter()
                .take_while(|_| self.bytes > allowed)
                .take(EVICTIONS_MAX);
            let Some((_, id)) = oldest
                .find(|(_, id)| !may_retry(&self.entries[id].txn))
                .cloned()
            else {
                return;
            };
            self.on_state_timer(context, &id, effects);
        }
    }

    fn check_room(
        &self,
        context: &ShardContext<'_>,
        id: &str,
        txn: &Transaction,
    ) -> Result<(), String> {
        check_record_size(context, id, txn)?;
        // New ids stop first, which leaves room for the transactions of existing ones.
        let limit = if self.entries.contains_key(id) {
            self.max_bytes.saturating_mul(2)
        } else {
            (self.max_bytes / 4).saturating_mul(7)
        };
        if self.bytes + context.other_shards_bytes > limit {
            return Err(format!(
                "this broker's transaction state has reached its limit of {} MiB; raise {TRANSACTION_STATE_LIMIT}",
                limit >> 20
            ));
        }
        Ok(())
    }

    fn store(
        &mut self,
        context: &ShardContext<'_>,
        id: &Id,
        mut txn: Transaction,
        effects: &mut Effects,
    ) {
        if !self.entries.contains_key(id) {
            self.last_holders.remove(id);
        }

        txn.updated_ms = context.now.wall.as_millis();
        let value = if self.planted.has(Planted::TRANSACTION_TIMEOUT_NOT_STORED) {
            records::encode_value(&Transaction {
                timeout_ms: 60_000,
                ..txn.clone()
            })
        } else {
            records::encode_value(&txn)
        };
        effects.records.push(ShardRecord {
            key: records::encode_key(id),
            value: Some(value),
        });
        self.activate(context, id, txn, effects);
    }

    /// Makes `txn` the current state, and starts its timer or its markers.
    fn activate(
        &mut self,
        context: &ShardContext<'_>,
        id: &Id,
        txn: Transaction,
        effects: &mut Effects,
    ) {
        // Adding a partition must not restart the transaction's timeout.
        let running = self
            .remove(id)
            .filter(|old| old.txn.state == State::Ongoing)
            .and_then(|old| old.timer);

        // A timestamp from a clock that is ahead must not extend the wait.
        let after = |since_ms: i64, wait_ms: i64| {
            let elapsed = context
                .expiry_time
                .as_millis()
                .saturating_sub(since_ms)
                .max(0);
            context
                .now
                .instant
                .plus_millis(u64::try_from(wait_ms.saturating_sub(elapsed)).unwrap_or(0))
        };
        let timer = match txn.state {
            State::Ongoing => {
                running.or_else(|| Some(after(txn.started_ms, txn.timeout_ms.into())))
            }
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                Some(after(txn.updated_ms, self.expiration_ms))
            }
            State::PrepareCommit | State::PrepareAbort => {
                let marker = WritableTxnMarker {
                    producer_id: txn.producer_id,
                    producer_epoch: txn.epoch,
                    transaction_result: txn.state == State::PrepareCommit,
                    transaction_version: if txn.is_v2 { 2 } else { 0 },
                    ..Default::default()
                };
                effects.tasks.push(Task::WriteMarkers(
                    id.clone(),
                    marker,
                    txn.partitions.clone(),
                ));
                None
            }
        };

        // Idle ids have their own queue, from which eviction takes the oldest.
        if txn.state == State::Ongoing {
            self.timers
                .extend(timer.map(|at| (at, id.clone(), Timer::Timeout)));
        } else {
            self.idle.extend(timer.map(|at| (at, id.clone())));
        }
        self.bytes += txn.estimated_bytes(id);
        self.entries.insert(id.clone(), Entry { txn, timer });
    }

    fn remove(&mut self, id: &Id) -> Option<Entry> {
        let entry = self.entries.remove(id)?;
        self.bytes -= entry.txn.estimated_bytes(id);
        if let Some(at) = entry.timer {
            self.timers.remove(&(at, id.clone(), Timer::Timeout));
            self.idle.remove(&(at, id.clone()));
        }
        Some(entry)
    }

    fn on_state_timer(&mut self, context: &ShardContext<'_>, id: &Id, effects: &mut Effects) {
        let mut txn = self.remove(id).expect("a timer has its entry").txn;
        assert!(
            !txn.state.is_prepared(),
            "a decided transaction waits for its markers without a timer"
        );

        let transactional_id = id.to_string();
        if txn.state != State::Ongoing {
            let max_bytes = self.max_bytes / 8 / shard_count(context);
            self.last_holders.insert(id, &txn, max_bytes);
            effects.records.push(ShardRecord {
                key: records::encode_key(id),
                value: None,
            });
            return effects
                .events
                .push(Event::TransactionalIdExpired { transactional_id });
        }

        // The higher epoch keeps the producer from continuing a transaction whose first part is aborted.
        if self.planted.has(Planted::ABORT_WITHOUT_EPOCH_BUMP) {
            txn.prepare(false, false);
        } else {
            txn.fence(context.image.supports(Capability::TransactionsV2), true);
        }
        effects.events.push(Event::TransactionTimedOut {
            transactional_id,
            timeout_ms: txn.timeout_ms,
        });
        self.store(context, id, txn, effects);
    }
}

impl Shard for TransactionShard {
    type Task = Task;

    fn route(request: &mut RequestBody, version: i16, partitions: i32) -> Route {
        fan_out::route_transaction(request, version, partitions)
    }

    fn is_write(api: ApiKey) -> bool {
        !matches!(api, ApiKey::DescribeTransactions | ApiKey::ListTransactions)
    }

    fn new(layers: Layers<'_>, _seed: [u8; 32], planted: PlantedSet) -> Self {
        Self {
            entries: BTreeMap::new(),
            bytes: 0,
            waiting: BTreeMap::new(),
            timers: BTreeSet::new(),
            idle: BTreeSet::new(),
            last_holders: LastHolders::default(),
            max_bytes: state_limit(&layers, broker_keys::SEEDLOG_TRANSACTION_STATE_MAX_BYTES),
            unused_ids: Vec::new(),
            expiration_ms: expiration_ms(&layers),
            planted,
        }
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if let Some(id) = records::decode_key(key)? {
            match value.map(records::decode_value).transpose()? {
                Some(txn) => self.entries.insert(id.into(), Entry { txn, timer: None }),
                None => self.entries.remove(id),
            };
        }
        Ok(())
    }

    fn on_loaded(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        for (id, entry) in std::mem::take(&mut self.entries) {
            self.activate(context, &id, entry.txn, effects);
        }
    }

    fn handle(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) {
        let response = match request {
            RequestBody::DescribeTransactions(request) => admin::describe(request, |id| {
                self.entries
                    .get(id)
                    .map(|entry| &entry.txn)
                    .ok_or(ErrorCode::TransactionalIdNotFound)
            }),
            RequestBody::ListTransactions(request) => {
                let all = self.entries.iter().map(|(id, entry)| (&**id, &entry.txn));
                admin::list(request, context.now.wall.as_millis(), all)
            }
            _ => {
                let is_broker = matches!(request, RequestBody::AddPartitionsToTxn(_))
                    && caller.version >= ADD_PARTITIONS_BATCHED_SINCE;
                let wait_ms = if is_broker { BROKER_WAIT_MS } else { WAIT_MS };
                let call = Waiting {
                    token: caller.token,
                    version: caller.version,
                    request: requests::copy(request),
                    deadline: context.now.instant.plus_millis(wait_ms),
                };
                return self.execute(
                    context,
                    &requests::transactional_id(request).into(),
                    call,
                    effects,
                );
            }
        };
        effects.responses.push((caller.token, response));
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    /// Without `last_epoch` and the last holders of expired ids, a producer that retries InitProducerId is fenced, as in Kafka.
    fn stored_state(&self, state: &mut StoredState) {
        for (id, entry) in &self.entries {
            let txn = Transaction {
                last_epoch: NO_PRODUCER_EPOCH,
                ..entry.txn.clone()
            };
            state.add(format_args!("transactional id {id}"), txn);
            state.add(format_args!("the timer of {id}"), entry.timer.is_some());
        }
        state.add("the size", self.bytes);
    }

    fn deadline(&self) -> Option<Instant> {
        let expiry = self.idle.first().map(|(at, _)| *at);
        self.timers
            .first()
            .map(|(at, ..)| *at)
            .into_iter()
            .chain(expiry)
            .min()
    }

    fn on_timeout(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let now = context.now.instant;
        for _ in 0..context.share_of(Capacity::TransactionTimers, self.planted) {
            match self.timers.first().filter(|(at, ..)| *at <= now).cloned() {
                Some((_, id, Timer::Timeout)) => self.on_state_timer(context, &id, effects),
                Some((_, id, Timer::Wait(_))) => self.resume(context, &id, effects),
                None => match self.idle.first().filter(|(at, _)| *at <= now).cloned() {
                    Some((_, id)) => self.on_state_timer(context, &id, effects),
                    None => return,
                },
            }
        }
        if self.deadline().is_some_and(|at| at <= now) {
            Capacity::TransactionTimers.mark_full(self.planted);
        }
    }

    /// The expiration changes while the brokers' settings differ.
    fn on_metadata(
        &mut self,
        context: &ShardContext<'_>,
        change: Option<&Change>,
        effects: &mut Effects,
    ) {
        if !matches!(change, None | Some(Change::Config(_))) {
            return;
        }
        self.max_bytes = state_limit(
            &context.layers,
            broker_keys::SEEDLOG_TRANSACTION_STATE_MAX_BYTES,
        );
        let millis = expiration_ms(&context.layers);
        if std::mem::replace(&mut self.expiration_ms, millis) != millis {
            for (_, id) in std::mem::take(&mut self.idle) {
                self.activate(context, &id, self.entries[&id].txn.clone(), effects);
            }
        }
    }

    fn error_response(request: &RequestBody, version: i16, error: ErrorCode) -> ResponseBody {
        requests::error_response(request, version, error)
    }
}
