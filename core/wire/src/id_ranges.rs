//! The ranges into which a broker divides its ids. An id names its owner, so routing a result needs no table.
//!
//! Each constant is the first id of its range, or the bit that marks it. Owners count up from there and never reach the next
//! range. The ids appear in a broker's effects, so a change alters the digests of seeds and recordings.

// Connections. The driver numbers accepted ones from 0.

/// Marks a connection that the broker dials. The other connection ranges lie within these.
pub const DIALLED: u64 = 1 << 63;
/// Raft, replica fetchers and requests to the controller.
pub const PEER_CONNECTIONS: u64 = 0;
/// The requests of coordinators to other brokers.
pub const COORDINATOR_CONNECTIONS: u64 = 1 << 40;
/// The failure detector.
pub const DETECTOR_CONNECTIONS: u64 = 1 << 41;
/// Marks a connection to the source of a cluster link.
pub const SOURCE_CONNECTIONS: u64 = 1 << 62;
/// The connections of one client of a source differ only in this many low bits.
pub const SOURCE_CLIENT_BITS: u32 = 32;

const _: () = assert!(
    PEER_CONNECTIONS < COORDINATOR_CONNECTIONS
        && COORDINATOR_CONNECTIONS < DETECTOR_CONNECTIONS
        && DETECTOR_CONNECTIONS < SOURCE_CONNECTIONS
        && SOURCE_CONNECTIONS < DIALLED
);

// Appends and reads of partitions.

/// The position of the four bits that name the component which started an append or a read. The frontend's are 0.
pub const ORIGIN_SHIFT: u32 = 56;
/// Those four bits.
pub const ORIGIN_MASK: u64 = 0xf << ORIGIN_SHIFT;
/// The origin of a partition's own reads, with which it backs up a truncated tail.
pub const TRUNCATED_TAIL_READS: u64 = ORIGIN_MASK;

// Within the frontend's origin. Produce and Fetch requests count from 0.

/// The appends of transaction markers.
pub const MARKER_APPENDS: u64 = 1 << 55;
/// The reads and lookups of share partitions, up to twice this number.
pub const SHARE_READS: u64 = 1 << 54;
/// The upper half of those, for dead letters.
pub const DEAD_LETTER_READS: u64 = SHARE_READS + SHARE_READS / 2;
/// Marks the lookups of ListOffsets.
pub const LIST_OFFSETS_LOOKUPS: u64 = 1 << 63;

const _: () = assert!(
    MARKER_APPENDS < 1 << ORIGIN_SHIFT
        && 2 * SHARE_READS <= 1 << ORIGIN_SHIFT
        && LIST_OFFSETS_LOOKUPS & ORIGIN_MASK == 0
);
