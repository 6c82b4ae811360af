//! Lets the simulator compare a running machine with one that is loaded from its files.
//!
//! | machine | compared | may differ, and why |
//! | --- | --- | --- |
//! | Raft and the metadata | epoch, log end, voters, the whole image | role, timers and sessions: an election renews them |
//! | coordinators | see each `Shard::stored_state` | timers and waiting requests: a load renews them |
//! | producers | epochs, cached batches, open and aborted transactions | see `log/producers/replay_check.rs` |
//! | tiering, mirrors | a replica's copies of its manifest and its mirror history | uploads and fetches in flight: a leader starts over |
//!
//! A machine whose files are being changed is left out, since its memory is then ahead of them.

use std::{
    collections::BTreeMap,
    fmt::{Debug, Display},
    ops::Range,
};

use bytes::Bytes;

use crate::{
    ids::{NodeId, Offset, TopicPartition, Uuid},
    storage::{DirEntry, FileId, FileOp, FilePath, OpResult, StorageFault},
};

/// Performs a file operation at once. It must drop every write.
pub type Perform<'disk> = dyn FnMut(FileOp) -> Result<OpResult, StorageFault> + 'disk;

/// The result for one machine.
#[derive(Debug)]
pub struct Comparison {
    /// The kind of machine.
    pub machine: &'static str,
    /// The first difference.
    pub difference: Option<String>,
}

/// What one replica knows of the idempotent producers, for a comparison with the other replicas.
#[derive(Debug)]
pub struct ReplicaProducers {
    /// The partition.
    pub partition: TopicPartition,
    /// Its topic's id.
    pub topic_id: Uuid,
    /// The partition epoch that was assigned last.
    pub partition_epoch: i32,
    /// The in-sync replicas of that epoch, if this replica leads.
    pub led_isr: Vec<NodeId>,
    /// From the log start offset of both tiers to the high watermark.
    pub committed: Range<Offset>,
    /// For each producer id, its epoch and the last offset of its last batch, which is -1 if it has none in that epoch.
    pub last_batches: BTreeMap<i64, (i16, Offset)>,
}

/// The part of a machine's state that a load must restore, as named values.
#[derive(Debug, Default)]
pub(crate) struct StoredState(BTreeMap<String, Option<String>>);

impl StoredState {
    pub(crate) fn add(&mut self, name: impl Display, value: impl Debug) {
        self.0.insert(name.to_string(), Some(format!("{value:?}")));
    }

    /// Lets a value differ, or be missing on the other side.
    pub(crate) fn allow_any(&mut self, name: impl Display) {
        self.0.insert(name.to_string(), None);
    }

    /// Describes the first value that `replayed` has otherwise.
    pub(crate) fn difference(&self, replayed: &Self) -> Option<String> {
        self.0.keys().chain(replayed.0.keys()).find_map(|name| {
            let memory = self.text(name)?;
            let replay = replayed.text(name)?;
            (memory != replay).then(|| {
                let pairs = memory.chars().zip(replay.chars());
                let same = pairs.take_while(|(one, other)| one == other).count();
                let [memory, replay] = [memory, replay].map(|text| excerpt(text, same));
                format!("{name} is {memory}, and {replay} after a replay")
            })
        })
    }

    /// Returns `None` for a value that may differ.
    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map_or(Some("missing"), Option::as_deref)
    }
}

/// Returns the part of a long value around the character at `index`.
fn excerpt(text: &str, index: usize) -> String {
    const AROUND: usize = 100;
    let skipped = index.saturating_sub(AROUND);
    let part: String = text.chars().skip(skipped).take(2 * AROUND).collect();
    let dots = |is_shortened: bool| if is_shortened { "..." } else { "" };
    format!(
        "{}{part}{}",
        dots(skipped > 0),
        dots(!text.ends_with(&part))
    )
}

/// Reads whole files.
pub(crate) struct Files<'call, 'disk>(&'call mut Perform<'disk>);

impl<'call, 'disk> Files<'call, 'disk> {
    pub(crate) const fn new(perform: &'call mut Perform<'disk>) -> Self {
        Self(perform)
    }

    pub(crate) fn list(&mut self, dir: &FilePath) -> Option<Vec<DirEntry>> {
        match (self.0)(FileOp::List { dir: dir.clone() }) {
            Ok(OpResult::Listing(entries)) => Some(entries),
            _ => None,
        }
    }

    pub(crate) fn read(&mut self, path: FilePath) -> Option<Bytes> {
        let file = FileId(0);
        let open = FileOp::Open {
            file,
            path,
            create: false,
        };
        (self.0)(open).ok()?;

        let read = FileOp::Read {
            file,
            at: 0,
            len: u32::MAX,
        };
        match (self.0)(read) {
            Ok(OpResult::Data(bytes)) => Some(bytes),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_and_missing_values_differ_unless_one_side_allows_any() {
        let state = |values: &[(&str, i32)]| {
            let mut state = StoredState::default();
            for (name, value) in values {
                state.add(name, value);
            }
            state
        };
        let mut memory = state(&[("a", 1), ("b", 2)]);
        assert_eq!(memory.difference(&state(&[("a", 1), ("b", 2)])), None);
        assert_eq!(
            memory.difference(&state(&[("a", 1), ("b", 3)])).unwrap(),
            "b is 2, and 3 after a replay"
        );
        assert_eq!(
            state(&[]).difference(&memory).unwrap(),
            "a is missing, and 1 after a replay"
        );
        memory.allow_any("b");
        assert_eq!(memory.difference(&state(&[("a", 1)])), None);
    }
}
