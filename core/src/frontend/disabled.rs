//! Delegation tokens and streams groups, whose APIs respond as in a Kafka that has these features disabled.
//!
//! Clients guess the broker's release from the APIs that it lists, so these cannot be left out.

use std::net::IpAddr;

use super::RequestContext;
use crate::{
    event::Event,
    forwarding::Principal,
    protocol::{
        ErrorCode, KafkaString, RequestBody, ResponseBody,
        messages::{
            CreateDelegationTokenResponseData, DescribeDelegationTokenResponseData,
            ExpireDelegationTokenResponseData, RenewDelegationTokenResponseData,
            StreamsGroupDescribeResponseData, StreamsGroupHeartbeatResponseData,
            StreamsGroupTopologyDescriptionUpdateResponseData,
            streams_group_describe_response::DescribedGroup,
        },
    },
};

const NO_STREAMS_GROUPS: KafkaString =
    KafkaString::from_static("Streams groups are not supported; use group.protocol=classic.");
const NO_TIMESTAMP: i64 = -1;
const USER: KafkaString = KafkaString::from_static("User");

/// Kafka Streams replaces the response's message with its own, so only the broker's log can name the remedy.
pub(super) fn rejection(
    body: &RequestBody,
    context: &RequestContext,
    client: IpAddr,
) -> Option<Event> {
    /// Anyone may send these names.
    const CHARS_MAX: usize = 255;
    let RequestBody::StreamsGroupHeartbeat(request) = body else {
        return None;
    };
    let shortened = |name: &str| String::from_iter(name.chars().take(CHARS_MAX));
    let client_id = shortened(&context.client_id.to_string());
    Some(Event::GroupWarning {
        group: shortened(request.group_id.as_str()),
        message: format!(
            "client {client_id:?} at {client} wants a streams group, which is not supported; set group.protocol=classic in \
             that Kafka Streams application"
        ),
    })
}

pub(super) fn respond(requester: &Principal, version: i16, body: RequestBody) -> ResponseBody {
    let is_anonymous = *requester == Principal::anonymous();
    let (error, expiry) = if is_anonymous {
        (ErrorCode::DelegationTokenRequestNotAllowed, NO_TIMESTAMP)
    } else {
        (ErrorCode::DelegationTokenAuthDisabled, 0)
    };
    match body {
        RequestBody::CreateDelegationToken(request) => {
            let name = KafkaString::from(requester.name.clone());
            let owner = request.owner_principal_name.filter(|it| !it.is_empty());
            let mut response = CreateDelegationTokenResponseData::default()
                .with_error_code(error.code())
                .with_principal_type(USER)
                .with_principal_name(owner.unwrap_or_else(|| name.clone()))
                .with_issue_timestamp_ms(expiry)
                .with_expiry_timestamp_ms(expiry)
                .with_max_timestamp_ms(expiry);
            if version >= 3 {
                response.token_requester_principal_type = USER;
                response.token_requester_principal_name = name;
            }
            response.into()
        }
        RequestBody::RenewDelegationToken(_) => RenewDelegationTokenResponseData::default()
            .with_error_code(error.code())
            .with_expiry_timestamp_ms(expiry)
            .into(),
        RequestBody::ExpireDelegationToken(_) => ExpireDelegationTokenResponseData::default()
            .with_error_code(error.code())
            .with_expiry_timestamp_ms(expiry)
            .into(),
        RequestBody::DescribeDelegationToken(_) => DescribeDelegationTokenResponseData::default()
            .with_error_code(error.code())
            .into(),
        RequestBody::StreamsGroupHeartbeat(_) => StreamsGroupHeartbeatResponseData::default()
            .with_status(Some(Vec::new()))
            .with_error_code(ErrorCode::UnsupportedVersion.code())
            .with_error_message(Some(NO_STREAMS_GROUPS))
            .into(),
        RequestBody::StreamsGroupTopologyDescriptionUpdate(_) => {
            let mut response = StreamsGroupTopologyDescriptionUpdateResponseData::default();
            response.error_code = ErrorCode::UnsupportedVersion.code();
            response.error_message = Some(NO_STREAMS_GROUPS);
            response.into()
        }
        RequestBody::StreamsGroupDescribe(request) => {
            let group =
                DescribedGroup::default().with_error_code(ErrorCode::UnsupportedVersion.code());
            let groups = request
                .group_ids
                .into_iter()
                .map(|id| group.clone().with_group_id(id));
            StreamsGroupDescribeResponseData::default()
                .with_groups(groups.collect())
                .into()
        }
        other => unreachable!("{} is not disabled", other.api()),
    }
}
