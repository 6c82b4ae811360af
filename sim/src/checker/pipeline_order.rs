//! PipelineOrder: a leader appends the pipelined requests of one producer in the order sent.
//!
//! Responses arrive in request order, so their offsets must ascend. Retries are left out: a duplicate returns an older offset.

use std::collections::BTreeMap;

use super::{Checker, Seen, Verdict};
use crate::{
    ghost::Ghost,
    history::{Note, Outcome, Place, WriteId},
};

#[derive(Debug, Default)]
pub(super) struct PipelineOrder {
    /// The last acknowledged write and its offset, by client.
    last: BTreeMap<(usize, Place), (WriteId, i64)>,
}

impl Checker for PipelineOrder {
    fn name(&self) -> &'static str {
        "PipelineOrder"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Note {
            client,
            note:
                Note::Answered {
                    write: id,
                    outcome: Outcome::Ok(acked),
                },
            ..
        } = *seen
        else {
            return;
        };
        let Some(write) = ghost.write(*id).filter(|write| write.transmissions == 1) else {
            return;
        };
        if let Some((before, offset)) = self.last.insert((client, write.place), (*id, acked.base))
            && offset >= acked.base
            && let Some(earlier) = ghost.write(before)
            && before < *id
            && earlier.acked_in == write.acked_in
            && ghost.excuse_of(earlier, offset).is_none()
        {
            verdict.fail(
                "pipelined produce requests are appended in the order sent",
                format!(
                    "{}: write {} got offset {offset}, and the later write {} got {}",
                    ghost.places().partition(write.place),
                    before.0,
                    id.0,
                    acked.base
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checker::bench::Bench, history::Acks};

    #[test]
    fn concurrent_writes_of_one_client_keep_their_order() {
        for (first, second) in [(0, 1), (1, 0)] {
            let mut bench = Bench::new(PipelineOrder::default(), true);
            bench.write(1, Acks::All, 1);
            bench.write(2, Acks::All, 1);
            bench.ack(1, first);
            bench.ack(2, second);
            assert_eq!(bench.is_ok(), first < second);
        }
    }
}
