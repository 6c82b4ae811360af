//! Builds the history from the requests on the instances' listeners.

mod groups;
mod overruns;
mod share;

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_commands::frames::flatten;
use seedlog_core::{
    batch::{BatchIter, Records},
    protocol::{
        ApiKey, ClientRequest, DecodeLimits, FetchRequest, KafkaString, KafkaUuid, Listener,
        ProduceRequest, RequestBody, decode_request, decode_response,
        messages::{self, wire},
    },
};
use seedlog_server::faults::{Observer, OnResponse};

use super::{
    brokers,
    feeder::Load,
    history::{Commit, Content, Event, Fetch, History, IN_FLIGHT, Partition, Producer, Write},
    incarnation::Incarnation,
    judge::Library,
    overtakes::Overtakes,
};

/// The verdict needs the history and the records in memory.
const EVENTS_MAX: usize = 1_000_000;
const RECORD_BYTES_MAX: usize = 256 << 20;

#[derive(Debug)]
pub(crate) struct Recorder {
    start: Instant,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    /// Newer requests name a topic only by the id that Metadata returned.
    topics: Vec<(KafkaUuid, Arc<str>)>,
    /// By producer id.
    ended_transactions: BTreeMap<i64, u64>,
    /// When each producer added offsets to its open transaction.
    open_commits: BTreeMap<i64, Vec<Duration>>,
    events: usize,
    record_bytes: usize,
    /// While it is set, the faults hit only those Produce requests that have an overtaken record.
    aim: Option<(Overtakes, Load)>,
}

/// The sender and the receiver of a request.
#[derive(Clone, Copy)]
struct Origin {
    instance: u16,
    broker: i32,
    version: i16,
    at: Duration,
}

impl State {
    /// Returns the process that sent a request, unless it has ended.
    fn sender(&mut self, origin: Origin) -> Option<&mut Incarnation> {
        Some(
            self.history
                .incarnations
                .entry(origin.instance)
                .or_default(),
        )
        .filter(|it| it.since <= origin.at)
    }

    fn on_output(&mut self, origin: Origin) {
        if let Some(it) = self.sender(origin) {
            (it.last_output, it.outputs) = (origin.at.max(it.last_output), it.outputs + 1);
        }
    }

    fn on_request(&mut self, origin: Origin, api: ApiKey) {
        self.history.connected.insert(origin.instance);
        self.history.apis.insert(api.spec().name);
        if matches!(
            api,
            ApiKey::Produce | ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit
        ) {
            self.on_output(origin);
        }
        let (Some(it), name) = (self.sender(origin), api.spec().name) else {
            return;
        };
        match api {
            ApiKey::Fetch | ApiKey::ShareFetch => it.last_poll = Some(origin.at),
            ApiKey::ApiVersions
            | ApiKey::Metadata
            | ApiKey::FindCoordinator
            | ApiKey::OffsetForLeaderEpoch => {}
            _ if ["Heartbeat", "Sasl", "Telemetry"]
                .iter()
                .any(|it| name.contains(it)) => {}
            _ => it.last_request = Some((origin.at, name)),
        }
    }

    fn partition(&self, name: &KafkaString, id: KafkaUuid, index: i32) -> Option<Partition> {
        let known = self.topics.iter().find(|(known_id, known)| {
            if name.is_empty() {
                *known_id == id
            } else {
                **known == *name.as_str()
            }
        });
        let topic = known
            .map(|(_, name)| Arc::clone(name))
            .or_else(|| (!name.is_empty()).then(|| name.as_str().into()))?;
        Some(Partition { topic, index })
    }

    const fn is_full(&self) -> bool {
        self.events >= EVENTS_MAX || self.record_bytes >= RECORD_BYTES_MAX
    }

    fn on_commit(&mut self, partition: Option<Partition>, group: &KafkaString, commit: Commit) {
        if let Some(partition) = partition {
            let consumption = self.history.consumed.entry(partition).or_default();
            consumption.groups.insert(group.to_string(), commit.offset);
            consumption.commits.push(commit);
            self.events += 1;
        }
    }
}

impl Recorder {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
            state: Mutex::default(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.lock().history)
    }

    /// Returns the process that has ended.
    pub(crate) fn on_restart(&self, instance: u16) -> Incarnation {
        let history = &mut self.lock().history;
        history.restarts.push((self.now(), instance));
        let next = Incarnation {
            since: self.now() + IN_FLIGHT,
            ..Default::default()
        };
        history
            .incarnations
            .insert(instance, next)
            .unwrap_or_default()
    }

    pub(crate) fn on_event(&self, instance: u16, event: Event) {
        let mut state = self.lock();
        state.history.events.push((self.now(), instance, event));
        state.events += 1;
    }

    /// Aims the faults at the output of records of this input that later ones have overtaken, or ends that.
    pub(crate) fn aim_at_overtaken(&self, input: Option<Load>) {
        self.lock().aim = input.map(|it| (Overtakes::default(), it));
    }

    /// Returns the writes of a Produce request without adding them to the history.
    fn peek_writes(&self, broker: i32, listener: u16, frame: &Bytes) -> Option<Vec<Write>> {
        let (origin, _, RequestBody::Produce(request)) = self.decode(broker, listener, frame)?
        else {
            return None;
        };
        let state = &mut *self.lock();
        let first = state.history.writes.len();
        self.add_writes(state, origin, &request);
        Some(state.history.writes.split_off(first))
    }

    fn decode(
        &self,
        broker: i32,
        listener: u16,
        frame: &Bytes,
    ) -> Option<(Origin, ApiKey, RequestBody)> {
        let instance = instance_of(listener).filter(|_| !self.lock().is_full())?;
        let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
        if let RequestBody::ApiVersions(body) = &request.body {
            let client_id = String::from_utf8_lossy(request.header.client_id.as_bytes());
            let names = [&client_id, body.client_software_name.as_str()];
            self.lock()
                .history
                .libraries
                .extend(names.into_iter().filter_map(Library::named));
        }
        let (version, at) = (request.header.version, self.now());
        Some((
            Origin {
                instance,
                broker,
                version,
                at,
            },
            request.header.api,
            request.body,
        ))
    }

    pub(crate) fn check_limits(&self) -> Result<(), String> {
        if self.lock().is_full() {
            return Err(format!(
                "the application exceeded the limit of {EVENTS_MAX} writes, fetches and commits, or of {} MiB of records",
                RECORD_BYTES_MAX >> 20
            ));
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `record` with the decoded response, its time, and whether it is sent to the client.
    fn on_response<R: ClientRequest>(
        self: Arc<Self>,
        origin: Origin,
        record: impl FnOnce(&mut State, R::Response, Duration, bool) + 'static,
    ) -> OnResponse {
        Box::new(move |frame, is_sent| {
            if let Ok((_, response)) = decode_response::<R>(origin.version, &flatten(frame)) {
                let state = &mut *self.lock();
                record(state, response, self.now(), is_sent);
            }
        })
    }

    /// Returns the positions of each partition's records among the writes.
    fn add_writes(
        &self,
        state: &mut State,
        origin: Origin,
        request: &ProduceRequest,
    ) -> BTreeMap<Partition, Range<usize>> {
        let at = self.now();
        let mut batches: BTreeMap<Partition, Range<usize>> = BTreeMap::new();
        for (topic, data) in request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |data| (topic, data)))
        {
            let Some(partition) = state.partition(&topic.name, topic.topic_id, data.index) else {
                continue;
            };
            let first = state.history.writes.len();
            for batch in
                BatchIter::new(data.records.as_deref().unwrap_or_default(), 0).map_while(Result::ok)
            {
                let producer = match batch.header() {
                    header if header.attributes().is_transactional() => Producer::Transactional,
                    header if header.has_producer_id() => Producer::Idempotent,
                    _ => Producer::Plain,
                };
                let (id, epoch) = (
                    batch.header().producer_id(),
                    batch.header().producer_epoch(),
                );
                let ended = state.ended_transactions.get(&id).copied().unwrap_or(0);
                let Ok(records) = Records::open(batch.bytes(), RECORD_BYTES_MAX) else {
                    continue;
                };
                state.record_bytes += records.uncompressed_size();
                for record in records
                    .iter()
                    .map_while(Result::ok)
                    .take(EVENTS_MAX.saturating_sub(state.events))
                {
                    let headers = record.headers.filter_map(|header| header.value);
                    state.events += 1;
                    state.history.writes.push(Write {
                        at,
                        instance: origin.instance,
                        broker: origin.broker,
                        partition: partition.clone(),
                        content: Content::new(
                            (record.key, record.value),
                            headers,
                            record.timestamp,
                        ),
                        producer,
                        acks: request.acks,
                        acknowledged: None,
                        error: None,
                        transaction: (producer == Producer::Transactional)
                            .then_some((id, epoch, ended)),
                    });
                }
            }
            batches.insert(partition, first..state.history.writes.len());
        }
        batches
    }

    fn on_produce(self: Arc<Self>, origin: Origin, request: &ProduceRequest) -> OnResponse {
        let mut batches = self.add_writes(&mut self.lock(), origin, request);
        self.on_response::<wire::produce_request::ProduceRequestData>(
            origin,
            move |state, response, _, is_sent| {
                for topic in response.responses.iter().filter(|_| is_sent) {
                    for result in topic
                        .partition_responses
                        .iter()
                        .filter(|result| result.error_code != 0 || result.base_offset >= 0)
                    {
                        let partition = state.partition(&topic.name, topic.topic_id, result.index);
                        let batch = partition
                            .and_then(|partition| batches.remove(&partition))
                            .unwrap_or_default();
                        for (write, offset) in state.history.writes[batch]
                            .iter_mut()
                            .zip(result.base_offset..)
                        {
                            match result.error_code {
                                0 => write.acknowledged = Some(offset),
                                code => write.error = Some(code),
                            }
                        }
                    }
                }
            },
        )
    }

    fn on_fetch(self: Arc<Self>, origin: Origin, request: &FetchRequest) -> OnResponse {
        let mut state = self.lock();
        let mut requested = BTreeMap::new();
        for (topic, fetch) in request
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |fetch| (topic, fetch)))
        {
            if let Some(partition) = state.partition(&topic.topic, topic.topic_id, fetch.partition)
            {
                let consumption = state.history.consumed.entry(partition.clone()).or_default();
                consumption.start = Some(
                    consumption
                        .start
                        .unwrap_or(i64::MAX)
                        .min(fetch.fetch_offset),
                );
                consumption
                    .positions
                    .insert(origin.instance, fetch.fetch_offset);
                requested.insert(partition, fetch.fetch_offset);
            }
        }
        drop(state);
        let (instance, is_read_committed) = (origin.instance, request.isolation_level == 1);
        self.on_response::<wire::fetch_request::FetchRequestData>(
            origin,
            move |state, response, at, is_sent| {
                for topic in response.responses.iter().filter(|_| is_sent) {
                    for data in topic.partitions.iter().filter(|data| {
                        data.records
                            .as_ref()
                            .is_some_and(|records| !records.is_empty())
                    }) {
                        let Some(partition) =
                            state.partition(&topic.topic, topic.topic_id, data.partition_index)
                        else {
                            continue;
                        };
                        // An incremental request omits the partitions whose offset has not changed.
                        let start = requested.get(&partition).copied();
                        let consumption = state.history.consumed.entry(partition).or_default();
                        let start = start
                            .or_else(|| consumption.positions.get(&instance).copied())
                            .unwrap_or_default();
                        let end = if is_read_committed {
                            data.last_stable_offset
                        } else {
                            data.high_watermark
                        };
                        consumption.fetches.push(Fetch {
                            at,
                            instance,
                            offsets: start..end,
                            is_read_committed,
                        });
                        state.events += 1;
                    }
                }
            },
        )
    }

    fn on_metadata(self: Arc<Self>, origin: Origin) -> OnResponse {
        self.on_response::<messages::MetadataRequestData>(origin, |state, response, _, _| {
            for topic in response.topics.iter().filter(|topic| topic.error_code == 0) {
                if let Some(name) = &topic.name
                    && !state.topics.iter().any(|(id, _)| *id == topic.topic_id)
                {
                    state.topics.push((topic.topic_id, name.as_str().into()));
                }
            }
        })
    }
}

impl Observer for Recorder {
    fn on_request(
        self: Arc<Self>,
        broker: i32,
        listener: u16,
        frame: &Bytes,
    ) -> Option<OnResponse> {
        let (origin, api, body) = self.decode(broker, listener, frame)?;
        self.lock().on_request(origin, api);
        self.lock().watch_limits(origin, &body);
        Some(match body {
            RequestBody::Produce(request) => self.on_produce(origin, &request),
            RequestBody::Fetch(request) => self.on_fetch(origin, &request),
            RequestBody::OffsetCommit(request) => self.on_offset_commit(origin, request),
            RequestBody::TxnOffsetCommit(request) => self.on_txn_offset_commit(origin, request),
            RequestBody::Metadata(_) => self.on_metadata(origin),
            RequestBody::ShareFetch(request) => self.on_share_fetch(origin, request),
            RequestBody::ShareAcknowledge(request) => self.on_share_acknowledge(origin, request),
            RequestBody::JoinGroup(request) => self.on_join(origin, request),
            RequestBody::Heartbeat(request) => self.on_heartbeat(
                origin,
                &request,
                |it| &it.group_id,
                |it| (it.error_code, None),
            ),
            RequestBody::ConsumerGroupHeartbeat(request) => self.on_heartbeat(
                origin,
                &request,
                |it| &it.group_id,
                |it| (it.error_code, it.assignment.map(|_| it.member_epoch)),
            ),
            RequestBody::ShareGroupHeartbeat(request) => self.on_heartbeat(
                origin,
                &request,
                |it| &it.group_id,
                |it| (it.error_code, it.assignment.map(|_| it.member_epoch)),
            ),
            RequestBody::OffsetFetch(request) => {
                self.on_group(
                    origin,
                    request
                        .groups
                        .first()
                        .map_or(&request.group_id, |it| &it.group_id),
                );
                return None;
            }
            RequestBody::EndTxn(request) => {
                self.on_end_txn(origin, &request);
                return None;
            }
            _ => return None,
        })
    }

    fn spares(&self, broker: i32, listener: u16, frame: &Bytes) -> bool {
        if self.lock().aim.is_none() {
            return false;
        }
        let Some(writes) = self.peek_writes(broker, listener, frame) else {
            return false;
        };
        let State { aim, history, .. } = &mut *self.lock();
        aim.as_mut().is_some_and(|(overtakes, load)| {
            !load.with_ids(|input| overtakes.has_overtaken_record(history, input, &writes))
        })
    }

    fn on_held(&self, broker: i32, listener: u16, frame: &Bytes) {
        let writes = self.peek_writes(broker, listener, frame);
        self.lock().history.held.extend(writes.unwrap_or_default());
    }

    fn on_connected(&self, listener: u16) -> Option<Arc<()>> {
        let incarnations = &mut self.lock().history.incarnations;
        Some(Arc::clone(
            &incarnations
                .entry(instance_of(listener)?)
                .or_default()
                .connections,
        ))
    }
}

fn instance_of(listener: u16) -> Option<u16> {
    Some(listener.checked_sub(brokers::listener(1))? + 1)
}
