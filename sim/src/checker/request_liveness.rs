//! ProduceAnswered: a healed cluster responds to every request within its timeout, and a retrying producer succeeds.

use std::collections::BTreeSet;

use super::{Checker, NodeChange, Phase, Seen, Verdict};
use crate::{history::Note, model::ReferenceModel, time::SimTime};

#[derive(Debug, Default)]
pub(super) struct RequestLiveness {
    ready: BTreeSet<usize>,
    /// Since when all nodes that can serve have been ready.
    ready_since: Option<SimTime>,
}

impl Checker for RequestLiveness {
    fn name(&self) -> &'static str {
        "ProduceAnswered"
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Node { node, change, .. } => {
                match change {
                    NodeChange::Ready => {
                        self.ready.insert(*node);
                    }
                    // The other nodes need time to fail over.
                    NodeChange::LeftBehind => {}
                    _ => {
                        self.ready.remove(node);
                    }
                }
                let serves = |node| self.ready.contains(&node) || model.is_left_behind(node);
                let all = (0..model.nodes()).filter(|node| !model.is_double(*node));
                self.ready_since = all.into_iter().all(serves).then(|| verdict.at());
            }
            Seen::Note {
                client,
                note:
                    Note::Overdue {
                        what,
                        node,
                        connected,
                        requested,
                    },
                ..
            } => {
                let (phase, since) = model.phase();
                let calm = phase == Phase::Settle || phase == Phase::Drain;
                let since = self.ready_since.unwrap_or(SimTime::NEVER).max(since);
                // A connection that went half-open before the heal stays so, and its unaware end keeps sending.
                let is_sound = SimTime::from_nanos(*connected) > since;
                let requested = SimTime::from_nanos(*requested);
                let is_there = !model.is_left_behind(*node);
                if calm && is_there && is_sound && requested > since.plus_millis(GRACE_MS) {
                    verdict.fail(
                        "a healed cluster answers every request within its limit",
                        format!("client {client}: {what}"),
                    );
                }
            }
            _ => {}
        }
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        let is_excused = |partition_ref| {
            model.is_offline(partition_ref)
                || model.is_beyond_any()
                || !model.can_go_on(partition_ref)
        };
        for (id, write) in model.writes() {
            if !write.settled && !is_excused(write.partition_ref) {
                verdict.fail(
                    "a retrying producer gets a definite answer once the faults are over",
                    format!(
                        "write {} to {} invoked at {}, sent {} times: {:?}",
                        id.0,
                        model.partition_table().partition(write.partition_ref),
                        write.invoked,
                        write.transmissions,
                        write.outcome
                    ),
                );
                return;
            }
        }
        for partition_ref in model.partition_table().of_clients() {
            let drained = model.drained_bounds(partition_ref).is_some();
            if !drained && !is_excused(partition_ref) {
                verdict.fail(
                    "a healed cluster lets every partition be read to its high watermark",
                    format!(
                        "{} could not be drained; last error {:?}",
                        model.partition_table().partition(partition_ref),
                        model.unreadable(partition_ref)
                    ),
                );
            }
        }
    }
}

/// How long after the heal brokers may still wait on half-open connections (`replica.socket.timeout.ms`).
const GRACE_MS: u64 = 5_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::Bench,
        history::{Acks, WriteId},
    };

    #[test]
    fn write_without_an_end_is_rejected() {
        let mut bench = Bench::new(RequestLiveness::default(), true);
        bench.write(1, Acks::All, 1);
        bench.drain(&[]);
        assert!(bench.rejects("write 1"));
    }

    #[test]
    fn settled_write_is_accepted() {
        let mut bench = Bench::new(RequestLiveness::default(), true);
        bench.write(1, Acks::All, 1);
        bench.ack(1, 0);
        bench.note(Note::Settled {
            write: WriteId(1),
            acknowledged: true,
        });
        bench.drain(&[1]);
        assert!(bench.is_ok());
    }

    #[test]
    fn request_timeout_counts_only_in_a_healed_cluster() {
        let overdue = |connected_ms, requested_ms| Note::Overdue {
            what: "no answer".to_owned(),
            node: 0,
            connected: SimTime::from_millis(connected_ms).as_nanos(),
            requested: SimTime::from_millis(requested_ms).as_nanos(),
        };
        let mut bench = Bench::new(RequestLiveness::default(), true);
        bench.phase(Phase::Safety);
        bench.pass_millis(1_000);
        bench.note(overdue(1, 2));
        bench.node(NodeChange::Ready);
        bench.phase(Phase::Settle);
        bench.pass_millis(60_000);
        bench.note(overdue(1, 999));
        assert!(
            bench.is_ok(),
            "it was sent before the heal, with a long limit"
        );
        bench.note(overdue(1, 20_000));
        assert!(bench.is_ok(), "its connection was made before the heal");
        bench.note(overdue(1_500, 2_000));
        assert!(bench.is_ok(), "brokers may wait for each other yet");
        bench.note(overdue(1_500, 7_000));
        assert!(bench.rejects("no answer"));
    }
}
