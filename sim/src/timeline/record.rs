//! Follows the record that a finding names, from its Produce request to each replica that stored or lost it.

use std::collections::BTreeMap;

use super::{
    entry::{Entry, Kind},
    focus::Focus,
    names::Names,
    replicas::{History, Role},
};
use crate::{
    history::{Note, Outcome},
    time::SimTime,
    trace::{Item, Line, What},
};

/// Completes the focus: finds the write from its offset, or the partition and offset from the write.
pub(super) fn identify(focus: &mut Focus, lines: &[&Line]) {
    let named = focus.write;
    let mut writes = BTreeMap::new();
    for line in lines {
        let Item::What(What::Note(_, note)) = &line.item else {
            continue;
        };
        match **note {
            Note::Invoked {
                write,
                partition_ref,
                values,
                ..
            } => {
                if named == Some(write.0) {
                    focus.partition_ref = Some(partition_ref.0);
                }
                if focus.partition_ref == Some(partition_ref.0) {
                    writes.insert(write, i64::from(values.count));
                }
            }
            Note::Responded {
                write,
                outcome: Outcome::Ok(acked),
            } => {
                let offsets = acked.base..acked.base + writes.get(&write).unwrap_or(&0);
                if named == Some(write.0) {
                    focus.offset.get_or_insert(acked.base);
                } else if named.is_none()
                    && focus.offset.is_some_and(|offset| offsets.contains(&offset))
                {
                    focus.write = Some(write.0);
                }
            }
            _ => {}
        }
    }
    if focus.partition_ref.is_none() {
        focus.offset = None;
    }
}

/// Marks the write's request and last response, and the first fetch that returned its offset.
pub(super) fn mark_clients(focus: &Focus, names: &Names, lines: &[&Line], entries: &mut [Entry]) {
    let (mut request, mut response, mut fetch) = (None, None, None);
    for (line, entry) in lines.iter().zip(entries) {
        match &line.item {
            Item::What(What::Note(_, note)) => match **note {
                Note::Invoked { write, .. } if focus.write == Some(write.0) => {
                    request = Some(entry)
                }
                Note::Responded { write, .. } if focus.write == Some(write.0) => {
                    response = Some(entry)
                }
                _ => {}
            },
            Item::What(What::Read(_, partition_ref, from, count, _))
                if focus.partition_ref == Some(*partition_ref) =>
            {
                let index = focus
                    .offset
                    .and_then(|offset| usize::try_from(offset - from).ok());
                if index.is_some_and(|index| index < *count) {
                    fetch.get_or_insert(entry);
                }
            }
            _ => {}
        }
    }
    for entry in [request, response, fetch].into_iter().flatten() {
        entry.kind = Kind::Record;
        entry.partition = focus.partition(names);
        entry.causal = true;
    }
}

/// Returns when each replica appended, fsynced, committed and lost an offset, and the time of the last loss.
pub(super) fn on_replicas(
    history: &History,
    offset: i64,
    names: &Names,
) -> (Vec<Entry>, Option<SimTime>) {
    let (mut entries, mut last_loss) = (Vec::new(), None);
    for (node, states) in &history.replicas {
        let (mut reached, mut high_watermark) = ([false; 3], 0);
        for (moment, state) in states
            .iter()
            .filter(|(_, state)| state.role != Role::Offline)
        {
            let mut push = |text: String| {
                let entry = Entry::new(Kind::Record, text).by_broker(*node, names);
                entries.push(Entry {
                    at: moment.at,
                    step: moment.step,
                    causal: true,
                    ..entry
                });
            };
            if !(state.start..state.end).contains(&offset) {
                if std::mem::take(&mut reached)[0] {
                    push(format!(
                        "LOST offset {offset}: the log now holds {}..{}; its high watermark was {high_watermark}",
                        state.start, state.end
                    ));
                    last_loss = last_loss.max(Some(moment.at));
                }
                continue;
            }
            high_watermark = state.high_watermark;
            let stages = [
                ("appended", true),
                ("fsynced", state.flushed > offset),
                (
                    "committed",
                    state.role == Role::Leader && state.high_watermark > offset,
                ),
            ];
            for ((verb, holds), reached) in stages.into_iter().zip(&mut reached) {
                if holds && !std::mem::replace(reached, true) {
                    push(format!("{verb} offset {offset}"));
                }
            }
        }
    }
    (entries, last_loss)
}
