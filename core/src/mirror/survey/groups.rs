//! Reads the committed offsets of a source's groups, and finds those that have members.

use super::{
    Job, Queue, Reading,
    coordinators::Coordinators,
    reading::{GroupOffset, GroupOffsets, GroupTopics},
};
use crate::{
    client::source::{SourceClient, SourceResponse, coordinator, fetch_offsets},
    controller::{
        decide::OFFSETS_TOPIC,
        image::MetadataImage,
        records::{LinkExclusionsV1, LinkV1},
    },
    ids::{NodeId, TopicName, TopicPartition, Uuid},
    mirror::{patterns, requests::NAME_BYTES_MAX},
    protocol::{
        ErrorCode, KafkaString,
        consumer::{PROTOCOL_TYPE, decode_subscribed_topics},
        messages::{
            ConsumerGroupDescribeRequestData, DescribeGroupsRequestData,
            FindCoordinatorRequestData, ListGroupsRequestData, MetadataRequestData,
            OffsetFetchRequestData, list_groups_response::ListedGroup,
        },
        private::linking::{NoteKind, Phase},
        text,
    },
    sorted::{SortedMap, SortedSet},
    time::Instant,
};

const BYTES_MAX: usize = 64 << 20;
const ENTRY_BYTES: usize = 96;
/// The last versions that take one group.
const FIND_COORDINATOR_VERSION: i16 = 3;
const OFFSET_FETCH_VERSION: i16 = 7;

/// The groups that have had offsets. A source lists neither a group whose coordinator is moving, nor one that the link may no
/// longer describe. These are looked up, so that their absence is an error and not silence.
#[derive(Clone, Debug, Default)]
pub(in crate::mirror) struct KnownGroups {
    names: SortedSet<String>,
    /// Whether it includes those that earlier syncers have stored here.
    has_stored: bool,
}

impl KnownGroups {
    /// For a link that has stored nothing.
    pub(in crate::mirror) const fn none() -> Self {
        Self {
            names: SortedSet::new(),
            has_stored: true,
        }
    }
}

#[derive(Debug)]
pub(super) enum GroupJob {
    List,
    Coordinators,
    FindCoordinator(String),
    Offsets(String),
    ClassicMembers(String),
    ConsumerMembers(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GroupType {
    Classic,
    /// Its consumers assign their partitions themselves, and only commit.
    Simple,
    Consumer,
    Streams,
    Share,
}

#[derive(Clone, Copy, Debug)]
struct Listed {
    /// `None` if several brokers claim to be it.
    coordinator: Option<NodeId>,
    group_type: GroupType,
    /// `None` if the source is older than Kafka 2.6, which added the state.
    has_members: Option<bool>,
}

impl Listed {
    fn new(node: NodeId, group: &ListedGroup) -> Self {
        let is = |name: &str| group.group_type.as_str().eq_ignore_ascii_case(name);
        let group_type = match group.protocol_type.as_str() {
            "share" => GroupType::Share,
            _ if is("consumer") => GroupType::Consumer,
            _ if is("streams") => GroupType::Streams,
            "" => GroupType::Simple,
            _ => GroupType::Classic,
        };
        let state = Some(group.group_state.as_str()).filter(|state| !state.is_empty());
        Self {
            coordinator: Some(node),
            group_type,
            has_members: state.map(|state| !matches!(state, "Empty" | "Dead")),
        }
    }
}

#[derive(Debug)]
pub(super) struct Groups {
    known: KnownGroups,
    listed: SortedMap<String, Listed>,
    coordinators: Coordinators,
    is_promoting: bool,
    /// A topic is being promoted or has been cut over, so the source's consumers should have stopped.
    wants_members: bool,
    bytes: usize,
}

impl Groups {
    pub(super) fn new(known: KnownGroups, image: &MetadataImage, link: Uuid) -> Self {
        let phases = || image.links.topics_of(link).map(|topic| topic.phase);
        let is_promoting = phases().any(|phase| phase == Phase::Promoting);
        Self {
            bytes: known
                .names
                .iter()
                .map(|name| name.len() + ENTRY_BYTES)
                .sum(),
            known,
            listed: SortedMap::new(),
            coordinators: Coordinators::default(),
            is_promoting,
            wants_members: is_promoting || phases().any(Phase::is_stopped),
        }
    }

    pub(super) fn into_known(self) -> KnownGroups {
        self.known
    }

    pub(super) const fn lacks_stored(&self) -> bool {
        !self.known.has_stored
    }

    /// Takes the groups whose offsets are stored here, if our brokers have listed them.
    pub(super) fn add_stored(&mut self, stored: Option<Vec<String>>, reading: &mut Reading) {
        if let Some(stored) = stored {
            self.known.names.extend(stored);
            self.known.has_stored = true;
        }
        reading.lacks_groups |= self.lacks_stored();
    }

    pub(super) fn queue_jobs(
        &self,
        link: &LinkV1,
        exclusions: &LinkExclusionsV1,
        any: NodeId,
        queue: &mut Queue,
        reading: &mut Reading,
    ) {
        let is_stopped = link.phase.is_stopped();
        if self.lacks_stored() && !is_stopped {
            let text = "a coordinator here cannot list its groups yet".to_owned();
            reading.notes.add(NoteKind::Waiting, text);
        }
        if let Some(partition) = self.coordinators.first_unled() {
            reading.lacks_groups = true;
            let text = format!(
                "the source cannot list all groups: {OFFSETS_TOPIC}-{partition} has no leader there"
            );
            reading.notes.add(NoteKind::Waiting, text);
        }
        let unlisted = self.known.names.iter();
        let unlisted = unlisted.filter(|name| !is_stopped && !self.listed.contains_key(*name));
        let names = self.listed.keys().chain(unlisted);
        let names = names.filter(|name| (1..=0x7fff).contains(&name.len()));
        let selected = patterns::select(&link.groups, &exclusions.groups, names.cloned().collect());
        let selected = selected.unwrap_or_else(|error| {
            reading.lacks_groups = true;
            reading.notes.add(NoteKind::Waiting, error);
            SortedSet::new()
        });
        for group in selected {
            match self.listed.get(&group).copied() {
                Some(listed) if listed.group_type == GroupType::Share => {
                    reading.share_groups.push(group.clone());
                    let text = format!("share group {group} is not mirrored");
                    reading.notes.add(NoteKind::Differs, text);
                }
                // After the link's cutover, only the groups that still run matter.
                Some(listed) if is_stopped && listed.has_members == Some(false) => {}
                Some(
                    listed @ Listed {
                        coordinator: Some(node),
                        ..
                    },
                ) => self.queue_listed(group, listed, node, queue, reading),
                _ => {
                    // Nothing shows whether it has members.
                    reading.lacks_groups |= self.is_promoting;
                    queue.push(any, Job::Group(GroupJob::FindCoordinator(group)));
                }
            }
        }
    }

    pub(super) fn send(
        &self,
        now: Instant,
        client: &mut SourceClient,
        node: NodeId,
        job: &GroupJob,
    ) -> Option<u64> {
        match job {
            GroupJob::List => {
                client.send(now, node, i16::MAX, |_| ListGroupsRequestData::default())
            }
            GroupJob::Coordinators => client.send(now, node, i16::MAX, Coordinators::request),
            GroupJob::FindCoordinator(group) => {
                let request = FindCoordinatorRequestData::default().with_key(text(group));
                client.send(now, node, FIND_COORDINATOR_VERSION, |_| request)
            }
            // A transactional consumer has a pending commit most of the time, which only a promotion must wait for.
            GroupJob::Offsets(group) => client.send(now, node, OFFSET_FETCH_VERSION, |version| {
                fetch_offsets(version, group, None)
                    .with_require_stable(self.is_promoting && version == OFFSET_FETCH_VERSION)
            }),
            GroupJob::ClassicMembers(group) => client.send(now, node, i16::MAX, |_| {
                DescribeGroupsRequestData::default().with_groups(vec![text(group)])
            }),
            GroupJob::ConsumerMembers(group) => client.send(now, node, i16::MAX, |_| {
                ConsumerGroupDescribeRequestData::default().with_group_ids(vec![text(group)])
            }),
        }
    }

    /// Returns `None` if the response is malformed, and otherwise the request that follows from it, if any.
    pub(super) fn on_response(
        &mut self,
        image: &MetadataImage,
        node: NodeId,
        job: &GroupJob,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<Option<(NodeId, GroupJob)>> {
        match job {
            GroupJob::List => self.on_listed(node, response, reading)?,
            GroupJob::Coordinators => {
                let response = response.decode::<MetadataRequestData>()?;
                self.coordinators.on_response(node, &response);
            }
            GroupJob::FindCoordinator(group) => {
                match coordinator(&response.decode::<FindCoordinatorRequestData>()?) {
                    Ok((node, _)) => return Some(Some((node, GroupJob::Offsets(group.clone())))),
                    Err(error) => on_group_error(group, error.code.code(), reading),
                }
            }
            GroupJob::Offsets(group) => self.on_offsets(image, group, response, reading)?,
            GroupJob::ClassicMembers(group) => {
                let found = response
                    .decode::<DescribeGroupsRequestData>()?
                    .groups
                    .pop()?;
                // The members of Kafka Connect and of schema registries subscribe to nothing.
                let is_consumer = found.protocol_type.as_str() == PROTOCOL_TYPE;
                let members = found.members.iter().map(|member| match is_consumer {
                    true => decode_subscribed_topics(&member.member_metadata).ok(),
                    false => Some(Vec::new()),
                });
                self.on_members(group, found.error_code, members.collect(), reading);
            }
            GroupJob::ConsumerMembers(group) => {
                let mut body = response.decode::<ConsumerGroupDescribeRequestData>()?;
                let found = body.groups.pop()?;
                let members = found.members.into_iter().map(|member| {
                    // A subscription by regular expression shows only in the assignment.
                    let assigned = member.target_assignment.topic_partitions.into_iter();
                    let assigned = assigned.map(|topic| topic.topic_name);
                    Some(assigned.chain(member.subscribed_topic_names).collect())
                });
                self.on_members(group, found.error_code, members.collect(), reading);
            }
        }
        Some(None)
    }

    /// Takes a running group's offsets for its topics, if its members did not show them.
    pub(super) fn finish(reading: &mut Reading) {
        for (group, topics) in &mut reading.running {
            if *topics == GroupTopics::Unknown
                && let Some(offsets) = reading
                    .offsets
                    .get(group)
                    .filter(|offsets| !offsets.is_empty())
            {
                let mut known = SortedSet::new();
                known.extend(offsets.keys().map(|name| name.topic.to_string()));
                *topics = GroupTopics::Known(known);
            }
        }
    }

    fn queue_listed(
        &self,
        group: String,
        listed: Listed,
        coordinator: NodeId,
        queue: &mut Queue,
        reading: &mut Reading,
    ) {
        if listed.group_type == GroupType::Simple {
            reading.simple_groups.push(group.clone());
        }
        if listed.group_type == GroupType::Streams {
            let text = format!(
                "group {group} uses group.protocol=streams, which this cluster does not support; set group.protocol=classic in its application when it moves"
            );
            reading.notes.add(NoteKind::Differs, text);
        }
        if self.wants_members && listed.has_members != Some(false) {
            if listed.has_members == Some(true) {
                reading.running.insert(group.clone(), GroupTopics::Unknown);
            }
            let describe = match listed.group_type {
                GroupType::Classic => Some(GroupJob::ClassicMembers(group.clone())),
                GroupType::Consumer => Some(GroupJob::ConsumerMembers(group.clone())),
                GroupType::Simple | GroupType::Streams | GroupType::Share => None,
            };
            if let Some(job) = describe {
                queue.push(coordinator, Job::Group(job));
            }
        }
        queue.push(coordinator, Job::Group(GroupJob::Offsets(group)));
    }

    fn on_listed(
        &mut self,
        node: NodeId,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let response = response.decode::<ListGroupsRequestData>()?;
        if response.error_code != 0 {
            let subject = format!("the groups of source broker {node}");
            on_error(&subject, response.error_code, reading);
        }
        for group in &response.groups {
            if !self.has_room(group.group_id.as_str().len(), reading) {
                break;
            }
            self.listed
                .entry(group.group_id.to_string())
                .and_modify(|listed| listed.coordinator = None)
                .or_insert_with(|| Listed::new(node, group));
        }
        Some(())
    }

    /// Each member has its topics, unless a rebalance hides them.
    fn on_members(
        &mut self,
        group: &str,
        error: i16,
        members: Vec<Option<Vec<KafkaString>>>,
        reading: &mut Reading,
    ) {
        // A source hides the members of a group that also reads a topic which the link may not describe.
        let harmless = [
            ErrorCode::None,
            ErrorCode::GroupIdNotFound,
            ErrorCode::TopicAuthorizationFailed,
        ];
        if self.is_promoting && !harmless.map(ErrorCode::code).contains(&error) {
            return on_group_error(group, error, reading);
        }
        if members.is_empty() {
            return;
        }
        let is_known = members.iter().all(Option::is_some);
        let mut topics = SortedSet::new();
        for topic in members.into_iter().flatten().flatten() {
            if !topics.contains(topic.as_str()) && self.has_room(topic.len(), reading) {
                topics.insert(topic.to_string());
            }
        }
        let topics = match is_known {
            true => GroupTopics::Known(topics),
            false => GroupTopics::Unknown,
        };
        reading.running.insert(group.to_owned(), topics);
    }

    fn on_offsets(
        &mut self,
        image: &MetadataImage,
        group: &str,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let response = response.decode::<OffsetFetchRequestData>()?;
        if ![0, ErrorCode::GroupIdNotFound.code()].contains(&response.error_code) {
            on_group_error(group, response.error_code, reading);
            return Some(());
        }
        if response.topics.is_empty() {
            self.known.names.remove(group);
            return Some(());
        }
        let mut offsets = GroupOffsets::new();
        for topic in response.topics {
            if topic.name.len() > NAME_BYTES_MAX {
                continue;
            }
            let name = TopicName::new(topic.name.as_str());
            for row in topic.partitions {
                let metadata = row.metadata.unwrap_or_default().to_string();
                if row.error_code != 0 {
                    match image.mirror_phase(name.as_str()) {
                        Some(Phase::Promoting) => on_group_error(group, row.error_code, reading),
                        Some(_) => reading.lacks_pending_offsets = true,
                        None => {}
                    }
                } else if row.committed_offset >= 0
                    && self.has_room(name.as_str().len() + metadata.len(), reading)
                {
                    let partition = TopicPartition {
                        topic: name.clone(),
                        partition: row.partition_index,
                    };
                    let offset = row.committed_offset;
                    offsets.insert(partition, GroupOffset { offset, metadata });
                }
            }
        }
        self.known.names.insert(group.to_owned());
        reading.offsets.insert(group.to_owned(), offsets);
        Some(())
    }

    fn has_room(&mut self, bytes: usize, reading: &mut Reading) -> bool {
        self.bytes += bytes + ENTRY_BYTES;
        if self.bytes > BYTES_MAX {
            reading.lacks_groups = true;
            reading.notes.add(
                NoteKind::Waiting,
                format!("the source's groups exceed {BYTES_MAX} bytes; narrow --groups"),
            );
        }
        self.bytes <= BYTES_MAX
    }
}

fn on_group_error(group: &str, code: i16, reading: &mut Reading) {
    on_error(&format!("group {group:.300}"), code, reading);
}

fn on_error(subject: &str, code: i16, reading: &mut Reading) {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    let remedy = match code {
        ErrorCode::GroupAuthorizationFailed => "; grant the link Describe on it, or exclude it",
        _ => "",
    };
    reading.lacks_groups = true;
    reading.notes.add(
        NoteKind::Waiting,
        format!("cannot read {subject}: {code}{remedy}"),
    );
}
