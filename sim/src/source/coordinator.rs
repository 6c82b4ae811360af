//! The responses of the source's group coordinator.

use bytes::{BufMut, Bytes};
use seedlog_core::protocol::{
    ErrorCode, ResponseBody,
    messages::{
        self as m,
        describe_groups_response::{DescribedGroup, DescribedGroupMember},
        list_groups_response::ListedGroup,
        offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic},
    },
};

use super::{
    BROKERS,
    responses::{Broker, text},
};
use crate::{
    group::OFFSETS_TOPIC,
    linking::{EARLY_GROUP, INPUT, PARTITIONS, PIPELINE, STRAY_GROUP, UNMATCHED_GROUP},
};

/// The first version of ListGroups with the groups' states.
const STATES_SINCE: i16 = 4;

impl Broker<'_> {
    /// The offsets topic has one partition.
    pub(super) fn offsets_topic(&self) -> m::MetadataResponseTopic {
        let is_led = self.now >= self.source.outages.leaderless;
        let leader_id = if is_led { self.source.coordinator } else { -1 };
        message!(m::MetadataResponseTopic {
            name: Some(text(OFFSETS_TOPIC)),
            is_internal: true,
            partitions: vec![message!(m::MetadataResponsePartition { leader_id })]
        })
    }

    /// No broker lists a group without a coordinator, and only one that loads it has an error.
    pub(super) fn groups(&self, version: i16) -> ResponseBody {
        let error = self.coordinator_error();
        let is_loading = error == ErrorCode::CoordinatorLoadInProgress;
        let is_stale = self.source.groups.has_stale_listing
            && self.id == self.source.coordinator % BROKERS + 1;
        let is_listed = |name: &&str| (error == ErrorCode::None || is_stale) && self.has(name);
        let groups = [PIPELINE, EARLY_GROUP, STRAY_GROUP, UNMATCHED_GROUP]
            .into_iter()
            .filter(is_listed)
            .map(|name| {
                message!(ListedGroup {
                    group_id: text(name),
                    protocol_type: text("consumer"),
                    group_state: text(if version < STATES_SINCE {
                        ""
                    } else if is_stale {
                        "Empty"
                    } else {
                        self.state(name)
                    })
                })
            });
        message!(m::ListGroupsResponseData {
            error_code: if is_loading { error.code() } else { 0 },
            groups: groups.collect()
        })
        .into()
    }

    pub(super) fn members(&self, request: &m::DescribeGroupsRequestData) -> ResponseBody {
        let error_code = self.coordinator_error().code();
        let groups = request.groups.iter().map(|name| {
            let state = self.state(name.as_str());
            let member = (error_code == 0 && state == "Stable").then(|| {
                message!(DescribedGroupMember {
                    member_metadata: subscription(PARTITIONS[INPUT].0)
                })
            });
            message!(DescribedGroup {
                error_code,
                group_id: name.clone(),
                group_state: text(state),
                protocol_type: text("consumer"),
                members: Vec::from_iter(member)
            })
        });
        message!(m::DescribeGroupsResponseData {
            groups: groups.collect()
        })
        .into()
    }

    pub(super) fn offsets(&self, request: &m::OffsetFetchRequestData) -> ResponseBody {
        let error_code = self.coordinator_error().code();
        let topic = self
            .committed(request.group_id.as_str())
            .filter(|_| error_code == 0)
            .map(|(committed_offset, number)| {
                let partitions = vec![message!(OffsetFetchResponsePartition {
                    committed_offset,
                    metadata: Some(number.to_string().into())
                })];
                message!(OffsetFetchResponseTopic {
                    name: text(PARTITIONS[INPUT].0),
                    partitions
                })
            });
        message!(m::OffsetFetchResponseData {
            error_code,
            topics: Vec::from_iter(topic)
        })
        .into()
    }

    fn coordinator_error(&self) -> ErrorCode {
        if self.id != self.source.coordinator || self.now < self.source.outages.leaderless {
            ErrorCode::NotCoordinator
        } else if self.now < self.source.outages.loading {
            ErrorCode::CoordinatorLoadInProgress
        } else {
            ErrorCode::None
        }
    }

    fn has(&self, group: &str) -> bool {
        let groups = &self.source.groups;
        match group {
            EARLY_GROUP => groups.has_early_group,
            STRAY_GROUP => groups.stray.is_some(),
            UNMATCHED_GROUP => groups.unmatched.is_some(),
            _ => group == PIPELINE,
        }
    }

    /// Returns a group's offset, and the number in its metadata.
    fn committed(&self, group: &str) -> Option<(i64, usize)> {
        match group {
            _ if !self.has(group) => None,
            STRAY_GROUP => Some((self.source.groups.stray?.offset, 0)),
            UNMATCHED_GROUP => Some((0, 0)),
            _ => self.source.committed,
        }
    }

    fn state(&self, group: &str) -> &'static str {
        let groups = &self.source.groups;
        if group == PIPELINE && groups.is_pipeline_running
            || group == UNMATCHED_GROUP && groups.unmatched == Some(true)
        {
            "Stable"
        } else {
            "Empty"
        }
    }
}

/// Encodes version 0 of a subscription to one topic, without user data.
fn subscription(topic: &str) -> Bytes {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    bytes.put_i32(1);
    bytes.put_u16(topic.len() as u16);
    bytes.put_slice(topic.as_bytes());
    bytes.put_i32(-1);
    bytes.into()
}
