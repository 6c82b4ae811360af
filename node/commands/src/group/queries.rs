//! The admin calls of the group commands, with typed results.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{
        AdminCall, AdminResult, GroupDescription, GroupListing, ListedOffset, OffsetSpec,
        RequestError,
    },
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
    pub(super) session: Session<'a>,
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
        let response = self.session.call(request).await;
        self.description(group, response).await
    }

    pub(super) async fn describe_all(
        &mut self,
        groups: &[String],
    ) -> Result<Vec<Result<GroupDescription, CommandError>>, CommandError> {
        let calls = (groups.iter().cloned()).map(|group| AdminCall::DescribeGroup { group });
        let mut descriptions = Vec::new();
        for (group, response) in groups
            .iter()
            .zip(self.session.read_all(calls.collect()).await?)
        {
            descriptions.push(self.description(group, response).await);
        }
        Ok(descriptions)
    }

    /// A group that is not found may be a share group.
    async fn description(
        &mut self,
        group: &str,
        response: Result<AdminResult, CommandError>,
    ) -> Result<GroupDescription, CommandError> {
        let response = match response {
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

    pub(super) async fn committed_of_all(
        &mut self,
        groups: &[String],
    ) -> Result<Vec<Result<Offsets, CommandError>>, CommandError> {
        let calls = (groups.iter().cloned()).map(|group| AdminCall::FetchOffsets { group });
        let results = self.session.read_all(calls.collect()).await?.into_iter();
        let offsets = results.map(|result| match result? {
            AdminResult::CommittedOffsets(offsets) => Ok(offsets),
            _ => Err(unexpected()),
        });
        Ok(offsets.collect())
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
        let specs = online.map(|partition| (partition.clone(), spec)).collect();
        let found = self.list_offsets(specs).await?.into_iter();
        Ok(found
            .map(|(partition, listed)| (partition, listed.offset))
            .collect())
    }

    /// Omits the partitions that fail. All must have a leader.
    pub(super) async fn list_offsets(
        &mut self,
        specs: BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, CommandError> {
        if specs.is_empty() {
            return Ok(BTreeMap::new());
        }
        let AdminResult::Offsets(mut listed) =
            self.session.call(AdminCall::ListOffsets { specs }).await?
        else {
            return Err(unexpected());
        };
        listed.retain(|_, it| !it.error.is_error());
        Ok(listed)
    }
}
