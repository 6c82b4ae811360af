//! NoPanic: no failed assertion, overflow or endless loop in a broker, and every response conforms to the protocol.

use super::{Checker, NodeChange, Seen, Verdict};
use crate::{history::Note, model::ReferenceModel};

#[derive(Debug)]
pub(crate) struct NoPanic;

impl Checker for NoPanic {
    fn name(&self) -> &'static str {
        "NoPanic"
    }

    fn see(&mut self, _model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Node {
                node,
                change: NodeChange::Panicked(message),
                ..
            } => verdict.named(name_of(message)).fail(
                "no input makes a broker panic or spin",
                format!("node {node}: {message:?}"),
            ),
            Seen::Note {
                client,
                note: Note::Garbled { what },
                ..
            } => verdict.fail(
                "every answer is one that the protocol allows",
                format!("client {client}: {what}"),
            ),
            _ => {}
        }
    }
}

/// The core's assertions of these invariants name them in their message.
fn name_of(message: &str) -> &'static str {
    let names = ["HWSound", "MinIsrCommit", "EpochCache", "ProducerSnapshots"];
    names
        .into_iter()
        .find(|name| message.contains(&format!("{name}: ")))
        .unwrap_or("NoPanic")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::bench::Bench;

    #[test]
    fn panic_and_malformed_response_are_rejected() {
        let mut bench = Bench::new(NoPanic, true);
        bench.node(NodeChange::Started);
        bench.node(NodeChange::Crashed);
        assert!(bench.is_ok(), "a kill is not a panic");
        bench.node(NodeChange::Panicked("index out of bounds"));
        assert!(bench.rejects("index out of bounds"));

        let mut bench = Bench::new(NoPanic, true);
        bench.note(Note::Garbled {
            what: "two bytes too many".to_owned(),
        });
        assert!(bench.rejects("two bytes too many"));
    }
}
