//! Reads the committed offsets of a source's groups.

use std::collections::{BTreeMap, BTreeSet};

use super::{Job, Reading};
use crate::{
    client::source::{SourceResponse, coordinator},
    controller::{image::MetadataImage, records::LinkV1},
    ids::{NodeId, Offset, TopicName, TopicPartition},
    mirror::{requests::NAME_BYTES_MAX, retain_matches},
    protocol::{
        ErrorCode,
        linking::{NoteKind, Phase},
        messages::{FindCoordinatorRequestData, ListGroupsRequestData, OffsetFetchRequestData},
    },
};

/// Each offset has its metadata.
pub(in crate::mirror) type GroupOffsets = BTreeMap<TopicPartition, (Offset, String)>;

const BYTES_MAX: usize = 64 << 20;
const ENTRY_BYTES: usize = 96;

#[derive(Debug)]
pub(super) struct Groups {
    /// No broker lists a group whose coordinator is moving, so those that had offsets are looked up.
    known: BTreeSet<String>,
    /// The coordinator, unless several brokers claim to be it, and whether it is a share group.
    listed: BTreeMap<String, (Option<NodeId>, bool)>,
    bytes: usize,
}

impl Groups {
    pub(super) fn new(known: BTreeSet<String>) -> Self {
        let bytes = known.iter().map(|it| it.len() + ENTRY_BYTES).sum();
        Self {
            known,
            listed: BTreeMap::new(),
            bytes,
        }
    }

    pub(super) fn into_known(self) -> BTreeSet<String> {
        self.known
    }

    pub(super) fn on_listed(
        &mut self,
        node: NodeId,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let response = response.decode::<ListGroupsRequestData>()?;
        if response.error_code != 0 {
            on_error(
                &format!("the groups of source broker {node}"),
                response.error_code,
                reading,
            );
        }
        for group in response.groups {
            if !self.has_room(group.group_id.as_str().len(), reading) {
                break;
            }
            let is_share = group.protocol_type.as_str() == "share";
            self.listed
                .entry(group.group_id.to_string())
                .and_modify(|it| it.0 = None)
                .or_insert((Some(node), is_share));
        }
        Some(())
    }

    pub(super) fn jobs(
        &mut self,
        link: &LinkV1,
        any: NodeId,
        reading: &mut Reading,
    ) -> Vec<(NodeId, Job)> {
        for group in &self.known {
            self.listed.entry(group.clone()).or_default();
        }
        let mut groups = Vec::from_iter(std::mem::take(&mut self.listed));
        groups.retain(|(name, _)| (1..=0x7fff).contains(&name.len()) && !link.phase.is_stopped());
        if let Err(error) = retain_matches(&link.groups, &mut groups, |it| &it.0) {
            reading.lacks_groups = true;
            reading.notes.add(NoteKind::Waiting, error);
        }
        let jobs = groups
            .into_iter()
            .filter_map(|(group, listed)| match listed {
                (_, true) => {
                    reading.notes.add(
                        NoteKind::Differs,
                        format!("share group {group} is not mirrored"),
                    );
                    None
                }
                (Some(node), _) => Some((node, Job::Offsets(group))),
                (None, _) => Some((any, Job::FindCoordinator(group))),
            });
        jobs.collect()
    }

    pub(super) fn on_coordinator(
        &self,
        group: &str,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<Option<NodeId>> {
        let found = coordinator(&response.decode::<FindCoordinatorRequestData>()?);
        Some(
            found
                .map(|(node, _)| node)
                .map_err(|error| on_error(&format!("group {group}"), error.code.code(), reading))
                .ok(),
        )
    }

    pub(super) fn on_offsets(
        &mut self,
        image: &MetadataImage,
        group: &str,
        response: &SourceResponse,
        reading: &mut Reading,
    ) -> Option<()> {
        let response = response.decode::<OffsetFetchRequestData>()?;
        if ![0, ErrorCode::GroupIdNotFound.code()].contains(&response.error_code) {
            on_error(&format!("group {group}"), response.error_code, reading);
            return Some(());
        }
        if response.topics.is_empty() {
            self.known.remove(group);
            return Some(());
        }
        let mut offsets = GroupOffsets::new();
        for topic in response
            .topics
            .into_iter()
            .filter(|it| it.name.len() <= NAME_BYTES_MAX)
        {
            let name = TopicName::new(topic.name.as_str());
            for row in topic.partitions {
                let metadata = row.metadata.unwrap_or_default().to_string();
                // A transactional consumer often has a pending commit, which only a promotion must wait for.
                if row.error_code != 0
                    && image.mirror_phase(name.as_str()) == Some(Phase::Promoting)
                {
                    on_error(&format!("group {group:.300}"), row.error_code, reading);
                } else if row.error_code == 0
                    && row.committed_offset >= 0
                    && self.has_room(name.as_str().len() + metadata.len(), reading)
                {
                    let partition = TopicPartition {
                        topic: name.clone(),
                        partition: row.partition_index,
                    };
                    offsets.insert(partition, (row.committed_offset, metadata));
                }
            }
        }
        self.known.insert(group.to_owned());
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

fn on_error(subject: &str, code: i16, reading: &mut Reading) {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    reading.lacks_groups = true;
    reading
        .notes
        .add(NoteKind::Waiting, format!("cannot read {subject}: {code}"));
}
