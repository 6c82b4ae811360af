//! G1a, TxnAtomic, ExactlyOnce, ReadCommitted and LsoSound, from the clients' observations alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use crate::{
    batch::ValueId,
    checker::application::Violation,
    history::PartitionRef,
    transaction::{FinalState, Read, TransactionId, TransactionObservation},
};

/// A transaction whose commit was requested, and which is not known to have aborted.
#[derive(Debug)]
struct Commit {
    index: usize,
    input: Range<i64>,
    writes: Vec<(PartitionRef, ValueId)>,
    is_acknowledged: bool,
}

#[derive(Debug, Default)]
pub(super) struct History {
    commits: BTreeMap<TransactionId, Commit>,
    reads: Vec<Read>,
    /// Last stable offsets with their high watermarks.
    bounds: BTreeSet<(PartitionRef, i64, i64)>,
    /// Loops and the offsets that they got from a deposed coordinator, which serves reads in Kafka too.
    pub(super) stale_offsets: BTreeSet<(usize, i64)>,
    /// Transactions that began at 0 after their loop's offset may have expired.
    pub(super) restarts: BTreeSet<TransactionId>,
    /// The loops whose offsets may have expired by the final read.
    pub(super) expired: BTreeSet<usize>,
    pub(super) waiting: String,
    pub(super) is_final: bool,
}

impl History {
    pub(super) fn observe(
        &mut self,
        observation: &TransactionObservation,
    ) -> Result<(), Violation> {
        match observation.clone() {
            TransactionObservation::Step(_) | TransactionObservation::Resumed { .. } => {}
            TransactionObservation::Committing {
                id,
                index,
                input,
                writes,
                ..
            } => {
                self.commits.insert(
                    id,
                    Commit {
                        index,
                        input,
                        writes,
                        is_acknowledged: false,
                    },
                );
            }
            TransactionObservation::Ended { id, is_committed } => match self.commits.get_mut(&id) {
                Some(commit) if is_committed => commit.is_acknowledged = true,
                _ => {
                    self.commits.remove(&id);
                }
            },
            TransactionObservation::Read(read) => {
                self.check_visible(read.partition_ref, &read.records)?;
                self.reads.push(read);
            }
            TransactionObservation::Bounds {
                partition_ref,
                last_stable,
                high_watermark,
            } => {
                self.bounds
                    .insert((partition_ref, last_stable, high_watermark));
            }
            TransactionObservation::Wrong { guarantee, seen } => {
                return Err(Violation {
                    checker: "ReadCommitted",
                    offset: None,
                    guarantee,
                    seen,
                });
            }
            TransactionObservation::Waiting(why) => self.waiting = why,
            TransactionObservation::Final(state) => {
                self.is_final = true;
                for (partition_ref, records) in &state.records {
                    self.check_visible(*partition_ref, records)?;
                }
                let committed = self.check_atomic(&state)?;
                self.check_reads(&state)?;
                self.check_bounds(&state)?;
                self.check_exactly_once(&state, &committed)?;
            }
        }
        Ok(())
    }

    fn check_visible(
        &self,
        partition_ref: PartitionRef,
        records: &BTreeMap<i64, ValueId>,
    ) -> Result<(), Violation> {
        for (offset, value) in records {
            let commit = self.commits.get(&TransactionId::of(*value));
            if !commit.is_some_and(|commit| commit.writes.contains(&(partition_ref, *value))) {
                return Err(Violation {
                    checker: "G1a",
                    offset: Some(*offset),
                    guarantee: "read_committed returns no record of an aborted or open transaction",
                    seen: format!(
                        "partition_ref {} returned {value} at offset {offset}",
                        partition_ref.0
                    ),
                });
            }
        }
        Ok(())
    }

    /// Returns the committed transactions, by the offset of their write to the input.
    fn check_atomic(&self, state: &FinalState) -> Result<BTreeMap<i64, &Commit>, Violation> {
        let mut offsets: BTreeMap<ValueId, Vec<i64>> = BTreeMap::new();
        for (offset, value) in state.records.values().flatten() {
            offsets.entry(*value).or_default().push(*offset);
        }
        let mut committed = BTreeMap::new();
        for commit in self.commits.values() {
            let found: Vec<Vec<i64>> = commit
                .writes
                .iter()
                .map(|(_, value)| offsets.remove(value).unwrap_or_default())
                .collect();
            if found.iter().all(|offsets| offsets.len() == 1) {
                committed.insert(found[0][0], commit);
            } else if commit.is_acknowledged || !found.iter().all(Vec::is_empty) {
                return Err(Violation {
                    checker: "TxnAtomic",
                    offset: None,
                    guarantee: "each record of a transaction is visible once; without an acknowledged commit, possibly none is",
                    seen: format!("{commit:?} is visible at offsets {found:?}"),
                });
            }
        }
        Ok(committed)
    }

    fn check_reads(&self, state: &FinalState) -> Result<(), Violation> {
        for Read {
            partition_ref,
            range,
            records,
        } in &self.reads
        {
            let expected =
                state.records[partition_ref].range(range.start..range.end.max(range.start));
            if !expected.clone().eq(records) {
                return Err(Violation {
                    checker: "ReadCommitted",
                    offset: None,
                    guarantee: "every read_committed read of a range returns the same records",
                    seen: format!(
                        "partition_ref {} had {records:?} in {range:?}, and finally {expected:?}",
                        partition_ref.0
                    ),
                });
            }
        }
        Ok(())
    }

    fn check_exactly_once(
        &self,
        state: &FinalState,
        committed: &BTreeMap<i64, &Commit>,
    ) -> Result<(), Violation> {
        let violation = |seen| Violation {
            checker: "ExactlyOnce",
            offset: None,
            guarantee: "a loop's committed transactions process each input record once, up to its committed offset",
            seen,
        };
        let mut ends = vec![0; state.offsets.len()];
        for commit in committed.values() {
            let end = std::mem::replace(&mut ends[commit.index], commit.input.end);
            let start = commit.input.start;
            let has_restarted = self
                .restarts
                .contains(&TransactionId::of(commit.writes[0].1));
            if start != end
                && !has_restarted
                && !self.stale_offsets.contains(&(commit.index, start))
            {
                return Err(violation(format!(
                    "{commit:?} follows a transaction whose input ends at {end}"
                )));
            }
        }
        let is_right = |(index, offset): (usize, &i64)| {
            *offset == ends[index] || *offset == 0 && self.expired.contains(&index)
        };
        if !state.offsets.iter().enumerate().all(is_right) {
            return Err(violation(format!(
                "the loops processed up to {ends:?}, and committed {:?}",
                state.offsets
            )));
        }
        Ok(())
    }

    fn check_bounds(&self, state: &FinalState) -> Result<(), Violation> {
        for &(partition_ref, last_stable, high_watermark) in &self.bounds {
            let open = state
                .spans
                .iter()
                .filter(|(of, span)| *of == partition_ref && span.end >= high_watermark);
            let limit = open
                .map(|(_, span)| span.start)
                .fold(high_watermark, i64::min);
            if last_stable > limit {
                return Err(Violation {
                    checker: "LsoSound",
                    offset: Some(limit),
                    guarantee: "the last stable offset passes a transaction only once its marker is below the high watermark",
                    seen: format!(
                        "partition_ref {} reported {last_stable} with high watermark {high_watermark}; the limit was offset {limit}",
                        partition_ref.0
                    ),
                });
            }
        }
        Ok(())
    }
}
