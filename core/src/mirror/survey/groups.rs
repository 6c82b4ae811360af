//! Reads the committed offsets of a source's groups, and finds those that have members.
//!
//! The brokers' lists only supply the names. FindCoordinator decides which broker speaks for a group, since others keep stale copies
//! after the offsets topic has gained partitions.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Job, Queue, Reading,
    coordinators::Coordinators,
    members::{GroupType, Listed, Members},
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
    mirror::{Host, patterns, requests::NAME_BYTES_MAX},
    planted::Planted,
    protocol::{
        ApiKey, ErrorCode, KafkaString,
        messages::{
            DescribeShareGroupOffsetsRequestData, FindCoordinatorRequestData,
            ListGroupsRequestData, MetadataRequestData, OffsetFetchRequestData,
            describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        },
        private::linking::{NoteKind, Phase},
        text,
    },
    time::Instant,
};

const BYTES_MAX: usize = 64 << 20;
const ENTRY_BYTES: usize = 96;
/// Beyond this many, a link reads the groups that it does not select only for a promotion, so that they cannot delay its own.
const WATCHED_UNMATCHED_MAX: usize = 256;
/// The last versions that take one group.
const FIND_COORDINATOR_VERSION: i16 = 3;
const OFFSET_FETCH_VERSION: i16 = 7;

/// The groups that have had offsets. A source lists neither a group whose coordinator is moving, nor one that the link may no
/// longer describe. These are looked up, so that their absence is an error and not silence.
#[derive(Clone, Debug, Default)]
pub(in crate::mirror) struct KnownGroups {
    names: BTreeSet<String>,
    /// Whether it includes those that earlier syncers have stored here.
    has_stored: bool,
}

impl KnownGroups {
    /// For a link that has stored nothing.
    pub(in crate::mirror) const fn none() -> Self {
        Self {
            names: BTreeSet::new(),
            has_stored: true,
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }
}

#[derive(Debug)]
pub(super) enum GroupJob {
    List,
    Coordinators,
    FindCoordinator(String),
    Offsets(String),
    ShareOffsets(String),
    Members(String, GroupType),
}

impl GroupJob {
    /// Returns whether a broker has groups of a type, but is too old to describe them.
    pub(super) fn is_beyond(&self, client: &SourceClient, node: NodeId) -> bool {
        match self {
            Self::ShareOffsets(_) => !client.supports(node, ApiKey::DescribeShareGroupOffsets),
            Self::Members(_, group_type) => !client.supports(node, group_type.describing_api()),
            Self::List | Self::Coordinators | Self::FindCoordinator(_) | Self::Offsets(_) => false,
        }
    }
}

#[derive(Debug)]
pub(super) struct Groups {
    known: KnownGroups,
    listed: BTreeMap<String, Vec<Listed>>,
    /// The link neither selects nor excludes them, so their offsets are only watched.
    unmatched: BTreeSet<String>,
    /// Their coordinator has not listed them, so nothing shows whether they have members.
    unlisted: BTreeSet<String>,
    /// Their members subscribe to nothing, so they read at most the topics of their offsets.
    unsubscribed: BTreeSet<String>,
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
            listed: BTreeMap::new(),
            unmatched: BTreeSet::new(),
            unlisted: BTreeSet::new(),
            unsubscribed: BTreeSet::new(),
            coordinators: Coordinators::default(),
            is_promoting,
            wants_members: is_promoting || phases().any(Phase::is_stopped),
        }
    }

    pub(super) fn into_known(self) -> KnownGroups {
        self.known
    }

    pub(super) const fn known(&self) -> &KnownGroups {
        &self.known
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

    /// Returns the groups to read.
    pub(super) fn choose(
        &mut self,
        host: &Host<'_, '_>,
        link: &LinkV1,
        exclusions: &LinkExclusionsV1,
        reading: &mut Reading,
    ) -> BTreeSet<String> {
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
        // After the link's cutover, only the groups that still run matter.
        let matters = |copy: &Listed| !is_stopped || copy.has_members != Some(false);
        let listed = (self.listed.iter()).filter(|(_, copies)| copies.iter().any(matters));
        let names = listed.map(|(name, _)| name).chain(unlisted);
        let names = names.filter(|name| (1..=0x7fff).contains(&name.len()));
        let split = patterns::split(&link.groups, &exclusions.groups, names.cloned().collect());
        let (mut chosen, unmatched) = split.unwrap_or_else(|error| {
            reading.lacks_groups = true;
            reading.notes.add(NoteKind::Waiting, error);
            Default::default()
        });
        // A share group has nothing to mirror, so only a promotion needs a right on it.
        chosen.retain(|group| {
            let is_share = |copy: &Listed| copy.group_type == GroupType::Share;
            let is_share =
                (self.listed.get(group)).is_some_and(|copies| copies.iter().all(is_share));
            if is_share {
                GroupType::Share.note_difference(group, &mut reading.notes);
            }
            self.is_promoting || !is_share
        });
        if is_stopped || host.has_planted(Planted::PROMOTION_IGNORES_UNMATCHED_GROUPS) {
            return chosen;
        }
        patterns::note_unmatched(&unmatched, &mut reading.notes);
        if self.is_promoting || unmatched.len() <= WATCHED_UNMATCHED_MAX {
            chosen.extend(unmatched.iter().cloned());
            self.unmatched = unmatched;
        }
        chosen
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
            GroupJob::ShareOffsets(group) => client.send(now, node, i16::MAX, |_| {
                let group = DescribeShareGroupOffsetsRequestGroup::default()
                    .with_group_id(text(group))
                    .with_topics(None);
                DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group])
            }),
            GroupJob::Members(group, group_type) => group_type.describe(now, client, node, group),
        }
    }

    /// Queues the requests that follow from a response. Returns `None` if it is malformed.
    pub(super) fn on_response(
        &mut self,
        image: &MetadataImage,
        (node, job): (NodeId, &GroupJob),
        response: &SourceResponse,
        queue: &mut Queue,
        reading: &mut Reading,
    ) -> Option<()> {
        match job {
            GroupJob::List => self.on_listed(node, response, reading)?,
            GroupJob::Coordinators => {
                let response = response.decode::<MetadataRequestData>()?;
                self.coordinators.on_response(node, &response);
            }
            GroupJob::FindCoordinator(group) => {
                match coordinator(&response.decode::<FindCoordinatorRequestData>()?) {
                    Ok((node, _)) => self.on_coordinator(group, node, queue, reading),
                    Err(error) => self.on_group_error(group, error.code.code(), reading),
                }
            }
            GroupJob::Offsets(group) => self.on_offsets(image, group, response, reading)?,
            GroupJob::ShareOffsets(group) => self.on_share_offsets(group, response, reading)?,
            GroupJob::Members(group, group_type) => {
                let (error, members) = group_type.members(response)?;
                self.on_members(group, error, members, reading);
            }
        }
        Some(())
    }

    /// Takes a running group's offsets for its topics if its members did not show them, and sets aside those that are not mirrored.
    pub(super) fn finish(&self, reading: &mut Reading) {
        for (group, topics) in &mut reading.running {
            let offsets = reading.offsets.get(group).into_iter().flatten();
            let mut known = BTreeSet::new();
            known.extend(offsets.map(|(name, _)| name.topic.to_string()));
            if *topics == GroupTopics::Unknown
                && (!known.is_empty() || self.unsubscribed.contains(group))
            {
                *topics = GroupTopics::Known(known);
            }
        }
        for group in &self.unmatched {
            reading
                .unmatched
                .extend(reading.offsets.remove_entry(group));
        }
    }

    fn on_coordinator(
        &mut self,
        group: &str,
        node: NodeId,
        queue: &mut Queue,
        reading: &mut Reading,
    ) {
        let mut push = |job| queue.push(node, Job::Group(job));
        let name = || group.to_owned();
        // The coordinator may have a stale copy too, in another partition.
        let copies = self.listed.get(group).into_iter().flatten();
        let own = copies.filter(|copy| copy.node == node);
        let Some(listed) = own.max_by_key(|copy| copy.has_members) else {
            self.unlisted.insert(name());
            return push(GroupJob::Offsets(name()));
        };
        if listed.is_simple {
            reading.simple_groups.insert(name());
        }
        if !self.unmatched.contains(group) {
            listed.group_type.note_difference(group, &mut reading.notes);
        }
        let is_share = listed.group_type == GroupType::Share;
        if is_share && !self.is_promoting {
            return;
        }
        if listed.has_members == Some(true) {
            reading.running.insert(name(), GroupTopics::Unknown);
        }
        if listed
            .has_members
            .is_none_or(|has_members| has_members && self.wants_members)
        {
            push(GroupJob::Members(name(), listed.group_type));
        }
        if is_share {
            reading.share_groups.insert(name(), GroupTopics::Unknown);
            push(GroupJob::ShareOffsets(name()));
        } else {
            push(GroupJob::Offsets(name()));
        }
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
            let copies = self.listed.entry(group.group_id.to_string()).or_default();
            copies.push(Listed::new(node, group));
        }
        Some(())
    }

    fn on_members(&mut self, group: &str, error: i16, members: Members, reading: &mut Reading) {
        // A source hides the members of a group that also reads a topic which the link may not describe.
        let harmless = [
            ErrorCode::None,
            ErrorCode::GroupIdNotFound,
            ErrorCode::TopicAuthorizationFailed,
            ErrorCode::UnsupportedVersion,
        ];
        if self.is_promoting && !harmless.map(ErrorCode::code).contains(&error) {
            return self.on_group_error(group, error, reading);
        }
        let topics = match members {
            Members::Absent => return,
            Members::Reading(topics) => self.known_topics(topics, reading),
            Members::Hidden => GroupTopics::Unknown,
            Members::Unsubscribed => {
                self.unsubscribed.insert(group.to_owned());
                GroupTopics::Unknown
            }
        };
        reading.running.insert(group.to_owned(), topics);
    }

    fn on_share_offsets(
        &mut self,
        group: &str,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let mut body = response.decode::<DescribeShareGroupOffsetsRequestData>()?;
        let found = body.groups.pop()?;
        match ErrorCode::from_code(found.error_code) {
            Some(ErrorCode::None | ErrorCode::GroupIdNotFound) => {
                let topics = found.topics.into_iter().map(|topic| topic.topic_name);
                let topics = self.known_topics(topics.collect(), reading);
                reading.share_groups.insert(group.to_owned(), topics);
            }
            Some(ErrorCode::UnsupportedVersion) => {}
            _ => self.on_group_error(group, found.error_code, reading),
        }
        Some(())
    }

    fn known_topics(&mut self, names: Vec<KafkaString>, reading: &mut Reading) -> GroupTopics {
        let mut topics = BTreeSet::new();
        for topic in names {
            if !topics.contains(topic.as_str()) && self.has_room(topic.len(), reading) {
                topics.insert(topic.to_string());
            }
        }
        GroupTopics::Known(topics)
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
            self.on_group_error(group, response.error_code, reading);
            return Some(());
        }
        if response.topics.is_empty() {
            self.known.names.remove(group);
            return Some(());
        }
        if self.is_promoting && self.unlisted.contains(group) {
            reading.lacks_groups = true;
            let text = format!(
                "the coordinator of group {group:.300} does not list it at the source, so it may have members"
            );
            reading.notes.add(NoteKind::Waiting, text);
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
                        Some(Phase::Promoting) => {
                            self.on_group_error(group, row.error_code, reading)
                        }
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
                format!("the source's groups exceed {BYTES_MAX} bytes; leave some out with --exclude-groups"),
            );
        }
        self.bytes <= BYTES_MAX
    }

    fn on_group_error(&self, group: &str, code: i16, reading: &mut Reading) {
        if self.unmatched.contains(group) && !self.is_promoting {
            return;
        }
        // The link needs no right on a group that it does not mirror.
        if self.unmatched.contains(group) && code == ErrorCode::GroupAuthorizationFailed.code() {
            reading.running.remove(group);
            reading.share_groups.remove(group);
            let text = format!(
                "the link may not describe group {group:.300}, so a promotion does not wait for it"
            );
            return reading.notes.add(NoteKind::Differs, text);
        }
        on_error(&format!("group {group:.300}"), code, reading);
    }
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
