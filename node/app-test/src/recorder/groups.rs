//! Records offset commits and group membership.

use std::{sync::Arc, time::Duration};

use seedlog_core::protocol::{ClientRequest, ErrorCode, HasTopicId, KafkaString, messages};
use seedlog_server::faults::OnResponse;

use super::{
    super::{
        history::{Commit, CommitKind, Event},
        incarnation::Member,
        limits::RejectedCommit,
    },
    Origin, Recorder, State,
};

impl State {
    fn note_rejection(
        &mut self,
        origin: Origin,
        at: Duration,
        mut codes: impl Iterator<Item = i16>,
    ) {
        if let Some(error) = codes.find(|it| *it != 0).and_then(ErrorCode::from_code) {
            let instance = origin.instance;
            self.history.limits.on_rejected_commit(RejectedCommit {
                at,
                instance,
                error,
            });
            self.events += 1;
        }
    }
}

impl Recorder {
    pub(super) fn on_group(&self, origin: Origin, group: &KafkaString) {
        let mut state = self.lock();
        state.history.uses_groups = true;
        let is_new = state
            .sender(origin)
            .is_some_and(|it| it.groups.insert(group.to_string()));
        state.events += usize::from(is_new);
    }

    pub(super) fn on_join(
        self: Arc<Self>,
        origin: Origin,
        request: messages::JoinGroupRequestData,
    ) -> OnResponse {
        self.on_group(origin, &request.group_id);
        self.on_event(origin.instance, Event::Rebalance);
        if let Some(it) = self.lock().sender(origin) {
            it.joining.insert(request.group_id.to_string());
        }
        self.on_response::<messages::JoinGroupRequestData>(origin, move |state, response, at, _| {
            if response.error_code == 0 {
                state.on_joined(Origin { at, ..origin }, true);
                state
                    .history
                    .generations
                    .insert((request.group_id.to_string(), response.generation_id));
            }
            let Some(it) = state.sender(origin) else {
                return;
            };
            it.joining.remove(request.group_id.as_str());
            if !response.member_id.is_empty() {
                it.members.insert(Member {
                    group: request.group_id.to_string(),
                    id: response.member_id.to_string(),
                    is_static: request.group_instance_id.is_some(),
                });
            }
        })
    }

    /// `outcome` returns the error, and the epoch of an assignment.
    pub(super) fn on_heartbeat<R: ClientRequest + 'static>(
        self: Arc<Self>,
        origin: Origin,
        request: &R,
        group: fn(&R) -> &KafkaString,
        outcome: fn(R::Response) -> (i16, Option<i32>),
    ) -> OnResponse {
        self.on_group(origin, group(request));
        let group = group(request).to_string();
        self.on_response::<R>(origin, move |state, response, at, _| {
            let (error, epoch) = outcome(response);
            if let Some(epoch) = epoch {
                state.history.generations.insert((group, epoch));
                state
                    .history
                    .events
                    .push((at, origin.instance, Event::Rebalance));
                state.events += 1;
            }
            if let Some(it) = state.sender(origin).filter(|_| error == 0) {
                it.last_poll = Some(at);
            }
        })
    }

    /// An abort takes the transaction's offset commits out of the history.
    pub(super) fn on_end_txn(&self, origin: Origin, request: &messages::EndTxnRequestData) {
        let mut state = self.lock();
        *state
            .ended_transactions
            .entry(request.producer_id)
            .or_default() += 1;
        let times = state
            .open_commits
            .remove(&request.producer_id)
            .unwrap_or_default();
        if !request.committed {
            for consumption in state.history.consumed.values_mut() {
                consumption.commits.retain(|it| !times.contains(&it.at));
            }
            drop(state);
            self.on_event(origin.instance, Event::Abort);
        }
    }

    /// A response lists the partitions in any order.
    pub(super) fn on_offset_commit(
        self: Arc<Self>,
        origin: Origin,
        request: messages::OffsetCommitRequestData,
    ) -> OnResponse {
        self.on_group(origin, &request.group_id);
        self.on_response::<messages::OffsetCommitRequestData>(
            origin,
            move |state, response, at, _| {
                let results = response.topics.iter().flat_map(|it| &it.partitions);
                state.note_rejection(origin, at, results.map(|it| it.error_code));
                for topic in &request.topics {
                    let results = response.topics.iter().filter(|result| {
                        (&result.name, result.topic_id) == (&topic.name, topic.topic_id)
                    });
                    let accepted: Vec<i32> = results
                        .flat_map(|topic| &topic.partitions)
                        .filter(|it| it.error_code == 0)
                        .map(|it| it.partition_index)
                        .collect();
                    for commit in topic
                        .partitions
                        .iter()
                        .filter(|commit| accepted.contains(&commit.partition_index))
                    {
                        let partition =
                            state.partition(&topic.name, topic.topic_id, commit.partition_index);
                        let (instance, offset) = (origin.instance, commit.committed_offset);
                        state.on_commit(
                            partition,
                            &request.group_id,
                            Commit {
                                at,
                                instance,
                                offset,
                                kind: CommitKind::Plain,
                            },
                        );
                    }
                }
            },
        )
    }

    pub(super) fn on_txn_offset_commit(
        self: Arc<Self>,
        origin: Origin,
        request: messages::TxnOffsetCommitRequestData,
    ) -> OnResponse {
        self.on_group(origin, &request.group_id);
        let kind = if request.generation_id < 0 {
            CommitKind::Unfenced
        } else {
            CommitKind::Transactional
        };
        self.on_response::<messages::TxnOffsetCommitRequestData>(
            origin,
            move |state, response, at, _| {
                state
                    .open_commits
                    .entry(request.producer_id)
                    .or_default()
                    .push(at);
                let results = response.topics.iter().flat_map(|it| &it.partitions);
                state.note_rejection(origin, at, results.map(|it| it.error_code));
                for topic in &request.topics {
                    let results = response.topics.iter().filter(|result| {
                        (&result.name, result.topic_id()) == (&topic.name, topic.topic_id())
                    });
                    let accepted: Vec<i32> = results
                        .flat_map(|topic| &topic.partitions)
                        .filter(|it| it.error_code == 0)
                        .map(|it| it.partition_index)
                        .collect();
                    for commit in topic
                        .partitions
                        .iter()
                        .filter(|commit| accepted.contains(&commit.partition_index))
                    {
                        let partition =
                            state.partition(&topic.name, topic.topic_id(), commit.partition_index);
                        let (instance, offset) = (origin.instance, commit.committed_offset);
                        state.on_commit(
                            partition,
                            &request.group_id,
                            Commit {
                                at,
                                instance,
                                offset,
                                kind,
                            },
                        );
                    }
                }
            },
        )
    }
}
