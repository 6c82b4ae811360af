//! Orders the requests that create and delete a group's state, which have no epoch that outlives the group.

use bytes::{Buf, BufMut};

use super::PartitionId;
use crate::ids::{Epoch, Offset, Uuid};

/// How far the group coordinator's log was committed when it started a job. It commits a record between a deletion and a creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JobPosition {
    log: PartitionId,
    epoch: Epoch,
    offset: Offset,
}

impl JobPosition {
    pub(crate) const fn new(log: PartitionId, epoch: Epoch, offset: Offset) -> Self {
        Self { log, epoch, offset }
    }

    /// Positions in different logs have no order.
    pub(crate) fn is_before(&self, other: &Self) -> bool {
        self.log == other.log && (self.epoch, self.offset) < (other.epoch, other.offset)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.log.0.0.to_vec();
        bytes.put_i32(self.log.1);
        bytes.put_i32(self.epoch.0);
        bytes.put_i64(self.offset);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (topic, mut rest) = bytes.split_first_chunk()?;
        Some(Self {
            log: (Uuid(*topic), rest.try_get_i32().ok()?),
            epoch: Epoch(rest.try_get_i32().ok()?),
            offset: rest.try_get_i64().ok()?,
        })
    }
}
