//! The admin calls of the group commands, with typed results.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{AdminCall, AdminResult, GroupDescription, GroupListing, OffsetSpec, RequestError},
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
};

use super::{code, share::ShareOffsets};
use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    session::Session,
};

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

pub struct Queries<'a> {
    session: Session<'a>,
}

impl<'a> Queries<'a> {
    pub fn new(bootstrap: &'a Bootstrap) -> Result<Self, CommandError> {
        Ok(Self {
            session: Session::new(bootstrap)?,
        })
    }

    pub(crate) async fn groups(&mut self) -> Result<BTreeMap<String, GroupListing>, CommandError> {
        match self.session.call(AdminCall::ListGroups).await? {
            AdminResult::Groups(groups) => Ok(groups),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn describe(&mut self, group: &str) -> Result<GroupDescription, CommandError> {
        let request = AdminCall::DescribeGroup {
            group: group.to_owned(),
        };
        let response = match self.session.call(request).await {
            Err(error) if code(&error) == Some(ErrorCode::GroupIdNotFound) => {
                let request = AdminCall::DescribeShareGroup {
                    group: group.to_owned(),
                };
                self.session.call(request).await.map_err(|other| {
                    let is_unsupported =
                        matches!(other, CommandError::Request(RequestError::Unsupported(_)))
                            || code(&other) == Some(ErrorCode::UnsupportedVersion);
                    if is_unsupported { error } else { other }
                })?
            }
            response => response?,
        };
        match response {
            AdminResult::Group(description) => Ok(description),
            _ => Err(unexpected()),
        }
    }

    pub(crate) async fn is_share_group(&mut self, group: &str) -> bool {
        let group = group.to_owned();
        self.session
            .call(AdminCall::DescribeShareGroup { group })
            .await
            .is_ok()
    }

    pub(super) async fn share_offsets(
        &mut self,
        group: &str,
    ) -> Result<ShareOffsets, CommandError> {
        let request = AdminCall::FetchShareOffsets {
            group: group.to_owned(),
        };
        match self.session.call(request).await? {
            AdminResult::ShareOffsets(offsets) => Ok(offsets),
            _ => Err(unexpected()),
        }
    }

    pub(crate) async fn committed(&mut self, group: &str) -> Result<Offsets, CommandError> {
        let request = AdminCall::FetchOffsets {
            group: group.to_owned(),
        };
        match self.session.call(request).await? {
            AdminResult::CommittedOffsets(offsets) => Ok(offsets),
            _ => Err(unexpected()),
        }
    }

    pub(crate) async fn commit(
        &mut self,
        group: &str,
        offsets: Offsets,
        is_share: bool,
    ) -> Result<BTreeMap<TopicPartition, ErrorCode>, CommandError> {
        let group = group.to_owned();
        let request = if is_share {
            AdminCall::AlterShareOffsets { group, offsets }
        } else {
            AdminCall::CommitOffsets { group, offsets }
        };
        match self.session.call(request).await? {
            AdminResult::Committed(results) => Ok(results),
            _ => Err(unexpected()),
        }
    }

    /// Looks up an offset in each partition. Deleted, offline and rejected partitions are omitted.
    pub async fn log_offsets(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        spec: OffsetSpec,
    ) -> Result<Offsets, CommandError> {
        if partitions.is_empty() {
            return Ok(Offsets::new());
        }
        let mut topics: Vec<TopicName> = partitions
            .iter()
            .map(|partition| partition.topic.clone())
            .collect();
        topics.dedup();
        let call = AdminCall::DescribeTopics {
            topics: Some(topics),
        };
        let AdminResult::Cluster(cluster) = self.session.call(call).await? else {
            return Err(unexpected());
        };
        let online = partitions
            .iter()
            .filter(|partition| cluster.leader(partition).is_some());
        let call = AdminCall::ListOffsets {
            specs: online.map(|partition| (partition.clone(), spec)).collect(),
        };
        let AdminResult::Offsets(listed) = self.session.call(call).await? else {
            return Err(unexpected());
        };
        let found = listed
            .into_iter()
            .filter(|(_, listed)| !listed.error.is_error());
        Ok(found
            .map(|(partition, listed)| (partition, listed.offset))
            .collect())
    }
}
