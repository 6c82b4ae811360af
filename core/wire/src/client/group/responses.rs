//! How the coordinator's responses move a member between phases.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    GroupEvent,
    assignor::{Assignor, PartitionCounts},
    member::{Member, Mode, Phase, Request},
};
use crate::{
    client::{
        ApiError, RequestError,
        group_requests::{self, Offsets},
        request::{Response, check},
    },
    protocol::{
        ClientRequest, ErrorCode, KafkaString,
        messages::{
            HeartbeatRequestData, JoinGroupRequestData, LeaveGroupRequestData,
            OffsetCommitRequestData, OffsetFetchRequestData, SyncGroupRequestData,
        },
    },
    time::Instant,
};

type Handled = Result<(), RequestError>;

impl Member {
    /// Handles the end of a request. An error is fatal for the member.
    pub(super) fn on_response(
        &mut self,
        now: Instant,
        request: Request,
        response: Option<&Response>,
    ) -> Handled {
        let handled = match (request, &self.phase) {
            // The leader may withhold claimed partitions until their owner rejoins. If the member has released them since, it must
            // join again without the claim, or they would stay unassigned.
            (Request::Join { claimed }, Phase::Joining) if claimed == self.owned.len() => {
                self.on_join(now, response)
            }
            (Request::Sync { sent }, Phase::Syncing { .. }) => self.on_sync(now, sent, response),
            // Interrupted by `close`, or by a revocation of all partitions.
            (Request::Join { .. } | Request::Sync { .. }, _) => return Ok(()),
            (Request::FetchOffsets, _) => self.on_offsets(now, response),
            (Request::Heartbeat { sent }, _) => self.on_heartbeat(now, sent, response),
            (Request::Commit(offsets), _) => self.on_commit(now, offsets, response),
            (Request::Leave, _) => self.on_leave(now, response),
        };
        match handled {
            Ok(()) => self.coordinator.on_success(),
            Err(RequestError::Rejected(error))
                if self.on_membership_error(error.code) || error.code.is_retriable() =>
            {
                self.coordinator.back_off(now, error);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Rejoins if `error` calls for it, and returns whether it does.
    fn on_membership_error(&mut self, error: ErrorCode) -> bool {
        match error {
            _ if matches!(self.mode, Mode::Manual(_)) => return false,
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::IllegalGeneration => self.fenced_by = Some(error),
            ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                self.fenced_by = Some(error);
                self.id = KafkaString::default();
            }
            _ => return false,
        }
        self.rejoin();
        true
    }

    fn read<R: ClientRequest>(
        &mut self,
        now: Instant,
        response: Option<&Response>,
    ) -> Result<R::Response, ApiError> {
        self.coordinator.network.read::<R>(now, response)
    }

    fn on_join(&mut self, now: Instant, response: Option<&Response>) -> Handled {
        let response = self.read::<JoinGroupRequestData>(now, response)?;
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = response.member_id;
            return Ok(());
        }
        check(response.error_code, None)?;
        let assignor = (response.leader == response.member_id).then(|| Assignor::new(&response));
        self.watch_topics(assignor.as_ref());
        self.id = response.member_id;
        self.generation = response.generation_id;
        self.fenced_by = None;
        self.phase = Phase::Syncing {
            protocol: response.protocol_name,
            assignor,
        };
        Ok(())
    }

    /// The leader needs metadata for the topics of all members. It assigns from cached metadata, and rejoins if that proves stale.
    fn watch_topics(&mut self, assignor: Option<&Assignor>) {
        let counts: PartitionCounts = assignor
            .into_iter()
            .flat_map(Assignor::topics)
            .map(|topic| (topic.clone(), 0))
            .collect();
        let refresh = &mut self.coordinator.network.refresh;
        for topic in self.assigned_counts.keys() {
            refresh.forget(topic);
        }
        for topic in counts.keys().chain(&self.config.topics) {
            refresh.want(topic);
        }
        if assignor.is_some() {
            refresh.request();
        }
        self.assigned_counts = counts;
    }

    fn on_sync(&mut self, now: Instant, sent: Instant, response: Option<&Response>) -> Handled {
        // After any error the generation may be gone.
        self.phase = Phase::Joining;
        let response = self.read::<SyncGroupRequestData>(now, response)?;
        check(response.error_code, None)?;
        let partitions = group_requests::assigned_partitions(&response.assignment)
            .ok_or(RequestError::MalformedAssignment)?;
        self.heartbeat_at = now.plus_millis(self.config.heartbeat_interval_ms);
        self.session_ends = sent.plus_millis(self.config.session_timeout_ms);
        let owned: BTreeSet<_> = self.owned.keys().cloned().collect();
        self.phase = Phase::FetchingOffsets {
            added: &partitions - &owned,
            revoked: &owned - &partitions,
        };
        Ok(())
    }

    fn on_offsets(&mut self, now: Instant, response: Option<&Response>) -> Handled {
        let fetched =
            group_requests::fetched_offsets(&self.read::<OffsetFetchRequestData>(now, response)?)?;
        // The member may have been closed since.
        let Phase::FetchingOffsets { added, revoked } = &self.phase else {
            return Ok(());
        };
        // An omitted partition is not one without a commit: resetting it could skip records.
        let added = added.iter().map(|partition| {
            let offset = *fetched.get(partition)?;
            Some((partition.clone(), (offset >= 0).then_some(offset)))
        });
        let added = added
            .collect::<Option<_>>()
            .ok_or_else(|| ApiError::from(ErrorCode::UnknownTopicOrPartition))?;
        self.complete_rebalance(now, added, revoked.clone());
        Ok(())
    }

    fn on_heartbeat(
        &mut self,
        now: Instant,
        sent: Instant,
        response: Option<&Response>,
    ) -> Handled {
        match check(
            self.read::<HeartbeatRequestData>(now, response)?.error_code,
            None,
        ) {
            Err(error) if error.code == ErrorCode::RebalanceInProgress => self.rejoin(),
            result => result?,
        }
        self.heartbeat_at = now.plus_millis(self.config.heartbeat_interval_ms.max(1));
        self.session_ends = sent.plus_millis(self.config.session_timeout_ms);
        Ok(())
    }

    fn on_commit(&mut self, now: Instant, sent: Offsets, response: Option<&Response>) -> Handled {
        let response = self.read::<OffsetCommitRequestData>(now, response);
        let results =
            response.and_then(|response| group_requests::commit_results(&sent, &response));
        let results = results.inspect_err(|_| self.commit_at = now)?;
        let is_releasing = matches!(self.phase, Phase::Releasing);
        let mut by_result: BTreeMap<ErrorCode, Offsets> = BTreeMap::new();
        for ((partition, offset), error) in sent.into_iter().zip(results.into_values()) {
            let is_last = is_releasing && !self.owned.contains_key(&partition);
            let is_settled = is_last || !error.is_retriable();
            if is_settled && self.uncommitted.get(&partition) == Some(&offset) {
                self.uncommitted.remove(&partition);
            }
            by_result
                .entry(error)
                .or_default()
                .insert(partition, offset);
        }
        for (error, offsets) in by_result {
            self.events.push_back(match error {
                ErrorCode::None => GroupEvent::Committed {
                    generation: self.generation,
                    offsets,
                },
                error => GroupEvent::CommitFailed { offsets, error },
            });
            self.on_membership_error(error);
        }
        Ok(())
    }

    fn on_leave(&mut self, now: Instant, response: Option<&Response>) -> Handled {
        match check(
            self.read::<LeaveGroupRequestData>(now, response)?
                .error_code,
            None,
        ) {
            Err(error) if error.code.is_retriable() => return Err(error.into()),
            // After any other error the member is gone already, or its session will expire.
            _ => self.phase = Phase::Closed,
        }
        Ok(())
    }
}
