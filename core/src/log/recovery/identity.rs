//! Decides whether a partition directory belongs to this topic.
//!
//! Directories and checkpoints use the topic's name, and a topic may be recreated while this broker is down. `partition.metadata`
//! distinguishes the two. It is written before the first record and fsynced with it, so a directory without it has no flushed record.

use super::{Outcome, Progress, Recovery, Slot, Step};
use crate::{
    event::{Event, OfflineReason},
    ids::Uuid,
    log::{
        append::Writer,
        env::{Env, overwrite},
        partition_metadata,
        segment::{FileKind, file_name, is_log_file},
        side_files::Failure,
    },
    planted::Planted,
    storage::{DirEntry, EntryKind, FileOp, WriteData},
};

impl Recovery {
    /// Compares the directory's topic id with the expected one.
    pub(super) fn identify(&mut self, w: &mut Writer<'_>) -> Outcome {
        self.check = super::CrossCheck::parse(&self.reads.epochs.take().unwrap_or_default());
        let env = &mut w.env;
        let text = self.reads.metadata.as_ref();
        let mut found = text.and_then(|text| partition_metadata::parse(text));
        let is_corrupt = |id: &mut Uuid| {
            self.hint
                .fresh
                .is_some_and(|own| own != *id && partition_metadata::is_same_topic(*id, own))
        };
        let is_corrupt = found.take_if(is_corrupt).is_some();
        // Flushed offsets are checkpointed by topic id, so one above zero proves that the directory is ours.
        let may_be_foreign = self.hint.shared_name && self.hint.synced == 0 && !is_corrupt;
        let ignores_id = self.planted.has(Planted::TOPIC_ID_IGNORED);
        match (found, self.hint.fresh) {
            (found, None) => self.topic_id = found,
            (Some(found), Some(expected)) if found == expected || ignores_id => {
                self.topic_id = Some(found);
                // Before its first fsync, or during a full truncation, a log can lose its first segment to a crash and keep a later one.
                let lost_from = self.lost_first_segment();
                if !self.hint.clean && lost_from.is_some_and(|start| self.flushed <= start) {
                    self.set_segments_aside(env);
                    return Ok(None);
                }
                if !self.hint.clean
                    && self.flushed == 0
                    && let Some(text) = self.reads.metadata.take()
                    && let Some(file) = self.metadata_file.take()
                {
                    // The id may be only in the page cache, and marked clean there if its fsync failed.
                    w.durability.on_metadata_written(file);
                    self.step = Step::Metadata;
                    let data = WriteData::from_body(text);
                    self.submit(
                        env,
                        FileOp::Write { file, at: 0, data },
                        Slot::MetadataWrite,
                    );
                    return Ok(None);
                }
            }
            (None, Some(expected)) if !may_be_foreign || ignores_id => {
                self.write_metadata(w, expected);
                return Ok(None);
            }
            // A new partition's directory can be another's too: a deletion leaves such a one in place.
            (Some(_), Some(expected))
                if self.hint.synced > 0 || expected == Uuid::METADATA_TOPIC =>
            {
                let path = env.dir.join(partition_metadata::FILE_NAME);
                return Err(Failure::Offline(path, None, OfflineReason::Corrupt));
            }
            (found, Some(_)) => {
                self.topic_id = found;
                self.close_metadata(env);
                let is_empty = self.plan.segments.iter().all(|segment| segment.log == 0)
                    && self.reads.listing.iter().all(is_disposable);
                return Ok(Some(Progress::Foreign { is_empty }));
            }
        }
        self.close_metadata(env);
        Ok(Some(self.identified()))
    }

    fn write_metadata(&mut self, w: &mut Writer<'_>, topic_id: Uuid) {
        let env = &mut w.env;
        (self.topic_id, self.step) = (Some(topic_id), Step::Metadata);
        self.close_metadata(env);
        let (file, path) = (
            env.storage.new_file(),
            env.dir.join(partition_metadata::FILE_NAME),
        );
        if self.flushed > 0 && !self.plan.segments.is_empty() {
            env.report_corrupt(path.clone(), "it is written again");
        }
        for op in overwrite(file, path, partition_metadata::encode(topic_id)) {
            self.submit(env, op, Slot::MetadataWrite);
        }
        w.durability.on_metadata_written(file);
    }

    pub(super) fn identified(&mut self) -> Progress {
        self.step = Step::Segments;
        let checkpoint = self
            .plan
            .cleaner
            .map(|_| self.reads.cleaner.take().unwrap_or_default());
        Progress::Identified(std::mem::take(&mut self.reads.listing), checkpoint)
    }

    /// Empties the log and lists it again. The files are only renamed, in case an operator put them there.
    fn set_segments_aside(&mut self, env: &mut Env<'_>) {
        self.close_metadata(env);
        self.step = Step::CreateDir;
        for segment in std::mem::take(&mut self.plan.segments) {
            let name = file_name(segment.base, FileKind::Log);
            let (from, to) = (env.dir.join(&name), env.dir.join(&(name + ".stray")));
            if segment.log > 0 {
                env.emit(Event::TailTruncated {
                    partition: env.partition.clone(),
                    file: from.clone(),
                    at: 0,
                    bytes: segment.log,
                    end: self.hint.log_start,
                });
            }
            self.submit(
                env,
                FileOp::Rename { from, to },
                Slot::Required(FileKind::Log),
            );
        }
    }

    fn close_metadata(&mut self, env: &mut Env<'_>) {
        if let Some(file) = self.metadata_file.take() {
            env.close(file);
        }
    }
}

/// Returns whether an entry holds nothing that a user could miss: it is empty, or a log's own file.
fn is_disposable(entry: &DirEntry) -> bool {
    entry.kind == EntryKind::File { len: 0 } || is_log_file(entry)
}
