//! Reads what a group of each type does: whether it has members, and which topics they read.

use crate::{
    client::source::{SourceClient, SourceResponse},
    ids::NodeId,
    mirror::notes::Notes,
    protocol::{
        ApiKey, KafkaString,
        consumer::{PROTOCOL_TYPE, decode_subscribed_topics},
        messages::{
            ConsumerGroupDescribeRequestData, DescribeGroupsRequestData,
            ShareGroupDescribeRequestData, StreamsGroupDescribeRequestData,
            list_groups_response::ListedGroup,
        },
        private::linking::NoteKind,
        text,
    },
    time::Instant,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupType {
    Classic,
    Consumer,
    Streams,
    Share,
}

/// A group as one broker lists it. The broker may have only a stale copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Listed {
    pub(super) node: NodeId,
    pub(super) group_type: GroupType,
    /// It has never had a member.
    pub(super) is_simple: bool,
    /// `None` if the source is older than Kafka 2.6, which added the state.
    pub(super) has_members: Option<bool>,
}

impl Listed {
    pub(super) fn new(node: NodeId, group: &ListedGroup) -> Self {
        let is = |name: &str| group.group_type.as_str().eq_ignore_ascii_case(name);
        let group_type = match group.protocol_type.as_str() {
            "share" => GroupType::Share,
            _ if is("consumer") => GroupType::Consumer,
            _ if is("streams") => GroupType::Streams,
            _ => GroupType::Classic,
        };
        let state = Some(group.group_state.as_str()).filter(|state| !state.is_empty());
        Self {
            node,
            group_type,
            is_simple: group_type == GroupType::Classic && group.protocol_type.is_empty(),
            has_members: state.map(|state| !matches!(state, "Empty" | "Dead")),
        }
    }
}

/// What a coordinator says of a group's members.
#[derive(Debug)]
pub(super) enum Members {
    Absent,
    Reading(Vec<KafkaString>),
    /// A rebalance hides a subscription.
    Hidden,
    /// Their protocol has no subscriptions, as that of Kafka Connect or of a schema registry.
    Unsubscribed,
}

impl GroupType {
    /// Notes what does not carry over for a group of this type.
    pub(super) fn note_difference(self, group: &str, notes: &mut Notes) {
        let text = match self {
            Self::Share => format!("share group {group} is not mirrored"),
            Self::Streams => format!(
                "group {group} uses group.protocol=streams, which this cluster does not support; set group.protocol=classic in its application when it moves"
            ),
            Self::Classic | Self::Consumer => return,
        };
        notes.add(NoteKind::Differs, text);
    }

    pub(super) const fn describing_api(self) -> ApiKey {
        match self {
            Self::Classic => ApiKey::DescribeGroups,
            Self::Consumer => ApiKey::ConsumerGroupDescribe,
            Self::Streams => ApiKey::StreamsGroupDescribe,
            Self::Share => ApiKey::ShareGroupDescribe,
        }
    }

    pub(super) fn describe(
        self,
        now: Instant,
        client: &mut SourceClient,
        node: NodeId,
        group: &str,
    ) -> Option<u64> {
        let groups = vec![text(group)];
        match self {
            Self::Classic => client.send(now, node, i16::MAX, |_| {
                DescribeGroupsRequestData::default().with_groups(groups)
            }),
            Self::Consumer => client.send(now, node, i16::MAX, |_| {
                ConsumerGroupDescribeRequestData::default().with_group_ids(groups)
            }),
            // Later versions only add a description of the topology for people.
            Self::Streams => client.send(now, node, 0, |_| {
                StreamsGroupDescribeRequestData::default().with_group_ids(groups)
            }),
            Self::Share => client.send(now, node, i16::MAX, |_| {
                ShareGroupDescribeRequestData::default().with_group_ids(groups)
            }),
        }
    }

    /// Returns the error code and the members; `None` if the response is malformed.
    pub(super) fn members(self, response: &SourceResponse) -> Option<(i16, Members)> {
        let (error, count, members) = match self {
            Self::Classic => {
                let mut body = response.decode::<DescribeGroupsRequestData>()?;
                let found = body.groups.pop()?;
                let topics: Result<Vec<_>, _> = (found.members.iter())
                    .map(|member| decode_subscribed_topics(&member.member_metadata))
                    .collect();
                let members = match topics {
                    _ if found.protocol_type.as_str() != PROTOCOL_TYPE => Members::Unsubscribed,
                    Ok(topics) => Members::Reading(topics.concat()),
                    Err(_) => Members::Hidden,
                };
                (found.error_code, found.members.len(), members)
            }
            Self::Consumer => {
                let mut body = response.decode::<ConsumerGroupDescribeRequestData>()?;
                let found = body.groups.pop()?;
                let count = found.members.len();
                let topics = found.members.into_iter().flat_map(|member| {
                    // A subscription by regular expression shows only in the assignment.
                    let assigned = member.target_assignment.topic_partitions.into_iter();
                    let assigned = assigned.map(|topic| topic.topic_name);
                    assigned.chain(member.subscribed_topic_names)
                });
                (found.error_code, count, Members::Reading(topics.collect()))
            }
            Self::Streams => {
                let mut body = response.decode::<StreamsGroupDescribeRequestData>()?;
                let found = body.groups.pop()?;
                let parts = found.topology.and_then(|topology| topology.subtopologies);
                let members = parts.map_or(Members::Hidden, |parts| {
                    let topics = parts.into_iter().flat_map(|part| {
                        let repartitioned = part.repartition_source_topics.into_iter();
                        (repartitioned.map(|topic| topic.name)).chain(part.source_topics)
                    });
                    Members::Reading(topics.collect())
                });
                (found.error_code, found.members.len(), members)
            }
            Self::Share => {
                let mut body = response.decode::<ShareGroupDescribeRequestData>()?;
                let found = body.groups.pop()?;
                let count = found.members.len();
                let members = found.members.into_iter();
                let topics = members.flat_map(|member| member.subscribed_topic_names);
                (found.error_code, count, Members::Reading(topics.collect()))
            }
        };
        Some((error, if count == 0 { Members::Absent } else { members }))
    }
}
