//! Historical bugs that can be switched on at run time, to prove that the simulator finds them.
//!
//! Without the feature `planted-bugs`, [`PlantedSet::has`] is `false` at compile time, so no release carries one. Each entry has a
//! catalogue id and describes the invariant that it breaks.

macro_rules! planted {
    ($($id:ident $name:literal $description:literal,)+) => {
        /// A bug that can be enabled in a test build.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Planted {
            $(#[doc = $description] $id,)+
        }

        impl Planted {
            /// All bugs that can be planted.
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$id),+];

            /// Returns the catalogue id.
            #[must_use]
            pub const fn id(self) -> &'static str {
                match self {
                    $(Self::$id => stringify!($id),)+
                }
            }

            /// Returns the descriptive name, which commands and capsules accept in place of the id.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$id => $name,)+
                }
            }

            /// Describes the bug in one sentence.
            #[must_use]
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$id => $description,)+
                }
            }
        }
    };
}

// Append new rows: the order defines the discriminants.
planted! {
    B01 "isr-expands-too-early" "The ISR expands on a high watermark from before the leader epoch.",
    B03 "watermark-below-log-start" "A fully truncated log keeps a high watermark below its start offset.",
    B04 "commit-on-pending-shrink" "An ISR shrink that is still in flight already releases the high watermark.",
    B05 "commit-below-min-isr" "The high watermark moves although the ISR is below `min.insync.replicas`.",
    B06 "stale-broker-epoch-fetch" "A fetch from before a follower's restart admits it to the ISR.",
    B09 "read-above-watermark" "Consumers see records above the high watermark.",
    B10 "stale-watermark-served" "A new leader serves a high watermark from before its epoch.",
    B11 "shorter-follower-rejected" "A leader keeps rejecting a follower whose log has become shorter.",
    B13 "truncate-to-watermark" "A follower truncates its log to its own high watermark.",
    B14 "equal-length-logs-match" "Logs of equal length are assumed to be equal.",
    B15 "truncate-to-unknown-epoch" "A follower truncates once, to the end of an epoch that it never had.",
    B17 "unfenced-divergence-check" "Divergence is checked only once, and regardless of the follower's leader epoch.",
    B18 "epoch-start-not-recorded" "A new leader does not record the start offset of its epoch.",
    B19 "fenced-broker-eligible" "A fenced or stopping broker may join the ISR or be elected.",
    B20 "always-unclean-election" "A replica outside the ISR is elected although the topic forbids it.",
    B21 "unclean-restart-ignored" "The controller treats every restart as a clean one.",
    B23 "vote-before-fsync" "A vote is granted before it is fsynced.",
    B24 "pre-vote-forgets-vote" "A voter forgets its vote when it returns to pre-vote in the same epoch.",
    B26 "vote-ignores-log-length" "A candidate's log is judged by its epoch alone, however short it is.",
    B27 "commit-old-epoch" "A quorum leader commits entries of older epochs by counting replicas.",
    B29 "commit-before-log-match" "A follower takes the leader's commit index before it knows that its log is the leader's.",
    B30 "diverging-fetch-counts" "A fetch from a diverging log counts as progress.",
    B33 "ack-before-fsync" "Records are committed and acknowledged before their fsync.",
    B34 "checkpoint-before-data" "A flushed offset becomes durable before the data that it covers.",
    B36 "metadata-log-expires" "Metadata log segments are deleted by age, even if no snapshot covers them.",
    B43 "fsync-retried" "A failed fsync is retried and its success is trusted.",
    B44 "no-directory-fsync" "A new file or a rename is relied on before its directory is fsynced.",
    B45 "stale-clean-shutdown" "The clean-shutdown marker survives a later change of a segment and is trusted at every start.",
    B46 "recovery-without-fsync" "Recovery moves the recovery point over bytes that it never synced.",
    B47 "corruption-truncated" "Corruption in the middle of a log is truncated like a torn tail.",
    B74 "zombie-controller-fences" "A leader accepts being fenced by a deposed controller.",
    B76 "strays-before-metadata" "Stray logs are identified before the metadata is loaded, so all logs are set aside.",
    B77 "topic-id-ignored" "A log is matched to a topic by name, regardless of its topic id.",
    B80 "follower-out-of-range" "A follower says that an offset past its own high watermark is out of range.",
    B53 "producer-state-not-rebuilt" "Producer state is not rebuilt from the log on a follower or after a restart, so a retry is appended again.",
    B55 "sequence-gap-accepted" "A batch that leaves a gap in its producer's sequence is accepted.",
    B56 "duplicate-wrong-offset" "A duplicate batch is acknowledged with the offset of the producer's latest batch instead of its own.",
    B57 "producer-id-reused" "A new active controller allocates producer id blocks that were already allocated.",
    B66 "serve-while-loading" "A coordinator serves requests before it has loaded its partition.",
    B67 "assign-before-revoke" "A member receives its target assignment before the previous owners have revoked those partitions.",
    B69 "pending-member-blocks" "A rebalance waits for a pending member that never joins, with no timer armed.",
    B70 "replay-drops-offsets" "Replay drops an offset commit that no record of its group precedes.",
    B72 "live-offsets-expire" "Offsets expire by their commit time although the group still has members.",
    B73 "coordinator-acks-early" "A coordinator responds when its records are appended, before they are committed.",
    B73c "stale-member-commits" "An offset commit is accepted from an unknown member or a stale generation.",
    B78 "producer-renumbers" "The producer bumps its epoch and renumbers batches that may already be stored.",
    B50 "cleaner-forgets-aborts" "The cleaner forgets aborted transactions between segments or passes.",
    B51 "tombstone-removed-early" "The cleaner removes a tombstone or marker before its delete horizon.",
    B52 "producer-state-dropped" "A producer's state is dropped with its last records, although it has not expired.",
    B58 "unverified-txn-write" "A partition accepts a transactional batch without verifying that its transaction is open.",
    B59 "late-end-txn" "A late EndTxn from the previous epoch ends the next transaction.",
    B60 "marker-retry-rejected" "A partition rejects the retry of a marker that it already has.",
    B61 "abort-without-epoch-bump" "The coordinator aborts a transaction on a timeout without bumping the producer epoch.",
    B63 "lso-passes-marker" "The last stable offset passes a transaction whose marker is not below the high watermark.",
    B65 "zombie-marker-accepted" "A partition forgets the coordinator epoch, and accepts a deposed coordinator's marker.",
    B101 "retention-deletes-all" "Retention deletes every committed segment, whatever its age.",
    B102 "false-corruption" "A log with several intact segments reports corruption when it opens.",
    B103 "recovery-skips-segment" "Recovery moves the log start past the first segment.",
    B104 "wiped-replica-acks-early" "A replica that is rebuilt on an empty disk counts records before their fsync.",
    B105 "produce-reordered" "A Produce request is overtaken by the next one on its connection.",
    B106 "watermark-stalls" "The high watermark stands still for 20 seconds although the ISR is healthy.",
    B107 "delete-records-overshoots" "DeleteRecords deletes one record more than requested.",
    B108 "time-lookup-skips" "A lookup by time skips the records with exactly that timestamp.",
    B109 "session-misses-watermark" "A consumer's fetch session misses a move of the high watermark.",
    B110 "retention-never-runs" "The retention timer does nothing.",
    B38 "snapshot-keeps-old-voters" "A replica that installs a snapshot keeps the voter set of the log that the snapshot replaces.",
    B39 "overlapping-voter-changes" "A leader changes the voter set before its epoch and the previous change are committed.",
    B40 "quorum-of-committed-voters" "A leader counts a majority of the committed voter set instead of the latest one.",
    B41 "removed-leader-counts-itself" "A leader that has removed itself from the voter set still counts its own log.",
    B125 "wiped-voter-counts" "A voter with a new disk counts towards commits under its old identity.",
    B126 "snapshot-load-drops-record" "A node skips the last record of a metadata snapshot that it loads.",
    B111 "failed-write-remembered" "Producer state keeps a batch whose write failed, so its retry counts as a duplicate.",
    B112 "stale-producer-snapshot" "Producer snapshots above a truncation are kept.",
    B113 "commit-without-joiner" "The high watermark does not wait for a replica whose ISR expansion is in flight.",
    B114 "divergence-ignores-epoch" "The divergence check compares only offsets.",
    B115 "stuck-follower-stays" "Every append counts all followers as caught up, so a stuck one stays in the ISR.",
    B116 "second-batch-overtakes" "A new producer's second batch is appended although its first must be retried.",
    B117 "unclean-broker-in-elr" "A broker stays an eligible leader after an unclean restart.",
    B118 "stale-alter-partition" "The controller accepts an ISR change from an old partition epoch.",
    B119 "load-stops-at-watermark" "A coordinator loads its partition only up to the high watermark.",
    B140 "loaded-member-immortal" "A loaded member of a classic group gets no session timer.",
    B141 "silence-means-revoked" "A heartbeat that omits the owned partitions counts as owning none.",
    B07 "removed-follower-remembered" "A leader keeps a removed replica's progress, and trusts it when the replica is added again.",
    B120 "reassignment-ends-early" "A reassignment removes the old replicas before the new ones are in the ISR.",
    B121 "removed-replica-stays-flushed" "The flushed offset of a removed replica survives, and is applied to its successor.",
    B130 "last-replica-discarded" "A corrupt replica is set aside although no other replica leads.",
    B131 "offline-replica-eligible" "An offline replica stays among the eligible leader replicas.",
    B132 "reset-alone-fences" "A node is declared dead after a connection reset, without a refused reconnect.",
    B135 "session-skips-acls" "An incremental fetch reads the partitions of its session without checking ACLs.",
    B150 "election-awaits-dead-replica" "After an outage, a partition stays leaderless until every former ISR member is back.",
    B151 "last-leader-wins" "After an outage, the last leader is elected without comparing logs, and its followers erase what it lacks.",
    B160 "stalled-disk-ignored" "A node whose disk hangs keeps its leaderships and its place in the ISR.",
    B155 "missing-segment-accepted" "A log without its first segment, or a compacted log without a middle one, passes for complete.",
    B156 "stale-replica-kept" "A follower keeps its log although the leader has removed later tombstones or markers.",
    B170 "journal-acked-before-fsync" "A journal record counts as durable as soon as it is written.",
    B171 "journal-overwritten-early" "The journal reuses the space of records whose segments are not fsynced.",
    B172 "journal-replayed-over-truncation" "A log is truncated while the journal still holds its records.",
    B180 "expired-lock-archives" "A record whose acquisition lock expires is archived, whatever its delivery count.",
    B181 "session-end-frees-all-locks" "The end of a share session releases the records of all members.",
    B182 "snapshot-drops-batches" "The share coordinator stores only the start offset, and forgets the acknowledgements above it.",
    B190 "tiers-counted-twice" "Size retention counts records twice while they are in both tiers.",
    B191 "failed-uploads-counted" "Failed uploads count towards size retention.",
    B192 "remote-log-ignored" "After an unclean election, a leader continues the remote log although its own differs.",
    B193 "start-jumps-to-local" "A restarted leader moves the log start offset to its local start.",
    B194 "objects-deleted-first" "Objects are deleted before the new log start offset is committed.",
    B195 "overlap-moves-start" "Retention moves the log start past a local segment that overlaps an expired remote one.",
    B196 "segment-listed-twice" "When a remote segment grows, the cleanup of its earlier entry deletes the objects that both share.",
    B197 "local-abort-list" "Remote records are served with the aborted transactions of the local log.",
    B198 "upload-undoes-deletion" "After an upload, the log starts at the first remote segment, whatever DeleteRecords removed.",
    B199 "stale-schema-read" "The leader of `_schemas` responds to a read without proving that it still leads.",
    B200 "schema-id-reused" "The highest schema id is issued again after its schema was deleted permanently.",
    B201 "own-default-deletes" "A broker applies its own default retention, although other brokers keep more.",
    B202 "own-clock-deletes" "Records expire by one broker's wall clock, although the other voters contradict it.",
    B203 "status-code-is-proof" "Records are deleted locally because the store acknowledged their upload.",
    B204 "copy-writes-to-store" "A restored or copied cluster writes and deletes where the original still runs.",
    B205 "index-is-proof" "Records are deleted locally because their index is in the store, although their chunks are not.",
    B206 "all-producers-pause" "When pending Produce requests fill their budget, every producer is paused.",
    B207 "followers-share-memory" "Responses to followers shrink when clients hold the memory for responses.",
    B220 "archived-before-dead-letter" "A record is archived when its dead letter is sent, not when that is committed.",
    B221 "mirrored-producers-stay" "The source's producers outlive the cutover, so a new producer with the same id has its writes dropped.",
    B222 "mirror-trims-to-resume-offset" "A mirror's new leader takes the offset at which it resumes for the source's log start.",
    B223 "idle-mirror-never-trims" "A mirror follows its source's log start only when it appends.",
    B224 "one-filler-per-gap" "A mirror fills any gap with one batch, which cannot span more than 2^31 offsets.",
    B225 "source-epochs-forgotten" "A mirror serves OffsetForLeaderEpoch from its own epochs, so a consumer from the source rewinds.",
    B226 "link-rewinds-moved-group" "A link overwrites the offsets that a group has committed in this cluster.",
    B227 "offsets-ahead-of-records" "A link stores group offsets before their records are mirrored.",
    B228 "recreated-source-continued" "A mirror continues a recreated source topic at the old offset.",
    B229 "failover-leaves-transactions" "A failover leaves the source's open transactions open.",
}

/// The bugs switched on in one broker, and the cap on its internal limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlantedSet {
    #[cfg(feature = "planted-bugs")]
    bug: Option<Planted>,
    #[cfg(feature = "planted-bugs")]
    limit: Option<std::num::NonZeroU8>,
    #[cfg(feature = "planted-bugs")]
    first_epoch: i32,
}

impl PlantedSet {
    /// No bug: the only set of a release.
    pub const NONE: Self = Self {
        #[cfg(feature = "planted-bugs")]
        bug: None,
        #[cfg(feature = "planted-bugs")]
        limit: None,
        #[cfg(feature = "planted-bugs")]
        first_epoch: 0,
    };

    /// Makes the set that holds one bug.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn only(bug: Planted) -> Self {
        Self {
            bug: Some(bug),
            ..Self::NONE
        }
    }

    /// Caps the sizes of batches and queues at `limit`, and starts producer ids and epochs near their limits, so that a small
    /// simulated cluster reaches the code behind them. A correct broker is only slower.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn with_small_limits(self, limit: std::num::NonZeroU8) -> Self {
        Self {
            limit: Some(limit),
            ..self
        }
    }

    /// Starts the leader epochs and partition epochs of new topics at `first_epoch`.
    #[cfg(feature = "planted-bugs")]
    #[doc(hidden)]
    #[must_use]
    pub const fn with_first_epoch(self, first_epoch: i32) -> Self {
        Self {
            first_epoch,
            ..self
        }
    }

    /// Returns the first epoch of a new topic, which is 0 outside the simulator.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub const fn first_epoch(self) -> i32 {
        #[cfg(feature = "planted-bugs")]
        return self.first_epoch;
        #[cfg(not(feature = "planted-bugs"))]
        0
    }

    /// Returns the cap on internal limits: never one, without the feature.
    #[inline]
    pub fn small_limit(self) -> Option<u8> {
        #[cfg(feature = "planted-bugs")]
        return self.limit.map(std::num::NonZeroU8::get);
        #[cfg(not(feature = "planted-bugs"))]
        None
    }

    /// Returns an internal limit, which is `default` outside the simulator.
    #[inline]
    pub fn limit(self, default: usize) -> usize {
        self.small_limit().map_or(default, usize::from)
    }

    /// Returns whether a bug is switched on.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    #[inline]
    pub const fn has(self, bug: Planted) -> bool {
        matches!(self.bug, Some(planted) if planted as u8 == bug as u8)
    }

    /// Returns whether a bug is switched on: never, without the feature.
    #[cfg(not(feature = "planted-bugs"))]
    #[must_use]
    #[inline]
    pub const fn has(self, _bug: Planted) -> bool {
        false
    }
}
