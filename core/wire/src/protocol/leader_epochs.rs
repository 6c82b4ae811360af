//! A leader's latest epochs and their start offsets, as a tagged field of a partition in ReadShareGroupState.
//!
//! The share coordinator uses them to drop the state of records that an unclean election has truncated.

use bytes::{Buf, BufMut};

use super::{
    balancing::{tagged, untagged},
    messages::read_share_group_state_request::PartitionData,
};
use crate::ids::{Epoch, Offset};

pub fn attach(partition: &mut PartitionData, epochs: &[(Epoch, Offset)]) {
    let mut data = Vec::new();
    for (epoch, start) in epochs {
        data.put_i32(epoch.0);
        data.put_i64(*start);
    }
    partition._unknown_tagged_fields = tagged(data);
}

pub fn of(partition: &PartitionData) -> Vec<(Epoch, Offset)> {
    let mut data = untagged(&partition._unknown_tagged_fields).unwrap_or_default();
    std::iter::from_fn(|| Some((Epoch(data.try_get_i32().ok()?), data.try_get_i64().ok()?)))
        .collect()
}
