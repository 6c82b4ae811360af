//! The phases of a group member, and the request that each sends. `responses` has the transitions that responses cause.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{
    GroupConfig, GroupEvent,
    assignor::{self, Assignor, PartitionCounts},
};
use crate::{
    client::{
        ClientConfig, ClientInput, RequestError,
        coordinator::Coordinator,
        group_requests::{self, Offsets},
        request::{wire, wire_millis},
    },
    ids::{Offset, TopicPartition},
    protocol::{
        ApiKey, ErrorCode, KafkaString,
        consumer::{self, OwnedPartitions, Subscription},
        messages::{
            HeartbeatRequestData, JoinGroupRequestData, LeaveGroupRequestData,
            SyncGroupRequestData, join_group_request::JoinGroupRequestProtocol,
            leave_group_request::MemberIdentity,
        },
    },
    time::Instant,
};

/// How the member gets its partitions.
#[derive(Debug)]
pub(super) enum Mode {
    /// It gives up all partitions before it rejoins.
    Eager,
    /// It rejoins with its partitions, gives up those that the leader left out, and rejoins again so that they can be assigned.
    Cooperative,
    /// It never joins.
    Manual(BTreeSet<TopicPartition>),
}

#[derive(Debug)]
pub(super) enum Phase {
    Joining,
    /// Only the group leader has an assignor.
    Syncing {
        protocol: Option<KafkaString>,
        assignor: Option<Assignor>,
    },
    FetchingOffsets {
        added: BTreeSet<TopicPartition>,
        revoked: BTreeSet<TopicPartition>,
    },
    Stable,
    /// Waiting for the application to release these partitions, or with `None` all.
    Revoking(Option<BTreeSet<TopicPartition>>),
    /// Committing the offsets of released partitions for the last time.
    Releasing,
    Leaving,
    Closed,
}

/// The request in flight.
#[derive(Debug)]
pub(super) enum Request {
    Join { claimed: usize },
    Sync { sent: Instant },
    FetchOffsets,
    Heartbeat { sent: Instant },
    Commit(Offsets),
    Leave,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) config: GroupConfig,
    pub(super) mode: Mode,
    pub(super) coordinator: Coordinator<Request>,
    pub(super) phase: Phase,
    pub(super) id: KafkaString,
    pub(super) generation: i32,
    /// The error that ended the generation for this member.
    pub(super) fenced_by: Option<ErrorCode>,
    /// The owned partitions, each with its latest stored or fetched offset.
    pub(super) owned: BTreeMap<TopicPartition, Option<Offset>>,
    pub(super) uncommitted: Offsets,
    /// The metadata behind the assignment, if this member computed it.
    pub(super) assigned_counts: PartitionCounts,
    pub(super) heartbeat_at: Instant,
    pub(super) commit_at: Instant,
    /// When the coordinator may have expired the session.
    pub(super) session_ends: Instant,
    close_by: Option<Instant>,
    pub(super) events: VecDeque<GroupEvent>,
}

impl Member {
    pub(super) fn new(client: ClientConfig, config: GroupConfig) -> Self {
        let mut coordinator = Coordinator::new(client, &config.group_id);
        for topic in &config.topics {
            coordinator.network.refresh.want(topic);
        }
        Self {
            config,
            mode: Mode::Eager,
            coordinator,
            phase: Phase::Joining,
            id: KafkaString::default(),
            generation: -1,
            fenced_by: None,
            owned: BTreeMap::new(),
            uncommitted: Offsets::new(),
            assigned_counts: PartitionCounts::new(),
            heartbeat_at: Instant::NEVER,
            commit_at: Instant::NEVER,
            session_ends: Instant::ORIGIN,
            close_by: None,
            events: VecDeque::new(),
        }
    }

    pub(super) fn store_offset(&mut self, partition: &TopicPartition, next: Offset) {
        if self.has_group()
            && let Some(stored) = self.owned.get_mut(partition)
            && stored.replace(next) != Some(next)
        {
            self.uncommitted.insert(partition.clone(), next);
        }
    }

    pub(super) fn release(&mut self) {
        match &self.phase {
            Phase::Revoking(None) => self.owned.clear(),
            Phase::Revoking(Some(revoked)) => {
                self.owned.retain(|owned, _| !revoked.contains(owned));
            }
            _ => return,
        }
        self.phase = Phase::Releasing;
    }

    pub(super) fn close(&mut self, now: Instant, timeout_ms: u64) {
        match self.phase {
            Phase::Leaving | Phase::Closed => return,
            // LeaveGroup would wait behind the held request until the rebalance ends.
            Phase::Joining | Phase::Syncing { .. } => self.coordinator.interrupt(now),
            _ => {}
        }
        self.close_by = Some(now.plus_millis(timeout_ms));
        self.owned.clear();
        self.phase = Phase::Releasing;
    }

    /// Rejoins after a topic was deleted, so that a successor with the same name is read from its own offsets.
    pub(super) fn on_deleted(&mut self, partition: &TopicPartition) {
        self.revoke_all();
        self.owned.retain(|owned, _| owned.topic != partition.topic);
        self.coordinator.network.refresh.request();
    }

    /// Records are withheld once the session may have expired, until a heartbeat shows whether the member still owns them.
    pub(super) fn may_deliver(&self, now: Instant) -> bool {
        self.is_reading() && now < self.session_ends
    }

    /// Returns whether the partition is owned and not revoked.
    pub(super) fn reads(&self, partition: &TopicPartition) -> bool {
        self.is_reading()
            && self.owned.contains_key(partition)
            && !matches!(&self.phase, Phase::Revoking(Some(revoked)) if revoked.contains(partition))
    }

    /// Only a cooperative member reads during a rebalance.
    fn is_reading(&self) -> bool {
        match self.phase {
            Phase::Stable => true,
            Phase::Revoking(None) => false,
            _ => !self.owned.is_empty(),
        }
    }

    const fn has_group(&self) -> bool {
        !(matches!(self.mode, Mode::Manual(_)) && self.config.group_id.is_empty())
    }

    pub(super) fn handle(&mut self, now: Instant, input: ClientInput) {
        if matches!(self.phase, Phase::Closed) {
            return;
        }
        self.coordinator.network.handle(now, input);
        if let Err(error) = self.step(now) {
            self.events.push_back(GroupEvent::Failed(error));
            self.phase = Phase::Closed;
        } else if self.close_by.is_some_and(|at| at <= now) {
            self.abandon_offsets(ErrorCode::RequestTimedOut);
            self.phase = Phase::Closed;
        }
        if matches!(self.phase, Phase::Closed) {
            self.events.push_back(GroupEvent::Closed);
        }
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        if matches!(self.phase, Phase::Closed) || !self.has_group() {
            return None;
        }
        let timers = [self.heartbeat_at, self.commit_at]
            .into_iter()
            .chain(self.close_by);
        timers
            .filter(|at| *at > now && *at != Instant::NEVER)
            .chain(self.coordinator.deadline(now))
            .min()
    }

    fn step(&mut self, now: Instant) -> Result<(), RequestError> {
        while let Some((request, response)) = self.coordinator.poll_response(now)? {
            self.on_response(now, request, response.as_ref())?;
        }
        if matches!(self.phase, Phase::Stable) && self.have_partitions_changed() {
            self.rejoin();
        }
        if matches!(self.phase, Phase::Releasing) {
            if let Some(error) = self.fenced_by {
                self.abandon_offsets(error);
            }
            let mut uncommitted = self.uncommitted.keys();
            if uncommitted.all(|partition| self.owned.contains_key(partition)) {
                self.phase = match self.close_by {
                    None => Phase::Joining,
                    Some(_) if self.id.as_str().is_empty() => Phase::Closed,
                    Some(_) => Phase::Leaving,
                };
            }
        }
        if let (Phase::Joining, Mode::Manual(partitions)) = (&self.phase, &self.mode) {
            let (added, revoked) = (partitions.clone(), BTreeSet::new());
            if self.has_group() {
                self.phase = Phase::FetchingOffsets { added, revoked };
            } else {
                let added = added.into_iter().map(|partition| (partition, None));
                self.complete_rebalance(now, added.collect(), revoked);
            }
        }
        if !matches!(self.phase, Phase::Closed) && self.has_group() {
            if self.coordinator.ensure(now)? {
                self.send_next(now)?;
            }
            self.coordinator.network.pump(now);
        }
        Ok(())
    }

    /// Starts a rebalance, by way of the application if that must give up its partitions.
    pub(super) fn rejoin(&mut self) {
        if !matches!(self.mode, Mode::Cooperative) || self.fenced_by.is_some() {
            self.revoke_all();
        }
        match self.phase {
            Phase::Stable | Phase::Syncing { .. } | Phase::FetchingOffsets { .. } => {
                self.phase = Phase::Joining;
            }
            Phase::Joining
            | Phase::Revoking(_)
            | Phase::Releasing
            | Phase::Leaving
            | Phase::Closed => {}
        }
    }

    /// Returns whether there was an assignment to revoke.
    pub(super) fn revoke_all(&mut self) -> bool {
        let is_reading = self.is_reading();
        if is_reading {
            self.events.push_back(GroupEvent::Revoked {
                lost: self.fenced_by.is_some(),
            });
            self.phase = Phase::Revoking(None);
        }
        is_reading
    }

    pub(super) fn complete_rebalance(
        &mut self,
        now: Instant,
        added: BTreeMap<TopicPartition, Option<Offset>>,
        revoked: BTreeSet<TopicPartition>,
    ) {
        self.owned.extend(added.clone());
        // Offsets that were stored during the rebalance have waited for it.
        self.commit_at = if self.uncommitted.is_empty() {
            now.plus_millis(self.config.auto_commit_interval_ms)
        } else {
            now
        };
        self.phase = if revoked.is_empty() {
            Phase::Stable
        } else {
            Phase::Revoking(Some(revoked.clone()))
        };
        let (member_id, generation) = (self.id.to_string(), self.generation);
        self.events.push_back(match self.mode {
            Mode::Cooperative => GroupEvent::Reassigned {
                member_id,
                generation,
                added,
                revoked,
            },
            Mode::Eager | Mode::Manual(_) => GroupEvent::Assigned {
                member_id,
                generation,
                offsets: added,
            },
        });
    }

    fn abandon_offsets(&mut self, error: ErrorCode) {
        if !self.uncommitted.is_empty() {
            let offsets = std::mem::take(&mut self.uncommitted);
            self.events
                .push_back(GroupEvent::CommitFailed { offsets, error });
        }
    }

    fn have_partitions_changed(&self) -> bool {
        self.assigned_counts.iter().any(|(topic, count)| {
            let known = self.coordinator.network.cluster.topic(topic);
            known.is_some_and(|known| !known.error.is_error() && known.partitions.len() != *count)
        })
    }

    fn send_next(&mut self, now: Instant) -> Result<(), RequestError> {
        match &self.phase {
            Phase::Joining => self.send_join(now),
            Phase::Syncing { .. } => self.send_sync(now),
            Phase::Leaving => self.send_leave(now),
            _ if self.fenced_by.is_some() => Ok(()),
            _ if now >= self.heartbeat_at => self.send_heartbeat(now),
            Phase::FetchingOffsets { added, .. } => {
                self.coordinator
                    .send(now, Request::FetchOffsets, 0, |version| {
                        group_requests::fetch_offsets(version, &self.config.group_id, Some(added))
                    })
            }
            Phase::Releasing => self.send_commit(now),
            Phase::Stable | Phase::Revoking(_) if now >= self.commit_at => self.send_commit(now),
            Phase::Stable | Phase::Revoking(_) | Phase::Closed => Ok(()),
        }
    }

    fn send_join(&mut self, now: Instant) -> Result<(), RequestError> {
        let config = &self.config;
        let mut subscription = Subscription::default().with_topics(
            config
                .topics
                .iter()
                .map(|topic| wire(topic.as_str()))
                .collect(),
        );
        let mut names = assignor::EAGER;
        if matches!(self.mode, Mode::Cooperative) {
            let owned = self.owned.keys().cloned().collect();
            subscription.owned_partitions = group_requests::by_topic(&owned)
                .map(|(topic, partitions)| OwnedPartitions {
                    topic,
                    partitions,
                    ..Default::default()
                })
                .collect();
            subscription.generation_id = self.generation;
            names = &[assignor::COOPERATIVE_STICKY];
        }
        let metadata = consumer::encode_subscription(consumer::VERSION_MAX, &subscription)
            .map_err(|_| RequestError::Unencodable(ApiKey::JoinGroup))?;
        let protocol = |name| JoinGroupRequestProtocol {
            name: wire(name),
            metadata: metadata.clone(),
            ..Default::default()
        };
        let claimed = self.owned.len();
        self.coordinator.send(
            now,
            Request::Join { claimed },
            config.rebalance_timeout_ms,
            |_| JoinGroupRequestData {
                group_id: wire(&config.group_id),
                session_timeout_ms: wire_millis(config.session_timeout_ms),
                rebalance_timeout_ms: wire_millis(config.rebalance_timeout_ms),
                member_id: self.id.clone(),
                protocol_type: wire(consumer::PROTOCOL_TYPE),
                protocols: names.iter().copied().map(protocol).collect(),
                ..Default::default()
            },
        )
    }

    fn send_sync(&mut self, now: Instant) -> Result<(), RequestError> {
        let Phase::Syncing { protocol, assignor } = &self.phase else {
            unreachable!("SyncGroup is sent only while syncing");
        };
        let mut assignments = Vec::new();
        if let Some(assignor) = assignor {
            let network = &self.coordinator.network;
            for (topic, count) in &mut self.assigned_counts {
                let Some(known) = network.cluster.topic(topic) else {
                    self.coordinator.network.refresh.request();
                    return Ok(());
                };
                *count = known.partitions.len();
            }
            assignments = assignor
                .assign(&self.assigned_counts)
                .ok_or(RequestError::Unencodable(ApiKey::SyncGroup))?;
        }
        self.coordinator.send(
            now,
            Request::Sync { sent: now },
            self.config.rebalance_timeout_ms,
            |_| SyncGroupRequestData {
                group_id: wire(&self.config.group_id),
                generation_id: self.generation,
                member_id: self.id.clone(),
                protocol_type: Some(wire(consumer::PROTOCOL_TYPE)),
                protocol_name: protocol.clone(),
                assignments,
                ..Default::default()
            },
        )
    }

    fn send_heartbeat(&mut self, now: Instant) -> Result<(), RequestError> {
        // A topic that does not exist yet should not wait for `metadata.max.age.ms`.
        if self.assigned_counts.values().any(|count| *count == 0) {
            self.coordinator.network.refresh.request();
        }
        self.coordinator
            .send(now, Request::Heartbeat { sent: now }, 0, |_| {
                HeartbeatRequestData {
                    group_id: wire(&self.config.group_id),
                    generation_id: self.generation,
                    member_id: self.id.clone(),
                    ..Default::default()
                }
            })
    }

    fn send_commit(&mut self, now: Instant) -> Result<(), RequestError> {
        self.commit_at = now.plus_millis(self.config.auto_commit_interval_ms.max(1));
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        let request = group_requests::commit_offsets(&self.config.group_id, &self.uncommitted)
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.generation);
        self.coordinator
            .send(now, Request::Commit(self.uncommitted.clone()), 0, |_| {
                request
            })
    }

    fn send_leave(&mut self, now: Instant) -> Result<(), RequestError> {
        let request = LeaveGroupRequestData::default().with_group_id(wire(&self.config.group_id));
        self.coordinator.send(now, Request::Leave, 0, |version| {
            if version >= 3 {
                request.with_members(vec![
                    MemberIdentity::default().with_member_id(self.id.clone()),
                ])
            } else {
                request.with_member_id(self.id.clone())
            }
        })
    }
}
