//! Checks that a share group archives a record only after its dead letter is committed.

use std::collections::BTreeMap;

use super::history::History;
use crate::{
    batch::ValueId, checker::application::Violation, history::PartitionRef, share::DeadLetter,
};

#[derive(Debug, Default)]
pub(super) struct DeadLetters {
    /// The committed end of the dead-letter topic when each start offset was first seen.
    ends: BTreeMap<(PartitionRef, i64), i64>,
    /// By source, oldest first.
    letters: BTreeMap<(PartitionRef, i64), Vec<DeadLetter>>,
}

impl DeadLetters {
    pub(super) fn see_start(
        &mut self,
        partition_ref: PartitionRef,
        start: i64,
        committed_end: i64,
    ) {
        self.ends
            .entry((partition_ref, start))
            .or_insert(committed_end);
    }

    pub(super) fn see_topic(&mut self, letters: Vec<DeadLetter>) {
        self.letters.clear();
        for letter in letters {
            self.letters.entry(letter.source).or_default().push(letter);
        }
    }

    /// Checks a record of the log, once the group has no lag.
    pub(super) fn check(
        &self,
        (partition_ref, offset): (PartitionRef, i64),
        value: Option<ValueId>,
        history: &History,
        limit: i16,
    ) -> Result<(), Violation> {
        const ORDER: &str = "a record is archived only after its dead letter is committed";
        let fail = |guarantee, seen| {
            Err(Violation {
                checker: "ShareDeadLetter",
                offset: Some(offset),
                guarantee,
                seen,
            })
        };
        let Some(letters) = self.letters.get(&(partition_ref, offset)) else {
            if history.may_be_accepted(offset) {
                return Ok(());
            }
            return fail(
                ORDER,
                format!("offset {offset} was not accepted, and has no dead letter"),
            );
        };
        let mut later_starts = self
            .ends
            .range((partition_ref, offset + 1)..=(partition_ref, i64::MAX));
        if let Some(((_, start), end)) = later_starts.find(|(_, end)| **end <= letters[0].position)
        {
            return fail(
                ORDER,
                format!(
                    "the start offset was {start} while {end} letters were committed: {:?}",
                    letters[0]
                ),
            );
        }
        for letter in letters {
            if letter.deliveries < limit && !history.may_be_rejected(offset) {
                return fail(
                    "only a record that is rejected or at its delivery limit gets a dead letter",
                    format!("{letter:?}"),
                );
            }
            if letter.value != value {
                return fail(
                    "a dead letter has the value of its record",
                    format!("{letter:?} should have {value:?}"),
                );
            }
        }
        Ok(())
    }
}
