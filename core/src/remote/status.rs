//! [`RemoteLogStatus`] as a tagged field of DescribeLogDirs: four big-endian 64-bit integers. A later release may append fields.

use bytes::{Buf as _, BufMut as _};

use super::RemoteLogStatus;
use crate::protocol::{
    balancing::{RawTaggedField, tagged, untagged},
    messages::describe_log_dirs_response::DescribeLogDirsPartition,
};

impl RemoteLogStatus {
    pub(crate) fn to_tagged_fields(self) -> Vec<RawTaggedField> {
        let mut data = Vec::new();
        data.put_i64(self.local_start);
        data.put_u64(self.bytes);
        data.put_u64(self.lag_records);
        data.put_u64(self.lag_bytes);
        tagged(data)
    }

    /// Returns `None` if the partition is not tiered, or its broker does not report the remote tier.
    #[must_use]
    pub fn from_described(partition: &DescribeLogDirsPartition) -> Option<Self> {
        let mut data = untagged(&partition._unknown_tagged_fields)?;
        Some(Self {
            local_start: data.try_get_i64().ok()?,
            bytes: data.try_get_u64().ok()?,
            lag_records: data.try_get_u64().ok()?,
            lag_bytes: data.try_get_u64().ok()?,
        })
    }
}
