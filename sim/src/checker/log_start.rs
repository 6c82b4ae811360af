//! LogStart: no replica deletes more than retention or a DeleteRecords request allows.

use super::{Checker, Seen, Verdict};
use crate::model::ReferenceModel;

#[derive(Debug)]
pub(super) struct LogStart;

impl Checker for LogStart {
    fn name(&self) -> &'static str {
        "LogStart"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, .. } = seen else {
            return;
        };
        for replica in probe.partitions.iter().filter(|replica| !replica.offline) {
            if let Some(partition_ref) = replica.partition_ref
                && replica.start > model.local_deletable(partition_ref)
                && !model.is_beyond_any()
            {
                verdict.fail_at(
                    model.deletable(partition_ref),
                    "records are deleted only by retention or DeleteRecords",
                    format!(
                        "{} starts at {} on broker {}, but only offsets below {} may be deleted",
                        replica.partition,
                        replica.start,
                        node + 1,
                        model.local_deletable(partition_ref)
                    ),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::event::{Event, StartReason};

    use super::*;
    use crate::{
        checker::{
            bench::{Bench, partition, sound},
            lost_write::LostWrite,
        },
        history::Acks,
        node::PartitionProbe,
    };

    #[test]
    fn a_start_that_nothing_allows_fails() {
        let mut bench = Bench::new(LogStart, true);
        bench.probe(sound());
        assert!(bench.is_ok());
        bench.probe(PartitionProbe {
            start: 1,
            ..sound()
        });
        assert!(bench.rejects("starts at 1"));
    }

    #[test]
    fn a_claim_of_retention_excuses_no_loss() {
        let mut bench = Bench::new(LostWrite, true);
        bench.write(1, Acks::All, 1);
        bench.ack(1, 0);
        bench.event(Event::LogStartMoved {
            partition: partition(),
            start: 1,
            reason: StartReason::RetentionTime,
        });
        bench.drain(&[]);
        assert!(!bench.is_ok());
    }
}
