//! `seedlog consume --share-group`. A record is accepted only after it was written to standard output.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    process::ExitCode,
    time::Duration,
};

use seedlog_core::{
    client::{
        AdminCall, AdminResult, ApiError, ClientConfig, Cluster, ConsumedBatch, RequestError,
    },
    ids::{NodeId, TopicIdPartition, TopicPartition, Uuid},
    protocol::{
        ErrorCode,
        messages::{
            FindCoordinatorRequestData, ShareFetchRequestData, ShareFetchResponseData,
            ShareGroupHeartbeatRequestData,
            share_fetch_request::{
                AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
            },
        },
    },
};
use tokio::time::{self, Instant};

use super::{ConsumeArgs, format::Format, stdout::Stdout};
use crate::{
    bootstrap::{CommandError, unexpected},
    interrupts::Interrupts,
    output::{print_error, print_note},
    session::{Session, check, wire},
};

const ACCEPT: i8 = 1;
/// The `ShareAcquireMode` in which a response never has more than `MaxRecords`.
const RECORD_LIMIT: i8 = 1;
/// The epoch that closes a session or leaves a group.
const FINAL_EPOCH: i32 = -1;
const RECORDS_MAX: u64 = 500;
const BYTES_MAX: i32 = 8 << 20;
const HINT_AFTER: Duration = Duration::from_secs(1);
const START_HINT: &str = "waiting for new records; a new share group starts at the end (share.auto.offset.reset), \
    and `seedlog group reset-offsets --share --to-earliest` moves it";
const BACKOFF: Duration = Duration::from_millis(100);

/// The share session with one leader.
#[derive(Default)]
struct ShareSession {
    epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
    /// The records that were written, for the next request.
    accepted: BTreeMap<TopicIdPartition, Vec<AcknowledgementBatch>>,
}

struct Member<'a> {
    args: &'a ConsumeArgs,
    group: &'a str,
    id: String,
    format: Format,
    stdout: Stdout,
    brokers: Session<'a>,
    metadata: Session<'a>,
    /// `None` while it is stale.
    cluster: Option<Cluster>,
    coordinator: Option<NodeId>,
    epoch: i32,
    next_heartbeat: Instant,
    assigned: BTreeSet<TopicIdPartition>,
    sessions: BTreeMap<NodeId, ShareSession>,
    written: u64,
    has_unconfirmed: bool,
}

pub(super) async fn run(
    args: &ConsumeArgs,
    group: &str,
    client: ClientConfig,
) -> Result<ExitCode, CommandError> {
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|error| io::Error::other(error.to_string()))?;
    let mut member = Member {
        args,
        group,
        id: Uuid::from_random(id).to_string(),
        format: args.format.format(&args.bootstrap)?,
        stdout: Stdout::open()?,
        brokers: Session::for_records(&args.bootstrap, client),
        metadata: Session::new(&args.bootstrap)?,
        cluster: None,
        coordinator: None,
        epoch: 0,
        next_heartbeat: Instant::now(),
        assigned: BTreeSet::new(),
        sessions: BTreeMap::new(),
        written: 0,
        has_unconfirmed: false,
    };
    let result = member.read(Interrupts::listen()?).await;
    member.close().await;
    args.summarize(member.written);
    result
}

/// Returns whether an error ends once the cluster has settled.
fn is_transient(error: &CommandError) -> bool {
    match error {
        CommandError::Request(RequestError::Rejected(error)) => error.code.is_retriable(),
        CommandError::Request(RequestError::TimedOut(_)) | CommandError::Unreachable { .. } => true,
        _ => false,
    }
}

impl Member<'_> {
    fn remaining(&self) -> u64 {
        self.args
            .max_messages
            .unwrap_or(u64::MAX)
            .saturating_sub(self.written)
    }

    async fn read(&mut self, mut interrupts: Interrupts) -> Result<ExitCode, CommandError> {
        let mut progress = (self.written, Instant::now());
        let mut has_joined = false;
        let mut may_explain = !self.args.format.is_quiet();
        while self.remaining() > 0 {
            let round = self.round().await;
            has_joined |= self.epoch > 0;
            if self.written > progress.0 {
                progress = (self.written, Instant::now());
            }
            let timeout_ms = if has_joined {
                self.args.bootstrap.timeout_ms
            } else {
                Some(self.args.bootstrap.effective_timeout_ms())
            };
            let is_late = timeout_ms
                .is_some_and(|timeout| progress.1.elapsed() >= Duration::from_millis(timeout));
            let is_idle = matches!(round, Ok(true)) && self.written == 0;
            if is_idle
                && (is_late || progress.1.elapsed() > HINT_AFTER)
                && std::mem::take(&mut may_explain)
            {
                print_note(START_HINT);
            }
            let pause = match round {
                Err(error) if is_late || !is_transient(&error) => return Err(self.explain(error)),
                Ok(false) if is_late => return Err(self.error(
                    "no partition was assigned; see the broker's log and `seedlog group describe`",
                )),
                Ok(true) if is_late => break,
                Ok(true) => Duration::ZERO,
                Ok(false) | Err(_) => BACKOFF,
            };
            // A request is never cancelled: its response would be taken for the next one's.
            tokio::select! {
                biased;
                status = interrupts.first() => return Ok(status),
                () = time::sleep(pause), if !pause.is_zero() => {}
                () = std::future::ready(()), if pause.is_zero() => {}
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Fetches once from each leader; returns whether there is any.
    async fn round(&mut self) -> Result<bool, CommandError> {
        let mut result = Ok(());
        if self.next_heartbeat <= Instant::now() {
            result = self.heartbeat(self.epoch).await;
            self.coordinator.take_if(|_| result.is_err());
        }
        let cluster = match self.cluster.take() {
            Some(cluster) => cluster,
            None => self.describe_topics().await?,
        };
        let mut wanted: BTreeMap<NodeId, BTreeSet<TopicIdPartition>> = self
            .sessions
            .keys()
            .map(|node| (*node, BTreeSet::new()))
            .collect();
        let mut is_current = true;
        for partition in &self.assigned {
            match name_of(&cluster, *partition).and_then(|name| cluster.leader(&name)) {
                Some(leader) => _ = wanted.entry(leader).or_default().insert(*partition),
                None => is_current = false,
            }
        }
        let leaders = wanted
            .values()
            .filter(|partitions| !partitions.is_empty())
            .count();
        let wait_ms = i32::try_from(self.args.consumer_config().fetch_max_wait_ms).unwrap_or(0);
        for (node, partitions) in wanted {
            // Waiting at one leader delays the records of the others.
            let fetched = self
                .fetch(
                    &cluster,
                    node,
                    partitions,
                    if leaders > 1 {
                        wait_ms.min(25)
                    } else {
                        wait_ms
                    },
                )
                .await;
            is_current &= fetched.is_ok();
            match fetched {
                Err(error) if !is_transient(&error) => return Err(error),
                fetched => result = result.and(fetched),
            }
        }
        self.cluster = is_current.then_some(cluster);
        result.map(|()| leaders > 0)
    }

    async fn describe_topics(&mut self) -> Result<Cluster, CommandError> {
        let topics = Some(self.args.topics().into_iter().collect());
        match self
            .metadata
            .call(AdminCall::DescribeTopics { topics })
            .await?
        {
            AdminResult::Cluster(cluster) => Ok(cluster),
            _ => Err(unexpected()),
        }
    }

    async fn heartbeat(&mut self, epoch: i32) -> Result<(), CommandError> {
        if self.coordinator.is_none() {
            let request =
                FindCoordinatorRequestData::default().with_coordinator_keys(vec![wire(self.group)]);
            let found = self.brokers.request(None, &request, |response| {
                response
                    .coordinators
                    .iter()
                    .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
            });
            self.coordinator = Some(NodeId(
                found
                    .await?
                    .coordinators
                    .first()
                    .ok_or_else(unexpected)?
                    .node_id,
            ));
        }
        let request = ShareGroupHeartbeatRequestData {
            group_id: wire(self.group),
            member_id: wire(&self.id),
            member_epoch: epoch,
            subscribed_topic_names: Some(
                self.args
                    .topics()
                    .iter()
                    .map(|topic| wire(topic.as_str()))
                    .collect(),
            ),
            ..Default::default()
        };
        let response = self
            .brokers
            .request(self.coordinator, &request, |_| Ok(()))
            .await?;
        match check(response.error_code, response.error_message.as_ref()) {
            Err(ApiError {
                code: ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch,
                ..
            }) => self.epoch = 0,
            Err(error) => return Err(RequestError::from(error).into()),
            Ok(()) => {
                self.epoch = response.member_epoch;
                self.next_heartbeat = Instant::now()
                    + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
            }
        }
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assigned = topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| TopicIdPartition::new(topic.topic_id.into(), *index))
                })
                .collect();
        }
        Ok(())
    }

    /// Sends a leader its acknowledgements and writes its records. Without partitions, closes its session.
    async fn fetch(
        &mut self,
        cluster: &Cluster,
        node: NodeId,
        mut partitions: BTreeSet<TopicIdPartition>,
        wait_ms: i32,
    ) -> Result<(), CommandError> {
        if self.remaining() == 0 {
            partitions.clear();
        }
        let session = self.sessions.remove(&node);
        if session.is_none() && partitions.is_empty() {
            return Ok(());
        }
        let mut session = session.unwrap_or_default();
        let has_acknowledgements = !session.accepted.is_empty();
        let request = ShareFetchRequestData {
            group_id: Some(wire(self.group)),
            member_id: Some(wire(&self.id)),
            max_wait_ms: wait_ms,
            min_bytes: 1,
            max_bytes: BYTES_MAX,
            max_records: i32::try_from(self.remaining().min(RECORDS_MAX)).expect("it is small"),
            batch_size: i32::try_from(RECORDS_MAX).expect("it is small"),
            share_acquire_mode: RECORD_LIMIT,
            ..session.update(partitions)
        };
        let response = self
            .brokers
            .request(Some(node), &request, |_| Ok(()))
            .await
            .and_then(|response| {
                check(response.error_code, response.error_message.as_ref())
                    .map_err(RequestError::from)?;
                Ok(response)
            });
        let has_failed = |response: &ShareFetchResponseData| {
            response
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|it| it.acknowledge_error_code != 0)
        };
        if has_acknowledgements
            && response.as_ref().map_or(true, has_failed)
            && !std::mem::replace(&mut self.has_unconfirmed, true)
        {
            print_error(self.error("an acknowledgement failed; records may be delivered again"));
        }
        let written = self.write(cluster, &response?, &mut session);
        if !session.partitions.is_empty() {
            self.sessions.insert(node, session);
        }
        written
    }

    fn write(
        &mut self,
        cluster: &Cluster,
        response: &ShareFetchResponseData,
        session: &mut ShareSession,
    ) -> Result<(), CommandError> {
        let mut result = Ok(());
        for (topic, data) in response.responses.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|data| (Uuid::from(topic.topic_id), data))
        }) {
            result = result.and_then(|()| check(data.error_code, data.error_message.as_ref()));
            let partition = TopicIdPartition::new(topic, data.partition_index);
            let Some(name) =
                name_of(cluster, partition).filter(|_| !data.acquired_records.is_empty())
            else {
                continue;
            };
            let batches = ConsumedBatch::acquired(&name, data, &self.args.consumer_config());
            let batches = batches
                .map_err(|fault| io::Error::other(format!("cannot read {name}: {fault}")))?;
            self.print(&batches)?;
            let accepted = data
                .acquired_records
                .iter()
                .map(|range| AcknowledgementBatch {
                    first_offset: range.first_offset,
                    last_offset: range.last_offset,
                    acknowledge_types: vec![ACCEPT],
                    ..Default::default()
                });
            session.accepted.insert(partition, accepted.collect());
        }
        Ok(result.map_err(RequestError::from)?)
    }

    fn print(&mut self, batches: &[ConsumedBatch]) -> io::Result<()> {
        let (mut bytes, mut count) = (Vec::new(), self.written);
        for batch in batches {
            for record in &batch.records {
                self.format.write(&mut bytes, batch, record)?;
                count += 1;
                if self.stdout.is_write_due(bytes.len(), count) {
                    self.stdout.write(&bytes)?;
                    bytes.clear();
                }
            }
        }
        self.stdout.write(&bytes)?;
        self.written = count;
        Ok(())
    }

    /// Accepts what was written and leaves the group. If that fails, the locks and the member's session expire.
    async fn close(&mut self) {
        while let Some(node) = self.sessions.keys().next().copied() {
            let _ = self
                .fetch(&Cluster::default(), node, BTreeSet::new(), 0)
                .await;
        }
        if self.epoch > 0 {
            let _ = self.heartbeat(FINAL_EPOCH).await;
        }
    }

    fn explain(&self, error: CommandError) -> CommandError {
        match error {
            CommandError::Request(error) => self.error(&error.to_string()),
            other => other,
        }
    }

    fn error(&self, problem: &str) -> CommandError {
        CommandError::Message(format!("share group \"{}\": {problem}", self.group).into())
    }
}

impl ShareSession {
    /// Returns the session's part of the next request.
    fn update(&mut self, partitions: BTreeSet<TopicIdPartition>) -> ShareFetchRequestData {
        let mut named = std::mem::take(&mut self.accepted);
        for partition in partitions.difference(&self.partitions) {
            named.entry(*partition).or_default();
        }
        let forgotten = self
            .partitions
            .difference(&partitions)
            .filter(|_| !partitions.is_empty());
        let forgotten: Vec<TopicIdPartition> = forgotten.copied().collect();
        let forgotten = forgotten
            .chunk_by(|a, b| a.topic_id == b.topic_id)
            .map(|run| {
                ForgottenTopic::default()
                    .with_topic_id(run[0].topic_id.into())
                    .with_partitions(
                        run.iter()
                            .map(
                                |TopicIdPartition {
                                     partition: index, ..
                                 }| *index,
                            )
                            .collect(),
                    )
            });
        let mut topics: BTreeMap<Uuid, Vec<FetchPartition>> = BTreeMap::new();
        for (
            TopicIdPartition {
                topic_id: topic,
                partition: index,
            },
            batches,
        ) in named
        {
            let partition = FetchPartition::default()
                .with_partition_index(index)
                .with_acknowledgement_batches(batches);
            topics.entry(topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(id, partitions)| {
            FetchTopic::default()
                .with_topic_id(id.into())
                .with_partitions(partitions)
        });
        let request = ShareFetchRequestData {
            share_session_epoch: if partitions.is_empty() {
                FINAL_EPOCH
            } else {
                self.epoch
            },
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        };
        (self.epoch, self.partitions) = (self.epoch.checked_add(1).unwrap_or(1), partitions);
        request
    }
}

fn name_of(
    cluster: &Cluster,
    TopicIdPartition {
        topic_id: id,
        partition,
    }: TopicIdPartition,
) -> Option<TopicPartition> {
    let (topic, _) = cluster.topics.iter().find(|(_, topic)| topic.id == id)?;
    Some(TopicPartition {
        topic: topic.clone(),
        partition,
    })
}
