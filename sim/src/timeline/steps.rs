//! The timeline of an application's failure: what applications and brokers did around each fault, and at the end.

use super::{Timeline, entry::Kind};

/// How many events are shown on each side of a fault.
const CONTEXT: usize = 5;
const LINES_MAX: usize = 60;

impl Timeline {
    /// Marks those events as the causes, and renders the last of them.
    pub(crate) fn focus_on_steps(&mut self, hidden_topic: &str) -> Vec<String> {
        self.entries
            .iter_mut()
            .for_each(|entry| entry.causal = false);
        let start = self
            .entries
            .iter()
            .rposition(|entry| entry.kind == Kind::Phase)
            .unwrap_or(0);
        let mut events: Vec<_> = self.entries[start..]
            .iter_mut()
            .filter(|entry| match (entry.kind, &entry.partition) {
                (Kind::Fault | Kind::Process, _) => true,
                (Kind::Isr, Some(name)) => {
                    !name.starts_with("__") && !name.starts_with(hidden_topic)
                }
                _ => false,
            })
            .collect();
        let mut lines: Vec<String> = Vec::new();
        for index in 0..events.len() {
            let near = events.get(index.saturating_sub(CONTEXT)..=index + CONTEXT);
            if near.is_none_or(|near| near.iter().any(|entry| entry.kind == Kind::Fault)) {
                events[index].causal = true;
                lines.push(events[index].to_string());
            } else if index == 0 || events[index - 1].causal {
                lines.push("   ...".to_owned());
            }
        }
        lines.split_off(lines.len().saturating_sub(LINES_MAX))
    }
}
