//! Historical bugs that can be switched on at run time, to prove that the simulator finds them.
//!
//! Without the feature `planted-bugs` the set is empty by construction: [`PlantedSet::has`] is `false` at compile time and
//! no release carries a bug. Each entry names its catalogue id and the rule it breaks.

/// A bug that somebody's log really had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Planted {
    /// The ISR grows on a high watermark that is older than the leader epoch.
    B01,
    /// A log that begins anew keeps a high watermark below its start.
    B03,
    /// A removal from the ISR that is still in flight no longer holds the high watermark back.
    B04,
    /// The high watermark moves although the ISR is below `min.insync.replicas`.
    B05,
    /// A fetch of an earlier incarnation proves a follower in sync.
    B06,
    /// Consumers see records above the high watermark.
    B09,
    /// A new leader answers with a high watermark from before its epoch.
    B10,
    /// A leader refuses a follower whose log has become shorter, for as long as it leads.
    B11,
    /// A follower cuts its log at its own high watermark.
    B13,
    /// Logs of equal length are taken for equal.
    B14,
    /// The end of an epoch that the follower never had is used as it is, and the log taken for the leader's from there on.
    B15,
    /// Whether two logs are the same is answered once, and whatever epoch the asker is in.
    B17,
    /// A new leader does not note where its epoch begins.
    B18,
    /// A fenced or stopping broker may join the in-sync set or be elected.
    B19,
    /// Any replica is elected when no in-sync one lives, whatever the topic's configs say.
    B20,
    /// The controller takes every restart for a clean one.
    B21,
    /// A vote is answered before it is durable.
    B23,
    /// A vote is forgotten by going back to asking for pre-votes in the same epoch.
    B24,
    /// A candidate's log is judged by its epoch alone, however short it is.
    B26,
    /// A leader commits entries of older epochs by counting copies.
    B27,
    /// A follower takes the leader's commit index before it knows that its log is the leader's.
    B29,
    /// A fetch from a diverging log counts as progress.
    B30,
    /// A copy counts, and the client is answered, before its own fsync.
    B33,
    /// State is saved in the wrong order: what refers to data is durable before the data.
    B34,
    /// The metadata log is removed as time goes by, whether a snapshot holds it or not.
    B36,
    /// A failed fsync is retried and believed.
    B43,
    /// A new file or a rename is relied on before its folder is synced.
    B44,
    /// The clean-shutdown marker survives a later change of a segment and is trusted at every start.
    B45,
    /// Recovery moves the recovery point over bytes that it never synced.
    B46,
    /// Damage in the middle is treated like a torn tail and cut.
    B47,
    /// A controller that was deposed fences a leader that is ahead of it, and is believed.
    B74,
    /// What belongs to a partition is asked before the metadata are there: all logs are put aside as strays.
    B76,
    /// A log is taken for that of a topic by its name, whichever id it bears.
    B77,
    /// A follower says that an offset past its own high watermark is out of range.
    B80,
    /// Producer state is not rebuilt from the log on a follower or after a restart, so a retry is appended again.
    B53,
    /// A batch that leaves a gap in its producer's sequence is accepted.
    B55,
    /// A duplicate batch is acknowledged with the offset of the producer's latest batch instead of its own.
    B56,
    /// A new active controller allocates producer id blocks that were already allocated.
    B57,
    /// A coordinator serves requests before it has loaded its partition.
    B66,
    /// A member receives its target assignment before the previous owners have revoked those partitions.
    B67,
    /// A rebalance waits for a pending member that never joins, with no timer armed.
    B69,
    /// Replay drops an offset commit that no record of its group precedes.
    B70,
    /// Offsets expire by their commit time although the group still has members.
    B72,
    /// A coordinator responds when its records are appended, before they are committed.
    B73,
    /// An offset commit is accepted from an unknown member or a stale generation.
    B73c,
    /// The producer bumps its epoch and renumbers batches that may already be stored.
    B78,
    /// The cleaner forgets aborted transactions between segments or passes.
    B50,
    /// The cleaner removes a tombstone or marker before its delete horizon.
    B51,
    /// A producer's state is dropped with its last records, although it has not expired.
    B52,
    /// A partition accepts a transactional batch without verifying that its transaction is open.
    B58,
    /// A late EndTxn from the previous epoch ends the next transaction.
    B59,
    /// A partition rejects the retry of a marker that it already has.
    B60,
    /// The coordinator aborts a transaction on a timeout without bumping the producer epoch.
    B61,
    /// The last stable offset passes a transaction whose marker is not below the high watermark.
    B63,
    /// A partition forgets the coordinator epoch, and accepts a deposed coordinator's marker.
    B65,
    /// Retention deletes every committed segment, whatever its age.
    B101,
    /// A log with several intact segments reports corruption when it opens.
    B102,
    /// Recovery moves the log start past the first segment.
    B103,
    /// A replica that is rebuilt on an empty disk counts records before their fsync.
    B104,
    /// A Produce request is overtaken by the next one on its connection.
    B105,
    /// The high watermark stands still for 20 seconds although the ISR is healthy.
    B106,
    /// DeleteRecords deletes one record more than requested.
    B107,
    /// A lookup by time skips the records with exactly that timestamp.
    B108,
    /// A consumer's fetch session misses a move of the high watermark.
    B109,
    /// The retention timer does nothing.
    B110,
}

impl Planted {
    /// All bugs that can be planted.
    pub const ALL: [Self; 65] = [
        Self::B01,
        Self::B03,
        Self::B04,
        Self::B05,
        Self::B06,
        Self::B09,
        Self::B10,
        Self::B11,
        Self::B13,
        Self::B14,
        Self::B15,
        Self::B17,
        Self::B18,
        Self::B19,
        Self::B20,
        Self::B21,
        Self::B23,
        Self::B24,
        Self::B26,
        Self::B27,
        Self::B29,
        Self::B30,
        Self::B33,
        Self::B34,
        Self::B36,
        Self::B43,
        Self::B44,
        Self::B45,
        Self::B46,
        Self::B47,
        Self::B74,
        Self::B76,
        Self::B77,
        Self::B80,
        Self::B53,
        Self::B55,
        Self::B56,
        Self::B57,
        Self::B66,
        Self::B67,
        Self::B69,
        Self::B70,
        Self::B72,
        Self::B73,
        Self::B73c,
        Self::B78,
        Self::B50,
        Self::B51,
        Self::B52,
        Self::B58,
        Self::B59,
        Self::B60,
        Self::B61,
        Self::B63,
        Self::B65,
        Self::B101,
        Self::B102,
        Self::B103,
        Self::B104,
        Self::B105,
        Self::B106,
        Self::B107,
        Self::B108,
        Self::B109,
        Self::B110,
    ];

    /// Returns the catalogue id.
    #[must_use]
    pub const fn id(self) -> &'static str {
        match self {
            Self::B01 => "B01",
            Self::B03 => "B03",
            Self::B04 => "B04",
            Self::B05 => "B05",
            Self::B06 => "B06",
            Self::B09 => "B09",
            Self::B10 => "B10",
            Self::B11 => "B11",
            Self::B13 => "B13",
            Self::B14 => "B14",
            Self::B15 => "B15",
            Self::B17 => "B17",
            Self::B18 => "B18",
            Self::B19 => "B19",
            Self::B20 => "B20",
            Self::B21 => "B21",
            Self::B23 => "B23",
            Self::B24 => "B24",
            Self::B26 => "B26",
            Self::B27 => "B27",
            Self::B29 => "B29",
            Self::B30 => "B30",
            Self::B33 => "B33",
            Self::B34 => "B34",
            Self::B36 => "B36",
            Self::B43 => "B43",
            Self::B44 => "B44",
            Self::B45 => "B45",
            Self::B46 => "B46",
            Self::B47 => "B47",
            Self::B74 => "B74",
            Self::B76 => "B76",
            Self::B77 => "B77",
            Self::B80 => "B80",
            Self::B53 => "B53",
            Self::B55 => "B55",
            Self::B56 => "B56",
            Self::B57 => "B57",
            Self::B66 => "B66",
            Self::B67 => "B67",
            Self::B69 => "B69",
            Self::B70 => "B70",
            Self::B72 => "B72",
            Self::B73 => "B73",
            Self::B73c => "B73c",
            Self::B78 => "B78",
            Self::B50 => "B50",
            Self::B51 => "B51",
            Self::B52 => "B52",
            Self::B58 => "B58",
            Self::B59 => "B59",
            Self::B60 => "B60",
            Self::B61 => "B61",
            Self::B63 => "B63",
            Self::B65 => "B65",
            Self::B101 => "B101",
            Self::B102 => "B102",
            Self::B103 => "B103",
            Self::B104 => "B104",
            Self::B105 => "B105",
            Self::B106 => "B106",
            Self::B107 => "B107",
            Self::B108 => "B108",
            Self::B109 => "B109",
            Self::B110 => "B110",
        }
    }
}

/// The bugs switched on in one broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlantedSet {
    #[cfg(feature = "planted-bugs")]
    bits: u128,
}

impl PlantedSet {
    /// No bug: the only set of a release.
    pub const NONE: Self = Self {
        #[cfg(feature = "planted-bugs")]
        bits: 0,
    };

    /// Makes the set that holds one bug.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn only(bug: Planted) -> Self {
        Self {
            bits: 1 << bug as u8,
        }
    }

    /// Returns whether a bug is switched on.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn has(self, bug: Planted) -> bool {
        self.bits & (1 << bug as u8) != 0
    }

    /// Returns whether a bug is switched on: never, without the feature.
    #[cfg(not(feature = "planted-bugs"))]
    #[must_use]
    pub const fn has(self, _bug: Planted) -> bool {
        false
    }
}
