//! Completes a segment swap that a crash interrupted.
//!
//! A `.log.swap` file is complete and replaces every segment that starts within its offsets. Some of those may be gone
//! already, so the swap can only go forward. The new segment's indexes are rebuilt on first use.

use super::{Recovery, Slot, plan::kind_of};
use crate::{
    capacity::Capacity,
    ids::Offset,
    log::{
        cleaner::{Steps, swap_steps},
        env::Env,
        scan::{BatchOrder, Parsed, is_crc_valid, parse_batch},
        segment::{FileKind, file_name, parse_name},
        side_files::Failure,
    },
    planted::PlantedSet,
    storage::{DirEntry, EntryKind, FileOp, FilePath},
};

#[derive(Debug)]
pub(super) struct InterruptedSwap {
    base: Offset,
    path: FilePath,
    len: u64,
    position: u64,
    requested: u32,
    chain: BatchOrder,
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
            chain: BatchOrder::at(base, true),
            steps: None,
        })
    }

    /// Verifies the batches of a chunk and returns the size of the next read; `None` if the file is corrupt.
    fn verify(&mut self, mut chunk: &[u8], planted: PlantedSet) -> Option<u32> {
        let is_complete =
            chunk.len() as u64 >= u64::from(self.requested).min(self.len - self.position);
        while self.position < self.len {
            let facts = match parse_batch(chunk, self.len - self.position) {
                Parsed::Batch(facts) => facts,
                Parsed::Incomplete { need } => {
                    let capacity = Capacity::RecoveryChunkBytes;
                    capacity.mark_if_full(planted, self.requested as usize);
                    return is_complete.then_some(need.max(capacity.size_u32(planted)));
                }
                Parsed::Invalid => return None,
            };
            let (batch, rest) = chunk.split_at(facts.size as usize);
            if !self.chain.accept(&facts) || !is_crc_valid(batch) {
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

impl Recovery {
    /// Submits the swap's next step. After the last, the directory is listed again.
    pub(super) fn advance_swap(&mut self, env: &mut Env<'_>) -> Result<(), Failure> {
        let swap = self.swap.as_mut().expect("the step has a swap");
        let ops = if let Some(steps) = &mut swap.steps {
            let Some(ops) = steps.pop_front() else {
                self.list(env);
                return Ok(());
            };
            ops
        } else {
            let len = swap.verify(&std::mem::take(&mut self.reads.chunk), self.planted);
            let (path, at) = (swap.path.clone(), swap.position);
            let Some(len) = len else {
                return Err(Failure::Corrupt(path, at));
            };
            swap.requested = len;
            if len == 0 {
                swap.steps = Some(swap.completion(&self.reads.listing));
                return Ok(());
            }
            let (file, create) = (env.storage.new_file(), false);
            vec![
                FileOp::Open { file, path, create },
                FileOp::Read { file, at, len },
                FileOp::Close { file },
            ]
        };
        for op in ops {
            let slot = match op {
                FileOp::Read { .. } => Slot::Chunk,
                FileOp::Sync { .. } => Slot::Sync,
                _ => Slot::Required(FileKind::Log),
            };
            self.submit(env, op, slot);
        }
        Ok(())
    }
}
