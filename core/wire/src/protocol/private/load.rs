//! What a broker's replicas weigh, for the balancer. A later release may append fields.

use bytes::{Buf, BufMut, Bytes};

use super::{
    Payload,
    encoding::{count, put_count},
};
use crate::ids::{NodeId, TopicIdPartition, Uuid};

/// The use of one broker's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskUse {
    /// The size of the broker's replicas.
    pub replica_bytes: u64,
    /// The free space of the volume.
    pub usable_bytes: u64,
    /// What the replicas could take in all: the volume's size, less what other files hold.
    pub capacity_bytes: u64,
}

impl DiskUse {
    #[must_use]
    pub const fn new(replica_bytes: u64, usable_bytes: u64, capacity_bytes: u64) -> Self {
        Self {
            replica_bytes,
            usable_bytes,
            capacity_bytes,
        }
    }

    /// Returns the replicas' share of the capacity. A disk that other files have filled is full.
    #[must_use]
    pub fn percent(&self) -> f64 {
        match self.capacity_bytes {
            0 => 100.0,
            capacity => 100.0 * self.replica_bytes as f64 / capacity as f64,
        }
    }

    fn put(&self, data: &mut Vec<u8>) {
        for bytes in [self.replica_bytes, self.usable_bytes, self.capacity_bytes] {
            data.put_u64(bytes);
        }
    }

    fn read(data: &mut Bytes) -> Option<Self> {
        Some(Self::new(size(data)?, size(data)?, size(data)?))
    }
}

/// Caps a size far above any real one, so that no sum of sizes overflows.
fn size(data: &mut Bytes) -> Option<u64> {
    Some(data.try_get_u64().ok()?.min(1 << 56))
}

pub(super) fn put_disks(data: &mut Vec<u8>, disks: &[(NodeId, DiskUse)]) {
    put_count(data, disks.len());
    for (broker, disk) in disks {
        data.put_i32(broker.0);
        disk.put(data);
    }
}

pub(super) fn disks(data: &mut Bytes) -> Option<Vec<(NodeId, DiskUse)>> {
    (0..count(data)?)
        .map(|_| Some((NodeId(data.try_get_i32().ok()?), DiskUse::read(data)?)))
        .collect()
}

/// The size of a partition's local log on its leader, and the clients' traffic there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionLoad {
    pub bytes: u64,
    pub bytes_per_second: u64,
}

/// A broker's disk, and the next slice of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadReport {
    pub disk: DiskUse,
    /// The length of a round through the broker's replicas.
    pub replicas: usize,
    /// How much of a round this report covers.
    pub surveyed: usize,
    /// The partitions of the slice that the broker leads.
    pub partitions: Vec<(TopicIdPartition, PartitionLoad)>,
}

impl Payload for LoadReport {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        self.disk.put(&mut data);
        for count in [self.replicas, self.surveyed, self.partitions.len()] {
            put_count(&mut data, count);
        }
        for (key, load) in &self.partitions {
            data.put_slice(&key.topic_id.0);
            data.put_i32(key.partition);
            data.put_u64(load.bytes);
            data.put_u64(load.bytes_per_second);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let data = &mut data;
        let partition = |data: &mut Bytes| {
            let topic_id = Uuid(data.try_get_u128().ok()?.to_be_bytes());
            let key = TopicIdPartition::new(topic_id, data.try_get_i32().ok()?);
            let load = PartitionLoad {
                bytes: size(data)?,
                bytes_per_second: size(data)?,
            };
            Some((key, load))
        };
        Some(Self {
            disk: DiskUse::read(data)?,
            replicas: count(data)?,
            surveyed: count(data)?,
            partitions: (0..count(data)?)
                .map(|_| partition(data))
                .collect::<Option<_>>()?,
        })
    }
}
