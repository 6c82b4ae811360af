//! Settings of a consumer, with Kafka's names and defaults.

/// The policy for an out-of-range position (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// Reset to the log start offset.
    Earliest,
    /// Reset to the latest offset.
    Latest,
    /// Stop and report an error.
    None,
}

/// Settings of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// The bytes that the broker waits for before responding (`fetch.min.bytes`).
    pub fetch_min_bytes: u32,
    /// How long the broker waits at most (`fetch.max.wait.ms`).
    pub fetch_max_wait_ms: u32,
    /// The response size limit (`fetch.max.bytes`); one batch may exceed it.
    pub fetch_max_bytes: u32,
    /// The per-partition limit (`max.partition.fetch.bytes`); one batch may exceed it.
    pub max_partition_fetch_bytes: u32,
    /// The policy for an out-of-range position.
    pub offset_reset: OffsetReset,
    /// Whether checksums are checked (`check.crcs`).
    pub check_crcs: bool,
    /// The maximum decompressed size of a batch; guards against decompression bombs.
    pub unpacked_bytes_max: usize,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            fetch_min_bytes: 1,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 50 << 20,
            max_partition_fetch_bytes: 1 << 20,
            offset_reset: OffsetReset::Latest,
            check_crcs: true,
            unpacked_bytes_max: 256 << 20,
        }
    }
}
