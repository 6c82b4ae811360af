//! Produce: check and append each partition's batch, answer once every copy asked for counts.

mod errors;
mod retries;

use std::collections::{BTreeMap, BTreeSet};

use super::{Call, Frontend, Services, TopicRef};
use crate::{
    batch::{ProduceRules, REJECTED_RECORDS_MAX, Validator},
    log::{SequenceError, Sequenced},
    protocol::{
        ErrorCode, Few, LeaderIdAndEpoch, NodeEndpoint, ProducePartition, ProducePartitionResponse,
        ProduceRequest, ProduceResponse, ProduceTopicResponse,
    },
    replication::{AckToken, Acknowledged, Acks, AppendFailure},
    time::Instant,
};
use errors::Refusal;
use retries::{BatchId, ExpectedRetries};

/// From this version a Produce may carry Zstandard (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// How long a request waits that gives no time: as in Kafka, it does not fail for that.
const NO_TIMEOUT_MS: u64 = 30_000;
/// From this version an answer says where the leader is (KIP-951).
const LEADER_SINCE: i16 = 10;
/// From this version topics are named by id.
const TOPIC_ID_SINCE: i16 = 13;

/// How many batches one request may bring: each costs a few microseconds, and nothing else happens meanwhile.
const BATCHES_MAX: usize = 50_000;

/// A Produce request with partitions that still wait for their copies.
#[derive(Debug)]
struct Pending {
    call: Call,
    answer: Answer,
    deadline: Instant,
}

/// An answer that is filled in as partitions finish.
#[derive(Debug)]
struct Answer {
    topics: Vec<ProduceTopicResponse>,
    places: Vec<Vec<Place>>,
    waiting: usize,
}

#[derive(Debug)]
struct Place {
    response: ProducePartitionResponse,
    waits: bool,
    batch: Option<BatchId>,
}

/// All Produce requests that wait.
#[derive(Debug, Default)]
pub(super) struct PendingProduces {
    pending: BTreeMap<u64, Pending>,
    deadlines: BTreeSet<(Instant, u64)>,
    next: u64,
    validator: Validator,
    retries: ExpectedRetries,
}

impl PendingProduces {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}

/// Executes a Produce request whose partitions' logs are all open, or cannot be opened.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: ProduceRequest,
) {
    let Some(acks) = Acks::from_wire(request.acks) else {
        let answer = for_each_partition(services, call, &request, 0, |services, _, target| {
            services
                .slot(&target.topic, target.partition.index)
                .map_err(Refusal::code)?;
            Err(Refusal::code(ErrorCode::InvalidRequiredAcks))
        });
        return answer.send(frontend, services, call);
    };
    frontend.produces.next += 1;
    let id = frontend.produces.next;
    let mut failed = false;
    let mut unpacked = 0;
    let answer = for_each_partition(services, call, &request, id, |services, token, target| {
        let produces = &mut frontend.produces;
        let appended = append(
            produces,
            services,
            call,
            target,
            (acks, token),
            &mut unpacked,
        );
        if let (Err(refusal), Some(batch)) = (&appended, target.batch) {
            produces
                .retries
                .on_rejected(batch, refusal.code, services.now.instant);
        }
        failed |= appended.is_err();
        appended
    });
    if acks == Acks::None {
        // Nobody listens for an error, so a closed connection has to tell (as in Kafka).
        if failed {
            let reason = "a Produce with acks=0 failed".to_owned();
            return frontend.close(services.outputs, call.token, reason);
        }
        return frontend.send(services.outputs, call.token, None);
    }
    if answer.waiting == 0 {
        return answer.send(frontend, services, call);
    }
    let timeout = u64::try_from(request.timeout_ms)
        .ok()
        .filter(|timeout| *timeout > 0)
        .unwrap_or(NO_TIMEOUT_MS);
    let deadline = services.now.instant.plus_millis(timeout);
    frontend.produces.deadlines.insert((deadline, id));
    frontend.produces.pending.insert(
        id,
        Pending {
            call,
            answer,
            deadline,
        },
    );
}

/// One partition of a request.
struct Target<'a> {
    topic: TopicRef<'a>,
    partition: &'a ProducePartition,
    batch: Option<BatchId>,
}

fn for_each_partition(
    services: &mut Services<'_>,
    call: Call,
    request: &ProduceRequest,
    id: u64,
    mut append: impl FnMut(&mut Services<'_>, AckToken, &Target<'_>) -> Result<bool, Refusal>,
) -> Answer {
    let mut answer = Answer {
        topics: Vec::new(),
        places: Vec::new(),
        waiting: 0,
    };
    // A partition may be named any number of times, and an answer must not outgrow its request by far.
    let mut named = REJECTED_RECORDS_MAX;
    let mut batches = 0;
    for (topic, topic_at) in request.topics.iter().zip(0_u32..) {
        let mut places = Vec::with_capacity(topic.partitions.len());
        for (partition, partition_at) in topic.partitions.iter().zip(0_u32..) {
            let token = AckToken {
                request: id,
                topic: topic_at,
                partition: partition_at,
            };
            let by_id = call.version >= TOPIC_ID_SINCE;
            let topic = TopicRef::new(&topic.name, &topic.topic_id, by_id);
            let batch = BatchId::of(&topic, partition);
            batches += 1;
            let appended = if batches > BATCHES_MAX {
                Err(Refusal::code(ErrorCode::InvalidRequest))
            } else {
                append(
                    services,
                    token,
                    &Target {
                        topic,
                        partition,
                        batch,
                    },
                )
            };
            let place = match appended {
                Ok(waits) => Place {
                    response: unanswered(partition.index),
                    waits,
                    batch,
                },
                Err(mut refusal) => {
                    refusal.records.truncate(named);
                    named -= refusal.records.len();
                    Place {
                        response: refusal.into_response(partition.index),
                        waits: false,
                        batch,
                    }
                }
            };
            answer.waiting += usize::from(place.waits);
            places.push(place);
        }
        answer.topics.push(ProduceTopicResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: Few::default(),
        });
        answer.places.push(places);
    }
    answer
}

/// Appends one partition's batch; returns whether its acknowledgement must be waited for.
fn append(
    produces: &mut PendingProduces,
    services: &mut Services<'_>,
    call: Call,
    target: &Target<'_>,
    (acks, token): (Acks, AckToken),
    unpacked: &mut usize,
) -> Result<bool, Refusal> {
    let earlier_error = target
        .batch
        .and_then(|batch| produces.retries.on_batch(batch, services.now.instant));
    let slot = services
        .slot(&target.topic, target.partition.index)
        .map_err(Refusal::code)?;
    let now_ms = services.now.wall.as_millis();
    let (partitions, mut context) = services.partitions();
    let Some(partition) = partitions.get(slot) else {
        return Err(Refusal::code(ErrorCode::UnknownTopicOrPartition));
    };
    let log_start = partition.log().start();
    partition
        .check_writable(acks)
        .map_err(|refusal| Refusal::of_append(refusal, log_start))?;
    let rules = ProduceRules {
        zstd_allowed: call.version >= ZSTD_SINCE,
        ..partition.settings().produce_rules
    };
    let records = target.partition.records.as_ref();
    let batch = produces
        .validator
        .validate(records, &rules, now_ms, unpacked)
        .map_err(|error| Refusal::of_batch(error, log_start))?;
    if batch.header().attributes().is_transactional() {
        // Without transactions such a batch would hold readers of committed records back for ever.
        return Err(Refusal::code(ErrorCode::TransactionalIdAuthorizationFailed));
    }
    let sequenced = partition
        .log()
        .producers()
        .check(batch.header(), context.planted);
    match (sequenced, earlier_error) {
        (Ok(Sequenced::UnknownProducer) | Err(SequenceError::OutOfOrder { .. }), Some(code)) => {
            return Err(Refusal::code(code));
        }
        (Err(error), _) => return Err(Refusal::of_sequence(error, log_start)),
        (Ok(_), _) => {}
    }
    partitions
        .append(&mut context, slot, batch, acks, token)
        .map_err(|refusal| Refusal::of_append(refusal, log_start))?;
    Ok(acks != Acks::None)
}

fn unanswered(index: i32) -> ProducePartitionResponse {
    ProducePartitionResponse {
        index,
        ..ProducePartitionResponse::default()
    }
}

impl Answer {
    fn place(&mut self, token: AckToken) -> Option<&mut Place> {
        let topic = usize::try_from(token.topic).ok()?;
        let partition = usize::try_from(token.partition).ok()?;
        self.places.get_mut(topic)?.get_mut(partition)
    }

    /// Says of partitions that are led elsewhere by whom, and where those brokers are (KIP-951).
    fn name_leaders(
        &mut self,
        frontend: &Frontend,
        services: &Services<'_>,
        call: Call,
    ) -> Vec<NodeEndpoint> {
        let mut leaders = BTreeSet::new();
        let by_id = call.version >= TOPIC_ID_SINCE;
        for (topic, places) in self.topics.iter().zip(&mut self.places) {
            let refused =
                |place: &&mut Place| place.response.error_code == ErrorCode::NotLeaderOrFollower;
            for place in places.iter_mut().filter(refused) {
                let name = TopicRef::new(&topic.name, &topic.topic_id, by_id);
                if let Some((leader, epoch)) = services.leader(&name, place.response.index) {
                    place.response.current_leader = LeaderIdAndEpoch {
                        leader_id: leader.0,
                        leader_epoch: epoch.0,
                    };
                    leaders.insert(leader);
                }
            }
        }
        if leaders.is_empty() {
            return Vec::new();
        }
        let listener = frontend.listener_name(call.token.connection);
        services.endpoints(&listener, &leaders)
    }

    fn send(mut self, frontend: &mut Frontend, services: &mut Services<'_>, call: Call) {
        let node_endpoints = if call.version >= LEADER_SINCE {
            self.name_leaders(frontend, services, call)
        } else {
            Vec::new()
        };
        let topics: Vec<_> = self
            .topics
            .into_iter()
            .zip(self.places)
            .map(|(topic, places)| ProduceTopicResponse {
                partitions: places
                    .into_iter()
                    .map(|place| place.response)
                    .collect::<Vec<_>>()
                    .into(),
                ..topic
            })
            .collect();
        let response = ProduceResponse {
            topics: topics.into(),
            node_endpoints,
            ..ProduceResponse::default()
        };
        frontend.answer(services, call, response);
    }
}

/// Notes that one partition of a waiting request is done, well or badly.
pub(super) fn on_acknowledged(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    token: AckToken,
    result: Result<Acknowledged, AppendFailure>,
) {
    let Some(pending) = frontend.produces.pending.get_mut(&token.request) else {
        return;
    };
    let Some(place) = pending.answer.place(token).filter(|place| place.waits) else {
        return;
    };
    place.waits = false;
    match result {
        Ok(done) => {
            place.response.base_offset = done.base_offset;
            place.response.log_append_time_ms = done.log_append_time;
            place.response.log_start_offset = done.log_start;
        }
        Err(failure) => {
            place.response = Refusal::from(failure).into_response(place.response.index);
            if let Some(batch) = place.batch {
                let retries = &mut frontend.produces.retries;
                retries.on_rejected(batch, place.response.error_code, services.now.instant);
            }
        }
    }
    pending.answer.waiting -= 1;
    if pending.answer.waiting > 0 {
        return;
    }
    if let Some(done) = frontend.produces.pending.remove(&token.request) {
        frontend
            .produces
            .deadlines
            .remove(&(done.deadline, token.request));
        done.answer.send(frontend, services, done.call);
    }
}

/// Answers requests whose timeout is over: what still waits may or may not be found later.
pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    while let Some((deadline, id)) = frontend.produces.deadlines.first().copied() {
        if deadline > services.now.instant {
            break;
        }
        frontend.produces.deadlines.remove(&(deadline, id));
        let Some(mut late) = frontend.produces.pending.remove(&id) else {
            continue;
        };
        for place in late
            .answer
            .places
            .iter_mut()
            .flatten()
            .filter(|place| place.waits)
        {
            place.response =
                Refusal::code(ErrorCode::RequestTimedOut).into_response(place.response.index);
        }
        late.answer.send(frontend, services, late.call);
    }
}
