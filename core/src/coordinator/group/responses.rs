//! Error responses, and the bound on response size.

use super::{consumer::ConsumerGroup, offsets, share};
use crate::coordinator::markers_response;
pub(super) use crate::protocol::text;
use crate::protocol::{
    ErrorCode, KafkaString, RequestBody, ResponseBody,
    messages::{
        AlterShareGroupOffsetsResponseData, ConsumerGroupDescribeResponseData,
        ConsumerGroupHeartbeatResponseData, DeleteGroupsResponseData,
        DeleteShareGroupOffsetsResponseData, DescribeGroupsResponseData,
        DescribeShareGroupOffsetsResponseData, HeartbeatResponseData, JoinGroupResponseData,
        LeaveGroupResponseData, ListGroupsResponseData, OffsetDeleteResponseData,
        ShareGroupDescribeResponseData, ShareGroupHeartbeatResponseData, SyncGroupResponseData,
        consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup,
        delete_groups_response::DeletableGroupResult, describe_groups_response::DescribedGroup,
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup,
        share_group_describe_response::DescribedGroup as DescribedShareGroup,
    },
};

/// Messages quote client input, and must still fit a protocol string.
const MAX_MESSAGE_BYTES: usize = 1024;

pub(super) fn truncated(value: &str, max_bytes: usize) -> &str {
    &value[..value.floor_char_boundary(max_bytes)]
}

pub(super) fn code_of<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

/// An error with a message for the client.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) code: ErrorCode,
    pub(super) message: KafkaString,
}

impl Rejection {
    pub(super) fn new(code: ErrorCode, message: impl AsRef<str>) -> Self {
        let message = text(truncated(message.as_ref(), MAX_MESSAGE_BYTES));
        Self { code, message }
    }

    pub(super) fn not_found(group: &str) -> Self {
        Self::new(
            ErrorCode::GroupIdNotFound,
            format!("Group {group} not found."),
        )
    }

    pub(super) fn wrong_type(group: &str, expected: &str) -> Self {
        Self::new(
            ErrorCode::GroupIdNotFound,
            format!("Group {group} is not a {expected} group."),
        )
    }
}

impl From<Rejection> for ErrorCode {
    fn from(rejection: Rejection) -> Self {
        rejection.code
    }
}

impl From<Rejection> for ConsumerGroupHeartbeatResponseData {
    fn from(rejection: Rejection) -> Self {
        Self {
            error_code: rejection.code.code(),
            error_message: Some(rejection.message),
            ..Self::default()
        }
    }
}

impl From<Rejection> for ShareGroupHeartbeatResponseData {
    fn from(rejection: Rejection) -> Self {
        Self::default()
            .with_error_code(rejection.code.code())
            .with_error_message(Some(rejection.message))
    }
}

/// Bounds the stored state that one response copies. Only a request that repeats names can exhaust it.
pub(super) struct ResponseBudget(usize);

impl ResponseBudget {
    pub(super) const fn new(state_bytes: usize) -> Self {
        Self(state_bytes + (1 << 20))
    }

    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), Rejection> {
        let message = "Repeated names add more than 1 MiB to the response.";
        let left = self.0.checked_sub(bytes);
        self.0 = left.ok_or_else(|| Rejection::new(ErrorCode::InvalidRequest, message))?;
        Ok(())
    }
}

pub(super) fn join_error(member_id: &str, error: ErrorCode) -> JoinGroupResponseData {
    JoinGroupResponseData {
        error_code: error.code(),
        member_id: text(member_id),
        protocol_name: None,
        ..Default::default()
    }
}

const fn omits_member_id(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::GroupMaxSizeReached
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress
    )
}

pub(super) fn sync_error(error: ErrorCode) -> SyncGroupResponseData {
    SyncGroupResponseData {
        error_code: error.code(),
        ..Default::default()
    }
}

pub(crate) fn error_response(
    request: &RequestBody,
    version: i16,
    error: ErrorCode,
) -> ResponseBody {
    let error_code = error.code();
    macro_rules! top_level {
        ($response:ident) => {
            $response {
                error_code,
                ..Default::default()
            }
            .into()
        };
    }
    macro_rules! per_group {
        ($ids:expr, $response:ident.$list:ident, $entry:ident) => {{
            let mut response = $response::default();
            for id in &$ids {
                response.$list.push($entry {
                    group_id: id.clone(),
                    error_code,
                    ..Default::default()
                });
            }
            response.into()
        }};
    }
    match request {
        RequestBody::JoinGroup(_) if omits_member_id(error) => join_error("", error).into(),
        RequestBody::JoinGroup(request) => join_error(request.member_id.as_str(), error).into(),
        RequestBody::SyncGroup(_) => sync_error(error).into(),
        // Clients treat this error as fatal in a heartbeat. Sessions restart after the load.
        RequestBody::Heartbeat(_) if error == ErrorCode::CoordinatorLoadInProgress => {
            HeartbeatResponseData::default().into()
        }
        RequestBody::Heartbeat(_) => top_level!(HeartbeatResponseData),
        RequestBody::LeaveGroup(_) => top_level!(LeaveGroupResponseData),
        RequestBody::ListGroups(_) => top_level!(ListGroupsResponseData),
        RequestBody::OffsetDelete(_) => top_level!(OffsetDeleteResponseData),
        // A retry at another broker cannot help a malformed heartbeat.
        RequestBody::ConsumerGroupHeartbeat(request) => {
            match ConsumerGroup::check_heartbeat_fields(request, version) {
                Ok(()) => top_level!(ConsumerGroupHeartbeatResponseData),
                Err(rejection) => ConsumerGroupHeartbeatResponseData::from(rejection).into(),
            }
        }
        RequestBody::OffsetCommit(request) => offsets::commit_error(request, error).into(),
        RequestBody::TxnOffsetCommit(request) => {
            offsets::txn_commit_error(request, version, error).into()
        }
        RequestBody::WriteTxnMarkers(request) => markers_response(request, error).into(),
        RequestBody::OffsetFetch(request) => offsets::fetch_error(request, version, error).into(),
        RequestBody::DeleteGroups(request) => per_group!(
            request.groups_names,
            DeleteGroupsResponseData.results,
            DeletableGroupResult
        ),
        RequestBody::DescribeGroups(request) => per_group!(
            request.groups,
            DescribeGroupsResponseData.groups,
            DescribedGroup
        ),
        RequestBody::ConsumerGroupDescribe(request) => per_group!(
            request.group_ids,
            ConsumerGroupDescribeResponseData.groups,
            DescribedConsumerGroup
        ),
        other => share_error(other, error_code),
    }
}

fn share_error(request: &RequestBody, error_code: i16) -> ResponseBody {
    match request {
        RequestBody::ShareGroupHeartbeat(request) => {
            let failed = ShareGroupHeartbeatResponseData::default().with_error_code(error_code);
            share::check_heartbeat_fields(request)
                .map_or_else(Into::into, |()| failed)
                .into()
        }
        RequestBody::ShareGroupDescribe(request) => {
            let failed = |id: &KafkaString| {
                DescribedShareGroup::default()
                    .with_group_id(id.clone())
                    .with_error_code(error_code)
            };
            ShareGroupDescribeResponseData::default()
                .with_groups(request.group_ids.iter().map(failed).collect())
                .into()
        }
        RequestBody::DescribeShareGroupOffsets(request) => {
            let groups = request.groups.iter().map(|group| {
                DescribeShareGroupOffsetsResponseGroup::default()
                    .with_group_id(group.group_id.clone())
                    .with_error_code(error_code)
            });
            DescribeShareGroupOffsetsResponseData::default()
                .with_groups(groups.collect())
                .into()
        }
        RequestBody::AlterShareGroupOffsets(_) => AlterShareGroupOffsetsResponseData::default()
            .with_error_code(error_code)
            .into(),
        RequestBody::DeleteShareGroupOffsets(_) => DeleteShareGroupOffsetsResponseData::default()
            .with_error_code(error_code)
            .into(),
        other => unreachable!("{:?} is not a group API", other.api()),
    }
}
