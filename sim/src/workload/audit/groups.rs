//! The life of a group that only this attempt uses, as admin clients see it.

use bytes::Bytes;
use seedlog_core::protocol::{
    ErrorCode, KafkaString, KafkaUuid,
    messages::{self as m, offset_commit_request as commit, offset_delete_request as delete},
};

use super::{
    Auditor,
    script::{Connection, Step, equal, expect_error, only, require, succeeded},
    text,
};
use crate::audit::Basis;

const ABANDONED: &str = "-abandoned";

pub(super) struct Group {
    coordinator: Connection,
    id: KafkaString,
    topic: KafkaString,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    auditor.basis = Basis::OffsetsTopic;
    let group = Group::find(auditor).await?;
    if auditor.plan.must_complete {
        group.await_expiry().await?;
    } else {
        abandon_member(auditor).await?;
    }
    // A commit may rewind.
    for offset in [7, 5] {
        succeeded(group.commit("", -1, offset).await?)?;
        equal(
            group.offsets().await?,
            vec![(offset, 3, Some(text("note")))],
            "a commit is fetched with its leader epoch and metadata",
        )?;
    }
    if auditor.stream.one_in(2) {
        group.classic_member().await?;
    } else {
        group.consumer_member().await?;
    }
    equal(
        group.offsets().await?.len(),
        1,
        "offsets outlive the last member",
    )?;
    equal(
        group.states().await?,
        vec![text("Empty")],
        "a group without members is listed as empty",
    )?;
    if auditor.stream.one_in(2) {
        group.delete_offset().await?;
    } else {
        succeeded(group.delete().await?)?;
        equal(
            group.states().await?,
            vec![],
            "a deleted group is not listed",
        )?;
    }
    equal(group.offsets().await?, vec![], "deleted offsets are gone")?;
    if auditor.plan.must_complete {
        return Ok(());
    }
    // Meanwhile another coordinator may replay the log. A successful write shows that it is not a deposed one.
    auditor.io.sleep(auditor.stream.within(1..=12_000)).await;
    let group = Group::find(auditor).await?;
    let offsets = group.offsets().await?;
    succeeded(group.commit("", -1, 1).await?)?;
    equal(offsets, vec![], "deleted offsets stay deleted")
}

/// Leaves a silent member in a group of its own. No rebalance removes it, so its session must expire, even after a failover.
async fn abandon_member(auditor: &mut Auditor) -> Step {
    let id = text(&format!("{}{ABANDONED}", auditor.name));
    let group = Group::named(auditor, id).await?;
    if auditor.stream.one_in(3) {
        group.join_consumer().await.map(drop)
    } else {
        group.join_classic(6_000).await.map(drop)
    }
}

impl Group {
    async fn await_expiry(&self) -> Step {
        self.coordinator
            .until("a silent member's session did not expire", async || {
                let listed = self
                    .coordinator
                    .call(5, &m::ListGroupsRequestData::default())
                    .await?;
                succeeded(listed.error_code)?;
                Ok(listed.groups.iter().all(|group| {
                    !group.group_id.as_str().ends_with(ABANDONED)
                        || group.group_state.as_str() == "Empty"
                }))
            })
            .await
    }

    async fn find(auditor: &mut Auditor) -> Step<Self> {
        let id = text(&auditor.name);
        Self::named(auditor, id).await
    }

    /// Returns this attempt's group as a consumer of this attempt's topic.
    pub(super) async fn of_own_topic(auditor: &mut Auditor) -> Step<Self> {
        let topic = text(&auditor.name);
        let group = Self::find(auditor).await?;
        Ok(Self { topic, ..group })
    }

    async fn named(auditor: &mut Auditor, id: KafkaString) -> Step<Self> {
        Ok(Self {
            coordinator: auditor.coordinator(&id, 0).await?,
            id,
            topic: text(&auditor.plan.target.topic),
        })
    }

    pub(super) async fn commit(
        &self,
        member: &str,
        generation: i32,
        committed_offset: i64,
    ) -> Step<i16> {
        let partitions = vec![message!(commit::OffsetCommitRequestPartition {
            committed_offset,
            committed_leader_epoch: 3,
            committed_metadata: Some(text("note"))
        })];
        let topics = vec![message!(commit::OffsetCommitRequestTopic {
            name: self.topic.clone(),
            partitions
        })];
        let request = message!(m::OffsetCommitRequestData {
            group_id: self.id.clone(),
            member_id: text(member),
            generation_id_or_member_epoch: generation,
            topics
        });
        Ok(only(only(self.coordinator.call(9, &request).await?.topics)?.partitions)?.error_code)
    }

    pub(super) async fn offsets(&self) -> Step<Vec<(i64, i32, Option<KafkaString>)>> {
        let request = message!(m::OffsetFetchRequestData {
            group_id: self.id.clone(),
            topics: None
        });
        let response = self.coordinator.call(7, &request).await?;
        succeeded(response.error_code)?;
        let partitions = response
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions);
        Ok(partitions
            .map(|found| {
                (
                    found.committed_offset,
                    found.committed_leader_epoch,
                    found.metadata,
                )
            })
            .collect())
    }

    async fn states(&self) -> Step<Vec<KafkaString>> {
        let response = self
            .coordinator
            .call(5, &m::ListGroupsRequestData::default())
            .await?;
        succeeded(response.error_code)?;
        // A broker that has stopped coordinating the group omits it without an error.
        self.offsets().await?;
        let own = response
            .groups
            .into_iter()
            .filter(|group| group.group_id == self.id);
        Ok(own.map(|group| group.group_state).collect())
    }

    async fn delete(&self) -> Step<i16> {
        let request = message!(m::DeleteGroupsRequestData {
            groups_names: vec![self.id.clone()]
        });
        Ok(only(self.coordinator.call(2, &request).await?.results)?.error_code)
    }

    async fn delete_offset(&self) -> Step {
        let topics = vec![message!(delete::OffsetDeleteRequestTopic {
            name: self.topic.clone(),
            partitions: vec![Default::default()]
        })];
        let request = message!(m::OffsetDeleteRequestData {
            group_id: self.id.clone(),
            topics
        });
        let response = self.coordinator.call(0, &request).await?;
        succeeded(response.error_code)?;
        succeeded(only(only(response.topics)?.partitions)?.error_code)
    }

    /// Returns the SyncGroup request that made the group stable.
    async fn join_classic(&self, session_timeout_ms: i32) -> Step<m::SyncGroupRequestData> {
        let protocols = vec![message!(m::join_group_request::JoinGroupRequestProtocol {
            name: text("audit")
        })];
        let request = message!(m::JoinGroupRequestData {
            group_id: self.id.clone(),
            session_timeout_ms,
            rebalance_timeout_ms: 30_000,
            protocol_type: text("audit"),
            protocols
        });
        let joined = self.coordinator.call(3, &request).await?;
        succeeded(joined.error_code)?;
        let (member_id, generation_id, assignment) = (
            joined.member_id,
            joined.generation_id,
            Bytes::from_static(b"all"),
        );
        let assignments = vec![message!(
            m::sync_group_request::SyncGroupRequestAssignment {
                member_id: member_id.clone(),
                assignment
            }
        )];
        let request = message!(m::SyncGroupRequestData {
            group_id: self.id.clone(),
            generation_id,
            member_id,
            assignments
        });
        succeeded(self.coordinator.call(3, &request).await?.error_code)?;
        Ok(request)
    }

    async fn classic_member(&self) -> Step {
        let request = self.join_classic(30_000).await?;
        let (member_id, generation_id) = (request.member_id.clone(), request.generation_id);
        let assignment = request.assignments[0].assignment.clone();
        let code = self
            .coordinator
            .call(3, &request.with_generation_id(generation_id - 1))
            .await?
            .error_code;
        expect_error(
            code,
            ErrorCode::IllegalGeneration,
            "a stale generation is fenced",
        )?;
        let request = message!(m::DescribeGroupsRequestData {
            groups: vec![self.id.clone()]
        });
        let group = only(self.coordinator.call(5, &request).await?.groups)?;
        succeeded(group.error_code)?;
        let member = only(group.members)?;
        equal(
            (
                group.group_state.as_str(),
                &member.member_id,
                member.member_assignment,
            ),
            ("Stable", &member_id, assignment),
            "a group is described with its members",
        )?;
        self.fence_and_leave(member_id, generation_id).await
    }

    async fn fence_and_leave(&self, member_id: KafkaString, generation_id: i32) -> Step {
        expect_error(
            self.commit(member_id.as_str(), generation_id - 1, 9)
                .await?,
            ErrorCode::IllegalGeneration,
            "a stale generation is fenced",
        )?;
        expect_error(
            self.commit("", -1, 9).await?,
            ErrorCode::UnknownMemberId,
            "only members commit while a group has any",
        )?;
        expect_error(
            self.delete().await?,
            ErrorCode::NonEmptyGroup,
            "a group with members is not deleted",
        )?;
        let request = message!(m::LeaveGroupRequestData {
            group_id: self.id.clone(),
            member_id
        });
        succeeded(self.coordinator.call(2, &request).await?.error_code)
    }

    fn heartbeat(&self) -> m::ConsumerGroupHeartbeatRequestData {
        message!(m::ConsumerGroupHeartbeatRequestData {
            group_id: self.id.clone(),
            member_id: text("member")
        })
    }

    async fn join_consumer(&self) -> Step<m::ConsumerGroupHeartbeatResponseData> {
        let mut join = self
            .heartbeat()
            .with_rebalance_timeout_ms(30_000)
            .with_topic_partitions(Some(Vec::new()));
        join.subscribed_topic_regex = Some(self.topic.clone());
        join.server_assignor = Some(text("range"));
        let joined = self.coordinator.call(1, &join).await?;
        succeeded(joined.error_code).map(|()| joined)
    }

    /// Joins, which releases all partitions, until the member is assigned a topic. Returns its epoch.
    pub(super) async fn await_assignment(&self, topic_id: KafkaUuid) -> Step<i32> {
        let mut join = self.heartbeat().with_rebalance_timeout_ms(30_000);
        join.subscribed_topic_names = Some(vec![self.topic.clone()]);
        join.topic_partitions = Some(Vec::new());
        let epoch = std::cell::Cell::new(0);
        let is_assigned = async || {
            let joined = self.coordinator.call(1, &join).await?;
            succeeded(joined.error_code)?;
            epoch.set(joined.member_epoch);
            let mut topics = joined.assignment.iter().flat_map(|it| &it.topic_partitions);
            Ok(topics.any(|it| it.topic_id == topic_id))
        };
        let otherwise = "a member is not assigned its topic";
        self.coordinator.until(otherwise, is_assigned).await?;
        Ok(epoch.get())
    }

    async fn consumer_member(&self) -> Step {
        let began = self.coordinator.io.now();
        let joined = self.join_consumer().await?;
        let request = message!(m::ConsumerGroupDescribeRequestData {
            group_ids: vec![self.id.clone()]
        });
        let group = only(self.coordinator.call(1, &request).await?.groups)?;
        succeeded(group.error_code)?;
        let (stale, deleted) = (
            self.commit("member", joined.member_epoch - 1, 9).await?,
            self.delete().await?,
        );
        require(
            self.coordinator.io.now() < began.plus_millis(2_000),
            "the session may have expired",
        )?;
        let member = only(group.members)?;
        equal(
            (member.member_id.as_str(), member.member_epoch),
            ("member", joined.member_epoch),
            "a group is described with its members",
        )?;
        expect_error(
            stale,
            ErrorCode::StaleMemberEpoch,
            "a stale member epoch is fenced",
        )?;
        expect_error(
            deleted,
            ErrorCode::NonEmptyGroup,
            "a group with members is not deleted",
        )?;
        succeeded(
            self.coordinator
                .call(1, &self.heartbeat().with_member_epoch(-1))
                .await?
                .error_code,
        )
    }
}
