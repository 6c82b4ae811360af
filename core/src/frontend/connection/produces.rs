//! The memory of pending Produce requests. Over the limit, only connections with more than an equal share are paused.

/// One connection's part of [`ProduceMemory`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Held {
    pub(super) bytes: usize,
    /// The part in requests that only wait for replicas, and whose frames are freed.
    pub(super) freed_bytes: usize,
}

/// The total over all connections.
#[derive(Debug)]
pub(super) struct ProduceMemory {
    limit: usize,
    total: Held,
    holders: usize,
    /// Planted bug B206.
    pub(super) pauses_all: bool,
}

impl ProduceMemory {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            total: Held {
                bytes: 0,
                freed_bytes: 0,
            },
            holders: 0,
            pauses_all: false,
        }
    }

    pub(super) fn set(&mut self, held: &mut Held, now: Held) {
        let before = std::mem::replace(held, now);
        self.total.bytes = self.total.bytes - before.bytes + now.bytes;
        self.total.freed_bytes = self.total.freed_bytes - before.freed_bytes + now.freed_bytes;
        self.holders = self.holders - usize::from(before.bytes > 0) + usize::from(now.bytes > 0);
    }

    /// Returns the size of the frames that are in memory.
    pub(super) const fn frame_bytes(&self) -> usize {
        self.total.bytes - self.total.freed_bytes
    }

    pub(super) fn must_pause(&self, held: Held) -> bool {
        self.total.bytes > self.limit && (held.bytes > self.equal_share() || self.pauses_all)
    }

    /// Half of the limit or of the share must be free, to avoid flapping.
    pub(super) fn may_resume(&self, held: Held) -> bool {
        self.has_room() || held.bytes <= self.equal_share() / 2 && !self.pauses_all
    }

    pub(super) const fn has_room(&self) -> bool {
        self.total.bytes <= self.limit / 2
    }

    fn equal_share(&self) -> usize {
        self.limit / self.holders.max(1)
    }
}
