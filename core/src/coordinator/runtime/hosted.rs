//! The life of one shard within one leader epoch: load, serve, and reload after a failure.

use std::collections::BTreeMap;

use rand_chacha::rand_core::Rng;

use super::{
    Replica, Request, Resources, ShardId,
    loader::Loader,
    writer::{Writer, max_record_bytes},
};
use crate::{
    coordinator::shard::{Caller, Effects, ReplyToken, Shard, ShardContext},
    deadline::earliest,
    event::Event,
    ids::Epoch,
    log::{FetchSlice, ReadError},
    planted::{Planted, PlantedSet},
    protocol::ErrorCode,
    replay_check::{Files, StoredState},
    replica_manager::{Env, ReplicaManager},
    replication::{Acks, AppendFailure, Partition, SlotId},
    time::Instant,
};

/// For this long, requests wait for a load. Clients back off for longer after COORDINATOR_LOAD_IN_PROGRESS than most loads take.
const LOAD_WAIT_MS: u64 = 500;
/// The pause before a reload. It doubles while the load itself fails.
const RELOAD_BACKOFF_MS: u64 = 1_000;
const RELOAD_BACKOFF_MS_MAX: u64 = 64_000;

#[derive(Debug)]
enum State<S: Shard> {
    /// The log is not open yet, or the replica has not taken up the leadership.
    Opening,
    Loading(S, Loader),
    Active(S, Writer<S::Task>),
    Failed {
        retry_at: Instant,
    },
}

/// What a shard shares the broker with.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OtherShards {
    pub(super) bytes: usize,
    /// How many of them run in this turn.
    pub(super) running: usize,
}

/// A shard and the requests that wait for it.
#[derive(Debug)]
pub(super) struct Hosted<S: Shard> {
    slot: SlotId,
    epoch: Epoch,
    /// The number of the current load; 0 before the first.
    load: u64,
    state: State<S>,
    /// Requests that the shard has not seen, in arrival order, with the time of their arrival. The frontend counts them against
    /// their connections and the memory budget, as it does every pending request.
    queue: BTreeMap<ReplyToken, (Instant, Request)>,
    wait_until: Instant,
    effects: Effects<S::Task>,
    append_failure: Option<AppendFailure>,
    backoff_ms: u64,
    /// As of the latest step.
    others: OtherShards,
    deadline: Option<Instant>,
    /// Timers that have work left wait until then. Each append would otherwise start another slice.
    yields_until: Instant,
}

impl<S: Shard> Hosted<S> {
    pub(super) fn new(slot: SlotId, partition: &Partition, now: Instant) -> Self {
        Self {
            slot,
            epoch: partition.assignment().epoch,
            load: 0,
            state: State::Opening,
            queue: BTreeMap::new(),
            wait_until: now.plus_millis(LOAD_WAIT_MS),
            effects: Effects::default(),
            append_failure: None,
            backoff_ms: RELOAD_BACKOFF_MS,
            others: OtherShards::default(),
            deadline: None,
            yields_until: now,
        }
    }

    pub(super) const fn leadership(&self) -> (SlotId, Epoch) {
        (self.slot, self.epoch)
    }

    pub(super) const fn load(&self) -> u64 {
        self.load
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) const fn active(&self) -> Option<&S> {
        match &self.state {
            State::Active(shard, _) => Some(shard),
            _ => None,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match &self.state {
            State::Active(shard, _) => shard.bytes(),
            _ => 0,
        }
    }

    pub(super) fn enqueue(&mut self, token: ReplyToken, request: Request, now: Instant) {
        self.queue.insert(token, (now, request));
    }

    pub(super) fn cancel(&mut self, token: ReplyToken) {
        self.queue.remove(&token);
        if let State::Active(_, writer) = &mut self.state {
            writer.cancel(token);
        }
    }

    pub(super) fn on_read(&mut self, result: Result<FetchSlice, ReadError>) {
        if let State::Loading(_, loader) = &mut self.state {
            loader.on_read(result);
        }
    }

    pub(super) const fn on_append_failed(&mut self, load: u64, failure: AppendFailure) {
        if load == self.load && matches!(self.state, State::Active(..)) {
            self.append_failure = Some(failure);
        }
    }

    pub(super) const fn is_active(&self) -> bool {
        matches!(self.state, State::Active(..))
    }

    /// Changes a loaded shard. The next step writes the effects, if this broker still leads.
    pub(super) fn update(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        change: impl FnOnce(&mut S, &ShardContext<'_>, &mut Effects<S::Task>),
    ) {
        if let State::Active(shard, _) = &mut self.state
            && let Some(partition) = replicas.partitions().get(self.slot)
        {
            change(
                shard,
                &context(env, partition, self.others),
                &mut self.effects,
            );
        }
    }

    /// Loads a second shard from the log, and compares the two. Returns `None` unless the log has all of this one's records.
    pub(super) fn compare_with_replay(
        &self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        files: &mut Files<'_, '_>,
    ) -> Option<Result<(), String>> {
        let State::Active(shard, writer) = &self.state else {
            return None;
        };
        let partition = replicas.partitions().get(self.slot)?;
        let log = partition.log();
        if writer.end() != log.end() || !self.effects.records.is_empty() {
            return None;
        }
        let batches = log.stored_batches(files, log.start())?.concat();

        let mut loaded = S::new(env.cluster().layers(), [0; 32], PlantedSet::NONE);
        if let Err(error) = Loader::new(log.start()).replay_batches(&mut loaded, &batches) {
            return Some(Err(format!("{}: {error}", partition.name())));
        }
        let context = context(env, partition, self.others);
        loaded.on_loaded(&context, &mut Effects::default());

        let [memory, replayed] = [shard, &loaded].map(|shard| {
            let mut state = StoredState::default();
            shard.stored_state(&mut state);
            state
        });
        let difference = memory.difference(&replayed);
        Some(difference.map_or(Ok(()), |text| Err(format!("{}: {text}", partition.name()))))
    }

    /// Fails every waiting request. A loaded shard must be dropped afterwards.
    pub(super) fn reject_all(&mut self, resources: &mut Resources<S::Task>, error: ErrorCode) {
        let reject = |token| (token, Err(error));
        if let State::Active(_, writer) = &self.state {
            resources.replies.extend(writer.started().map(reject));
        }
        resources
            .replies
            .extend(std::mem::take(&mut self.queue).into_keys().map(reject));
    }

    pub(super) fn step(
        &mut self,
        resources: &mut Resources<S::Task>,
        replicas: &mut ReplicaManager,
        env: &mut Env<'_>,
        others: OtherShards,
    ) {
        self.others = others;
        let mut replica = Replica {
            replicas,
            env,
            config: resources.config,
            slot: self.slot,
            load: self.load,
        };
        let now = replica.now();
        self.start_load(resources, &mut replica);
        let result = self
            .continue_load(resources, &mut replica)
            .and_then(|()| self.serve(resources, &mut replica));
        if let Err(reason) = result {
            self.fail(resources, &mut replica, reason);
        }
        match self.state {
            State::Opening | State::Loading(..) if self.wait_until <= now => {
                self.reject_all(resources, ErrorCode::CoordinatorLoadInProgress);
            }
            State::Failed { .. } => self.reject_all(resources, ErrorCode::CoordinatorNotAvailable),
            State::Opening | State::Loading(..) | State::Active(..) => {}
        }
        let wait = (!self.queue.is_empty()).then_some(self.wait_until);
        let deadlines = match &self.state {
            State::Opening => [wait, None],
            State::Loading(_, loader) => [wait, loader.is_throttled().then_some(now)],
            State::Active(shard, writer) => {
                let timeout_ms = resources.config.commit_timeout_ms;
                let first = self.queue.values().next();
                let room =
                    first.map(|(arrived_at, _)| writer.wait_deadline(*arrived_at, timeout_ms));
                [shard.deadline(), earliest!(writer.deadline(), room)]
            }
            State::Failed { retry_at } => [Some(*retry_at), None],
        };
        // Work that is left over continues after other inputs have had a turn.
        let defer = |at: Instant| if at <= now { now.plus_millis(1) } else { at };
        self.deadline = deadlines.into_iter().flatten().min().map(defer);
    }

    fn start_load(&mut self, resources: &mut Resources<S::Task>, replica: &mut Replica<'_, '_>) {
        if matches!(self.state, State::Failed { retry_at } if retry_at <= replica.now()) {
            self.state = State::Opening;
        }
        if !matches!(self.state, State::Opening) {
            return;
        }
        replica.replicas.open_log(&mut replica.env.io, self.slot);
        if replica.partition().leader_epoch() != Some(self.epoch) {
            return;
        }
        resources.last_load += 1;
        self.load = resources.last_load;
        replica.load = self.load;
        let mut seed = [0; 32];
        replica.env.rng.fill_bytes(&mut seed);
        let mut shard = S::new(replica.env.cluster().layers(), seed, replica.env.io.planted);
        shard.set_losses(&resources.losses);
        self.state = State::Loading(shard, Loader::new(replica.partition().log().start()));
    }

    fn continue_load(
        &mut self,
        resources: &mut Resources<S::Task>,
        replica: &mut Replica<'_, '_>,
    ) -> Result<(), String> {
        let State::Loading(shard, loader) = &mut self.state else {
            return Ok(());
        };
        let is_done = loader.advance(shard, replica, &mut resources.replay_budget)?
            || replica.env.io.planted.has(Planted::SERVE_WHILE_LOADING) && !self.queue.is_empty();
        // The cutover starts a new leader epoch, and so a new load.
        if is_done && replica.partition().is_mirror() {
            while let Some((token, (_, request))) = self.queue.pop_first() {
                let response = shard.read_mirror(&request.body, request.version);
                resources.replies.push_back((token, Ok(response)));
            }
        } else if is_done
            && let State::Loading(mut shard, loader) =
                std::mem::replace(&mut self.state, State::Opening)
        {
            let partition = replica.partition();
            shard.on_loaded(
                &context(replica.env, partition, self.others),
                &mut self.effects,
            );
            self.state = State::Active(shard, Writer::new(partition.log().end()));
            self.backoff_ms = RELOAD_BACKOFF_MS;
            let event = Event::CoordinatorLoaded {
                partition: partition.name().clone(),
                epoch: self.epoch,
                records: loader.records(),
            };
            replica.env.emit(event);
        }
        Ok(())
    }

    fn serve(
        &mut self,
        resources: &mut Resources<S::Task>,
        replica: &mut Replica<'_, '_>,
    ) -> Result<(), String> {
        let State::Active(shard, writer) = &mut self.state else {
            return Ok(());
        };
        match self.append_failure.take() {
            Some(AppendFailure::NoSpace) => {
                return Err("a write failed: the disk is full".to_owned());
            }
            Some(_) => return Err("a write failed".to_owned()),
            None => {}
        }
        writer.write(replica, &mut self.effects)?;
        let context = context(replica.env, replica.partition(), self.others);

        // The high watermark may have made room.
        if writer.is_full() {
            writer.release(replica, &mut resources.replies);
        }
        while let Some(first) = self.queue.first_entry() {
            // A burst waits for room. All later requests wait too, so that none overtakes another.
            let deadline = writer.wait_deadline(first.get().0, replica.config.commit_timeout_ms);
            if writer.is_full() && replica.now() < deadline {
                break;
            }
            let (token, (_, request)) = first.remove_entry();
            if let Err(error) = admit::<S>(&request, writer, replica) {
                resources.replies.push_back((token, Err(error)));
                continue;
            }
            let caller = Caller {
                subject: request.subject.as_deref(),
                token,
                version: request.version,
                client_id: &String::from_utf8_lossy(request.client_id.as_bytes()),
                client_host: &format!("/{}", request.client.to_canonical()),
                connection: request.connection,
            };
            writer.start(token);
            shard.handle(&context, &caller, &request.body, &mut self.effects);
            writer.write(replica, &mut self.effects)?;
        }

        let now = context.now.instant;
        let is_due = |shard: &S| shard.deadline().is_some_and(|at| at <= now);
        if self.yields_until <= now && is_due(shard) {
            shard.on_timeout(&context, &mut self.effects);
            self.yields_until = now.plus_millis(u64::from(is_due(shard)));
            writer.write(replica, &mut self.effects)?;
        }
        writer.release(replica, &mut resources.replies);
        let id = ShardId {
            index: replica.partition().name().partition,
            epoch: self.epoch,
            load: self.load,
            committed: replica.partition().high_watermark(),
        };
        while let Some(task) = writer.poll_task(id.committed) {
            resources.tasks.push_back((id, task));
        }
        Ok(())
    }

    /// Drops the shard, whose memory no longer matches the log.
    fn fail(
        &mut self,
        resources: &mut Resources<S::Task>,
        replica: &mut Replica<'_, '_>,
        reason: String,
    ) {
        self.reject_all(resources, ErrorCode::NotCoordinator);
        self.effects = Effects::default();
        self.state = State::Failed {
            retry_at: replica.now().plus_millis(self.backoff_ms),
        };
        self.backoff_ms = (self.backoff_ms * 2).min(RELOAD_BACKOFF_MS_MAX);
        let partition = replica.partition().name().clone();
        replica
            .env
            .emit(Event::CoordinatorFailed { partition, reason });
    }
}

fn admit<S: Shard>(
    request: &Request,
    writer: &Writer<S::Task>,
    replica: &Replica<'_, '_>,
) -> Result<(), ErrorCode> {
    let (partition, planted) = (replica.partition(), replica.env.io.planted);
    if writer.is_full()
        || S::is_write(request.body.api()) && partition.check_writable(Acks::All).is_err()
    {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    S::admit(&request.body, request.guard, partition, planted)
}

fn context<'broker>(
    env: &Env<'broker>,
    partition: &Partition,
    others: OtherShards,
) -> ShardContext<'broker> {
    ShardContext {
        now: env.io.now,
        expiry_time: env.expiry_time(),
        image: env.cluster().image(),
        topics_version: env.cluster().topics_version(),
        layers: env.cluster().layers(),
        max_record_bytes: max_record_bytes(partition),
        uncommitted: (partition.high_watermark(), partition.log().end()),
        is_writable: partition.check_writable(Acks::All).is_ok(),
        other_shards_bytes: others.bytes,
        running_shards: others.running + 1,
    }
}
