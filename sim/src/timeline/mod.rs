//! Explains a run: the faults and events that bear on its failure, as text or as an HTML page.

mod entry;
mod faults;
mod focus;
mod names;
mod page;
mod record;
mod replicas;
mod steps;

use std::{collections::BTreeSet, fmt};

pub(crate) use self::{entry::Entry, faults::describe_change, names::Names, replicas::Replicas};
use self::{entry::Kind, focus::Focus};
use crate::{checker::Finding, time::SimTime, trace::Trace};

#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    entries: Vec<Entry>,
    focus: Focus,
    replicas: Replicas,
}

impl Timeline {
    /// `offset` is the first one that the finding concerns.
    pub(crate) fn new(trace: &Trace, names: &Names, finding: Option<&Finding>) -> Self {
        let lines: Vec<_> = trace.lines().collect();
        let mut entries: Vec<_> = lines.iter().map(|line| Entry::of(line, names)).collect();
        demote_repeats(&mut entries);
        end_faults(&mut entries);
        let mut focus = finding
            .map(|finding| Focus::of(finding, names))
            .unwrap_or_default();
        let replicas = trace.replicas().clone();
        if let Some(finding) = finding {
            record::identify(&mut focus, &lines);
            let (stored, lost_at) = (replicas.0.get(&focus.partition_ref).zip(focus.offset))
                .map(|(history, offset)| record::on_replicas(history, offset, names))
                .unwrap_or_default();
            // The final read finds a loss long after its cause.
            let pivot = lost_at
                .filter(|_| focus.nodes.is_empty())
                .unwrap_or(finding.at);
            focus.mark_faults(&lines, &mut entries, pivot);
            focus.mark_events(&mut entries, names, pivot);
            record::mark_clients(&focus, names, &lines, &mut entries);
            entries.extend(stored.into_iter().map(|entry| Entry {
                partition: focus.partition(names),
                ..entry
            }));
            entries.sort_by_key(|entry| entry.step);
        } else {
            for entry in &mut entries {
                entry.causal = matches!(entry.kind, Kind::Fault | Kind::Phase);
            }
        }
        Self {
            entries,
            focus,
            replicas,
        }
    }

    pub(crate) fn write_faults(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults = self
            .entries
            .iter()
            .filter(|entry| entry.kind == Kind::Fault);
        let mut relevant = faults.clone().filter(|entry| entry.causal);
        match (relevant.clone().count(), faults.count()) {
            (_, 0) => writeln!(f, "faults: none")?,
            (shown, all) if shown == all => writeln!(f, "faults:")?,
            (shown, all) => writeln!(f, "faults (the {shown} most relevant of {all}):")?,
        }
        relevant.try_for_each(|entry| writeln!(f, "{entry}"))
    }

    pub(crate) fn write_causes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut causes = self.entries.iter().filter(|entry| entry.causal);
        let (shown, all) = (causes.clone().count(), self.entries.len());
        writeln!(f, "events ({shown} of {all}; ! fault, * affected record):")?;
        causes.try_for_each(|entry| writeln!(f, "{entry}"))
    }
}

/// Every broker reports each partition change, and again when it replays the metadata log.
fn demote_repeats(entries: &mut [Entry]) {
    let mut seen = BTreeSet::new();
    for entry in entries
        .iter_mut()
        .filter(|entry| entry.kind == Kind::Isr && entry.text.contains("epoch"))
    {
        if !seen.insert((entry.partition.clone(), entry.text.clone())) {
            entry.kind = Kind::Detail;
        }
    }
}

/// A fault ends with its phase, unless it is permanent.
fn end_faults(entries: &mut [Entry]) {
    let mut phase_end = SimTime::NEVER;
    for entry in entries.iter_mut().rev() {
        if entry.kind == Kind::Phase {
            phase_end = entry.at;
        } else if entry.until != Some(SimTime::NEVER) {
            entry.until = entry.until.min(Some(phase_end));
        }
    }
}
