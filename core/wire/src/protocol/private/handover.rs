//! The controller's request that a leader hand partitions over.

use bytes::{Buf, BufMut, Bytes};

use super::{
    Payload,
    encoding::{count, put_count},
};
use crate::ids::{Epoch, TopicIdPartition, Uuid};

/// The broker acts on [`HandoverRequests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandoverSupport;

impl Payload for HandoverSupport {
    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: Bytes) -> Option<Self> {
        Some(Self)
    }
}

/// The partitions that the broker is to hand over, each with the epoch in which it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HandoverRequests(pub Vec<(TopicIdPartition, Epoch)>);

impl Payload for HandoverRequests {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        put_count(&mut data, self.0.len());
        for (key, epoch) in &self.0 {
            data.put_slice(&key.topic_id.0);
            data.put_i32(key.partition);
            data.put_i32(epoch.0);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let requests = (0..count(&mut data)?).map(|_| {
            let topic_id = Uuid(data.try_get_u128().ok()?.to_be_bytes());
            let key = TopicIdPartition::new(topic_id, data.try_get_i32().ok()?);
            Some((key, Epoch(data.try_get_i32().ok()?)))
        });
        requests.collect::<Option<_>>().map(Self)
    }
}
