//! Records share groups: acquired records are a fetch, and accepted or rejected ones are a commit.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use seedlog_core::protocol::{
    KafkaString, KafkaUuid,
    messages::{ShareAcknowledgeRequestData, ShareFetchRequestData},
};
use seedlog_server::faults::OnResponse;

use super::{
    super::history::{Commit, CommitKind, Fetch, Partition},
    Origin, Recorder, State,
};

const ACCEPT: i8 = 1;
const REJECT: i8 = 3;

/// The records that a request finishes, by their first and last offsets.
struct Finished {
    origin: Origin,
    group: KafkaString,
    api: &'static str,
    ranges: BTreeMap<Partition, Vec<RangeInclusive<i64>>>,
}

impl Finished {
    fn new(origin: Origin, group: Option<KafkaString>, api: &'static str) -> Self {
        Self {
            origin,
            group: group.unwrap_or_default(),
            api,
            ranges: BTreeMap::new(),
        }
    }

    /// `types` has one entry for all offsets, or one for each.
    fn add(&mut self, partition: &Partition, offsets: RangeInclusive<i64>, types: &[i8]) {
        let ranges = self.ranges.entry(partition.clone()).or_default();
        match types {
            [ACCEPT | REJECT] => ranges.push(offsets),
            _ => ranges.extend(
                offsets
                    .zip(types)
                    .filter(|(_, it)| matches!(**it, ACCEPT | REJECT))
                    .map(|(offset, _)| offset..=offset),
            ),
        }
    }

    fn confirm(&mut self, state: &mut State, partition: &Partition, at: Duration) {
        for range in self.ranges.remove(partition).unwrap_or_default() {
            let commit = Commit {
                at,
                instance: self.origin.instance,
                offset: range.end().saturating_add(1),
                kind: CommitKind::Share(*range.start()),
            };
            state.on_commit(Some(partition.clone()), &self.group, commit);
            state.history.share_commit_api = Some(self.api);
            state.on_output(self.origin);
        }
    }
}

fn partition(state: &State, topic: KafkaUuid, index: i32) -> Option<Partition> {
    state.partition(&KafkaString::default(), topic, index)
}

impl Recorder {
    pub(super) fn on_share_fetch(
        self: Arc<Self>,
        origin: Origin,
        request: ShareFetchRequestData,
    ) -> OnResponse {
        let (mut state, instance) = (self.lock(), origin.instance);
        let mut finished = Finished::new(origin, request.group_id, "ShareFetch");
        state
            .history
            .share_groups
            .insert(finished.group.to_string());
        for topic in &request.topics {
            for data in &topic.partitions {
                let Some(partition) = partition(&state, topic.topic_id, data.partition_index)
                else {
                    continue;
                };
                for it in &data.acknowledgement_batches {
                    finished.add(
                        &partition,
                        it.first_offset..=it.last_offset,
                        &it.acknowledge_types,
                    );
                }
                let consumption = state.history.consumed.entry(partition).or_default();
                consumption.positions.entry(instance).or_default();
                consumption
                    .groups
                    .entry(finished.group.to_string())
                    .or_default();
            }
        }
        drop(state);
        self.on_response::<ShareFetchRequestData>(origin, move |state, response, at, is_sent| {
            for topic in &response.responses {
                for data in &topic.partitions {
                    let Some(partition) = partition(state, topic.topic_id, data.partition_index)
                    else {
                        continue;
                    };
                    if data.acknowledge_error_code == 0 {
                        finished.confirm(state, &partition, origin.at);
                    }
                    let fetches = &mut state.history.consumed.entry(partition).or_default().fetches;
                    for it in data.acquired_records.iter().filter(|_| is_sent) {
                        // The isolation level is a group config, which the request does not show.
                        fetches.push(Fetch {
                            at,
                            instance,
                            offsets: it.first_offset..it.last_offset + 1,
                            is_read_committed: true,
                        });
                        state.events += 1;
                    }
                }
            }
        })
    }

    pub(super) fn on_share_acknowledge(
        self: Arc<Self>,
        origin: Origin,
        request: ShareAcknowledgeRequestData,
    ) -> OnResponse {
        self.on_response::<ShareAcknowledgeRequestData>(origin, move |state, response, at, _| {
            let mut finished = Finished::new(origin, request.group_id, "ShareAcknowledge");
            for topic in &request.topics {
                for data in &topic.partitions {
                    let Some(partition) = partition(state, topic.topic_id, data.partition_index)
                    else {
                        continue;
                    };
                    for it in &data.acknowledgement_batches {
                        finished.add(
                            &partition,
                            it.first_offset..=it.last_offset,
                            &it.acknowledge_types,
                        );
                    }
                }
            }
            for topic in &response.responses {
                for data in topic.partitions.iter().filter(|it| it.error_code == 0) {
                    if let Some(partition) = partition(state, topic.topic_id, data.partition_index)
                    {
                        finished.confirm(state, &partition, at);
                    }
                }
            }
        })
    }
}
