//! Settings of a producer, with Kafka's names and defaults.

use crate::batch::Compression;

/// The acknowledgements that a producer waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`: none, so every record's outcome is unknown.
    None,
    /// `acks=1`: the leader only.
    Leader,
    /// `acks=all`: every replica in the ISR.
    All,
}

impl Acks {
    /// Returns the number on the wire.
    #[must_use]
    pub const fn code(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::All => -1,
        }
    }
}

/// Settings of a producer.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// The required acknowledgements (`acks`).
    pub acks: Acks,
    /// The size a batch is filled to, before compression (`batch.size`).
    pub batch_size: usize,
    /// How long a batch waits to be filled (`linger.ms`).
    pub linger_ms: u64,
    /// The codec and level (`compression.type`).
    pub compression: Compression,
    /// The in-flight limit (`max.in.flight.requests.per.connection`). With 1, a partition's records are never reordered.
    pub max_in_flight: usize,
    /// Allows one batch in flight per partition, so that retries cannot reorder records. A connection still carries concurrent
    /// requests for different partitions.
    pub guarantee_message_order: bool,
    /// Transmissions after the first (`retries`).
    pub retries: u32,
    /// The deadline for reporting a record's outcome (`delivery.timeout.ms`).
    pub delivery_timeout_ms: u64,
    /// How long a record may wait for its topic to become known (`max.block.ms`).
    pub max_block_ms: u64,
    /// The largest request, and with it the largest record (`max.request.size`).
    pub max_request_size: usize,
    /// Bytes of records that may be held (`buffer.memory`).
    pub buffer_memory: usize,
}

impl ProducerConfig {
    /// Returns whether a partition has one batch in flight at most.
    pub(super) const fn is_ordered(&self) -> bool {
        self.guarantee_message_order || self.max_in_flight <= 1
    }
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            batch_size: 16_384,
            linger_ms: 5,
            compression: Compression::None,
            max_in_flight: 5,
            guarantee_message_order: false,
            retries: u32::MAX,
            delivery_timeout_ms: 120_000,
            max_block_ms: 60_000,
            max_request_size: 1 << 20,
            buffer_memory: 32 << 20,
        }
    }
}
