//! Stores the group offsets of one [`Reading`], once the mirrors have all that the source had then.
//!
//! After a failover a pipeline therefore repeats work, and skips none: its output is here before its position is.
//!
//! | the offsets are | until | then they are |
//! | --- | --- | --- |
//! | waiting | each leader reports a last stable offset at or above the reading's end | outdated if a mirror has skipped offsets, else committing |
//! | committing | each group's coordinator has responded, or its response is lost | stored |

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    capacity::Capacity,
    controller::{decide::OFFSETS_TOPIC, image::MetadataImage, records::LinkV1},
    coordinator::partition_for,
    ids::{NodeId, Offset, TopicIdPartition, Uuid},
    mirror::{
        Host,
        notes::Notes,
        survey::{GroupOffsets, Reading},
    },
    planted::{Planted, PlantedSet},
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        messages::{
            FindCoordinatorRequestData, OffsetCommitRequestData, OffsetCommitResponseData,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        },
        private::{
            Carrier,
            linking::{
                LinkQuery, LinkReport, MirrorState, MirrorStatus, NoteKind, OffsetConflict,
                OffsetConflicts, OpenTransaction, Phase, Sightings, exclusion_command, shell_word,
            },
        },
        text,
    },
    time::Instant,
};

/// The pause between two polls of the leaders grows by this much, since a first copy may take days.
const POLL_MS: u64 = 200;
const POLL_MS_MAX: u64 = 2_000;
/// The first version that names topics by id.
const COMMIT_VERSION: i16 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Every commit has ended. The reading says whether one failed.
    Stored,
    Outdated,
}

/// Whether the promoting topics here have exactly the records and the group offsets of a reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    Equal,
    Differs,
}

#[derive(Debug)]
enum Call {
    /// For a leader's status, or to create the offsets topic.
    Poll,
    Commit {
        group: String,
    },
}

#[derive(Debug)]
pub(super) struct PendingOffsets {
    reading: Reading,
    /// The partitions whose last stable offset has yet to reach the source's end, with the transaction that is the cause.
    behind: BTreeMap<TopicIdPartition, Option<OpenTransaction>>,
    /// The most metadata that any of their leaders had seen.
    leaders_metadata: Offset,
    has_begun_commits: bool,
    calls: BTreeMap<u64, Call>,
    poll_at: Instant,
    polls: u64,
    agreement: Agreement,
    /// By group.
    conflicts: BTreeMap<String, Vec<OffsetConflict>>,
}

impl PendingOffsets {
    /// `reading` must have the end of each partition that follows the source, and no other.
    pub(super) fn new(reading: Reading) -> Self {
        assert!(
            !reading.lacks_topics,
            "a missing topic may hold a group's output"
        );
        let mut behind = BTreeMap::new();
        behind.extend(reading.ends.keys().map(|key| (*key, None)));
        Self {
            reading,
            behind,
            leaders_metadata: 0,
            has_begun_commits: false,
            calls: BTreeMap::new(),
            poll_at: Instant::ORIGIN,
            polls: 0,
            agreement: Agreement::Equal,
            conflicts: BTreeMap::new(),
        }
    }

    pub(super) fn run(&mut self, host: &mut Host<'_, '_>, link: &LinkV1) -> Option<Ending> {
        if self.calls.is_empty() && self.poll_at <= host.now() {
            self.poll(host, link);
        }
        if !self.has_begun_commits {
            let has_records =
                self.behind.is_empty() || host.has_planted(Planted::OFFSETS_AHEAD_OF_RECORDS);
            // A leader passes a gap only after it has seen that in the metadata, so this broker must have seen as much.
            if !has_records || host.env.cluster().committed_end() < self.leaders_metadata {
                return None;
            }
            if self.reading.predates_gap(host.image()) {
                return Some(Ending::Outdated);
            }
            self.has_begun_commits = true;
        }
        self.send_commits(host);
        let is_done =
            self.behind.is_empty() && self.calls.is_empty() && self.reading.offsets.is_empty();
        is_done.then(|| {
            self.note_conflicts(host, link);
            Ending::Stored
        })
    }

    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        match (self.calls.remove(&call), response) {
            (Some(Call::Poll), Some(ResponseBody::ListPartitionReassignments(body))) => {
                let report = body.payload::<LinkReport>().unwrap_or_default();
                self.leaders_metadata = self.leaders_metadata.max(report.metadata_offset);
                for status in report.links.iter().flat_map(|link| &link.partitions) {
                    self.on_status(status);
                }
            }
            (Some(Call::Commit { group }), Some(ResponseBody::OffsetCommit(body))) => {
                self.on_committed(group, body)
            }
            (Some(Call::Commit { group }), _) => {
                self.on_failed_commit(&group, ErrorCode::CoordinatorNotAvailable)
            }
            (Some(Call::Poll) | None, _) => {}
        }
    }

    pub(super) fn finish(self) -> (Reading, Agreement) {
        let agreement = match self.reading.lacks_groups {
            true => Agreement::Differs,
            false => self.agreement,
        };
        (self.reading, agreement)
    }

    pub(super) const fn reading(&self) -> &Reading {
        &self.reading
    }

    /// Returns whether the source has since lost a tail, which the mirrors would wait for in vain.
    pub(super) fn is_beyond(&self, later: &Reading) -> bool {
        let mut ends = self.reading.ends.iter();
        ends.any(|(key, was)| later.ends.get(key).is_some_and(|is| is.offset < was.offset))
    }

    pub(super) fn explain(&self, image: &MetadataImage, notes: &mut Notes) {
        for (key, transaction) in &self.behind {
            let end = self.reading.ends[key].offset;
            let rest = match transaction {
                None => format!("has yet to reach offset {end}"),
                Some(OpenTransaction {
                    producer_id,
                    first_offset,
                }) => format!(
                    "has yet to reach offset {end} with no open transaction: producer {producer_id} has one from offset {first_offset} on; \
                     end it at the source, where `seedlog transaction open` shows whether it hangs"
                ),
            };
            notes.about(NoteKind::Waiting, image, *key, &rest);
        }
        if image.topic(OFFSETS_TOPIC).is_none() && !self.reading.offsets.is_empty() {
            notes.add(
                NoteKind::Waiting,
                format!("{OFFSETS_TOPIC} cannot be created here; see the brokers' logs"),
            );
        }
    }

    fn poll(&mut self, host: &mut Host<'_, '_>, link: &LinkV1) {
        let image = host.image();
        self.polls += 1;
        self.poll_at = host
            .now()
            .plus_millis((self.polls * POLL_MS).min(POLL_MS_MAX));
        let mut leaders = BTreeSet::new();
        for key in self.behind.keys() {
            leaders.extend(image.partition_at(*key).map(|partition| partition.leader));
        }
        let query = LinkQuery {
            name: Some(link.name.clone()),
            only_led: true,
            ..LinkQuery::default()
        };
        for leader in leaders {
            let request = RequestBody::ListPartitionReassignments(query.to_request());
            self.calls
                .insert(host.shared.call(leader, 0, request), Call::Poll);
        }
        if image.topic(OFFSETS_TOPIC).is_none() && !self.reading.offsets.is_empty() {
            // The lookup creates the topic.
            let request = RequestBody::FindCoordinator(FindCoordinatorRequestData::default());
            self.calls
                .insert(host.shared.call(host.node_id(), 3, request), Call::Poll);
        }
    }

    fn on_status(&mut self, status: &MirrorStatus) {
        let key = TopicIdPartition::new(status.topic_id, status.partition);
        let Some((leader, end)) = status.leader.as_ref().zip(self.reading.ends.get_mut(&key))
        else {
            return;
        };
        if self.reading.excluded.contains(&key.topic_id) {
            // Its groups' offsets stop at the records that are here.
            end.offset = end.offset.min(leader.stable);
            self.behind.remove(&key);
            return;
        }
        // A leader that has not checked the source in this epoch may have other records at these offsets.
        if leader.stable >= end.offset && leader.source_epoch >= Some(end.epoch) {
            let is_exact = leader.end == end.offset && status.source_end == Some(end.offset);
            if status.state == MirrorState::Promoting && !is_exact {
                self.agreement = Agreement::Differs;
            }
            self.behind.remove(&key);
        } else if let Some(cause) = self.behind.get_mut(&key) {
            // While the mirror lags, the marker may simply not be here yet.
            *cause = leader.open_transaction.filter(|_| leader.end >= end.offset);
        }
    }

    fn send_commits(&mut self, host: &mut Host<'_, '_>) {
        let (image, planted) = (host.image(), host.env.io.planted);
        while !self.reading.offsets.is_empty()
            && !Capacity::MirrorCommits.is_full(planted, self.calls.len())
            && let Some(topic) = image.topic(OFFSETS_TOPIC)
            && let Some((group, mut offsets)) = self.reading.offsets.pop_first()
        {
            let request =
                RequestBody::OffsetCommit(self.commit(image, &group, &mut offsets, planted));
            let partition = topic.partition(partition_for(&group, topic.partition_count()));
            let coordinator = partition.map_or(NodeId(-1), |partition| partition.leader);
            let call = host.shared.call(coordinator, COMMIT_VERSION, request);
            if !offsets.is_empty() {
                self.reading.offsets.insert(group.clone(), offsets);
            }
            self.calls.insert(call, Call::Commit { group });
        }
    }

    /// Takes as many offsets as fit one request.
    fn commit(
        &self,
        image: &MetadataImage,
        group: &str,
        offsets: &mut GroupOffsets,
        planted: PlantedSet,
    ) -> OffsetCommitRequestData {
        const RECORD_BYTES: usize = 100;
        let (mut topics, mut bytes) = (BTreeMap::<Uuid, Vec<_>>::new(), 0);
        while !offsets.is_empty()
            && !Capacity::MirrorCommitBytes.is_full(planted, bytes)
            && let Some((name, committed)) = offsets.pop_first()
        {
            bytes +=
                RECORD_BYTES + group.len() + name.topic.as_str().len() + committed.metadata.len();
            if let Some(topic) = image.topic(name.topic.as_str())
                && let Some(end) = self
                    .reading
                    .ends
                    .get(&TopicIdPartition::new(topic.id(), name.partition))
            {
                let row = OffsetCommitRequestPartition {
                    partition_index: name.partition,
                    // An offset past the source's own end would skip the first records after the cutover.
                    committed_offset: committed.offset.min(end.offset),
                    committed_metadata: Some(text(&committed.metadata)),
                    ..Default::default()
                };
                topics.entry(topic.id()).or_default().push(row);
            }
        }

        let sightings = self.reading.sightings.get(group).map(|sightings| {
            let seen = topics
                .keys()
                .filter_map(|id| Some((*id, *sightings.get(id)?)));
            Sightings(seen.collect())
        });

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
            ..Default::default()
        }
        .with_payload(&self.reading.stamp)
        .with_optional_payload(sightings.as_ref())
    }

    fn on_committed(&mut self, group: String, response: &OffsetCommitResponseData) {
        if let Some(sightings) = self.reading.sightings.get_mut(&group) {
            sightings.extend(response.payload::<Sightings>().unwrap_or_default().0);
        }
        let mut rows = response.topics.iter().flat_map(|topic| &topic.partitions);
        let Some(code) = rows
            .find(|row| row.error_code != 0)
            .map(|row| row.error_code)
        else {
            return;
        };
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        match response.payload() {
            Some(OffsetConflicts(conflicts)) if code == ErrorCode::NonEmptyGroup => {
                self.conflicts.entry(group).or_default().extend(conflicts)
            }
            _ => self.on_failed_commit(&group, code),
        }
    }

    fn on_failed_commit(&mut self, group: &str, code: ErrorCode) {
        let text = format!("cannot store the offsets of group {group:.300}: {code}");
        self.reading.notes.add(NoteKind::Waiting, text);
        self.reading.lacks_groups = true;
    }

    /// A group that has moved early looks just like a trial under its id, so only the operator can choose between the offsets.
    fn note_conflicts(&mut self, host: &Host<'_, '_>, link: &LinkV1) {
        let image = host.image();
        let excluded = image.links.exclusions(link.id).groups;
        let is_promoting = |conflict: &&OffsetConflict| {
            let mirror = image.links.topic(conflict.topic_id);
            mirror.is_some_and(|mirror| mirror.phase == Phase::Promoting)
                && !self.reading.excluded.contains(&conflict.topic_id)
        };
        for (group, conflicts) in &self.conflicts {
            let blocking = conflicts.iter().find(is_promoting);
            if blocking.is_some() && !host.has_planted(Planted::PROMOTION_IGNORES_LOCAL_COMMITS) {
                self.agreement = Agreement::Differs;
            }
            let Some(first) = blocking.or_else(|| conflicts.first()) else {
                continue;
            };
            let topic = image.topic_by_id(first.topic_id);
            let topic = topic.map_or("", |topic| topic.name().as_str());
            let separator = if group.starts_with('-') { "-- " } else { "" };
            let here = first.here.map_or_else(
                || "no offset".to_owned(),
                |offset| format!("offset {offset}"),
            );
            self.reading.notes.add(NoteKind::Conflict, format!(
                "group {group:.300} is in use here with {here} in {topic}-{}, but has {} at the source (partitions that differ: {}). \
                 To keep its offsets here, stop it at the source and run `{}`. \
                 To take the source's, stop it here and run `seedlog group delete {separator}{}`, which also deletes its offsets of other topics",
                first.partition,
                first.source,
                conflicts.len(),
                exclusion_command(&link.name, "groups", &excluded, group),
                shell_word(group),
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::Epoch,
        mirror::survey::SourceEnd,
        protocol::{
            messages::offset_commit_response::{
                OffsetCommitResponsePartition, OffsetCommitResponseTopic,
            },
            private::linking::LeaderStatus,
        },
    };

    const KEY: TopicIdPartition = TopicIdPartition::new(Uuid([1; 16]), 0);
    const OPEN: OpenTransaction = OpenTransaction {
        producer_id: 7,
        first_offset: 90,
    };

    fn reading(offset: Offset) -> Reading {
        let (mut reading, epoch) = (Reading::default(), Epoch(3));
        reading.ends.insert(KEY, SourceEnd { offset, epoch });
        reading
    }

    fn status(stable: Offset, end: Offset, source_epoch: i32) -> MirrorStatus {
        MirrorStatus {
            topic: "t".to_owned(),
            topic_id: KEY.topic_id,
            source_id: Uuid::ZERO,
            partition: KEY.partition,
            state: MirrorState::Promoting,
            phase: Phase::Promoting,
            failure: None,
            skipped: None,
            cutover: None,
            source_end: Some(end),
            leader: Some(LeaderStatus {
                epoch: Epoch(0),
                start: 0,
                end,
                stable,
                source_epoch: Some(Epoch(source_epoch)),
                behind_ms: None,
                error: None,
                open_transaction: (stable < end).then_some(OPEN),
            }),
        }
    }

    #[test]
    fn offsets_wait_for_decided_records_that_were_checked_in_the_readings_epoch() {
        let mut pending = PendingOffsets::new(reading(100));
        pending.on_status(&status(90, 95, 3));
        assert_eq!(pending.behind[&KEY], None, "it only lags");
        pending.on_status(&status(90, 100, 3));
        assert_eq!(pending.behind[&KEY], Some(OPEN));
        pending.on_status(&status(100, 100, 2));
        assert!(!pending.behind.is_empty());
        pending.on_status(&status(100, 100, 3));
        assert!(pending.behind.is_empty());
        assert_eq!(pending.finish().1, Agreement::Equal);
    }

    #[test]
    fn mirror_beyond_the_reading_allows_its_offsets_but_no_promotion() {
        let mut pending = PendingOffsets::new(reading(100));
        pending.on_status(&status(101, 101, 3));
        assert!(pending.behind.is_empty());
        assert!(pending.is_beyond(&reading(99)) && !pending.is_beyond(&reading(100)));
        assert_eq!(pending.finish().1, Agreement::Differs);
    }

    #[test]
    fn group_in_use_here_agrees_only_if_its_coordinator_says_so() {
        for (conflicts, expected) in [
            (Some(OffsetConflicts(Vec::new())), Agreement::Equal),
            (None, Agreement::Differs),
        ] {
            let row = OffsetCommitResponsePartition::default()
                .with_error_code(ErrorCode::NonEmptyGroup.code());
            let response = OffsetCommitResponseData {
                topics: vec![OffsetCommitResponseTopic::default().with_partitions(vec![row])],
                ..Default::default()
            }
            .with_optional_payload(conflicts.as_ref());
            let mut pending = PendingOffsets::new(reading(0));
            pending.on_committed("g".to_owned(), &response);
            assert_eq!(pending.finish().1, expected);
        }
    }
}
