//! Whose folder it is that a log is opened in.
//!
//! Folders and checkpoints go by the topic's name, and a topic may be deleted and created anew under its name while this broker is
//! away. `partition.metadata` tells the two apart: it is complete before the first record is written, and synced with the first that
//! is. So a folder without it holds nothing that was ever known to be synced.

use crate::{
    event::{Event, OfflineReason},
    ids::Uuid,
    log::{
        event::{LogContext, LogEvent},
        machine::{Log, Pending, State},
        partition_metadata,
        segment::{FileKind, file_name, is_log_file},
    },
    planted::Planted,
    storage::{DirEntry, EntryKind, FileOp, WriteData},
};

use super::{Recovery, Refusal, Slot, Step};

impl Log {
    /// Compares the folder's topic id with the one asked for, and goes on if the folder is ours.
    pub(super) fn identify(
        &mut self,
        cx: &mut LogContext<'_>,
        recovery: &mut Recovery,
    ) -> Result<bool, Refusal> {
        let text = recovery.metadata.as_ref();
        let found = text.and_then(|text| partition_metadata::parse(text));
        // Marks go by id: what is synced of this topic is synced here.
        let may_be_foreign = self.hint.shared_name && self.hint.synced == 0;
        match (found, self.hint.fresh) {
            (found, None) => self.topic_id = found,
            (Some(found), Some(asked)) if found == asked || self.planted.has(Planted::B77) => {
                self.topic_id = Some(found);
                let was_never_synced = !self.hint.clean && recovery.synced == 0;
                // Before its first fsync, or while it is emptied, a log can lose its first segment to a crash and keep a later one.
                let lost_from = self.lost_first_segment(recovery);
                if !self.hint.clean && lost_from.is_some_and(|start| recovery.synced <= start) {
                    self.set_segments_aside(cx, recovery);
                    return Ok(true);
                }
                if was_never_synced
                    && let (Some(file), Some(text)) =
                        (recovery.metadata_file, recovery.metadata.take())
                {
                    // The id may be in the page cache alone, and marked clean there if its fsync failed.
                    self.flush.metadata = recovery.metadata_file.take();
                    recovery.step = Step::Name;
                    let data = WriteData::from_body(text);
                    self.ask(
                        cx,
                        recovery,
                        FileOp::Write { file, at: 0, data },
                        Slot::Name,
                    );
                    return Ok(true);
                }
            }
            (None, Some(asked)) if !may_be_foreign || self.planted.has(Planted::B77) => {
                self.topic_id = Some(asked);
                self.close_metadata(cx, recovery);
                recovery.step = Step::Name;
                self.write_metadata(cx, recovery, asked);
                return Ok(true);
            }
            (Some(_), Some(_)) if !may_be_foreign => {
                let file = self.dir.join(partition_metadata::FILE_NAME);
                return Err((file, None, OfflineReason::Damaged));
            }
            (found, Some(_)) => {
                self.topic_id = found;
                recovery.is_foreign = true;
            }
        }
        self.close_metadata(cx, recovery);
        if recovery.is_foreign {
            return Ok(false);
        }
        self.loaded(cx, recovery)
    }

    /// Empties the log and lists it again. The files are kept, in case an operator put them there.
    fn set_segments_aside(&mut self, cx: &mut LogContext<'_>, recovery: &mut Recovery) {
        self.close_metadata(cx, recovery);
        recovery.step = Step::Folder;
        for segment in std::mem::take(&mut recovery.plan.segments) {
            let name = file_name(segment.base, FileKind::Log);
            let (from, to) = (
                self.dir.join(&name),
                self.dir.join(&format!("{name}.stray")),
            );
            if segment.log > 0 {
                cx.events.push(LogEvent::Notice(Event::TailCut {
                    partition: self.partition.clone(),
                    file: from.clone(),
                    at: 0,
                    bytes: segment.log,
                    end: self.hint.log_start,
                }));
            }
            self.ask(
                cx,
                recovery,
                FileOp::Rename { from, to },
                Slot::Must(FileKind::Log),
            );
        }
    }

    fn close_metadata(&mut self, cx: &mut LogContext<'_>, recovery: &mut Recovery) {
        if let Some(file) = recovery.metadata_file.take() {
            self.submit(cx.storage, FileOp::Close { file }, Pending::Ignored);
        }
    }

    fn write_metadata(&mut self, cx: &mut LogContext<'_>, recovery: &mut Recovery, id: Uuid) {
        let file = cx.storage.new_file();
        let path = self.dir.join(partition_metadata::FILE_NAME);
        let text = partition_metadata::encode(id).into_bytes();
        let open = FileOp::Open {
            file,
            path,
            create: true,
        };
        let write = FileOp::Write {
            file,
            at: 0,
            data: WriteData::from_body(text.into()),
        };
        for op in [open, FileOp::Truncate { file, len: 0 }, write] {
            self.ask(cx, recovery, op, Slot::Name);
        }
        self.flush.metadata = Some(file);
    }

    /// Gives up a folder that is not this topic's.
    pub(super) fn leave(&mut self, cx: &mut LogContext<'_>, recovery: &Recovery) {
        self.state = State::Deleted;
        self.pending.clear();
        cx.events.push(LogEvent::Foreign {
            owner: self.topic_id,
            is_empty: recovery
                .plan
                .segments
                .iter()
                .all(|segment| segment.log == 0)
                && recovery.listing.iter().all(is_disposable),
        });
    }
}

/// Returns whether an entry holds nothing that a user could miss: it is empty, or a log's own file.
fn is_disposable(entry: &DirEntry) -> bool {
    entry.kind == EntryKind::File { len: 0 } || is_log_file(entry)
}
