//! The test broker's handlers for follower requests.

use bytes::Bytes;

use crate::{
    ids::Offset,
    log::{FetchSlice, ReadError, ReadId, ReadOutcome, ReadRequest, tests::disk::Disk},
    planted::PlantedSet,
    protocol::ErrorCode,
    replication::{
        EpochEnd, FetchClaim, FetchContext, FetchGrant, FetchRejection, FetchedPartition,
        FollowerFetch, ReadPartition, Reader, ReplicaFetchPartition, ReplicaFetchRequest,
        ReplicaFetchResponse, SessionError, SessionRequest, TopicIdPartition,
    },
    time::Instant,
};

use super::node::{Broker, KEY, Out, Peer, now};

#[derive(Debug)]
pub(super) struct Serving {
    peer: Peer,
    number: u64,
    context: FetchContext<TopicIdPartition, ReplicaFetchPartition>,
    pub(super) deadline: Instant,
    /// The follower's progress was recorded, which happens once per request.
    is_noted: bool,
    reading: Option<(ReadId, FetchedPartition)>,
}

impl Broker {
    pub(super) fn on_fetch(
        &mut self,
        ms: u64,
        disk: &Disk,
        peer: Peer,
        call: &ReplicaFetchRequest,
    ) {
        let instant = now(ms).instant;
        let wanted = call.wanted.iter().map(|want| (want.partition, *want));
        let request = SessionRequest {
            reader: crate::ids::ConnectionId(1),
            session_id: call.session_id,
            session_epoch: call.session_epoch,
            is_follower: true,
            by_topic_id: true,
            wanted: wanted.collect(),
            forgotten: call.forgotten.clone(),
        };
        match self.sessions.begin(instant, request) {
            Ok(context) => self.serving.push(Serving {
                peer,
                number: call.number,
                context,
                deadline: instant.plus_millis(call.max_wait_ms),
                is_noted: false,
                reading: None,
            }),
            Err(error) => {
                let error = match error {
                    SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
                    SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
                    SessionError::TopicId => ErrorCode::FetchSessionTopicIdError,
                };
                let response = ReplicaFetchResponse {
                    error,
                    ..ReplicaFetchResponse::default()
                };
                self.out.push(Out::Fetched(call.number, response));
            }
        }
        self.serve_waiting(ms, disk);
        self.turn(ms, disk);
    }

    /// Rechecks all delayed fetches after the partition changed.
    pub(super) fn serve_again(&mut self, ms: u64, disk: &Disk) {
        self.sessions.changed(&KEY);
        self.serve_waiting(ms, disk);
    }

    pub(super) fn serve_waiting(&mut self, ms: u64, disk: &Disk) {
        for serving in std::mem::take(&mut self.serving) {
            self.serve(ms, disk, serving);
        }
    }

    fn serve(&mut self, ms: u64, disk: &Disk, mut serving: Serving) {
        if serving.reading.is_some() {
            return self.serving.push(serving);
        }
        let due = self.sessions.due(&serving.context);
        let Some((_, want)) = due.first().copied() else {
            return self.respond_or_wait(ms, serving, None);
        };
        let is_noted = std::mem::replace(&mut serving.is_noted, true);
        let response = match self.grant(ms, serving.peer, &want, is_noted) {
            Err(error) => FetchedPartition {
                error: error.into(),
                high_watermark: -1,
                log_start: -1,
                ..FetchedPartition::default()
            },
            Ok((response, None)) => response,
            Ok((response, Some(limit))) => {
                self.reads += 1;
                let request = ReadRequest {
                    offset: want.position.offset,
                    max_bytes: 400,
                    min_one_batch: true,
                    limit,
                    form: crate::log::tests::host::RANGE,
                    id: ReadId(self.reads),
                };
                let read = self.step(ms, |partitions, context, slot| {
                    partitions.read(context, slot, request).unwrap()
                });
                match read {
                    ReadOutcome::Pending => {
                        serving.reading = Some((request.id, response));
                        return self.serving.push(serving);
                    }
                    ReadOutcome::Ready(slice) => filled(response, disk, Ok(slice)),
                    ReadOutcome::Failed(error) => filled(response, disk, Err(error)),
                }
            }
        };
        self.respond_or_wait(ms, serving, Some(response));
    }

    /// Validates a fetch and returns its read limit, if it may read.
    fn grant(
        &mut self,
        ms: u64,
        peer: Peer,
        want: &ReplicaFetchPartition,
        is_noted: bool,
    ) -> Result<(FetchedPartition, Option<Offset>), FetchRejection> {
        let position = &want.position;
        let claim = FetchClaim {
            reader: Reader::Follower(peer.node),
            current_leader_epoch: Some(position.leader_epoch),
            fetch_offset: position.offset,
            last_fetched_epoch: position.last_fetched_epoch,
        };
        let grant = self.partition().check_fetch(&claim, PlantedSet::NONE)?;
        let limit = match grant {
            FetchGrant::Diverging(_) => None,
            FetchGrant::Read { limit } if is_noted => Some(limit),
            FetchGrant::Read { limit } => {
                let fetch = FollowerFetch {
                    node: peer.node,
                    broker_epoch: peer.broker_epoch,
                    fetch_offset: position.offset,
                    log_start: position.log_start,
                };
                self.step(ms, |partitions, context, slot| {
                    partitions.note_fetch(context, slot, &fetch).unwrap()
                })?;
                Some(limit)
            }
        };
        let diverging: Option<EpochEnd> = match grant {
            FetchGrant::Diverging(end) => Some(end),
            FetchGrant::Read { .. } => None,
        };
        let partition = self.partition();
        let response = FetchedPartition {
            error: ErrorCode::None,
            high_watermark: partition.high_watermark(),
            log_start: partition.log().start(),
            diverging,
            records: Bytes::new(),
        };
        Ok((response, limit))
    }

    pub(super) fn on_read(
        &mut self,
        ms: u64,
        disk: &Disk,
        id: ReadId,
        read: Result<FetchSlice, ReadError>,
    ) {
        let is_it = |serving: &Serving| {
            serving
                .reading
                .as_ref()
                .is_some_and(|(reading, _)| *reading == id)
        };
        let Some(at) = self.serving.iter().position(is_it) else {
            return;
        };
        let mut serving = self.serving.remove(at);
        let (_, response) = serving.reading.take().unwrap();
        let response = filled(response, disk, read);
        self.respond_or_wait(ms, serving, Some(response));
    }

    fn respond_or_wait(&mut self, ms: u64, serving: Serving, response: Option<FetchedPartition>) {
        let instant = now(ms).instant;
        let is_full = !matches!(serving.context, FetchContext::Incremental { .. });
        let is_telling =
            |response: &FetchedPartition| response.error.is_error() || response.diverging.is_some();
        let is_enough = response
            .as_ref()
            .is_some_and(|response| !response.records.is_empty() || is_telling(response));
        if !is_enough && instant < serving.deadline && !is_full {
            return self.serving.push(serving);
        }
        let read = response.as_ref().map(|response| ReadPartition {
            high_watermark: response.high_watermark,
            log_start: response.log_start,
            has_records: !response.records.is_empty(),
            has_more: false,
            is_telling: is_telling(response),
        });
        let read: Vec<_> = read.into_iter().map(|read| (KEY, read)).collect();
        let draws = &mut self.draws;
        let ended = self.sessions.finish(instant, serving.context, &read, || {
            i32::try_from(draws.next() & 0xffff).unwrap()
        });
        let mut partitions = Vec::new();
        if let (Some(response), Some(true)) = (response, ended.included.first()) {
            partitions.push((KEY, response));
        }
        let response = ReplicaFetchResponse {
            error: ErrorCode::None,
            session_id: ended.session_id,
            partitions,
        };
        self.out.push(Out::Fetched(serving.number, response));
    }
}

fn filled(
    mut response: FetchedPartition,
    disk: &Disk,
    read: Result<FetchSlice, ReadError>,
) -> FetchedPartition {
    match read {
        Ok(slice) => {
            let bytes = disk.send(&slice.parts).unwrap();
            response.records = bytes.into();
        }
        Err(ReadError::OutOfRange { .. }) => response.error = ErrorCode::OffsetOutOfRange,
        Err(ReadError::NotOpen) => response.error = ErrorCode::NotLeaderOrFollower,
        Err(ReadError::Offline | ReadError::Unreadable) => {
            response.error = ErrorCode::KafkaStorageError;
        }
    }
    response
}
