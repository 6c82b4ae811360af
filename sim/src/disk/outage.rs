//! Failures of a whole disk: it hangs for good, or its file system turns read-only or runs out of inodes.

use seedlog_core::storage::{FaultKind, FileOp, StorageFault};

use super::{Disk, errors::NO_SPACE};
use crate::time::SimTime;

/// Longer than any run.
const FOREVER_MS: u64 = 24 * 3_600_000;

const EROFS: StorageFault = StorageFault {
    kind: FaultKind::Denied,
    os_code: 30,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Outage {
    fsyncs_hang: bool,
    all_hangs: bool,
    read_only_until: SimTime,
    no_inodes_until: SimTime,
}

impl Outage {
    pub(crate) const fn hang(&mut self, syncs_only: bool) {
        (self.fsyncs_hang, self.all_hangs) = (true, !syncs_only);
    }

    pub(crate) const fn make_read_only(&mut self, until: SimTime) {
        self.read_only_until = until;
    }

    pub(crate) const fn exhaust_inodes(&mut self, until: SimTime) {
        self.no_inodes_until = until;
    }

    /// A hung disk stays hung.
    pub(super) const fn heal(&mut self) {
        self.read_only_until = SimTime::START;
        self.no_inodes_until = SimTime::START;
    }

    /// Returns when an operation that is due at `effect` takes effect.
    pub(super) fn delay(&self, effect: SimTime, is_sync: bool) -> SimTime {
        if self.all_hangs || self.fsyncs_hang && is_sync {
            effect.plus_millis(FOREVER_MS)
        } else {
            effect
        }
    }

    /// Returns the error of an operation that would change a read-only file system, or needs an inode that is not there.
    pub(super) fn rejects(&self, now: SimTime, op: &FileOp, disk: &Disk) -> Option<StorageFault> {
        if let FileOp::Open {
            path, create: true, ..
        }
        | FileOp::CreateDir { dir: path } = op
            && now < self.no_inodes_until
            && disk.tree.resolve(path).is_none()
        {
            return Some(NO_SPACE);
        }
        let is_harmless = matches!(
            op,
            FileOp::List { .. }
                | FileOp::Open { create: false, .. }
                | FileOp::Read { .. }
                | FileOp::Sync { .. }
                | FileOp::Close { .. }
        );
        (now < self.read_only_until && !is_harmless).then_some(EROFS)
    }
}
