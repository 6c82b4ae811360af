//! The state of every replica over time, sampled whenever it changes.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::{checker::Moment, node::Probe, time::SimTime};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Role {
    Leader,
    Follower,
    Offline,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) role: Role,
    pub(super) epoch: i32,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) flushed: i64,
    pub(super) high_watermark: i64,
}

/// The ISR from a point in time on.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Isr {
    at: SimTime,
    partition_epoch: i32,
    members: Vec<i32>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// By node index.
    pub(super) replicas: BTreeMap<usize, Vec<(Moment, State)>>,
    pub(super) isr: Vec<Isr>,
}

/// Histories by partition index; `None` is the metadata log.
#[derive(Clone, Debug)]
pub(crate) struct Replicas(pub(super) BTreeMap<Option<usize>, History>);

impl Replicas {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn sample(&mut self, moment: Moment, node: usize, probe: &Probe) {
        let role = |leads| if leads { Role::Leader } else { Role::Follower };
        let quorum = &probe.quorum;
        // A metadata log that is still opening looks empty.
        if quorum.log_end > 0 {
            let state = State {
                role: role(!probe.voter_ends.is_empty()),
                epoch: quorum.epoch.0,
                start: quorum.log_start,
                end: quorum.log_end,
                flushed: quorum.flushed,
                high_watermark: probe.committed_metadata,
            };
            self.0.entry(None).or_default().push(moment, node, state);
        }
        for replica in &probe.partitions {
            let Some(partition_ref) = replica.partition_ref else {
                continue;
            };
            let history = self.0.entry(Some(partition_ref.0)).or_default();
            let state = State {
                role: if replica.offline {
                    Role::Offline
                } else {
                    role(replica.leads)
                },
                epoch: replica.leader_epoch.0,
                start: replica.start,
                end: replica.end,
                flushed: replica.flushed,
                high_watermark: replica.high_watermark,
            };
            history.push(moment, node, state);
            let partition_epoch = replica.partition_epoch;
            if history
                .isr
                .last()
                .is_none_or(|isr| isr.partition_epoch < partition_epoch)
            {
                let members = replica.isr.iter().map(|id| id.0).collect();
                history.isr.push(Isr {
                    at: moment.at,
                    partition_epoch,
                    members,
                });
            }
        }
    }

    pub(crate) fn stop(&mut self, moment: Moment, node: usize) {
        for history in self.0.values_mut() {
            if let Some(&(_, last)) = history.replicas.get(&node).and_then(|states| states.last()) {
                history.push(
                    moment,
                    node,
                    State {
                        role: Role::Down,
                        ..last
                    },
                );
            }
        }
    }
}

impl History {
    fn push(&mut self, moment: Moment, node: usize, state: State) {
        let states = self.replicas.entry(node).or_default();
        if states.last().is_none_or(|(_, last)| *last != state) {
            states.push((moment, state));
        }
    }
}
