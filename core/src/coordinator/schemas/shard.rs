//! The schema registry as the shard of `_schemas`.
//!
//! A leader may have been replaced without knowing it. A reply that writes nothing therefore waits for a barrier record, which
//! only the current leader can commit. The lookups that consumers need wait for nothing if what they find is committed.

use std::{collections::VecDeque, convert::Infallible};

use crate::{
    config::{Layers, broker_keys},
    controller::image::{Change, MetadataImage},
    coordinator::{
        fan_out::Route,
        shard::{Caller, CorruptRecord, Effects, Shard, ShardContext, ShardRecord},
        state_limit,
    },
    event::Event,
    ids::{Offset, TopicIdPartition},
    logdir::files::is_restored,
    planted::{Planted, PlantedSet},
    protocol::{
        ApiKey, ErrorCode, RequestBody, ResponseBody,
        private::{Hop, linking::Phase},
    },
    registry::{
        Code, Command, Error, Outcome, Record, Reply, STATE_LIMIT, Store, TOPIC, carried, decide,
        to_response, unknown_command,
    },
    replay_check::StoredState,
    time::Instant,
};

#[derive(Debug)]
pub(crate) struct RegistryShard {
    store: Store,
    planted: PlantedSet,
    /// The log end now, after the load, and after the last record that is not a barrier.
    end: Offset,
    loaded_end: Offset,
    changed_end: Offset,
    /// The ids that may not be committed yet, each with the offset that commits it.
    new_ids: VecDeque<(i32, Offset)>,
    /// The same for versions.
    new_versions: VecDeque<(String, i32, Offset)>,
    /// The barriers at the end of the loaded log. Reads leave them uncommitted when followers fail.
    trailing_barriers: Offset,
    losses: Vec<String>,
}

impl RegistryShard {
    pub(super) const fn state(&self) -> (&Store, Offset) {
        (&self.store, self.changed_end)
    }

    /// Returns `None` unless the lookup finds something committed.
    fn peek(&self, context: &ShardContext<'_>, command: Command) -> Option<Reply> {
        if !command.is_lookup() || self.loaded_end - self.trailing_barriers > context.uncommitted.0
        {
            return None;
        }
        let has_id = |id: &i32| self.new_ids.iter().all(|it| it.0 != *id);
        let has_version = |subject: &str, number| {
            self.new_versions
                .iter()
                .all(|it| it.0 != subject || it.1 != number)
        };
        let (_, mut reply) = decide(&self.store, command.clone(), self.planted).ok()?;
        let is_committed = match (command, &mut reply) {
            (Command::Schema(id), _) => has_id(&id),
            (Command::Version { subject, version }, _) => has_version(&subject, version),
            (_, Reply::Found { uses, .. }) => {
                uses.retain(|(subject, it)| has_version(subject, it.number));
                !uses.is_empty()
            }
            (_, Reply::Numbers(ids)) => {
                ids.retain(has_id);
                !ids.is_empty()
            }
            _ => false,
        };
        is_committed.then_some(reply)
    }

    /// Returns `None` if the log cannot be written now.
    fn execute(
        &mut self,
        context: &ShardContext<'_>,
        command: Command,
        effects: &mut Effects<Infallible>,
    ) -> Option<Outcome> {
        let (mut records, outcome) = match self.decide(context, command) {
            Ok((records, reply)) => (records, Ok(reply)),
            Err(error) => (Vec::new(), Err(error)),
        };
        // A further replica can only lead after this broker has learned of it.
        let is_alone = context.image.topic(TOPIC)?.partition(0)?.replicas.len() == 1;
        let is_current = is_alone || self.planted.has(Planted::STALE_SCHEMA_READ);
        if records.is_empty() && !is_current {
            records.push(Record::Barrier);
        }
        if !records.is_empty() && !context.is_writable {
            return None;
        }
        Some(self.write(context, records, effects).and(outcome))
    }

    fn decide(
        &self,
        context: &ShardContext<'_>,
        command: Command,
    ) -> Result<(Vec<Record>, Reply), Error> {
        let grows = match &command {
            Command::SetConfig { subject, config } => config.is_some() && !subject.is_empty(),
            Command::SetMode { subject, mode, .. } => mode.is_some() && !subject.is_empty(),
            other => matches!(other, Command::Register(_)),
        };
        let (records, reply) = decide(&self.store, command, self.planted)?;
        let limit = state_limit(
            &context.layers,
            broker_keys::SEEDLOG_SCHEMA_REGISTRY_STATE_MAX_BYTES,
        );
        if grows && !records.is_empty() && self.store.bytes() >= limit {
            return Err(
                Code::Store.because(format!("The registry has reached {STATE_LIMIT}={limit}."))
            );
        }
        Ok((records, reply))
    }

    fn write(
        &mut self,
        context: &ShardContext<'_>,
        records: Vec<Record>,
        effects: &mut Effects<Infallible>,
    ) -> Result<(), Error> {
        let encoded = records.iter().flat_map(|it| self.store.encode(it));
        let encoded: Vec<ShardRecord> = encoded
            .map(|(key, value)| ShardRecord { key, value })
            .collect();
        let limit = context.max_record_bytes;
        if encoded
            .iter()
            .any(|it| it.key.len() + it.value.as_ref().map_or(0, |value| value.len()) > limit)
        {
            return Err(Code::SchemaTooLarge.because(format!(
                "The record exceeds the {limit} bytes that max.message.bytes of {TOPIC} allows."
            )));
        }
        self.end += Offset::try_from(encoded.len()).expect("the records fit in memory");
        effects.records.extend(encoded);
        for record in records {
            if let Record::Version(subject, number, Some(stored)) = &record {
                if self.store.content(stored.id).is_none() {
                    self.new_ids.push_back((stored.id, self.end));
                }
                if self
                    .store
                    .version(subject, *number)
                    .is_none_or(|it| it.is_deleted)
                {
                    self.new_versions
                        .push_back((subject.clone(), *number, self.end));
                }
            }
            if record != Record::Barrier {
                self.changed_end = self.end;
            }
            self.store.apply(record);
        }
        Ok(())
    }
}

/// Names the events after which the log may lack ids that clients and records still use: its last unclean election, which a
/// forced quorum or a link's failover counts as, and the restore of its only replica.
fn last_recovery(image: &MetadataImage) -> Option<String> {
    let topic = image.topic(TOPIC)?;
    let failover = image
        .links
        .topic(topic.id())
        .filter(|it| it.phase == Phase::FailedOver);
    let failover = failover
        .and_then(|it| it.cutover_epochs.first())
        .map_or(-1, |it| it.0);
    let epoch = image
        .leader_recovery(TopicIdPartition::new(topic.id(), 0))
        .unclean_epoch
        .0
        .max(failover);
    match topic.partition(0)?.directories[..] {
        [only] if is_restored(only) => Some(format!("{epoch}/{only}")),
        _ => (epoch >= 0).then(|| epoch.to_string()),
    }
}

impl Shard for RegistryShard {
    type Task = Infallible;

    fn route(_: &mut RequestBody, _: i16, _: i32) -> Route {
        Route::One(0)
    }

    /// Only [`Self::execute`] can tell.
    fn is_write(_: ApiKey) -> bool {
        false
    }

    fn new(_: Layers<'_>, _: [u8; 32], planted: PlantedSet) -> Self {
        Self {
            store: Store::default(),
            end: 0,
            loaded_end: 0,
            changed_end: 0,
            new_ids: VecDeque::new(),
            new_versions: VecDeque::new(),
            trailing_barriers: 0,
            losses: Vec::new(),
            planted,
        }
    }

    fn set_losses(&mut self, losses: &[String]) {
        self.losses = losses.to_vec();
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        self.trailing_barriers = match self.store.replay(key, value) {
            true => self.trailing_barriers + 1,
            false => 0,
        };
        Ok(())
    }

    /// Every record of a mirror is committed at its source, so no reply waits.
    fn read_mirror(&self, request: &RequestBody, _: i16) -> ResponseBody {
        let command = carried(request).and_then(|(_, bytes)| Command::decode(&bytes));
        let outcome = command.ok_or_else(unknown_command).and_then(|command| {
            let (records, reply) = decide(&self.store, command, self.planted)?;
            if !records.is_empty() {
                return Err(Code::NotPermitted.because(format!(
                    "{TOPIC} is a mirror. Make this change at the source, or promote the topic first."
                )));
            }
            Ok(reply)
        });
        to_response(Some(&outcome))
    }

    /// The first barrier records that partition 0 has all the state, even if partitions are added later.
    fn on_loaded(&mut self, context: &ShardContext<'_>, effects: &mut Effects<Infallible>) {
        let (_, end) = context.uncommitted;
        (self.end, self.loaded_end, self.changed_end) = (end, end, end);
        let unsupported = self.store.unsupported().into_iter();
        effects
            .events
            .extend(unsupported.map(Event::SchemaStateIgnored));
        let is_new = !self.store.has_barrier();
        let mut records = Vec::new();
        if context
            .image
            .topic(TOPIC)
            .is_some_and(|it| it.partition_count() == 1)
        {
            records = self.store.missing_reservations();
        } else if is_new {
            return;
        }
        // A forced quorum may have lost an earlier `_schemas` as a whole.
        let recovery = last_recovery(context.image)
            .or_else(|| (is_new && context.image.was_forced()).then(|| "forced".to_owned()));
        records.extend(self.store.skip_ids(recovery, &self.losses));
        records.extend(is_new.then_some(Record::Barrier));
        // If these do not fit, no registration does.
        let _ = self.write(context, records, effects);
    }

    fn handle(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects<Infallible>,
    ) {
        self.new_ids.retain(|(_, end)| *end > context.uncommitted.0);
        self.new_versions.retain(|it| it.2 > context.uncommitted.0);
        let outcome =
            match carried(request).and_then(|(hop, bytes)| Some((hop, Command::decode(&bytes)?))) {
                Some((Hop::Peek, command)) => {
                    effects.is_committed = true;
                    Some(Ok(self.peek(context, command).unwrap_or(Reply::Stale)))
                }
                Some((_, command)) if self.store.has_barrier() => {
                    self.execute(context, command, effects)
                }
                Some(_) => Some(Err(
                    Code::Store.because(format!("{TOPIC} must have one partition."))
                )),
                None => Some(Err(unknown_command())),
            };
        effects
            .responses
            .push((caller.token, to_response(outcome.as_ref())));
    }

    fn bytes(&self) -> usize {
        self.store.bytes()
    }

    fn stored_state(&self, state: &mut StoredState) {
        self.store.stored_state(state);
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn on_timeout(&mut self, _: &ShardContext<'_>, _: &mut Effects<Infallible>) {}

    fn on_metadata(
        &mut self,
        _: &ShardContext<'_>,
        _: Option<&Change>,
        _: &mut Effects<Infallible>,
    ) {
    }

    fn error_response(_: &RequestBody, _: i16, _: ErrorCode) -> ResponseBody {
        to_response(None)
    }
}
