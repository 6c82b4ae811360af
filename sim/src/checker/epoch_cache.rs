//! EpochCache: strictly increasing in both columns, and equal to the table that the batches on disk give, with the epoch in which the
//! broker leads, however empty that is.

use std::collections::BTreeMap;

use seedlog_core::{
    event::Event,
    ids::{Epoch, Offset},
};

use super::{Checker, Seen, Verdict};
use crate::{
    disk::{BatchMark, Disk},
    ghost::{self, Ghost},
    history::Place,
    node::PartitionProbe,
};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct EpochCache {
    /// The table of each copy that was looked at last, and the epoch in which it led then.
    looked: BTreeMap<(usize, Place), Looked>,
}

type Looked = (Option<Epoch>, Vec<(Epoch, Offset)>);

impl Checker for EpochCache {
    fn name(&self) -> &'static str {
        "EpochCache"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Event {
                node,
                event: Event::LogOpened { partition, .. },
            } => {
                if let Some(place) = ghost.places().place(partition) {
                    self.looked.remove(&(*node, place));
                }
            }
            Seen::Probe { node, probe, disk } if !ghost.is_beyond(*node) => {
                for partition in probe
                    .partitions
                    .iter()
                    .filter(|partition| !partition.offline)
                {
                    let Some(place) = ghost.places().place(&partition.partition) else {
                        continue;
                    };
                    let leads_in = partition.leads.then_some(partition.leader_epoch);
                    let is_known = |(led_in, table): &Looked| {
                        *led_in == leads_in && *table == partition.epochs
                    };
                    let looked = self.looked.get(&(*node, place));
                    if !looked.is_some_and(is_known) && !ghost.is_corrupt_on(*node, place) {
                        let now = (leads_in, partition.epochs.clone());
                        self.looked.insert((*node, place), now);
                        compare(ghost, place, partition, disk, verdict);
                    }
                }
            }
            _ => {}
        }
    }
}

fn compare(
    ghost: &Ghost,
    place: Place,
    probe: &PartitionProbe,
    disk: &Disk,
    verdict: &mut Verdict<'_>,
) {
    let rising = probe
        .epochs
        .windows(2)
        .all(|pair| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1);
    if !rising {
        verdict.fail(
            "the epoch table rises strictly in both columns",
            format!("{}: {:?}", probe.partition, probe.epochs),
        );
        return;
    }
    let latest = probe.epochs.last().map(|(epoch, _)| *epoch);
    if probe.leads && latest != Some(probe.leader_epoch) {
        verdict.fail(
            "a leader notes its epoch when it begins, and not with the first record",
            format!(
                "{}: leads in epoch {}, the table is {:?}",
                probe.partition, probe.leader_epoch.0, probe.epochs
            ),
        );
        return;
    }
    let mut batches = ghost::view(ghost.places(), disk)
        .remove(&place)
        .unwrap_or_default();
    // The segments of a log that was emptied stay on disk for a moment.
    batches.retain(|mark| probe.start < probe.end || mark.last < probe.end);
    // Writes to two segments complete in either order, so the later one may be on disk first.
    let is_in_flight =
        |pair: &[BatchMark]| pair[0].last + 1 < pair[1].base && probe.written < pair[1].base;
    if let Some(at) = batches.windows(2).position(is_in_flight) {
        batches.truncate(at + 1);
    }
    let on_disk = batches.last().map_or(0, |mark| mark.last + 1);
    let mut expected: Vec<(Epoch, Offset)> = Vec::new();
    for mark in batches.iter().filter(|mark| mark.last >= probe.start) {
        let epoch = Epoch(mark.leader_epoch);
        if expected.last().is_none_or(|(last, _)| *last < epoch) {
            expected.push((epoch, mark.base.max(probe.start)));
        }
    }
    // Entries at or past the end of what is on disk belong to records under way, or to the present leadership.
    let told: Vec<(Epoch, Offset)> = probe
        .epochs
        .iter()
        .map(|(epoch, offset)| (*epoch, (*offset).max(probe.start)))
        .filter(|(_, offset)| *offset < on_disk)
        .collect();
    if told != expected {
        verdict.fail(
            "the epoch table is the one that the batches give",
            format!(
                "{}: table {:?}, by the batches {expected:?}, log start {}",
                probe.partition, probe.epochs, probe.start
            ),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::bench::{Bench, log_of_epochs, sound};

    fn look(epochs: &[(i32, i64)], batches: &[(i64, i64, i32)]) -> bool {
        look_at(epochs, batches, epochs.last().expect("an epoch").0)
    }

    fn look_at(epochs: &[(i32, i64)], batches: &[(i64, i64, i32)], leads_in: i32) -> bool {
        let mut bench = Bench::new(EpochCache::default(), true);
        log_of_epochs(&mut bench.disk, batches);
        bench.probe(PartitionProbe {
            epochs: epochs
                .iter()
                .map(|(epoch, offset)| (Epoch(*epoch), *offset))
                .collect(),
            leader_epoch: Epoch(leads_in),
            ..sound()
        });
        bench.is_ok()
    }

    #[test]
    fn leader_without_an_entry_of_its_epoch_is_rejected() {
        let batches = [(0, 10, 0)];
        assert!(look_at(&[(0, 0), (3, 10)], &batches, 3));
        assert!(!look_at(&[(0, 0)], &batches, 3));
    }

    #[test]
    fn table_of_the_batches_is_accepted() {
        let batches = [(0, 4, 0), (4, 7, 0), (7, 10, 2)];
        assert!(look(&[(0, 0), (2, 7)], &batches));
        assert!(
            look(&[(0, 0), (2, 7), (5, 10)], &batches),
            "the present leadership"
        );
    }

    #[test]
    fn epoch_may_start_in_a_write_that_a_later_one_has_overtaken() {
        for written in [4, 10] {
            let mut bench = Bench::new(EpochCache::default(), true);
            log_of_epochs(&mut bench.disk, &[(0, 4, 0), (7, 10, 2)]);
            bench.probe(PartitionProbe {
                epochs: vec![(Epoch(0), 0), (Epoch(2), 4)],
                leader_epoch: Epoch(2),
                written,
                ..sound()
            });
            assert_eq!(bench.is_ok(), written == 4);
        }
    }

    #[test]
    fn missing_invented_or_falling_entries_are_rejected() {
        let batches = [(0, 4, 0), (4, 7, 0), (7, 10, 2)];
        assert!(!look(&[(0, 0)], &batches));
        assert!(!look(&[(0, 0), (1, 4), (2, 7)], &batches));
        assert!(!look(&[(0, 0), (2, 8)], &batches));
        assert!(!look(&[(2, 7), (0, 9)], &batches));
        assert!(!look(&[(0, 0), (2, 7), (3, 7)], &batches));
    }
}
