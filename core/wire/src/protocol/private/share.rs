//! What the share coordinator needs to recognise stale requests and stale state.

use bytes::{Buf, BufMut, Bytes};

use super::Payload;
use crate::ids::{Epoch, Offset, TopicIdPartition, Uuid};

/// Orders the requests that create and delete a group's state, which have no epoch that outlives the group.
///
/// It is how far the group coordinator's log was committed when it started a job. The coordinator commits a record
/// between a deletion and a creation. The records of `__share_group_state` store the same encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobPosition {
    log: TopicIdPartition,
    epoch: Epoch,
    offset: Offset,
}

impl JobPosition {
    pub const fn new(log: TopicIdPartition, epoch: Epoch, offset: Offset) -> Self {
        Self { log, epoch, offset }
    }

    /// Positions in different logs have no order.
    pub fn is_before(&self, other: &Self) -> bool {
        self.log == other.log && (self.epoch, self.offset) < (other.epoch, other.offset)
    }
}

impl Payload for JobPosition {
    fn encode(&self) -> Bytes {
        let mut bytes = self.log.topic_id.0.to_vec();
        bytes.put_i32(self.log.partition);
        bytes.put_i32(self.epoch.0);
        bytes.put_i64(self.offset);
        bytes.into()
    }

    fn decode(bytes: Bytes) -> Option<Self> {
        let (topic, mut rest) = bytes.split_first_chunk()?;
        Some(Self {
            log: TopicIdPartition::new(Uuid(*topic), rest.try_get_i32().ok()?),
            epoch: Epoch(rest.try_get_i32().ok()?),
            offset: rest.try_get_i64().ok()?,
        })
    }
}

/// A leader's latest epochs and their start offsets.
///
/// The share coordinator uses them to drop the state of records that an unclean election has truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderEpochs(pub Vec<(Epoch, Offset)>);

impl Payload for LeaderEpochs {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        for (epoch, start) in &self.0 {
            data.put_i32(epoch.0);
            data.put_i64(*start);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let next = || Some((Epoch(data.try_get_i32().ok()?), data.try_get_i64().ok()?));
        Some(Self(std::iter::from_fn(next).collect()))
    }
}
