//! How a member reacts to its coordinator's responses.

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_core::{
    protocol::{
        ErrorCode, KafkaString,
        messages::{HeartbeatRequestData, JoinGroupRequestData},
    },
    time::{Instant, Now},
};

use super::{Failure, Member, Request, Step, check, classic, consumer, offsets};
use crate::{
    application::{GroupObservation, Observation, Offsets},
    group::Protocol,
    history::PartitionRef,
    workload::wire,
};

impl Member {
    /// Handles the end of a request; there is no response if the connection was lost.
    pub(super) fn on_completed(
        &mut self,
        now: Now,
        sent: Instant,
        request: Request,
        response: Option<Bytes>,
    ) {
        let result = match (request, response) {
            (Request::Leave, _) => {
                return self.restart(now, self.process.leaves_for_ms.unwrap_or(0));
            }
            (_, None) => Err(Failure::Error(ErrorCode::NetworkException)),
            (Request::JoinGroup | Request::ConsumerGroupHeartbeat { .. }, _)
                if self.process.dies_joining =>
            {
                return self.restart(now, 0);
            }
            (Request::JoinGroup, Some(bytes)) => self.on_join(&bytes),
            (Request::SyncGroup { generation }, Some(bytes)) => {
                self.on_sync(sent, generation, &bytes)
            }
            (Request::Heartbeat, Some(bytes)) => self.on_heartbeat(&bytes),
            (Request::ConsumerGroupHeartbeat { is_full }, Some(bytes)) => {
                self.on_consumer_heartbeat(now, sent, is_full, &bytes)
            }
            (Request::OffsetCommit { tenure, offsets }, Some(bytes)) => {
                self.on_commit(sent, tenure, offsets, &bytes)
            }
            (Request::OffsetFetch, Some(bytes)) => self.on_offsets(sent, &bytes),
        };
        match result {
            Ok(()) => {}
            Err(Failure::Error(error)) => self.on_error(now, error),
            Err(Failure::Garbled(what)) => self.coordinator.garbled(what),
        }
    }

    fn on_error(&mut self, now: Now, error: ErrorCode) {
        self.observe(GroupObservation::Failed(error));
        self.coordinator.on_error(now, error);
        self.process.heartbeats.reset();
        if error == ErrorCode::RebalanceInProgress {
            self.process.step = Step::Join;
            self.process.commits_first = true;
        } else if is_fencing(error) {
            self.end_tenure();
            self.process.step = Step::Join;
            self.process.identity.epoch = -1;
            if self.profile.protocol != Protocol::Consumer && error != ErrorCode::IllegalGeneration
            {
                self.process.identity.member_id = KafkaString::default();
            }
            self.observations
                .push(Observation::Activity("member-fenced"));
        } else if !error.is_retriable() && error != ErrorCode::UnreleasedInstanceId {
            self.coordinator
                .garbled(format!("{error}, which is fatal to a Kafka consumer"));
        }
    }

    fn confirm(&mut self, sent: Instant) {
        let tenure = self.process.identity.tenure;
        self.observe(GroupObservation::Confirmed { tenure, sent });
    }

    fn on_assigned(&mut self, partition_refs: BTreeSet<PartitionRef>) {
        self.own(partition_refs);
        self.observations
            .push(Observation::Activity(match self.profile.protocol {
                Protocol::Consumer => "consumer-assignment",
                Protocol::Cooperative => "cooperative-assignment",
                _ => "eager-assignment",
            }));
        if self.profile.instance.is_some() {
            self.observations
                .push(Observation::Activity("static-assignment"));
        }
    }

    fn on_join(&mut self, bytes: &Bytes) -> Result<(), Failure> {
        let response = wire::decode::<JoinGroupRequestData>(self.profile.versions.join, bytes)?;
        if response.error_code != ErrorCode::MemberIdRequired.code() {
            check(response.error_code)?;
            // The generation that it missed may have assigned its partitions to others.
            if response.generation_id > self.process.identity.epoch + 1 {
                self.end_tenure();
            }
            self.process.step =
                Step::Sync(Box::new(classic::sync_request(&self.profile, &response)?));
        }
        self.process.identity.member_id = response.member_id;
        Ok(())
    }

    fn on_sync(&mut self, sent: Instant, generation: i32, bytes: &Bytes) -> Result<(), Failure> {
        let assignment = classic::read_sync(&self.profile, bytes)?;
        let is_first = std::mem::replace(&mut self.process.identity.epoch, generation) < 0;
        // A static member returns without a rebalance, but its predecessor may have owed the group one.
        let inherits = is_first
            && self.profile.instance.is_some()
            && self.profile.protocol == Protocol::Cooperative;
        if !inherits
            && assignment
                .as_ref()
                .is_some_and(|partition_refs| self.process.claimed.is_subset(partition_refs))
        {
            self.process.step = Step::Stable;
        }
        self.on_assigned(assignment.unwrap_or_default());
        self.confirm(sent);
        Ok(())
    }

    fn on_heartbeat(&mut self, bytes: &Bytes) -> Result<(), Failure> {
        check(
            wire::decode::<HeartbeatRequestData>(self.profile.versions.heartbeat, bytes)?
                .error_code,
        )?;
        let tenure = self.process.identity.tenure;
        self.observe(GroupObservation::Heartbeat { tenure });
        Ok(())
    }

    fn on_consumer_heartbeat(
        &mut self,
        now: Now,
        sent: Instant,
        is_full: bool,
        bytes: &Bytes,
    ) -> Result<(), Failure> {
        let (epoch, assignment) = consumer::read_heartbeat(&self.profile, &self.fetcher, bytes)?;
        // It is the only way for a member to recover an assignment whose response was lost.
        if is_full && assignment.is_none() {
            return Err(Failure::Garbled(
                "the response to a full heartbeat has no assignment".to_owned(),
            ));
        }
        let is_first = std::mem::replace(&mut self.process.identity.epoch, epoch) < 0;
        self.process.step = Step::Stable;
        if is_first {
            self.end_zombie_of_deleted_group();
        }
        if let Some(assignment) = assignment {
            let owned = self.fetcher.owned();
            if is_first || !assignment.is_subset(&owned) {
                self.on_assigned(&owned | &assignment);
            }
            // Revocation takes time, during which heartbeats continue.
            let done_at = match self.process.revoking.take() {
                Some((at, _)) => at,
                None => now.instant.plus_millis(self.stream.magnitude(16..=2_000)),
            };
            if !owned.is_subset(&assignment) {
                self.process.revoking = Some((done_at, assignment));
                self.process.commits_first = true;
            }
        }
        self.confirm(sent);
        Ok(())
    }

    fn on_commit(
        &mut self,
        sent: Instant,
        tenure: u32,
        offsets: Offsets,
        bytes: &Bytes,
    ) -> Result<(), Failure> {
        match offsets::read_commit(&self.profile, bytes) {
            Ok(()) => {
                self.process.committed.extend(&offsets);
                self.observe(GroupObservation::Committed {
                    tenure,
                    sent,
                    offsets,
                });
                if self.commit_confirms_member {
                    self.observe(GroupObservation::Confirmed { tenure, sent });
                }
                self.observations.push(Observation::Activity("commit"));
            }
            // The next heartbeat finds out what became of the member.
            Err(Failure::Error(error))
                if is_fencing(error) || error == ErrorCode::RebalanceInProgress =>
            {
                self.observe(GroupObservation::CommitRejected { sent });
                self.observations
                    .push(Observation::Activity("commit-fenced"));
            }
            Err(failure) => return Err(failure),
        }
        if self
            .zombie
            .take_if(|zombie| zombie.identity.tenure == tenure)
            .is_some()
        {
            self.observe(GroupObservation::Ended { tenure });
        }
        Ok(())
    }

    fn on_offsets(&mut self, sent: Instant, bytes: &Bytes) -> Result<(), Failure> {
        let offsets = offsets::read_fetch(&self.profile, bytes)?;
        self.fetcher.resume(&offsets);
        self.process.committed.clone_from(&offsets);
        self.observe(GroupObservation::Fetched { sent, offsets });
        self.observations
            .push(Observation::Activity("offset-fetch"));
        Ok(())
    }
}

const fn is_fencing(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::FencedInstanceId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::GroupIdNotFound
    )
}
