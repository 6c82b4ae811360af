//! Converts between the five APIs of the share coordinator and lists of [`StateOp`].

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    ids::{Epoch, TopicIdPartition, Uuid},
    protocol::{
        ApiKey, ErrorCode, KafkaString, RequestBody, ResponseBody, messages as m,
        messages::{
            delete_share_group_state_request as delete,
            delete_share_group_state_response as deleted,
            initialize_share_group_state_request as initialize,
            initialize_share_group_state_response as initialized,
            read_share_group_state_request as read, read_share_group_state_response as loaded,
            read_share_group_state_summary_request as summarize,
            read_share_group_state_summary_response as summary,
            write_share_group_state_request as write, write_share_group_state_response as written,
        },
        private::{Carrier, LeaderEpochs},
    },
    share::{Progress, StateBatch, StateOp, StateResult},
};

pub(crate) type Outcome = Result<StateResult, ErrorCode>;

/// Builds a message whose other fields have their defaults.
macro_rules! with {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

/// Requests and responses have their own types for a state batch.
macro_rules! batches {
    (to $module:ident, $progress:expr) => {
        $progress
            .batches()
            .iter()
            .map(|batch| {
                with!($module::StateBatch {
                    first_offset: batch.offsets.start,
                    last_offset: batch.offsets.end - 1,
                    delivery_state: batch.state as i8,
                    delivery_count: batch.deliveries,
                })
            })
            .collect()
    };
    (from $partition:expr) => {
        $partition
            .state_batches
            .iter()
            .map(|it| {
                StateBatch::new(
                    it.first_offset,
                    it.last_offset,
                    it.delivery_state,
                    it.delivery_count,
                )
            })
            .collect::<Option<_>>()
            .and_then(|batches| Progress::new($partition.start_offset, batches))
    };
}

/// Groups neighbours with the same topic into `$topic`, converting each with `$convert`.
macro_rules! by_topic {
    ($entries:expr, $module:ident::$topic:ident, $convert:expr) => {
        $entries
            .chunk_by(|a, b| a.0.topic_id == b.0.topic_id)
            .map(|run| {
                with!($module::$topic {
                    topic_id: run[0].0.topic_id.into(),
                    partitions: run
                        .iter()
                        .map(
                            |(
                                TopicIdPartition {
                                    partition: index, ..
                                },
                                entry,
                            )| $convert(*index, entry)
                        )
                        .collect(),
                })
            })
            .collect()
    };
}

/// Lists the partitions of `$topics`, converting each with `$convert`.
macro_rules! flatten {
    ($topics:expr, |$it:ident| $convert:expr) => {
        $topics
            .iter()
            .flat_map(|topic| {
                topic.partitions.iter().map(|$it| {
                    (
                        TopicIdPartition::new(Uuid::from(topic.topic_id), $it.partition),
                        $convert,
                    )
                })
            })
            .collect()
    };
}

pub(super) const fn api_of(op: &StateOp) -> ApiKey {
    match op {
        StateOp::Initialize { .. } => ApiKey::InitializeShareGroupState,
        StateOp::Read { .. } => ApiKey::ReadShareGroupState,
        StateOp::Write { .. } => ApiKey::WriteShareGroupState,
        StateOp::Delete(_) => ApiKey::DeleteShareGroupState,
        StateOp::Summarize => ApiKey::ReadShareGroupStateSummary,
        StateOp::ListEnd => ApiKey::ListOffsets,
    }
}

fn read_entry(partition: i32, op: &StateOp) -> read::PartitionData {
    let StateOp::Read {
        leader_epoch,
        epochs,
    } = op
    else {
        unreachable!("one API per request")
    };
    with!(read::PartitionData {
        partition,
        leader_epoch: leader_epoch.0
    })
    .with_payload(&LeaderEpochs(epochs.clone()))
}

fn write_entry(partition: i32, op: &StateOp) -> write::PartitionData {
    let StateOp::Write {
        state_epoch,
        leader_epoch,
        progress,
    } = op
    else {
        unreachable!("one API per request")
    };
    with!(write::PartitionData {
        partition,
        state_epoch: *state_epoch,
        leader_epoch: leader_epoch.0,
        start_offset: progress.start(),
        delivery_complete_count: progress.complete_count(),
        state_batches: batches!(to write, progress),
    })
}

fn delete_entry(partition: i32, op: &StateOp) -> delete::PartitionData {
    let StateOp::Delete(position) = op else {
        unreachable!("one API per request")
    };
    with!(delete::PartitionData { partition }).with_optional_payload(position.as_ref())
}

/// Builds the request for operations of one API.
pub(super) fn request(group: &str, ops: &[(TopicIdPartition, &StateOp)]) -> RequestBody {
    let group_id = KafkaString::from(group.to_owned());
    match ops[0].1 {
        StateOp::Initialize { .. } => {
            let topics = by_topic!(
                ops,
                initialize::InitializeStateData,
                |partition, op: &&StateOp| {
                    let StateOp::Initialize {
                        state_epoch,
                        start,
                        position,
                    } = **op
                    else {
                        unreachable!("one API per request")
                    };
                    initialize::PartitionData {
                        partition,
                        state_epoch,
                        start_offset: start,
                        ..Default::default()
                    }
                    .with_optional_payload(position.as_ref())
                }
            );
            RequestBody::InitializeShareGroupState(with!(m::InitializeShareGroupStateRequestData {
                group_id,
                topics
            }))
        }
        StateOp::Read { .. } => {
            let topics = by_topic!(ops, read::ReadStateData, read_entry);
            RequestBody::ReadShareGroupState(with!(m::ReadShareGroupStateRequestData {
                group_id,
                topics
            }))
        }
        StateOp::Write { .. } => {
            let topics = by_topic!(ops, write::WriteStateData, write_entry);
            RequestBody::WriteShareGroupState(with!(m::WriteShareGroupStateRequestData {
                group_id,
                topics
            }))
        }
        StateOp::Delete(_) => {
            let topics = by_topic!(ops, delete::DeleteStateData, delete_entry);
            RequestBody::DeleteShareGroupState(with!(m::DeleteShareGroupStateRequestData {
                group_id,
                topics
            }))
        }
        StateOp::Summarize => {
            let topics = by_topic!(ops, summarize::ReadStateSummaryData, |partition, _| with!(
                summarize::PartitionData { partition }
            ));
            RequestBody::ReadShareGroupStateSummary(with!(
                m::ReadShareGroupStateSummaryRequestData { group_id, topics }
            ))
        }
        StateOp::ListEnd => unreachable!("it goes to the partition's leader"),
    }
}

/// Returns a request's group and operations; an operation is `None` if its fields are invalid.
pub(super) fn operations(
    request: &RequestBody,
) -> (Arc<str>, Vec<(TopicIdPartition, Option<StateOp>)>) {
    let (group, ops) = match request {
        RequestBody::InitializeShareGroupState(request) => (
            &request.group_id,
            flatten!(request.topics, |it| Some(StateOp::Initialize {
                state_epoch: it.state_epoch,
                start: it.start_offset,
                position: it.payload()
            })),
        ),
        RequestBody::ReadShareGroupState(request) => (
            &request.group_id,
            flatten!(request.topics, |it| Some(StateOp::Read {
                leader_epoch: Epoch(it.leader_epoch),
                epochs: it.payload::<LeaderEpochs>().unwrap_or_default().0
            })),
        ),
        RequestBody::WriteShareGroupState(request) => (
            &request.group_id,
            flatten!(request.topics, |it| batches!(from it).map(|progress| {
                StateOp::Write {
                    state_epoch: it.state_epoch,
                    leader_epoch: Epoch(it.leader_epoch),
                    progress,
                }
            })),
        ),
        RequestBody::DeleteShareGroupState(request) => (
            &request.group_id,
            flatten!(request.topics, |it| Some(StateOp::Delete(it.payload()))),
        ),
        RequestBody::ReadShareGroupStateSummary(request) => (
            &request.group_id,
            flatten!(request.topics, |it| Some(StateOp::Summarize)),
        ),
        other => unreachable!("{:?} is not a share state API", other.api()),
    };
    (group.as_str().into(), ops)
}

pub(super) fn response(api: ApiKey, outcomes: &[(TopicIdPartition, Outcome)]) -> ResponseBody {
    macro_rules! respond {
        ($response:ident, $module:ident::$topic:ident $(, |$it:ident| { $($field:ident: $value:expr),* })?) => {{
            let results = by_topic!(outcomes, $module::$topic, |partition, outcome: &Outcome| match outcome {
                Ok(_result) => {
                    $(let $it = _result;)?
                    with!($module::PartitionResult { partition $($(, $field: $value)*)? })
                }
                Err(error) => with!($module::PartitionResult { partition, error_code: error.code() }),
            });
            with!(m::$response { results }).into()
        }};
    }
    match api {
        ApiKey::InitializeShareGroupState => respond!(
            InitializeShareGroupStateResponseData,
            initialized::InitializeStateResult
        ),
        ApiKey::WriteShareGroupState => {
            respond!(WriteShareGroupStateResponseData, written::WriteStateResult)
        }
        ApiKey::DeleteShareGroupState => respond!(
            DeleteShareGroupStateResponseData,
            deleted::DeleteStateResult
        ),
        ApiKey::ReadShareGroupState => {
            respond!(ReadShareGroupStateResponseData, loaded::ReadStateResult, |it| {
                state_epoch: it.state_epoch,
                start_offset: it.progress.start(),
                state_batches: batches!(to loaded, it.progress)
            })
        }
        ApiKey::ReadShareGroupStateSummary => {
            respond!(ReadShareGroupStateSummaryResponseData, summary::ReadStateSummaryResult, |it| {
                state_epoch: it.state_epoch,
                leader_epoch: it.leader_epoch,
                start_offset: it.progress.start(),
                delivery_complete_count: it.complete_count
            })
        }
        other => unreachable!("{other:?} is not a share state API"),
    }
}

pub(super) fn checked(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
    }
}

pub(super) fn outcomes(response: &ResponseBody) -> Vec<(TopicIdPartition, Outcome)> {
    let plain = |code: i16| checked(code).map(|()| StateResult::default());
    match response {
        ResponseBody::InitializeShareGroupState(body) => {
            flatten!(body.results, |it| plain(it.error_code))
        }
        ResponseBody::WriteShareGroupState(body) => {
            flatten!(body.results, |it| plain(it.error_code))
        }
        ResponseBody::DeleteShareGroupState(body) => {
            flatten!(body.results, |it| plain(it.error_code))
        }
        ResponseBody::ReadShareGroupState(body) => {
            flatten!(body.results, |it| checked(it.error_code).and_then(|()| {
                let progress = batches!(from it).ok_or(ErrorCode::UnknownServerError)?;
                Ok(with!(StateResult {
                    state_epoch: it.state_epoch,
                    progress
                }))
            }))
        }
        ResponseBody::ReadShareGroupStateSummary(body) => {
            flatten!(body.results, |it| checked(it.error_code).map(|()| {
                StateResult {
                    state_epoch: it.state_epoch,
                    leader_epoch: it.leader_epoch,
                    complete_count: it.delivery_complete_count,
                    progress: Progress::at(it.start_offset),
                }
            }))
        }
        other => unreachable!("{:?} is not a share state API", other.api()),
    }
}

/// Fails every partition of a request.
pub(crate) fn error_response(request: &RequestBody, error: ErrorCode) -> ResponseBody {
    let (_, ops) = operations(request);
    let outcomes: Vec<_> = ops
        .into_iter()
        .map(|(partition, _)| (partition, Err(error)))
        .collect();
    response(request.api(), &outcomes)
}

/// Moves a request's partitions into one request per shard.
pub(super) fn split(
    request: &mut RequestBody,
    shard_of: impl Fn(&str, TopicIdPartition) -> i32,
) -> Vec<(i32, RequestBody)> {
    macro_rules! apis {
        ($($api:ident),*) => {
            match request {
                $(RequestBody::$api(request) => {
                    let mut parts = BTreeMap::new();
                    for mut topic in std::mem::take(&mut request.topics) {
                        for partition in std::mem::take(&mut topic.partitions) {
                            let shard = shard_of(request.group_id.as_str(), TopicIdPartition::new(topic.topic_id.into(), partition.partition));
                            let topics = &mut parts.entry(shard).or_insert_with(|| request.clone()).topics;
                            if topics.last().is_none_or(|last| last.topic_id != topic.topic_id) {
                                topics.push(topic.clone());
                            }
                            topics.last_mut().expect("it was pushed").partitions.push(partition);
                        }
                    }
                    parts.into_iter().map(|(shard, part)| (shard, RequestBody::$api(part))).collect()
                })*
                other => unreachable!("{:?} is not a share state API", other.api()),
            }
        };
    }
    apis!(
        InitializeShareGroupState,
        ReadShareGroupState,
        WriteShareGroupState,
        DeleteShareGroupState,
        ReadShareGroupStateSummary
    )
}

/// Adds one shard's response to those of the others.
pub(super) fn merge(whole: &mut ResponseBody, part: &ResponseBody) {
    let mut all = [outcomes(whole), outcomes(part)].concat();
    all.sort_by_key(|(partition, _)| *partition);
    *whole = response(whole.api(), &all);
}
