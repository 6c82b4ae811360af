//! An application of the shipped group consumer: it processes each batch, then stores its offset.

use std::collections::BTreeMap;

use seedlog_core::{
    client::{
        Address, ClientMachine, ConsumerConfig, ConsumerEvent, GroupConfig, GroupConsumer,
        GroupEvent, OffsetReset,
    },
    ids::TopicPartition,
    time::{Instant, Now},
};

use super::Sockets;
use crate::{
    application::{Application, GroupObservation, NO_OFFSET, Observation, Offsets},
    client::{Client, ClientInput, ClientOutput},
    group::{HEARTBEAT_INTERVAL_MS, MemberFault, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS},
    history::{Note, PartitionRef},
    random::Stream,
    workload::Target,
};

#[derive(Debug)]
pub(crate) struct ShippedConsumer {
    group: usize,
    commit_confirms_member: bool,
    config: GroupConfig,
    partition_refs: BTreeMap<TopicPartition, PartitionRef>,
    machine: GroupConsumer,
    sockets: Sockets,
    tenure: u32,
    /// The tenure of the last assignment. A commit belongs to it, even if it is acknowledged after the revocation.
    assigned_tenure: u32,
    /// When the member last gained or released an assignment.
    changed_at: Instant,
    /// When each offset was first stored in this tenure: no commit of it was sent earlier.
    stored: BTreeMap<(PartitionRef, i64), Instant>,
    /// Until when the process is down or stalled, and the inputs that wait for it.
    suspended: Option<(Instant, Vec<ClientInput>)>,
    /// How long the process will be away once it has closed.
    leaves_for_ms: Option<u64>,
    stream: Stream,
    observations: Vec<Observation>,
}

fn machine(sockets: &Sockets, group: &GroupConfig, stream: &mut Stream) -> GroupConsumer {
    // Large fetches keep the number of events down.
    let config = ConsumerConfig {
        offset_reset: OffsetReset::Earliest,
        fetch_min_bytes: 16 << 10,
        ..ConsumerConfig::default()
    };
    GroupConsumer::new(sockets.config(stream.word()), config, group.clone())
}

impl ShippedConsumer {
    pub(crate) fn new(
        (group, id): (usize, &str),
        commit_confirms_member: bool,
        brokers: Vec<Address>,
        targets: &[Target],
        mut stream: Stream,
    ) -> Self {
        let named = |target: &Target| {
            (
                crate::partition_table::topic_partition(&target.topic, target.partition),
                target.partition_ref,
            )
        };
        let partition_refs: BTreeMap<TopicPartition, PartitionRef> =
            targets.iter().map(named).collect();
        let topics = partition_refs
            .keys()
            .filter(|named| named.partition == 0)
            .map(|named| named.topic.clone());
        let mut config = GroupConfig::new(id, topics);
        config.session_timeout_ms = SESSION_TIMEOUT_MS.into();
        config.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS.into();
        config.heartbeat_interval_ms = HEARTBEAT_INTERVAL_MS.into();
        config.auto_commit_interval_ms = stream.within(300..=1_500);
        let sockets = Sockets::new(brokers);
        Self {
            group,
            commit_confirms_member,
            machine: machine(&sockets, &config, &mut stream),
            config,
            partition_refs,
            sockets,
            tenure: 0,
            assigned_tenure: 0,
            changed_at: Instant::ORIGIN,
            stored: BTreeMap::new(),
            suspended: None,
            leaves_for_ms: None,
            stream,
            observations: vec![Observation::Group(
                group,
                GroupObservation::Subscribed { heartbeats: false },
            )],
        }
    }

    fn observe(&mut self, observation: GroupObservation) {
        self.observations
            .push(Observation::Group(self.group, observation));
    }

    fn end_tenure(&mut self, now: Now) {
        self.observe(GroupObservation::Ended {
            tenure: self.tenure,
        });
        self.tenure += 1;
        self.changed_at = now.instant;
    }

    fn restart(&mut self, now: Now, down_ms: u64) {
        self.end_tenure(now);
        self.sockets.close_all();
        self.machine = machine(&self.sockets, &self.config, &mut self.stream);
        self.suspended = Some((now.instant.plus_millis(down_ms), Vec::new()));
        self.leaves_for_ms = None;
    }

    fn on_event(&mut self, now: Now, event: GroupEvent) {
        let tenure = self.tenure;
        match event {
            GroupEvent::Assigned { offsets, .. } => {
                let offsets: Offsets = offsets
                    .iter()
                    .map(|(named, offset)| {
                        (self.partition_refs[named], offset.unwrap_or(NO_OFFSET))
                    })
                    .collect();
                let sent = std::mem::replace(&mut self.changed_at, now.instant);
                self.stored.clear();
                self.assigned_tenure = tenure;
                self.observe(GroupObservation::Owns {
                    tenure,
                    partition_refs: offsets.keys().copied().collect(),
                });
                self.observe(GroupObservation::Fetched { sent, offsets });
                self.observations
                    .push(Observation::Activity("shipped-assignment"));
            }
            GroupEvent::Consumer(ConsumerEvent::Batch(batch)) => {
                let partition_ref = self.partition_refs[&batch.partition];
                let from = batch.records[0].offset;
                let to = batch.next_offset;
                self.observe(GroupObservation::Consumed {
                    partition_ref,
                    from,
                    to,
                });
                self.observe(GroupObservation::Committing {
                    offsets: [(partition_ref, to)].into(),
                    once: false,
                });
                self.stored
                    .entry((partition_ref, to))
                    .or_insert(now.instant);
                self.machine.store_offset(&batch.partition, to);
            }
            // The command exits on a corrupt batch, and a supervisor starts it again.
            GroupEvent::Consumer(ConsumerEvent::Stopped { .. }) => self.restart(now, 1_000),
            GroupEvent::Revoked { .. } => {
                self.end_tenure(now);
                self.machine.release();
            }
            GroupEvent::Committed { offsets, .. } => self.on_committed(&offsets),
            GroupEvent::CommitFailed { error, .. } => self.observe(GroupObservation::Failed(error)),
            GroupEvent::Failed(error) => self.sockets.note(Note::Garbled {
                what: format!("the shipped consumer failed: {error}"),
            }),
            GroupEvent::Closed => self.restart(now, self.leaves_for_ms.unwrap_or(0)),
            _ => {}
        }
    }

    fn on_committed(&mut self, offsets: &BTreeMap<TopicPartition, i64>) {
        let offsets: Offsets = offsets
            .iter()
            .map(|(named, offset)| (self.partition_refs[named], *offset))
            .collect();
        let stored = offsets
            .iter()
            .filter_map(|(partition_ref, offset)| self.stored.get(&(*partition_ref, *offset)));
        let sent = stored.max().copied().unwrap_or(Instant::ORIGIN);
        let tenure = self.assigned_tenure;
        self.observe(GroupObservation::Committed {
            tenure,
            sent,
            offsets,
        });
        if self.commit_confirms_member {
            self.observe(GroupObservation::Confirmed { tenure, sent });
        }
        self.observations
            .push(Observation::Activity("shipped-commit"));
    }

    fn feed(&mut self, now: Now, input: ClientInput) {
        if let Some((_, waiting)) = &mut self.suspended {
            return waiting.push(input);
        }
        self.sockets.feed(&mut self.machine, now, input);
        while self.suspended.is_none()
            && let Some(event) = self.sockets.next_event(&mut self.machine)
        {
            self.on_event(now, event);
        }
    }
}

impl Client for ShippedConsumer {
    fn handle(&mut self, now: Now, input: ClientInput) {
        // Only on a timeout: observations made while a frame is handled are attributed to its sender.
        if matches!(input, ClientInput::Timeout)
            && let Some((_, waiting)) = self.suspended.take_if(|(until, _)| *until <= now.instant)
        {
            for input in waiting {
                self.feed(now, input);
            }
        }
        self.feed(now, input);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.sockets.outputs.pop_front()
    }

    fn deadline(&self) -> Option<Instant> {
        self.suspended
            .as_ref()
            .map(|(until, _)| *until)
            .or_else(|| self.machine.deadline())
    }

    /// A member stays to the end of the run, where GroupStable judges it.
    fn is_idle(&self) -> bool {
        true
    }

    fn status(&self) -> String {
        "shipped group consumer".to_owned()
    }
}

impl Application for ShippedConsumer {
    fn take_observations(&mut self) -> Vec<Observation> {
        std::mem::take(&mut self.observations)
    }

    fn inject(&mut self, now: Now, fault: MemberFault) -> bool {
        match fault {
            _ if self.suspended.is_some() || self.leaves_for_ms.is_some() => return false,
            MemberFault::Leave { for_ms } => {
                self.leaves_for_ms = Some(for_ms);
                self.machine.close(now, SESSION_TIMEOUT_MS.into());
            }
            MemberFault::Crash { for_ms } => self.restart(now, for_ms),
            MemberFault::Stall { for_ms } => {
                self.suspended = Some((now.instant.plus_millis(for_ms), Vec::new()))
            }
            MemberFault::CrashWhileJoining | MemberFault::Zombie { .. } => return false,
        }
        true
    }
}
