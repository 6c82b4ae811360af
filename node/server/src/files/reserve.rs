//! Reserves disk space that partition data may not use.
//!
//! Freeing space needs space: retention and topic deletion write checkpoints and metadata records. Appends therefore fail with
//! ENOSPC shortly before the disk is full, and the broker recovers by itself once data is deleted.

use std::path::{Path, PathBuf};

use seedlog_core::{
    batch::BatchHeader,
    controller::decide::is_internal_topic,
    storage::{FilePath, LogDirId, WriteData},
};

/// The size of a file system, and the space available to this user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) size: u64,
    pub(crate) free: u64,
}

impl Space {
    /// Returns `None` if the file system does not report its size.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let found = rustix::fs::statvfs(dir).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        let space = Self {
            size: bytes(found.f_blocks),
            free: bytes(found.f_bavail),
        };
        (space.size > 0).then_some(space)
    }

    fn reserve(self) -> u64 {
        (self.size / 100).clamp(RESERVE_MIN, RESERVE_MAX)
    }

    pub(super) fn above_reserve(self) -> u64 {
        self.free.saturating_sub(self.reserve())
    }
}

/// Keeps appends out of the reserve, usually without a system call.
#[derive(Debug)]
pub(super) struct Reserve {
    /// Bytes that may be written, to any log directory, before free space is checked again.
    left: u64,
    /// Bytes that are [admitted and not written](super::reservations). They count against every log directory.
    pub(super) promised: usize,
    pub(super) look: fn(&Path) -> Option<Space>,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            left: 0,
            promised: 0,
            look: Space::of,
        }
    }
}

impl Reserve {
    /// Returns whether `bytes` of records fit in the log directory that `own` returns.
    pub(super) fn admits(
        &mut self,
        bytes: usize,
        dirs: &[PathBuf],
        own: impl FnOnce() -> Option<LogDirId>,
    ) -> bool {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        if let Some(left) = self.left.checked_sub(bytes) {
            self.left = left;
            return true;
        }
        // If the free space is unknown, rely on the file system's own ENOSPC.
        let rooms: Vec<u64> = dirs
            .iter()
            .map(|dir| (self.look)(dir).map_or(u64::MAX, Space::above_reserve))
            .map(|room| room.saturating_sub(self.promised as u64))
            .collect();
        let least = rooms.iter().copied().min().unwrap_or(u64::MAX);
        self.left = least.saturating_sub(bytes) / UNSEEN_PART;
        let room = own().and_then(|dir| rooms.get(usize::from(dir.0)));
        room.is_none_or(|room| bytes <= *room)
    }

    /// Returns whether a write that helps to drain the disk fits its part of the reserve.
    pub(super) fn lends(&self, dir: &Path, file: &FilePath, data: &WriteData) -> bool {
        let topic = file
            .parent()
            .name()
            .rsplit_once('-')
            .map(|it| is_internal_topic(it.0) || it.0 == seedlog_core::registry::TOPIC);
        // The last eighth is for checkpoints and the metadata log. Compaction has two more to itself.
        let eighths_left = match file.name().ends_with(".cleaned") {
            true => 1,
            false if topic == Some(true) || is_marker(data) => 3,
            false => return false,
        };
        (self.look)(dir).is_none_or(|space| {
            space.free >= space.reserve() / 8 * eighths_left + (self.promised + data.len()) as u64
        })
    }

    /// Returns whether this much can be written before the next check of the free space.
    pub(super) const fn is_clear_for(&self, bytes: usize) -> bool {
        self.left >= bytes as u64
    }

    /// Makes the next write check the free space, which other processes use too.
    pub(super) const fn force_recheck(&mut self) {
        self.left = 0;
    }
}

/// An open transaction holds `read_committed` consumers back until its marker is written.
fn is_marker(data: &WriteData) -> bool {
    data.len() <= MARKER_BYTES_MAX
        && BatchHeader::read(&[data.head.as_slice(), &data.body].concat())
            .is_ok_and(|it| it.attributes().is_control())
}

const MARKER_BYTES_MAX: usize = 128;

/// Enough for a few hundred checkpoints and the metadata records of topic deletions.
const RESERVE_MIN: u64 = 4 << 20;

/// A hundredth of a large disk would be more than is ever needed.
const RESERVE_MAX: u64 = 256 << 20;

/// Only a quarter of the space above the reserve is written between checks, because other processes write too.
const UNSEEN_PART: u64 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn reserve_is_a_hundredth_of_the_disk_within_bounds() {
        for (size, reserve) in [(10, 4), (400, 4), (10_000, 100), (10_000_000, 256)] {
            let space = |free| Space {
                size: size * MIB,
                free: free * MIB,
            };
            assert_eq!(space(reserve + 7).above_reserve(), 7 * MIB, "{size} MiB");
            assert_eq!(space(reserve - 1).above_reserve(), 0);
        }
    }

    #[test]
    fn appends_into_the_reserve_are_rejected() {
        let look = |dir: &Path| -> Option<Space> {
            let free = match dir.to_str()? {
                "roomy" => 1000,
                "short" => 11,
                "full" => 3,
                _ => return None,
            };
            let size = 1000 * MIB;
            let free = free * MIB;
            Some(Space { size, free })
        };
        let mut reserve = Reserve {
            look,
            ..Reserve::default()
        };
        let mut admits = |name: &str, bytes| {
            reserve.force_recheck();
            let dirs = [PathBuf::from("roomy"), PathBuf::from(name)];
            let first = reserve.admits(bytes, &dirs, || Some(LogDirId(1)));
            let other = reserve.admits(1, &dirs, || Some(LogDirId(0)));
            assert!(other, "another disk has room");
            first
        };
        assert!(!admits("full", 1));
        assert!(admits("short", 1 << 20));
        assert!(!admits("short", (1 << 20) + 1));
        assert!(admits("roomy", 100 << 20));
        assert!(admits("unknown", usize::MAX));
    }

    #[test]
    fn most_writes_skip_the_free_space_check() {
        let look = |_: &Path| {
            Some(Space {
                size: 1000 * MIB,
                free: 410 * MIB,
            })
        };
        let mut reserve = Reserve {
            look,
            ..Reserve::default()
        };
        let dirs = [PathBuf::from("log")];
        let mut checks = 0;
        for _ in 0..100 {
            let before = reserve.left;
            assert!(reserve.admits(1 << 20, &dirs, || Some(LogDirId(0))));
            checks += u32::from(reserve.left > before);
        }
        assert_eq!(checks, 1, "a quarter of what is free was not used up");
    }
}
