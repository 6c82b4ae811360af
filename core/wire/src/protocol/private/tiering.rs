//! The payloads of tiered storage.

use bytes::{Buf, BufMut, Bytes};

use super::{Carrier, Payload};
use crate::{
    ids::{Epoch, Offset},
    protocol::messages::describe_log_dirs_response::DescribeLogDirsPartition,
};

/// The changes that a broker proposes. Their carrier has no directories, and its broker epoch fences them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteLogChanges(Vec<u8>);

/// One of the [`RemoteLogChanges`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteLogChange<'a> {
    pub leader_epoch: Epoch,
    /// The record to commit, as the metadata log encodes it.
    pub record: &'a [u8],
}

impl RemoteLogChanges {
    pub fn push(&mut self, change: RemoteLogChange<'_>) {
        let length = u16::try_from(change.record.len()).expect("the record is small");
        self.0.put_i32(change.leader_epoch.0);
        self.0.put_u16(length);
        self.0.put_slice(change.record);
    }

    /// Ends at the first incomplete change.
    pub fn iter(&self) -> impl Iterator<Item = RemoteLogChange<'_>> {
        let mut data = &self.0[..];
        std::iter::from_fn(move || {
            let leader_epoch = Epoch(data.try_get_i32().ok()?);
            let length = data.try_get_u16().ok()?.into();
            let record = data.split_off(..length)?;
            Some(RemoteLogChange {
                leader_epoch,
                record,
            })
        })
    }
}

impl Payload for RemoteLogChanges {
    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    fn decode(data: Bytes) -> Option<Self> {
        Some(Self(data.into()))
    }
}

/// The leader's producers, in the format of a producer snapshot file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerState(pub Bytes);

impl Payload for ProducerState {
    fn encode(&self) -> Bytes {
        self.0.clone()
    }

    fn decode(data: Bytes) -> Option<Self> {
        Some(Self(data))
    }
}

/// The remote tier of a partition, as one replica sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteLogStatus {
    /// The first offset on the replica's disk.
    pub local_start: Offset,
    /// The size of the uploaded batches.
    pub bytes: u64,
    /// The committed records that await their upload.
    pub lag_records: u64,
    /// The size of the batches that await their upload. It may be too low by one segment.
    pub lag_bytes: u64,
}

impl RemoteLogStatus {
    /// Returns `None` if the partition is not tiered, or its broker does not report the remote tier.
    #[must_use]
    pub fn from_described(partition: &DescribeLogDirsPartition) -> Option<Self> {
        partition.payload()
    }
}

/// A later release may append fields.
impl Payload for RemoteLogStatus {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        data.put_i64(self.local_start);
        data.put_u64(self.bytes);
        data.put_u64(self.lag_records);
        data.put_u64(self.lag_bytes);
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        Some(Self {
            local_start: data.try_get_i64().ok()?,
            bytes: data.try_get_u64().ok()?,
            lag_records: data.try_get_u64().ok()?,
            lag_bytes: data.try_get_u64().ok()?,
        })
    }
}
