//! The brokers, partition and offset that a finding names, and the entries that bear on them.
//!
//! The checker supplies the offset. The rest is read from its text, which is a heuristic.
//! That only selects what to show; shrinking proves which faults are needed.

use std::collections::BTreeSet;

use super::{
    entry::{Entry, Kind},
    names::{METADATA, Names},
};
use crate::{
    checker::Finding,
    group::OFFSETS_TOPIC,
    plan::Fault,
    time::SimTime,
    trace::{Item, Line},
};

const FAULTS_SHOWN: usize = 8;
const EVENTS_SHOWN: usize = 24;

#[derive(Clone, Debug, Default)]
pub(super) struct Focus {
    pub(super) nodes: BTreeSet<usize>,
    pub(super) partition_ref: Option<usize>,
    pub(super) offset: Option<i64>,
    pub(super) write: Option<u64>,
    pub(super) is_group: bool,
    is_transaction: bool,
    is_metadata: bool,
}

impl Focus {
    pub(super) fn of(finding: &Finding, names: &Names) -> Self {
        let text = names.translate(&format!("{}; {}", finding.seen, finding.guarantee));
        let is_named = |node: &usize| {
            numbers_after::<i32>(&text, "broker ").any(|id| id == names.brokers[*node].0)
        };
        let partition_ref = named_partition(&text, names);
        let is_group = text.starts_with("group ");
        let write = numbers_after(&text, "write ").next();
        Self {
            nodes: (0..names.brokers.len()).filter(is_named).collect(),
            partition_ref,
            offset: finding.offset,
            write,
            is_group,
            is_transaction: text.contains("transaction") || text.contains("read_committed"),
            is_metadata: partition_ref.is_none()
                && ["metadata", "quorum", "epoch", "snapshot"]
                    .iter()
                    .any(|word| text.contains(word)),
        }
    }

    pub(super) fn partition(&self, names: &Names) -> Option<String> {
        let named = self
            .partition_ref
            .map(|partition_ref| names.partition(partition_ref));
        named.or_else(|| self.is_metadata.then(|| METADATA.to_owned()))
    }

    fn includes_node(&self, entry: &Entry) -> bool {
        self.nodes.is_empty() || entry.nodes.iter().any(|node| self.nodes.contains(node))
    }

    /// Marks the faults closest to `pivot`, favouring those that hit a named broker or can destroy data.
    pub(super) fn mark_faults(&self, lines: &[&Line], entries: &mut [Entry], pivot: SimTime) {
        let mut ranked = Vec::new();
        for (line, entry) in lines.iter().zip(entries) {
            let (Item::Fault(injected), Kind::Fault) = (&line.item, entry.kind) else {
                continue;
            };
            let severity = match injected.fault {
                Fault::PowerLoss { .. }
                | Fault::PowerLossAll { .. }
                | Fault::Wipe { .. }
                | Fault::CorruptOffline { .. }
                | Fault::Recreate { .. } => 40,
                Fault::Crash { .. } | Fault::CleanStop { .. } | Fault::Disk { .. } => 20,
                Fault::Member { .. } if self.is_group => 20,
                Fault::Member { .. } | Fault::Lull { .. } => 1,
                Fault::Clock { .. } => 4,
                _ => 10,
            };
            let weight = severity * if self.includes_node(entry) { 3 } else { 1 };
            let age_ms = (pivot - entry.until.unwrap_or(entry.at)).as_millis();
            ranked.push(((entry.at > pivot, (age_ms + 1_000) / weight), entry));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        for (_, entry) in ranked.into_iter().take(FAULTS_SHOWN) {
            entry.causal = true;
        }
    }

    /// Marks the last state changes of the named partition, group and brokers up to `pivot`.
    pub(super) fn mark_events(&self, entries: &mut [Entry], names: &Names, pivot: SimTime) {
        let partition = self.partition(names).map(|name| without_incarnation(&name));
        let bears = |entry: &&mut Entry| match (entry.kind, &entry.partition) {
            (Kind::Detail | Kind::Fault | Kind::Phase, _) => false,
            (Kind::Transaction, _) => self.is_transaction,
            (Kind::Group, None) => {
                let lists_others = named_partition(&entry.text, names).is_some()
                    && partition
                        .as_ref()
                        .is_some_and(|name| !entry.text.contains(name));
                self.is_group && !lists_others
            }
            (_, Some(own)) if self.is_group => own.starts_with(OFFSETS_TOPIC),
            (_, Some(own)) if partition.is_some() => {
                (own == METADATA && entry.kind == Kind::Leader) || entry.partition == partition
            }
            _ => self.includes_node(entry),
        };
        let earlier = entries.iter_mut().rev().filter(|entry| entry.at <= pivot);
        for entry in earlier.filter(bears).take(EVENTS_SHOWN) {
            entry.causal = true;
        }
    }
}

/// Checkers call a recreated topic's partition `orders~2-0`; brokers call it `orders-0`.
pub(super) fn without_incarnation(name: &str) -> String {
    match name.split_once('~') {
        Some((topic, rest)) => format!("{topic}{}", rest.trim_start_matches(char::is_numeric)),
        None => name.to_owned(),
    }
}

/// Returns the index of the first partition that `text` names.
pub(super) fn named_partition(text: &str, names: &Names) -> Option<usize> {
    text.split(|c: char| !c.is_alphanumeric() && !"._-~".contains(c))
        .find_map(|word| names.partitions.iter().position(|name| name == word))
}

fn numbers_after<'a, T: std::str::FromStr>(
    text: &'a str,
    phrase: &'a str,
) -> impl Iterator<Item = T> {
    text.split(phrase).skip(1).filter_map(|rest| {
        rest.split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    })
}
