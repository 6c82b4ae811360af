//! The wire messages of the calls that succeed or fail as a whole.

use std::collections::BTreeMap;

use super::share;
use crate::{
    client::{
        ApiError, RequestError,
        admin::{
            AdminCall, AdminResult, BrokerFeatures, GroupDescription, GroupListing,
            MemberDescription, PendingCall, RawRequest, RawResponse, Tag,
        },
        group_requests, negotiate,
        network::{Network, Peer},
        request::{Response, check, wire, wire_millis},
    },
    ids::NodeId,
    protocol::{
        ErrorCode, VersionRange,
        balancing::BalanceReport,
        consumer,
        messages::{
            AlterPartitionReassignmentsRequestData, AlterShareGroupOffsetsRequestData,
            ApiVersionsRequestData, ApiVersionsResponseData, ConsumerGroupDescribeRequestData,
            ConsumerGroupDescribeResponseData, DeleteGroupsRequestData, DescribeGroupsRequestData,
            DescribeGroupsResponseData, DescribeShareGroupOffsetsRequestData,
            ListGroupsRequestData, ListGroupsResponseData, OffsetCommitRequestData,
            OffsetFetchRequestData, ShareGroupDescribeRequestData, UpdateFeaturesRequestData,
            update_features_request::FeatureUpdateKey,
        },
    },
    time::Instant,
};

impl PendingCall {
    pub(super) fn send(
        &self,
        now: Instant,
        network: &mut Network<Tag>,
        peer: Peer,
        tag: Tag,
    ) -> Result<(), RequestError> {
        match &self.call {
            AdminCall::ListGroups => {
                network.request(now, peer, tag, |_| ListGroupsRequestData::default())
            }
            AdminCall::DescribeGroup { group } if self.describes_classic => {
                network.request(now, peer, tag, |_| {
                    DescribeGroupsRequestData::default().with_groups(vec![wire(group)])
                })
            }
            AdminCall::DescribeGroup { group } => network.request(now, peer, tag, |_| {
                ConsumerGroupDescribeRequestData::default().with_group_ids(vec![wire(group)])
            }),
            AdminCall::FetchOffsets { group } => network.request(now, peer, tag, |version| {
                group_requests::fetch_offsets(version, group, None)
            }),
            AdminCall::CommitOffsets { group, offsets } => network.request(now, peer, tag, |_| {
                group_requests::commit_offsets(group, offsets)
            }),
            AdminCall::DeleteGroup { group } => network.request(now, peer, tag, |_| {
                DeleteGroupsRequestData::default().with_groups_names(vec![wire(group)])
            }),
            AdminCall::DescribeShareGroup { group } => network.request(now, peer, tag, |_| {
                ShareGroupDescribeRequestData::default().with_group_ids(vec![wire(group)])
            }),
            AdminCall::FetchShareOffsets { group } => {
                network.request(now, peer, tag, |_| share::offsets_request(group))
            }
            AdminCall::AlterShareOffsets { group, offsets } => {
                network.request(now, peer, tag, |_| share::alter_request(group, offsets))
            }
            AdminCall::Balance(command) => {
                network.request(now, peer, tag, |_| command.to_request())
            }
            AdminCall::Raw(RawRequest { api, bodies, .. }) => {
                let version = network.version(peer, *api, i16::MAX);
                let version = version.ok_or(RequestError::Unsupported(*api))?;
                let sent = bodies.get(&version).and_then(|body| {
                    network
                        .send_body(now, peer, (*api, version), body, tag)
                        .ok()
                });
                sent.ok_or(RequestError::Unencodable(*api))
            }
            AdminCall::DescribeFeatures => {
                network.request(now, peer, tag, |_| negotiate::request())
            }
            AdminCall::UpdateFeatures {
                levels,
                validate_only,
            } => {
                let request = update_request(levels, network.config.request_timeout_ms)
                    .with_validate_only(*validate_only);
                network.request(now, peer, tag, |_| request)
            }
            _ => unreachable!("other calls have no broker as a unit"),
        }
    }

    /// Returns one broker's result, or `None` if that broker needs another request.
    pub(super) fn read(
        &mut self,
        now: Instant,
        network: &mut Network<Tag>,
        broker: NodeId,
        response: Option<&Response>,
    ) -> Result<Option<AdminResult>, ApiError> {
        Ok(Some(match &self.call {
            AdminCall::Raw(_) => {
                let Response { version, frame, .. } =
                    response.ok_or(ErrorCode::NetworkException)?;
                let (version, frame) = (*version, frame.clone());
                AdminResult::Raw(RawResponse { version, frame })
            }
            AdminCall::ListGroups => {
                groups(&network.read::<ListGroupsRequestData>(now, response)?)?
            }
            AdminCall::DescribeGroup { .. } if self.describes_classic => classic_group(
                broker,
                &network.read::<DescribeGroupsRequestData>(now, response)?,
            )?,
            AdminCall::DescribeGroup { .. } => {
                match consumer_group(
                    broker,
                    &network.read::<ConsumerGroupDescribeRequestData>(now, response)?,
                ) {
                    Err(ApiError {
                        code: ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion,
                        ..
                    }) => {
                        self.describes_classic = true;
                        return Ok(None);
                    }
                    result => result?,
                }
            }
            AdminCall::FetchOffsets { .. } => {
                let mut offsets = group_requests::fetched_offsets(
                    &network.read::<OffsetFetchRequestData>(now, response)?,
                )?;
                offsets.retain(|_, offset| *offset >= 0);
                AdminResult::CommittedOffsets(offsets)
            }
            AdminCall::CommitOffsets { offsets, .. } => {
                let response = network.read::<OffsetCommitRequestData>(now, response)?;
                AdminResult::Committed(group_requests::commit_results(offsets, &response)?)
            }
            AdminCall::DeleteGroup { .. } => deleted(now, network, response)?,
            AdminCall::DescribeShareGroup { .. } => share::group(
                broker,
                &network.read::<ShareGroupDescribeRequestData>(now, response)?,
            )?,
            AdminCall::FetchShareOffsets { .. } => share::offsets(
                &network.read::<DescribeShareGroupOffsetsRequestData>(now, response)?,
            )?,
            AdminCall::AlterShareOffsets { .. } => {
                share::altered(&network.read::<AlterShareGroupOffsetsRequestData>(now, response)?)?
            }
            AdminCall::Balance(_) => balance(now, network, response)?,
            AdminCall::DescribeFeatures => features(
                broker,
                &network.read::<ApiVersionsRequestData>(now, response)?,
            )?,
            AdminCall::UpdateFeatures { .. } => updated(now, network, response)?,
            _ => unreachable!("other calls have no broker as a unit"),
        }))
    }
}

fn update_request(levels: &BTreeMap<String, i16>, timeout_ms: u64) -> UpdateFeaturesRequestData {
    let updates = levels.iter().map(|(name, level)| FeatureUpdateKey {
        feature: wire(name),
        max_version_level: *level,
        ..Default::default()
    });
    UpdateFeaturesRequestData::default()
        .with_timeout_ms(wire_millis(timeout_ms))
        .with_feature_updates(updates.collect())
}

fn updated(
    now: Instant,
    network: &mut Network<Tag>,
    response: Option<&Response>,
) -> Result<AdminResult, ApiError> {
    let response = network.read::<UpdateFeaturesRequestData>(now, response)?;
    check(response.error_code, response.error_message.as_ref())?;
    for result in &response.results {
        check(result.error_code, result.error_message.as_ref())?;
    }
    Ok(AdminResult::Done)
}

fn deleted(
    now: Instant,
    network: &mut Network<Tag>,
    response: Option<&Response>,
) -> Result<AdminResult, ApiError> {
    let response = network.read::<DeleteGroupsRequestData>(now, response)?;
    let result = response
        .results
        .first()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(result.error_code, None).map(|()| AdminResult::Done)
}

fn balance(
    now: Instant,
    network: &mut Network<Tag>,
    response: Option<&Response>,
) -> Result<AdminResult, ApiError> {
    let response = network.read::<AlterPartitionReassignmentsRequestData>(now, response)?;
    check(response.error_code, response.error_message.as_ref())?;
    let report = BalanceReport::from_response(&response).ok_or_else(|| ApiError {
        code: ErrorCode::UnsupportedVersion,
        message: Some("this cluster has no Seedlog balancer".to_owned()),
    })?;
    Ok(AdminResult::Balance(report))
}

fn groups(response: &ListGroupsResponseData) -> Result<AdminResult, ApiError> {
    check(response.error_code, None)?;
    let groups = response.groups.iter().map(|group| {
        let listing = GroupListing {
            group_type: group.group_type.as_str().to_ascii_lowercase(),
            protocol_type: group.protocol_type.to_string(),
            state: group.group_state.to_string(),
        };
        (group.group_id.to_string(), listing)
    });
    Ok(AdminResult::Groups(groups.collect()))
}

fn classic_group(
    coordinator: NodeId,
    response: &DescribeGroupsResponseData,
) -> Result<AdminResult, ApiError> {
    let group = response
        .groups
        .first()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(group.error_code, group.error_message.as_ref())?;
    // How versions before 6 report an unknown group.
    if group.group_state.as_str() == "Dead" {
        return Err(ErrorCode::GroupIdNotFound.into());
    }
    let is_consumer = group.protocol_type.as_str() == consumer::PROTOCOL_TYPE;
    let members = group.members.iter().map(|member| MemberDescription {
        member_id: member.member_id.to_string(),
        instance_id: member.group_instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        partitions: is_consumer
            .then_some(&member.member_assignment)
            .and_then(group_requests::assigned_partitions)
            .unwrap_or_default(),
    });
    Ok(AdminResult::Group(GroupDescription {
        group_type: "classic".to_owned(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        coordinator,
        members: members.collect(),
    }))
}

fn consumer_group(
    coordinator: NodeId,
    response: &ConsumerGroupDescribeResponseData,
) -> Result<AdminResult, ApiError> {
    let group = response
        .groups
        .first()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(group.error_code, group.error_message.as_ref())?;
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        MemberDescription {
            member_id: member.member_id.to_string(),
            instance_id: member.instance_id.as_ref().map(ToString::to_string),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: topics
                .flat_map(|topic| group_requests::partitions(&topic.topic_name, &topic.partitions))
                .collect(),
        }
    });
    Ok(AdminResult::Group(GroupDescription {
        group_type: "consumer".to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        coordinator,
        members: members.collect(),
    }))
}

fn features(broker: NodeId, response: &ApiVersionsResponseData) -> Result<AdminResult, ApiError> {
    check(response.error_code, None)?;
    let supported = response.supported_features.iter().map(|feature| {
        (
            feature.name.to_string(),
            VersionRange {
                min: feature.min_version,
                max: feature.max_version,
            },
        )
    });
    let finalized = response
        .finalized_features
        .iter()
        .map(|feature| (feature.name.to_string(), feature.max_version_level));
    let features = BrokerFeatures {
        supported: supported.collect(),
        finalized: finalized.collect(),
        epoch: response.finalized_features_epoch,
    };
    Ok(AdminResult::Features([(broker, features)].into()))
}
