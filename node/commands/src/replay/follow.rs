//! Follows one offset of a partition through a node.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

use bytes::Bytes;
use seedlog_core::{
    batch::BatchHeader,
    broker::{Broker, PartitionProbe},
    ids::{ConnectionId, Offset, TopicPartition, Uuid},
    protocol::{
        FetchRequest, HasTopicId, KafkaString, KafkaUuid, ProduceRequest, Request, RequestBody,
        decode_response,
        messages::{
            FetchRequestData, OffsetCommitRequestData, ProduceRequestData,
            TxnOffsetCommitRequestData,
        },
    },
    replication::PartitionState,
};

use super::{
    Moment,
    exchanges::{Content, Message},
    requests::connection,
    share,
};

const LINES_MAX: usize = 10_000;

#[derive(Debug)]
pub(super) struct Follower {
    partition: TopicPartition,
    offset: Offset,
    /// The replica when it was last open.
    last: Option<PartitionProbe>,
    consumers: BTreeMap<ConnectionId, Consumer>,
    groups: BTreeSet<String>,
    addresses: BTreeMap<ConnectionId, SocketAddr>,
    /// The connections that a line may name.
    clients: BTreeSet<ConnectionId>,
    has_had_replica: bool,
    lines: Vec<(Moment, String)>,
}

#[derive(Debug, Default)]
struct Consumer {
    position: Offset,
    /// The latest response that began at or before the record. Its records may be in a file, so only the next fetch tells its end.
    response: Option<(Moment, String)>,
}

impl Follower {
    pub(super) fn new(partition: TopicPartition, offset: Offset) -> Self {
        Self {
            partition,
            offset,
            last: None,
            consumers: BTreeMap::new(),
            groups: BTreeSet::new(),
            addresses: BTreeMap::new(),
            clients: BTreeSet::new(),
            has_had_replica: false,
            lines: Vec::new(),
        }
    }

    fn add(&mut self, moment: Moment, line: impl Into<String>) {
        self.lines
            .extend((self.lines.len() < LINES_MAX).then(|| (moment, line.into())));
    }

    /// Reports each of the replica's offsets that has passed the record since the last call.
    pub(super) fn on_state(&mut self, moment: Moment, broker: &Broker) {
        let mut partitions = broker.probe().partitions.into_iter();
        let now =
            partitions.find(|it| it.name == self.partition && it.state != PartitionState::Deleted);
        self.has_had_replica |= now.is_some();
        if self
            .last
            .take_if(|last| now.as_ref().is_none_or(|now| now.topic_id != last.topic_id))
            .is_some()
        {
            self.add(
                moment,
                "the replica is deleted: with its topic, or after a reassignment",
            );
            self.consumers.clear();
            self.groups.clear();
        }
        let Some(now) = now.filter(|it| it.state == PartitionState::Open && !it.is_truncating)
        else {
            return;
        };
        let offset = self.offset;
        let last = self.last.replace(now.clone()).unwrap_or_else(|| {
            if (now.start..now.flushed).contains(&offset) {
                self.add(moment, "it is in the log when that opens");
            }
            // A log can open and take a waiting request in one input.
            PartitionProbe {
                end: now.flushed,
                ..now.clone()
            }
        });
        self.compare(moment, &last, &now);
    }

    fn compare(&mut self, moment: Moment, last: &PartitionProbe, now: &PartitionProbe) {
        let offset = self.offset;
        let passes =
            |field: fn(&PartitionProbe) -> Offset| (field(last)..field(now)).contains(&offset);
        let appended = match (now.leader_epoch, now.leader) {
            (Some(epoch), _) => format!("appended by the leader, in epoch {epoch}"),
            (None, Some(leader)) => format!("replicated from broker {leader}"),
            (None, None) => "appended".to_owned(),
        };
        let is_present = now.start <= offset;
        for (has_happened, line) in [
            (
                (now.end..last.end).contains(&offset),
                format!("truncated: the log now ends at {}", now.end),
            ),
            (is_present && passes(|it| it.end), appended),
            (is_present && passes(|it| it.flushed), "fsynced".to_owned()),
            (
                passes(|it| it.start),
                format!("deleted: the log now starts at {}", now.start),
            ),
        ] {
            if has_happened {
                self.add(moment, line);
            }
        }
        for (id, _) in now
            .follower_ends
            .iter()
            .filter(|(_, end)| is_present && *end > offset)
        {
            if !last
                .follower_ends
                .iter()
                .any(|(earlier, end)| earlier == id && *end > offset)
            {
                self.add(moment, format!("broker {id} has replicated it"));
            }
        }
        if is_present && passes(|it| it.high_watermark) {
            self.add(
                moment,
                format!("committed: the high watermark is {}", now.high_watermark),
            );
        }
    }

    /// Newer requests name a topic only by its id.
    fn is_topic(&self, name: &KafkaString, id: KafkaUuid, broker: &Broker) -> bool {
        if !name.is_empty() {
            return name.as_str() == self.partition.topic.as_str();
        }
        let of_metadata = || {
            Some(
                broker
                    .status()?
                    .topics
                    .iter()
                    .find(|(topic, _)| *topic.name() == self.partition.topic)?
                    .0
                    .id(),
            )
        };
        self.last
            .as_ref()
            .map(|last| last.topic_id)
            .or_else(of_metadata)
            == Some(Uuid::from(id))
    }

    pub(super) fn on_message(&mut self, moment: Moment, message: &Message, broker: &Broker) {
        let (request, response) = match &message.content {
            _ if message.connection.is_dialled() => return,
            Content::Request(request) => (request, None),
            Content::Response(request, frame) => (request, Some(frame)),
            Content::Unknown(_) => return,
            Content::Connected(peer) => {
                return self.addresses.extend([(message.connection, *peer)]);
            }
        };
        let client = format!(
            "{:?} on {}",
            request.header.client_id,
            connection(message.connection)
        );
        let (id, version) = (message.connection, request.header.version);
        let line = match (&request.body, response) {
            (RequestBody::Produce(produce), Some(frame)) => self
                .is_acknowledged(produce, (version, frame), broker)
                .map(|()| {
                    format!(
                        "acknowledged to {client}: Produce id={}, acks={}",
                        request.header.correlation_id, produce.acks
                    )
                }),
            (RequestBody::Fetch(fetch), None) if fetch.replica_id < 0 => {
                return self.on_fetch(id, fetch, broker);
            }
            (RequestBody::Fetch(fetch), Some(frame)) if fetch.replica_id < 0 => {
                let has_records = self.has_records((version, frame), broker);
                if let Some(consumer) = self
                    .consumers
                    .get_mut(&id)
                    .filter(|it| has_records && it.position <= self.offset)
                {
                    self.clients.insert(id);
                    consumer.response = Some((
                        moment,
                        format!("{client}: Fetch from offset {}", consumer.position),
                    ));
                }
                None
            }
            (RequestBody::ShareFetch(_) | RequestBody::ShareAcknowledge(_), Some(frame)) => {
                let is_followed = |id, index| {
                    index == self.partition.partition
                        && self.is_topic(&KafkaString::default(), id, broker)
                };
                let steps = share::steps(request, frame, is_followed, self.offset);
                steps.map(|line| format!("{line}, by {client}"))
            }
            (_, Some(frame)) => self
                .commit(request, frame, broker)
                .map(|line| format!("{line}, by {client}")),
            (_, None) => None,
        };
        if let Some(line) = line {
            self.clients.insert(id);
            self.add(moment, line);
        }
    }

    fn is_acknowledged(
        &self,
        request: &ProduceRequest,
        (version, frame): (i16, &Bytes),
        broker: &Broker,
    ) -> Option<()> {
        let topic = request
            .topics
            .iter()
            .find(|it| self.is_topic(&it.name, it.topic_id, broker))?;
        let records = topic
            .partitions
            .iter()
            .find(|it| it.index == self.partition.partition)?
            .records
            .as_ref()?;
        let (_, response) = decode_response::<ProduceRequestData>(version, frame).ok()?;
        let topic = response
            .responses
            .iter()
            .find(|it| self.is_topic(&it.name, it.topic_id, broker))?;
        let base = topic
            .partition_responses
            .iter()
            .find(|it| it.index == self.partition.partition && it.error_code == 0)?
            .base_offset;
        let last = base.saturating_add(BatchHeader::read(records).ok()?.last_offset_delta().into());
        (base >= 0 && (base..=last).contains(&self.offset)).then_some(())
    }

    fn on_fetch(&mut self, id: ConnectionId, request: &FetchRequest, broker: &Broker) {
        let topic = request
            .topics
            .iter()
            .find(|it| self.is_topic(&it.topic, it.topic_id, broker));
        let Some(fetch) = topic.and_then(|topic| {
            topic
                .partitions
                .iter()
                .find(|it| it.partition == self.partition.partition)
        }) else {
            return;
        };
        let consumer = self.consumers.entry(id).or_default();
        consumer.position = fetch.fetch_offset;
        if let Some((moment, line)) = consumer
            .response
            .take()
            .filter(|_| fetch.fetch_offset > self.offset)
        {
            self.add(
                moment,
                format!("read by {line}, then from {}", fetch.fetch_offset),
            );
        }
    }

    fn has_records(&self, (version, frame): (i16, &Bytes), broker: &Broker) -> bool {
        let topics = decode_response::<FetchRequestData>(version, frame)
            .map(|(_, it)| it.responses)
            .unwrap_or_default();
        let mut partitions = topics
            .iter()
            .filter(|it| self.is_topic(&it.topic, it.topic_id, broker))
            .flat_map(|it| &it.partitions);
        partitions.any(|it| {
            let has_records = it
                .records
                .as_ref()
                .is_some_and(|records| !records.is_empty());
            it.partition_index == self.partition.partition
                && it.high_watermark > self.offset
                && has_records
        })
    }

    /// Describes a group's first accepted commit past the record.
    fn commit(&mut self, request: &Request, frame: &Bytes, broker: &Broker) -> Option<String> {
        let (index, version) = (self.partition.partition, request.header.version);
        let (group, offset, error, how) = match &request.body {
            RequestBody::OffsetCommit(commit) => {
                let topic = commit
                    .topics
                    .iter()
                    .find(|it| self.is_topic(&it.name, it.topic_id, broker))?;
                let offset = topic
                    .partitions
                    .iter()
                    .find(|it| it.partition_index == index)?
                    .committed_offset;
                let (_, response) =
                    decode_response::<OffsetCommitRequestData>(version, frame).ok()?;
                let topic = response
                    .topics
                    .iter()
                    .find(|it| (&it.name, it.topic_id) == (&topic.name, topic.topic_id))?;
                (
                    &commit.group_id,
                    offset,
                    topic
                        .partitions
                        .iter()
                        .find(|it| it.partition_index == index)?
                        .error_code,
                    "",
                )
            }
            RequestBody::TxnOffsetCommit(commit) => {
                let topic = commit
                    .topics
                    .iter()
                    .find(|it| self.is_topic(&it.name, it.topic_id(), broker))?;
                let offset = topic
                    .partitions
                    .iter()
                    .find(|it| it.partition_index == index)?
                    .committed_offset;
                let (_, response) =
                    decode_response::<TxnOffsetCommitRequestData>(version, frame).ok()?;
                let topic = response
                    .topics
                    .iter()
                    .find(|it| (&it.name, it.topic_id()) == (&topic.name, topic.topic_id()))?;
                (
                    &commit.group_id,
                    offset,
                    topic
                        .partitions
                        .iter()
                        .find(|it| it.partition_index == index)?
                        .error_code,
                    " in a transaction",
                )
            }
            _ => return None,
        };
        let is_first =
            error == 0 && offset > self.offset && self.groups.insert(group.as_str().to_owned());
        is_first.then(|| format!("group {:?} committed offset {offset}{how}", group.as_str()))
    }

    pub(super) fn knows_partition(&self, broker: &Broker) -> bool {
        let mut topics = broker.status().into_iter().flat_map(|it| it.topics);
        self.has_had_replica
            || !self.lines.is_empty()
            || topics.any(|(topic, _)| {
                *topic.name() == self.partition.topic
                    && topic.partition(self.partition.partition).is_some()
            })
    }

    pub(super) fn finish(mut self) -> Vec<String> {
        for (moment, line) in std::mem::take(&mut self.consumers)
            .into_values()
            .filter_map(|consumer| consumer.response)
        {
            self.add(moment, format!("read by {line}, and none later"));
        }
        self.lines.sort_by_key(|(moment, _)| *moment);
        let record = format!("offset {} of {}", self.offset, self.partition);
        let title = match self.lines.len() {
            0 => format!("the recording has nothing about {record}"),
            LINES_MAX => format!("{record}, up to the limit of {LINES_MAX} lines:"),
            _ => format!("{record}:"),
        };
        let addresses = self.clients.iter().filter_map(|id| {
            Some(format!(
                "{} is from {}",
                connection(*id),
                self.addresses.get(id)?
            ))
        });
        [title]
            .into_iter()
            .chain(
                self.lines
                    .iter()
                    .map(|(moment, line)| format!("{moment} {line}")),
            )
            .chain(addresses.take(LINES_MAX))
            .collect()
    }
}
