//! Accepts the loss in one corrupt or incomplete replica, so that its broker can open it again.
//!
//! The broker's own recovery, run with all writes dropped, finds the valid records. The plan lowers the flushed offset to their
//! end, which lets the next start truncate there and nowhere earlier.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{
    FileChange, Plan, RecoverError, StoppedNode,
    directory::{self, Perform, failure},
    root,
};
use crate::{
    event::Event,
    ids::{Epoch, Offset, TopicPartition},
    log::{Log, LogContext, LogEvent, OpenHint, checkpoint, partition_metadata, segment_base},
    logdir::{
        FlushedOffsets,
        files::{self, MetaProperties},
    },
    planted::PlantedSet,
    registry,
    storage::{
        Completion, EntryKind, FileOp, FilePath, OpResult, Owner, StorageFault, StorageQueue,
    },
    time::Now,
};

const MOVE_AWAY: &str = "move this file out of the directory and try again";

/// A segment, and the size of its valid part.
type Truncation = (FilePath, u64);

/// The recovery of one replica: first its [truncation](Self::truncation), then the changes of its [plan](Self::plan).
#[derive(Debug)]
pub struct ReplicaPlan {
    plan: Plan,
    truncation: Option<Truncation>,
}

impl ReplicaPlan {
    /// Reads a replica whose journal was replayed. `perform` is as for [`StoppedNode::read`].
    ///
    /// # Errors
    /// If there is no such replica, or a file cannot be read.
    pub fn read(
        name: &TopicPartition,
        now: Now,
        perform: &mut dyn FnMut(FileOp) -> Result<OpResult, StorageFault>,
    ) -> Result<Self, RecoverError> {
        let dir = root().join(&name.to_string());
        let topic_id = partition_metadata::parse(&directory::read(
            perform,
            &dir.join(partition_metadata::FILE_NAME),
        )?);
        let topic_id = topic_id.ok_or_else(|| {
            failure(&dir, "no such replica; if its directory was lost, start the broker once so that it recreates partition.metadata")
        })?;
        if let Some(swap) = directory::list(perform, &dir)?
            .iter()
            .find(|it| it.name.ends_with(".log.swap"))
        {
            let cause = format!(
                "start the broker once to complete the compaction in {:?}; if it remains, {MOVE_AWAY}",
                swap.name
            );
            return Err(failure(&dir, cause));
        }
        let mut flushed_offsets = FlushedOffsets::new(Owner::NOBODY, &root());
        flushed_offsets.load(&directory::read(
            perform,
            &root().join(files::FLUSHED_OFFSETS_FILE),
        )?);
        let mut recovery_points = Checkpoint::read(perform, files::RECOVERY_POINT)?;
        let mut log_starts = Checkpoint::read(perform, files::LOG_START)?;
        let flushed = flushed_offsets
            .get(topic_id, name.partition)
            .max(recovery_points.offsets.remove(name).unwrap_or(0));
        let log_start = log_starts.offsets.get(name).copied().unwrap_or(0);

        let mut scan = Scan {
            name,
            now,
            leader_epoch: leader_epoch(perform, now, name),
            start: log_start,
            end: flushed,
            truncation: None,
        };
        while !scan.attempt(perform)? {}

        let loses_data = scan.start > log_start || scan.end < flushed || scan.truncation.is_some();
        let mut changes = vec![FileChange::Remove(root().join(files::CLEAN_SHUTDOWN))];
        // Before the checkpoints, which let the log open again.
        changes.extend(loss_marker(name, now).filter(|_| loses_data));
        if scan.start != log_start {
            // The loss of the first segments becomes a deletion.
            log_starts.offsets.insert(name.clone(), scan.start);
            changes.push(log_starts.change());
        }
        // Records below the log start need not be readable.
        let keep = if scan.end > scan.start {
            scan.end.min(flushed)
        } else {
            0
        };
        flushed_offsets.advance(topic_id, name.partition, flushed);
        flushed_offsets.lower(topic_id, name.partition, keep);
        changes.extend([
            FileChange::Replace(
                root().join(files::FLUSHED_OFFSETS_FILE),
                flushed_offsets.to_bytes().into(),
            ),
            recovery_points.change(),
        ]);
        let plan = Plan {
            report: scan.report(log_start, flushed),
            loses_data,
            changes,
            next_step: format!("Start the broker: {name} continues at offset {}.", scan.end),
        };
        Ok(Self {
            plan,
            truncation: scan.truncation,
        })
    }

    /// Returns the report and the changes.
    #[must_use]
    pub const fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the segment to truncate and its new size. Save it first, and the later segments, which the broker removes.
    #[must_use]
    pub const fn truncation(&self) -> Option<&(FilePath, u64)> {
        self.truncation.as_ref()
    }
}

/// An offset checkpoint. A corrupt one is empty, as it is for the broker.
struct Checkpoint {
    path: FilePath,
    offsets: BTreeMap<TopicPartition, Offset>,
    has_checksum: bool,
}

impl Checkpoint {
    fn read(perform: Perform<'_>, name: &str) -> Result<Self, RecoverError> {
        let path = root().join(name);
        let text = directory::read(perform, &path)?;
        let offsets = checkpoint::parse_offsets(&text);
        Ok(Self {
            path,
            has_checksum: offsets.is_ok() && checkpoint::has_checksum(&text),
            offsets: offsets.unwrap_or_default(),
        })
    }

    fn change(self) -> FileChange {
        let text = checkpoint::encode_offsets(&self.offsets);
        let text = if self.has_checksum {
            checkpoint::with_checksum(&text)
        } else {
            text
        };
        FileChange::Replace(self.path, text.into())
    }
}

/// The search for the valid records of a log.
struct Scan<'a> {
    name: &'a TopicPartition,
    now: Now,
    leader_epoch: Option<Epoch>,
    start: Offset,
    /// The flushed offset of the next attempt, and the log end after the last.
    end: Offset,
    truncation: Option<Truncation>,
}

impl Scan<'_> {
    /// Opens the log as the truncation would leave it. Returns false if it is still corrupt; the next attempt then retains less.
    ///
    /// Recovery is stricter below the flushed offset, so that is lowered no further than to the base of a corrupt segment.
    fn attempt(&mut self, perform: Perform<'_>) -> Result<bool, RecoverError> {
        let dir = root().join(&self.name.to_string());
        let hint = OpenHint {
            log_start: self.start,
            synced: self.end,
            ..OpenHint::default()
        };
        let mut log = Log::new(
            self.name.clone(),
            dir.clone(),
            Owner(1),
            Arc::default(),
            hint,
        );
        let mut cx = LogContext {
            now: self.now,
            storage: &mut StorageQueue::default(),
            events: &mut Vec::new(),
            planted: PlantedSet::NONE,
        };
        log.open_in_epoch(&mut cx, self.leader_epoch.unwrap_or(Epoch(i32::MAX)));
        while let Some(op) = cx.storage.pop() {
            let result = Ok(self.truncated(perform(op.op).map_err(|fault| failure(&dir, fault))?));
            if op.id.owner != Owner::NOBODY {
                log.on_completion(&mut cx, Completion { id: op.id, result });
            }
            for event in cx.events.drain(..) {
                match event {
                    LogEvent::Notice(Event::TailTruncated { file, at, .. }) => {
                        self.truncation = Some((file, at))
                    }
                    LogEvent::Opened { start, end, .. } => {
                        (self.start, self.end) = (start, end);
                        return Ok(true);
                    }
                    LogEvent::Offline { file, at, .. } if self.end > 0 => {
                        self.end = segment_base(file.name())
                            .filter(|base| *base < self.end)
                            .unwrap_or(0);
                        self.truncation = at.map(|at| (file, at));
                        return Ok(false);
                    }
                    LogEvent::Offline { file, reason, .. } => {
                        return Err(failure(&file, format_args!("{reason}; {MOVE_AWAY}")));
                    }
                    _ => {}
                }
            }
        }
        Err(failure(&dir, "recovery did not complete"))
    }

    fn truncated(&self, mut result: OpResult) -> OpResult {
        if let (OpResult::Listing(entries), Some((file, len))) = (&mut result, &self.truncation)
            && let Some(entry) = entries.iter_mut().find(|entry| entry.name == file.name())
        {
            entry.kind = EntryKind::File { len: *len };
        }
        result
    }

    fn report(&self, log_start: Offset, flushed: Offset) -> Vec<String> {
        let mut lines = vec![format!(
            "{}: valid records: {}",
            self.name,
            range(self.start, self.end)
        )];
        if self.start > log_start {
            lines.push(format!("The first segment is missing. Recovery loses {} and advances the log start offset.", range(log_start, self.start)));
        } else if self.end >= flushed {
            lines.push("No flushed record is corrupt or missing.".to_owned());
        }
        if self.end < flushed {
            let position = |(file, at): &Truncation| {
                format!("The valid data ends at byte {at} of {}.", file.name())
            };
            lines.extend(self.truncation.as_ref().map(position));
            lines.push(format!("Recovery loses {}, and any unflushed records after them. New records reuse these offsets.", range(self.end, flushed)));
            lines.push("If another replica is intact, elect that one instead: followers truncate to match their leader.".to_owned());
        }
        lines
    }
}

/// The schema registry must skip the ids that it lost, and the metadata does not show this loss.
fn loss_marker(name: &TopicPartition, now: Now) -> Option<FileChange> {
    let marker = format!("{}{}", files::LOST_SCHEMAS, now.wall.as_millis());
    (name.topic.as_str() == registry::TOPIC && name.partition == 0)
        .then(|| FileChange::Replace(root().join(&marker), Bytes::new()))
}

/// No valid batch has a higher epoch than the metadata. `None` if that cannot be read.
fn leader_epoch(perform: Perform<'_>, now: Now, name: &TopicPartition) -> Option<Epoch> {
    let meta = MetaProperties::parse(
        &directory::read(perform, &root().join(files::META_PROPERTIES)).ok()?,
    )
    .ok()?;
    let node = StoppedNode::read(meta, now, perform).ok()?;
    let is_only_voter =
        node.log.voters.len() == 1 && node.log.voters.get(node.meta.node_id).is_some();
    // Any other node may be in the middle of fetching its metadata log again.
    let topic = node
        .image
        .topic(name.topic.as_str())
        .filter(|_| is_only_voter)?;
    Some(topic.partition(name.partition)?.leader_epoch)
}

fn range(from: Offset, to: Offset) -> String {
    if from < to {
        format!("offsets {from} to {}", to - 1)
    } else {
        "none".to_owned()
    }
}
