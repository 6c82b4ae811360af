//! One member: its heartbeats, and what it does with its records.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::protocol::{ErrorCode, KafkaUuid, messages as m};

use super::session::{Held, Partition, Session};
use crate::{
    share::{AcknowledgeType, Acknowledgement, GROUP, LOCK_MS, SharePlan},
    time::SimTime,
    workload::audit::{
        brokers::Brokers,
        script::{Step, require, succeeded},
        text,
    },
};

/// An unreliable member always releases the records at multiples of this offset, so they reach the delivery limit.
const POISON: i64 = 997;

pub(super) struct Member {
    pub(super) brokers: Brokers,
    plan: SharePlan,
    is_unreliable: bool,
    number: u64,
    restarts: u64,
    epoch: i32,
    next_heartbeat: SimTime,
    assigned: Vec<(KafkaUuid, i32)>,
    sessions: BTreeMap<usize, Session>,
}

impl Member {
    pub(super) const fn new(
        plan: SharePlan,
        number: u64,
        brokers: Brokers,
        is_unreliable: bool,
    ) -> Self {
        Self {
            brokers,
            plan,
            is_unreliable,
            number,
            restarts: 0,
            epoch: 0,
            next_heartbeat: SimTime::START,
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
        }
    }

    fn id(&self) -> String {
        format!("member-{}.{}", self.number, self.restarts)
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.is_unreliable && self.brokers.stream.one_in(count)
    }

    /// Visits each leader once; returns whether there were records.
    pub(super) async fn poll(&mut self) -> Step<bool> {
        let heartbeat = self.heartbeat().await;
        let mut by_leader: BTreeMap<usize, Vec<Partition>> = BTreeMap::new();
        // A stale assignment must do no harm, and members meet only on a partition that they share.
        let takes_all = !self.assigned.is_empty() && self.is_unreliable && self.number != 1;
        for target in &self.plan.data {
            if let Ok((leader, topic_id)) = self.brokers.locate(target).await
                && (takes_all || self.assigned.contains(&(topic_id, target.partition)))
            {
                let partition = Partition {
                    partition_ref: target.partition_ref,
                    topic_id,
                    index: target.partition,
                };
                by_leader.entry(leader).or_default().push(partition);
            }
        }
        let mut has_records = false;
        let mut result = heartbeat;
        for (leader, partitions) in by_leader {
            match self.visit(leader, &partitions).await {
                Ok(found) => has_records |= found,
                Err(stop) => {
                    partitions
                        .iter()
                        .for_each(|partition| self.brokers.forget(partition.partition_ref));
                    result = result.and(Err(stop));
                }
            }
        }
        result.map(|()| has_records)
    }

    async fn heartbeat(&mut self) -> Step {
        if self.brokers.io.now() < self.next_heartbeat {
            return Ok(());
        }
        let leaves = self.epoch > 0 && self.one_in(40);
        let topics: BTreeSet<&str> = self
            .plan
            .data
            .iter()
            .map(|target| target.topic.as_str())
            .collect();
        let request = message!(m::ShareGroupHeartbeatRequestData {
            group_id: text(GROUP),
            member_id: text(&self.id()),
            member_epoch: if leaves { -1 } else { self.epoch },
            subscribed_topic_names: Some(topics.into_iter().map(text).collect())
        });
        let response = self
            .brokers
            .call(&self.plan.offsets, 1, &request, |response| {
                response.error_code
            })
            .await?;
        if [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch]
            .map(ErrorCode::code)
            .contains(&response.error_code)
        {
            (self.epoch, self.assigned) = (0, Vec::new());
        }
        succeeded(response.error_code)?;
        self.epoch = response.member_epoch.max(0);
        self.next_heartbeat = self
            .brokers
            .io
            .now()
            .plus_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assigned = topics
                .flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|index| (topic.topic_id, *index))
                })
                .collect();
        }
        Ok(())
    }

    /// Any error ends the session with its connection.
    async fn visit(&mut self, leader: usize, partitions: &[Partition]) -> Step<bool> {
        let mut session = match self.sessions.remove(&leader) {
            Some(session) => session,
            None => Session::new(
                self.brokers.io.connect(leader).await?,
                self.id(),
                !self.is_unreliable,
            ),
        };
        let mut held = session.fetch(&mut self.brokers, partitions, &[]).await?;
        let has_records = !held.is_empty();
        while !held.is_empty() {
            self.process(&mut session, &held).await?;
            let acknowledgements = self.decide(&held);
            if self.one_in(30) {
                self.brokers.count("share-close");
                return session.close(&acknowledgements).await.map(|()| true);
            }
            if self.brokers.stream.one_in(2) {
                session.acknowledge(&acknowledgements).await?;
                break;
            }
            held = session
                .fetch(&mut self.brokers, partitions, &acknowledgements)
                .await?;
        }
        self.sessions.insert(leader, session);
        Ok(has_records)
    }

    async fn process(&mut self, session: &mut Session, held: &[Held]) -> Step {
        let (io, lock_ms) = (self.brokers.io.clone(), u64::from(LOCK_MS));
        if self.one_in(40) {
            self.brokers.count("share-crash");
            self.sessions.clear();
            (self.restarts, self.epoch, self.next_heartbeat) =
                (self.restarts + 1, 0, SimTime::START);
            return require(false, "the member crashed");
        }
        if self.one_in(40) {
            self.brokers.count("share-stall");
            io.sleep(lock_ms + self.brokers.stream.magnitude(1..=4_000))
                .await;
        } else if self.one_in(40) {
            self.brokers.count("share-renew");
            let renew = |(partition_ref, offsets): &Held| {
                (*partition_ref, offsets.clone(), AcknowledgeType::Renew)
            };
            io.sleep(lock_ms / 2).await;
            session
                .acknowledge(&held.iter().map(renew).collect::<Vec<_>>())
                .await?;
            io.sleep(lock_ms * 3 / 4).await;
        } else if self.is_unreliable {
            io.sleep(self.brokers.stream.magnitude(1..=300)).await;
        }
        Ok(())
    }

    /// Some records get no acknowledgement, so their locks expire.
    fn decide(&mut self, held: &[Held]) -> Vec<Acknowledgement> {
        use AcknowledgeType::{Accept, NodeFactory, Reject};
        let mut decided: Vec<Acknowledgement> = Vec::new();
        let is_mixed = self.one_in(5);
        for (partition_ref, offsets) in held {
            for offset in offsets.clone() {
                let kind = match is_mixed.then(|| self.brokers.stream.below(60)) {
                    _ if self.is_unreliable && offset % POISON == 0 => NodeFactory,
                    Some(0) => continue,
                    Some(1 | 2) => NodeFactory,
                    Some(3) => Reject,
                    _ => Accept,
                };
                match decided.last_mut() {
                    Some(last)
                        if (last.0, last.1.end, last.2) == (*partition_ref, offset, kind) =>
                    {
                        last.1.end += 1
                    }
                    _ => decided.push((*partition_ref, offset..offset + 1, kind)),
                }
            }
        }
        decided
    }
}
