//! duplicate: without idempotence a value occurs at most as often as it was sent.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::model::ReferenceModel;

#[derive(Debug)]
pub(super) struct Duplicate;

impl Checker for Duplicate {
    fn name(&self) -> &'static str {
        "duplicate"
    }

    fn see(&mut self, _model: &ReferenceModel, _seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {}

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        let mut replicas = BTreeMap::new();
        for partition_ref in model.partition_table().all() {
            for record in model.drained(partition_ref).values() {
                if let Some(value) = record.value {
                    replicas
                        .entry(value)
                        .or_insert_with(Vec::new)
                        .push((partition_ref, record.offset));
                }
            }
        }
        for (value, found) in replicas {
            let Some((id, write)) = model.writer_of(value) else {
                verdict.fail(
                    "only what was written is read",
                    format!("{value} at {found:?}, which no producer wrote"),
                );
                continue;
            };
            if found
                .iter()
                .any(|(partition_ref, _)| *partition_ref != write.partition_ref)
            {
                verdict.fail(
                    format!(
                        "{value} was written to {}",
                        model.partition_table().partition(write.partition_ref)
                    ),
                    format!("it is found at {found:?}"),
                );
            }
            let sent = write.transmissions as usize;
            if found.len() > sent {
                verdict.fail(
                    format!(
                        "write {} was sent {sent} times and is stored at most as often",
                        id.0
                    ),
                    format!("{value} is found {} times: {found:?}", found.len()),
                );
            } else if found.len() > 1 {
                verdict.allow("duplicate by a producer's retry");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        checker::bench::Bench,
        history::{Acks, Note, WriteId},
    };

    #[test]
    fn more_occurrences_than_transmissions_are_rejected() {
        let mut bench = Bench::new(Duplicate, true);
        bench.write(1, Acks::All, 1);
        bench.drain(&[1, 1]);
        assert!(bench.rejects("found 2 times"));
    }

    #[test]
    fn duplicate_from_a_retry_is_allowed() {
        let mut bench = Bench::new(Duplicate, true);
        bench.write(1, Acks::All, 1);
        bench.note(Note::Transmitted { write: WriteId(1) });
        bench.drain(&[1, 1]);
        assert!(bench.is_ok());
        assert_eq!(bench.allowed(), 1);
    }

    #[test]
    fn value_that_nobody_wrote_is_rejected() {
        let mut bench = Bench::new(Duplicate, true);
        bench.drain(&[77]);
        assert!(bench.rejects("no producer wrote"));
    }
}
