//! The broker-wide memory budget and its shares.

use super::{StaticConfig, broker_keys};

/// How much memory the broker spends on data in transit: `seedlog.memory.budget.bytes`.
///
/// The shares are fixed, because one use frees another: Produce requests complete only after followers got their Fetch responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    bytes: usize,
}

impl MemoryBudget {
    pub(crate) const DEFAULT: Self = Self { bytes: 256 << 20 };

    /// Reads the budget from a node's settings.
    #[must_use]
    pub fn of(settings: &StaticConfig) -> Self {
        let set = settings.get(broker_keys::SEEDLOG_MEMORY_BUDGET_BYTES);
        let bytes = set.and_then(|bytes| usize::try_from(bytes).ok());
        bytes.map_or(Self::DEFAULT, |bytes| Self { bytes })
    }

    /// Returns the share for partly received frames and for Produce requests that await their response.
    #[must_use]
    pub const fn requests(self) -> usize {
        self.bytes / 2
    }

    /// Returns the limit of admission: `queued.max.request.bytes` if that is set, else the share for requests.
    #[must_use]
    pub fn request_limit(settings: &StaticConfig) -> usize {
        let set = settings.get(broker_keys::QUEUED_MAX_REQUEST_BYTES);
        match set.and_then(|bytes| usize::try_from(bytes).ok()) {
            Some(bytes) if bytes > 0 => bytes,
            _ => Self::of(settings).requests(),
        }
    }

    /// Returns the share for unsent responses and for pending requests other than Produce.
    pub(crate) const fn responses(self) -> usize {
        self.bytes / 4
    }

    /// Returns the share for what recoveries and truncations read.
    pub(crate) const fn reads(self) -> usize {
        self.bytes / 8
    }

    /// Returns the room for the one large batch that is decompressed at a time, which is in addition to the budget.
    pub(crate) const fn decompressed_batch(self) -> usize {
        self.bytes / 2
    }

    /// Returns the size of the cache of downloaded blocks, which is in addition to the budget.
    pub(crate) const fn remote_blocks(self) -> usize {
        self.bytes / 32 * 3
    }

    /// The same for their indexes. It holds a few of the largest under any budget.
    pub(crate) fn remote_indexes(self) -> usize {
        (self.bytes / 32).max(1 << 20)
    }

    /// Returns the share for the tails of all partitions.
    #[must_use]
    pub const fn tails(self) -> usize {
        self.bytes / 8
    }
}
