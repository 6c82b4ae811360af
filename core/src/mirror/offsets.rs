//! Stores the group offsets of one [`Reading`], once the mirrors have all that the source had then.
//!
//! After a failover a pipeline therefore repeats work, and skips none: its output is here before its position is.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Host,
    notes::Notes,
    survey::{GroupOffsets, Reading},
};
use crate::{
    controller::{decide::OFFSETS_TOPIC, image::MetadataImage, records::LinkV1},
    coordinator::partition_for,
    ids::{NodeId, Uuid},
    planted::Planted,
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        linking::{LinkQuery, LinkReport, MirrorState, NoteKind, attach},
        messages::{
            FindCoordinatorRequestData, OffsetCommitRequestData,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        },
        text,
    },
    time::Instant,
};

const POLL_MS: u64 = 200;
const POLL_MS_MAX: u64 = 2_000;
const COMMITS_MAX: usize = 32;
/// A commit must fit one batch of the offsets topic.
const COMMIT_BYTES_MAX: usize = 256 << 10;
/// The first version that names topics by id.
const COMMIT_VERSION: i16 = 10;

#[derive(Debug)]
pub(super) struct PendingOffsets {
    pub(super) reading: Reading,
    /// The partitions whose last stable offset has yet to reach the source's end.
    behind: BTreeSet<(Uuid, i32)>,
    /// The calls in flight, with the group of a commit.
    calls: BTreeMap<u64, Option<String>>,
    poll_at: Instant,
    polls: u64,
    /// Whether each promoting partition ended where the source did.
    pub(super) is_exact: bool,
}

impl PendingOffsets {
    /// `reading` must have the end of each partition that follows the source, and no other.
    pub(super) fn new(reading: Reading) -> Self {
        Self {
            behind: reading.ends.keys().copied().collect(),
            reading,
            calls: BTreeMap::new(),
            poll_at: Instant::ORIGIN,
            polls: 0,
            is_exact: true,
        }
    }

    /// Returns whether every commit has ended.
    pub(super) fn run(&mut self, host: &mut Host<'_, '_>, link: &LinkV1) -> bool {
        let image = host.image();
        let topic = image.topic(OFFSETS_TOPIC);
        if self.calls.is_empty() && self.poll_at <= host.now() {
            self.polls += 1;
            self.poll_at = host
                .now()
                .plus_millis((self.polls * POLL_MS).min(POLL_MS_MAX));
            let leaders: BTreeSet<NodeId> = self
                .behind
                .iter()
                .filter_map(|(id, index)| Some(image.topic_by_id(*id)?.partition(*index)?.leader))
                .collect();
            let query = LinkQuery {
                name: Some(link.name.clone()),
                only_led: true,
            };
            for leader in leaders {
                self.calls.insert(
                    host.shared.call(
                        leader,
                        0,
                        RequestBody::ListPartitionReassignments(query.to_request()),
                    ),
                    None,
                );
            }
            if topic.is_none() && !self.reading.offsets.is_empty() {
                // The lookup creates the topic.
                let request = RequestBody::FindCoordinator(FindCoordinatorRequestData::default());
                self.calls.insert(
                    host.shared.call(host.env.cluster().node_id(), 3, request),
                    None,
                );
            }
        }
        while (self.behind.is_empty() || host.env.io.planted.has(Planted::OFFSETS_AHEAD_OF_RECORDS))
            && self.calls.len() < COMMITS_MAX
            && let Some(topic) = topic
            && let Some((group, mut offsets)) = self.reading.offsets.pop_first()
        {
            let request = RequestBody::OffsetCommit(self.commit(image, &group, &mut offsets));
            let partition = topic.partition(partition_for(&group, topic.partition_count()));
            let call = host.shared.call(
                partition.map_or(NodeId(-1), |it| it.leader),
                COMMIT_VERSION,
                request,
            );
            self.reading
                .offsets
                .extend((!offsets.is_empty()).then(|| (group.clone(), offsets)));
            self.calls.insert(call, Some(group));
        }
        self.behind.is_empty() && self.calls.is_empty() && self.reading.offsets.is_empty()
    }

    /// Takes as many offsets as fit one request.
    fn commit(
        &self,
        image: &MetadataImage,
        group: &str,
        offsets: &mut GroupOffsets,
    ) -> OffsetCommitRequestData {
        const RECORD_BYTES: usize = 100;
        let (mut topics, mut bytes) = (BTreeMap::<Uuid, Vec<_>>::new(), 0);
        while bytes < COMMIT_BYTES_MAX
            && let Some((name, (offset, metadata))) = offsets.pop_first()
        {
            bytes += RECORD_BYTES + group.len() + name.topic.as_str().len() + metadata.len();
            if let Some(topic) = image.topic(name.topic.as_str())
                && let Some((end, _)) = self.reading.ends.get(&(topic.id(), name.partition))
            {
                topics
                    .entry(topic.id())
                    .or_default()
                    .push(OffsetCommitRequestPartition {
                        partition_index: name.partition,
                        // An offset past the source's own end would skip the first records after the cutover.
                        committed_offset: offset.min(*end),
                        committed_metadata: Some(text(&metadata)),
                        ..Default::default()
                    });
            }
        }
        let topics = topics
            .into_iter()
            .map(|(id, partitions)| OffsetCommitRequestTopic {
                topic_id: id.into(),
                partitions,
                ..Default::default()
            });
        OffsetCommitRequestData {
            group_id: text(group),
            topics: topics.collect(),
            _unknown_tagged_fields: attach(&self.reading.stamp),
            ..Default::default()
        }
    }

    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        match (self.calls.remove(&call), response) {
            (Some(None), Some(ResponseBody::ListPartitionReassignments(response))) => {
                let links = LinkReport::from_fields(&response._unknown_tagged_fields)
                    .unwrap_or_default()
                    .links;
                for status in links.into_iter().flat_map(|it| it.partitions) {
                    let key = (status.topic_id, status.partition);
                    // A leader that has not checked the source in this epoch may have other records at these offsets.
                    if let Some((leader, (end, epoch))) =
                        status.leader.zip(self.reading.ends.get(&key))
                        && leader.stable >= *end
                        && leader.source_epoch >= Some(*epoch)
                    {
                        self.is_exact &= status.state != MirrorState::Promoting
                            || leader.end == *end && status.source_end == Some(*end);
                        self.behind.remove(&key);
                    }
                }
            }
            (Some(Some(group)), Some(ResponseBody::OffsetCommit(response))) => {
                let codes = response
                    .topics
                    .iter()
                    .flat_map(|it| &it.partitions)
                    .map(|it| it.error_code);
                for code in BTreeSet::from_iter(codes) {
                    self.on_committed(
                        &group,
                        ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError),
                    );
                }
            }
            (Some(Some(group)), _) => self.on_committed(&group, ErrorCode::CoordinatorNotAvailable),
            _ => {}
        }
    }

    fn on_committed(&mut self, group: &str, code: ErrorCode) {
        let notes = &mut self.reading.notes;
        if code == ErrorCode::NonEmptyGroup {
            notes.add(
                NoteKind::Differs,
                format!("group {group} is in use here, so its offsets no longer follow the source; if it still reads there, delete it here before the cutover, or it will repeat or skip records"),
            );
        } else if code.is_error() {
            notes.add(
                NoteKind::Waiting,
                format!("cannot store the offsets of group {group}: {code}"),
            );
            self.reading.lacks_groups = true;
        }
    }

    pub(super) fn explain(&self, image: &MetadataImage, notes: &mut Notes) {
        for key in &self.behind {
            let rest = format!(
                "has yet to reach offset {} with no open transaction",
                self.reading.ends[key].0
            );
            notes.about(NoteKind::Waiting, image, *key, &rest);
        }
        if image.topic(OFFSETS_TOPIC).is_none() && !self.reading.offsets.is_empty() {
            notes.add(
                NoteKind::Waiting,
                format!("{OFFSETS_TOPIC} cannot be created here; see the brokers' logs"),
            );
        }
    }
}
