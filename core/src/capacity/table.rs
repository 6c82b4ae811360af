//! Every capacity, with its default and the smallest size that the simulator gives it.

use super::Smallest::{self, Capped, Size};

macro_rules! capacities {
    ($($(#[$doc:meta])+ $name:ident = $default:expr, $smallest:expr;)+) => {
        /// The size of a cache, a budget, a queue, a table or a turn.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Capacity {
            $($(#[$doc])+ $name,)+
        }

        impl Capacity {
            /// All capacities.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Returns the name in fault plans and in the report of a sweep.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// Returns the size on a broker with default settings.
            #[inline]
            #[must_use]
            pub const fn default_size(self) -> usize {
                match self {
                    $(Self::$name => $default,)+
                }
            }

            #[inline]
            pub(super) const fn smallest(self) -> Smallest {
                match self {
                    $(Self::$name => $smallest,)+
                }
            }
        }
    };
}

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

capacities! {
    // These follow `seedlog.memory.budget.bytes`.

    /// Partly received frames, and Produce requests that await their response.
    RequestMemory = 128 * MIB, Size(256 * KIB);
    /// Unsent responses to clients.
    ResponseMemory = 64 * MIB, Size(128 * KIB);
    /// The buffers of consumers' disk reads.
    ReadMemory = 32 * MIB, Size(512 * KIB);
    /// The tail caches of all logs.
    TailCacheMemory = 32 * MIB, Size(2 * KIB);
    /// Downloaded blocks of records.
    RemoteBlockCache = 24 * MIB, Size(128 * KIB);
    /// Downloaded indexes. One takes 256 KiB until it has arrived.
    RemoteIndexCache = 8 * MIB, Size(320 * KIB);

    // Reads of clients.

    /// Downloads that each of the two remote caches runs at once.
    RemoteDownloads = 16, Size(1);
    /// How many blocks the downloads may be ahead of a reader.
    RemoteReadAhead = 8, Size(1);
    /// Disk reads of share fetches at once.
    ShareDiskReads = 16, Size(1);
    /// The bytes of pending requests at which reading from a connection pauses.
    ConnectionBytes = 4 * MIB, Size(4 * KIB);
    /// The number of pending requests at which it pauses.
    ConnectionFrames = 64, Size(2);

    // Uploads.

    /// A block has the default `max.partition.fetch.bytes`, so that a fetch takes one.
    RemoteBlockBytes = MIB, Capped(KIB);
}
