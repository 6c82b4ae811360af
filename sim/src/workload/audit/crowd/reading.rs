//! The crowd's readers: consumers of one or all partitions, and share groups of one member.

use seedlog_core::protocol::{
    KafkaUuid,
    messages::{
        self as m, alter_share_group_offsets_request as alter, fetch_request as fetch,
        share_fetch_request as share,
    },
};

use super::{Crowd, Kind, SEGMENT_BATCHES, TURN_MS, draw_speed};
use crate::{
    application::Observation,
    batch::BatchHeader,
    random::Stream,
    share::AcknowledgeType,
    workload::audit::{
        Auditor,
        partition::FETCH_VERSION,
        script::{Connection, LinkSpeed, Step, only, succeeded},
        text, topics,
        writes::LAST_YEAR,
    },
};

const SHARE_FETCH_VERSION: i16 = 1;
const EMPTY_PAUSE_MS: u64 = 100;
/// A broker keeps a block for 100 ms between two reads. The network and the broker may take half of that.
const PROMPT_MS: u64 = 50;

pub(super) struct Reader<'a> {
    crowd: &'a Crowd,
    speed: LinkSpeed,
    /// How long it works on the records of a response.
    pause_ms: u64,
    max_wait_ms: i32,
    partition_max_bytes: i32,
    /// Its partitions and the next offset of each. As in Kafka's consumer, those that have waited longest come first.
    positions: Vec<(i32, i64)>,
    /// It starts over until all readers have finished.
    is_endless: bool,
    /// If set, each request replaces this fetch session with a new one.
    fetch_session: Option<i32>,
    share_session: Option<ShareSession>,
}

struct ShareSession {
    group: String,
    topic_id: KafkaUuid,
    epoch: i32,
    /// The records that the next request accepts.
    acquired: Vec<share::AcknowledgementBatch>,
}

/// Returns a connection that asks for records and never reads the response.
pub(super) async fn stop_reading(crowd: &Crowd) -> Step<Connection> {
    let connection = crowd.io.connect_stalled(crowd.node).await?;
    let mut request = fetch_request(crowd, &[(0, 0)], 200_000);
    request.max_wait_ms = TURN_MS as i32;
    connection.send(FETCH_VERSION, &request);
    Ok(connection)
}

/// Looks up the first record of every partition by its time, in one request.
pub(super) async fn seek_by_time(crowd: &Crowd) -> Step {
    let partition = |partition_index| {
        message!(m::ListOffsetsPartition {
            partition_index,
            current_leader_epoch: -1,
            timestamp: LAST_YEAR
        })
    };
    let topics = vec![message!(m::ListOffsetsTopic {
        name: text(&crowd.topic),
        partitions: (0..crowd.partitions).map(partition).collect()
    })];
    let request = message!(m::ListOffsetsRequestData {
        replica_id: -1,
        topics
    });
    let connection = crowd.connect(LinkSpeed::Full).await?;
    connection.send(7, &request);
    let response = connection.receive_within::<m::ListOffsetsRequestData>(7, TURN_MS);

    // The scenario's short timeout may end a lookup that waits for the cache.
    let topic = only(crowd.responded(response.await)?.topics)?;
    let mut found = topic.partitions.iter().filter(|it| it.error_code == 0);
    let wrong = found.find(|it| it.offset != 0);
    crowd.expect(
        wrong.is_none(),
        "a lookup by time finds the first record",
        || format!("{wrong:?}"),
    )
}

impl<'a> Reader<'a> {
    pub(super) fn draw(crowd: &'a Crowd, stream: &mut Stream) -> Self {
        let one = stream.below(crowd.partitions as u64) as i32;
        let partitions = match stream.one_in(4) {
            true => 0..crowd.partitions,
            false => one..one + 1,
        };
        let (speed, pause_ms) = (draw_speed(stream), *stream.pick(&[1, 1, 300, 1_200, 3_000]));
        // An endless reader at full speed would only make the run expensive.
        let is_slow = speed == LinkSpeed::Slow || pause_ms >= 300;
        Self {
            crowd,
            speed,
            pause_ms,
            max_wait_ms: *stream.pick(&[0, 500, 500]),
            partition_max_bytes: *stream.pick(&[1, 16_000, 200_000, 200_000]),
            positions: partitions.map(|partition| (partition, 0)).collect(),
            is_endless: is_slow && stream.one_in(2),
            fetch_session: stream.one_in(2).then_some(0),
            share_session: None,
        }
    }

    /// Makes it the only member of a share group that begins at the start of its first partition.
    pub(super) async fn join_share_group(&mut self, auditor: &mut Auditor, number: u64) -> Step {
        let (crowd, group) = (self.crowd, format!("{}-share-{number}", auditor.name));
        let coordinator = auditor.coordinator(&text(&group), 0).await?;
        topics::await_partitions(&coordinator, &crowd.topic, crowd.partitions as usize).await?;
        let partitions = vec![message!(alter::AlterShareGroupOffsetsRequestPartition {
            partition_index: self.positions[0].0,
            start_offset: 0
        })];
        let topics = vec![message!(alter::AlterShareGroupOffsetsRequestTopic {
            topic_name: text(&crowd.topic),
            partitions
        })];
        let request = message!(m::AlterShareGroupOffsetsRequestData {
            group_id: text(&group),
            topics
        });
        let response = coordinator.call(0, &request).await?;
        succeeded(response.error_code)?;
        let mut results = response.responses.iter().flat_map(|it| &it.partitions);
        results.try_for_each(|it| succeeded(it.error_code))?;

        // It must accept its records within the scenario's short locks, and then does not get them again.
        if self.speed == LinkSpeed::Slow {
            self.speed = LinkSpeed::Medium;
        }
        self.positions.truncate(1);
        (self.is_endless, self.pause_ms) = (false, self.pause_ms.min(300));
        self.share_session = Some(ShareSession {
            group,
            topic_id: topics::metadata(&coordinator, &crowd.topic).await?.topic_id,
            epoch: 0,
            acquired: Vec::new(),
        });
        Ok(())
    }

    pub(super) async fn run(mut self) -> Step {
        let (crowd, io) = (self.crowd, &self.crowd.io);
        let connection = crowd.connect(self.speed).await?;
        let (mut served_at, mut has_finished) = (io.now(), false);
        while crowd.unfinished.get() > 0 {
            let bytes = match self.share_session {
                Some(_) => self.share_fetch(&connection).await?,
                None => self.fetch(&connection).await?,
            };
            crowd.delivered_bytes.update(|sum| sum + bytes as u64);
            if bytes > 0 {
                served_at = io.now();
                self.count_piece(bytes as u64);
            }
            crowd.expect(
                io.now() < served_at.plus_millis(TURN_MS),
                "a client that keeps asking is served in its turn",
                || format!("nothing since {served_at} at {:?}", self.positions),
            )?;

            if self
                .positions
                .iter()
                .all(|(_, next)| *next >= crowd.batches)
            {
                if !std::mem::replace(&mut has_finished, true) {
                    crowd.unfinished.update(|count| count - 1);
                }
                if !self.is_endless {
                    break;
                }
                self.positions.iter_mut().for_each(|(_, next)| *next = 0);
            }
            io.sleep(if bytes > 0 {
                self.pause_ms
            } else {
                EMPTY_PAUSE_MS
            })
            .await;
        }
        if self.share_session.is_some() {
            io.observe(Observation::Activity("crowd-in-share-group"));
        }
        Ok(())
    }

    /// A busy cache does not keep the rest of a block for a slow reader.
    fn count_piece(&self, bytes: u64) {
        let block_bytes = (SEGMENT_BATCHES * self.crowd.record_bytes) as u64;
        let transfer_ms = self.speed.bytes_per_ms().map_or(0, |rate| bytes / rate);
        if bytes < block_bytes && self.pause_ms + transfer_ms > PROMPT_MS {
            self.crowd.revisited_bytes.update(|sum| sum + block_bytes);
        }
    }

    /// Returns the size of the records.
    async fn fetch(&mut self, connection: &Connection) -> Step<usize> {
        let crowd = self.crowd;
        let mut request = fetch_request(crowd, &self.positions, self.partition_max_bytes);
        request.max_wait_ms = self.max_wait_ms;
        if let Some(id) = self.fetch_session {
            (request.session_id, request.session_epoch) = (id, 0);
        }
        connection.send(FETCH_VERSION, &request);
        let response = connection.receive_within::<m::FetchRequestData>(FETCH_VERSION, TURN_MS);
        let response = crowd.responded(response.await)?;
        succeeded(response.error_code)?;
        self.fetch_session = self.fetch_session.and(Some(response.session_id));

        let mut bytes = 0;
        for found in response.responses.iter().flat_map(|it| &it.partitions) {
            succeeded(found.error_code)?;
            let mut records = found.records.as_deref().unwrap_or_default();
            let Some(at) = (self.positions.iter())
                .position(|(partition, _)| *partition == found.partition_index)
                .filter(|_| !records.is_empty())
            else {
                continue;
            };
            bytes += records.len();
            let (partition, mut next) = self.positions.remove(at);
            while let Some(header) = BatchHeader::read(records) {
                let (batch, rest) = records.split_at(header.size);
                crowd.expect(
                    header.base == next && BatchHeader::is_intact(batch),
                    "a reader gets each batch intact and in order",
                    || format!("{header:?} at offset {next} of partition {partition}"),
                )?;
                (next, records) = (header.last + 1, rest);
            }
            self.positions.push((partition, next));
        }
        Ok(bytes)
    }

    async fn share_fetch(&mut self, connection: &Connection) -> Step<usize> {
        let session = self.share_session.as_mut().expect("it has joined");
        let (partition_index, next) = &mut self.positions[0];
        let partitions = vec![message!(share::FetchPartition {
            partition_index: *partition_index,
            acknowledgement_batches: std::mem::take(&mut session.acquired)
        })];
        let topics = vec![message!(share::FetchTopic {
            topic_id: session.topic_id,
            partitions
        })];
        let request = message!(m::ShareFetchRequestData {
            group_id: Some(text(&session.group)),
            member_id: Some(text("member")),
            share_session_epoch: session.epoch,
            max_wait_ms: self.max_wait_ms,
            min_bytes: 1,
            max_bytes: self.partition_max_bytes,
            max_records: 3,
            batch_size: 3,
            topics
        });
        session.epoch += 1;
        connection.send(SHARE_FETCH_VERSION, &request);
        let response =
            connection.receive_within::<m::ShareFetchRequestData>(SHARE_FETCH_VERSION, TURN_MS);
        let response = self.crowd.responded(response.await)?;
        succeeded(response.error_code)?;

        let mut bytes = 0;
        for found in response.responses.iter().flat_map(|it| &it.partitions) {
            succeeded(found.error_code)?;
            bytes += found.records.as_ref().map_or(0, |it| it.len());
            for acquired in &found.acquired_records {
                *next = (*next).max(acquired.last_offset + 1);
                session.acquired.push(message!(share::AcknowledgementBatch {
                    first_offset: acquired.first_offset,
                    last_offset: acquired.last_offset,
                    acknowledge_types: vec![AcknowledgeType::Accept as i8]
                }));
            }
        }
        Ok(bytes)
    }
}

fn fetch_request(crowd: &Crowd, positions: &[(i32, i64)], max_bytes: i32) -> m::FetchRequestData {
    let partition = |&(partition, fetch_offset): &(i32, i64)| {
        message!(fetch::FetchPartition {
            partition,
            current_leader_epoch: -1,
            fetch_offset,
            partition_max_bytes: max_bytes
        })
    };
    let topics = vec![message!(fetch::FetchTopic {
        topic: text(&crowd.topic),
        partitions: positions.iter().map(partition).collect()
    })];
    message!(m::FetchRequestData {
        replica_id: -1,
        min_bytes: 1,
        max_bytes: 1 << 20,
        isolation_level: i8::from(crowd.kind == Kind::Transactional),
        session_epoch: -1,
        topics
    })
}
