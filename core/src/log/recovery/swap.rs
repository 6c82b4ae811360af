//! Completes a segment swap that a crash interrupted.
//!
//! A `.log.swap` file is complete and replaces every segment that starts within its offsets. Some of those may be gone
//! already, so the swap can only go forward. The new segment's indexes are rebuilt on first use.

use bytes::Bytes;

use super::{Recovery, Refusal, Slot, Step, plan::kind_of};
use crate::{
    event::OfflineReason,
    ids::Offset,
    log::{
        Log, LogContext,
        cleaner::{Steps, swap_steps},
        scan::{Chain, Found, crc_fits, look},
        segment::{FileKind, file_name, parse_name},
    },
    storage::{DirEntry, EntryKind, FileOp, FilePath},
};

const CHUNK_BYTES: u32 = 1 << 20;

#[derive(Debug)]
pub(super) struct InterruptedSwap {
    base: Offset,
    path: FilePath,
    len: u64,
    position: u64,
    requested: u32,
    chain: Chain,
    /// The remaining steps, once the whole file is verified.
    steps: Option<Steps>,
}

impl InterruptedSwap {
    pub(super) fn find(dir: &FilePath, listing: &[DirEntry]) -> Option<Self> {
        let files =
            listing
                .iter()
                .filter_map(|entry| match (parse_name(&entry.name)?, entry.kind) {
                    ((base, ".log.swap"), EntryKind::File { len }) => {
                        Some((base, len, &entry.name))
                    }
                    _ => None,
                });
        let (base, len, name) = files.min()?;
        Some(Self {
            base,
            path: dir.join(name),
            len,
            position: 0,
            requested: 0,
            chain: Chain::at(base, true),
            steps: None,
        })
    }

    /// Verifies the batches of a chunk and returns the size of the next read; `None` if the file is corrupt.
    fn verify(&mut self, mut chunk: &[u8]) -> Option<u32> {
        let is_complete =
            chunk.len() as u64 >= u64::from(self.requested).min(self.len - self.position);
        while self.position < self.len {
            let facts = match look(chunk, self.len - self.position) {
                Found::Batch(facts) => facts,
                Found::Cut { need } => return is_complete.then_some(need.max(CHUNK_BYTES)),
                Found::Bad => return None,
            };
            let (batch, rest) = chunk.split_at(facts.size as usize);
            if !self.chain.accept(&facts) || !crc_fits(batch) {
                return None;
            }
            self.position += u64::from(facts.size);
            chunk = rest;
        }
        (self.len > 0).then_some(0)
    }

    fn completion(&self, listing: &[DirEntry]) -> Steps {
        let (dir, offsets) = (
            self.path.parent(),
            self.base..self.chain.next().unwrap_or(self.base),
        );
        let covered = listing.iter().filter(|entry| {
            parse_name(&entry.name)
                .is_some_and(|(base, suffix)| offsets.contains(&base) && kind_of(suffix).is_some())
        });
        let removals = covered.map(|entry| FileOp::Remove {
            path: dir.join(&entry.name),
        });
        let rename = FileOp::Rename {
            from: self.path.clone(),
            to: dir.join(&file_name(self.base, FileKind::Log)),
        };
        swap_steps(&dir, removals.collect(), vec![rename])
    }
}

impl Log {
    /// Submits the swap's next step. After the last, the directory is listed again.
    pub(super) fn advance_swap(
        &mut self,
        cx: &mut LogContext<'_>,
        recovery: &mut Recovery,
    ) -> Result<(), Refusal> {
        let swap = recovery.swap.as_mut().expect("the step has a swap");
        let ops = if let Some(steps) = &mut swap.steps {
            steps.pop_front().unwrap_or_else(|| {
                recovery.step = Step::List;
                vec![FileOp::List {
                    dir: self.dir.clone(),
                }]
            })
        } else {
            let chunk: Bytes = recovery.chunk.take().unwrap_or_default();
            let (len, path) = (swap.verify(&chunk), swap.path.clone());
            swap.requested =
                len.ok_or_else(|| (path.clone(), Some(swap.position), OfflineReason::Damaged))?;
            if swap.requested == 0 {
                swap.steps = Some(swap.completion(&recovery.listing));
                return Ok(());
            }
            let file = cx.storage.new_file();
            let read = FileOp::Read {
                file,
                at: swap.position,
                len: swap.requested,
            };
            vec![
                FileOp::Open {
                    file,
                    path,
                    create: false,
                },
                read,
                FileOp::Close { file },
            ]
        };
        for op in ops {
            let slot = match op {
                FileOp::List { .. } => Slot::Listing,
                FileOp::Read { .. } => Slot::Chunk,
                FileOp::Sync { .. } => Slot::Sync,
                _ => Slot::Must(FileKind::Log),
            };
            self.ask(cx, recovery, op, slot);
        }
        Ok(())
    }
}
