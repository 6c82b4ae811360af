//! Historical bugs that can be switched on at run time, to prove that the simulator finds them.
//!
//! Without the feature `planted-bugs`, [`PlantedSet::has`] is `false` at compile time, so no release carries one. Each entry has a
//! catalogue id, a name for use in code, and a description of the invariant that it breaks.

macro_rules! planted {
    ($($id:ident $name:ident $description:literal,)+) => {
        /// A bug that can be enabled in a test build.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Planted {
            $(#[doc = $description] $id,)+
        }

        impl Planted {
            $(#[doc = $description] pub const $name: Self = Self::$id;)+

            /// All bugs that can be planted.
            pub const ALL: [Self; [$(stringify!($id)),+].len()] = [$(Self::$id),+];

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
                    $(Self::$id => {
                        const BYTES: [u8; stringify!($name).len()] = kebab_case(stringify!($name));
                        const { text(&BYTES) }
                    })+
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

const fn kebab_case<const N: usize>(name: &str) -> [u8; N] {
    let (mut bytes, mut at) = ([b'-'; N], 0);
    while at < N {
        if name.as_bytes()[at] != b'_' {
            bytes[at] = name.as_bytes()[at].to_ascii_lowercase();
        }
        at += 1;
    }
    bytes
}

const fn text(bytes: &[u8]) -> &str {
    match str::from_utf8(bytes) {
        Ok(text) => text,
        Err(_) => unreachable!(),
    }
}

// Append new rows: the order defines the discriminants.
planted! {
    B01 ISR_EXPANDS_TOO_EARLY "The ISR expands on a high watermark from before the leader epoch.",
    B03 WATERMARK_BELOW_LOG_START "A fully truncated log keeps a high watermark below its start offset.",
    B04 COMMIT_ON_PENDING_SHRINK "An ISR shrink that is still in flight already releases the high watermark.",
    B05 COMMIT_BELOW_MIN_ISR "The high watermark moves although the ISR is below `min.insync.replicas`.",
    B06 STALE_BROKER_EPOCH_FETCH "A fetch from before a follower's restart admits it to the ISR.",
    B09 READ_ABOVE_WATERMARK "Consumers see records above the high watermark.",
    B10 STALE_WATERMARK_SERVED "A new leader serves a high watermark from before its epoch.",
    B11 SHORTER_FOLLOWER_REJECTED "A leader keeps rejecting a follower whose log has become shorter.",
    B13 TRUNCATE_TO_WATERMARK "A follower truncates its log to its own high watermark.",
    B14 EQUAL_LENGTH_LOGS_MATCH "Logs of equal length are assumed to be equal.",
    B15 TRUNCATE_TO_UNKNOWN_EPOCH "A follower truncates once, to the end of an epoch that it never had.",
    B17 UNFENCED_DIVERGENCE_CHECK "Divergence is checked only once, and regardless of the follower's leader epoch.",
    B18 EPOCH_START_NOT_RECORDED "A new leader does not record the start offset of its epoch.",
    B19 FENCED_BROKER_ELIGIBLE "A fenced or stopping broker may join the ISR or be elected.",
    B20 ALWAYS_UNCLEAN_ELECTION "A replica outside the ISR is elected although the topic forbids it.",
    B21 UNCLEAN_RESTART_IGNORED "The controller treats every restart as a clean one.",
    B23 VOTE_BEFORE_FSYNC "A vote is granted before it is fsynced.",
    B24 PRE_VOTE_FORGETS_VOTE "A voter forgets its vote when it returns to pre-vote in the same epoch.",
    B26 VOTE_IGNORES_LOG_LENGTH "A candidate's log is judged by its epoch alone, however short it is.",
    B27 COMMIT_OLD_EPOCH "A quorum leader commits entries of older epochs by counting replicas.",
    B29 COMMIT_BEFORE_LOG_MATCH "A follower takes the leader's commit index before it knows that its log is the leader's.",
    B30 DIVERGING_FETCH_COUNTS "A fetch from a diverging log counts as progress.",
    B33 ACK_BEFORE_FSYNC "Records are committed and acknowledged before their fsync.",
    B34 CHECKPOINT_BEFORE_DATA "A flushed offset becomes durable before the data that it covers.",
    B36 METADATA_LOG_EXPIRES "Metadata log segments are deleted by age, even if no snapshot covers them.",
    B43 FSYNC_RETRIED "A failed fsync is retried and its success is trusted.",
    B44 NO_DIRECTORY_FSYNC "A new file or a rename is relied on before its directory is fsynced.",
    B45 STALE_CLEAN_SHUTDOWN "The clean-shutdown marker survives a later change of a segment and is trusted at every start.",
    B46 RECOVERY_WITHOUT_FSYNC "Recovery moves the recovery point over bytes that it never synced.",
    B47 CORRUPTION_TRUNCATED "Corruption in the middle of a log is truncated like a torn tail.",
    B74 ZOMBIE_CONTROLLER_FENCES "A leader accepts being fenced by a deposed controller.",
    B76 STRAYS_BEFORE_METADATA "Stray logs are identified before the metadata is loaded, so all logs are set aside.",
    B77 TOPIC_ID_IGNORED "A log is matched to a topic by name, regardless of its topic id.",
    B80 FOLLOWER_OUT_OF_RANGE "A follower says that an offset past its own high watermark is out of range.",
    B53 PRODUCER_STATE_NOT_REBUILT "Producer state is not rebuilt from the log on a follower or after a restart, so a retry is appended again.",
    B55 SEQUENCE_GAP_ACCEPTED "A batch that leaves a gap in its producer's sequence is accepted.",
    B56 DUPLICATE_WRONG_OFFSET "A duplicate batch is acknowledged with the offset of the producer's latest batch instead of its own.",
    B57 PRODUCER_ID_REUSED "A new active controller allocates producer id blocks that were already allocated.",
    B66 SERVE_WHILE_LOADING "A coordinator serves requests before it has loaded its partition.",
    B67 ASSIGN_BEFORE_REVOKE "A member receives its target assignment before the previous owners have revoked those partitions.",
    B69 PENDING_MEMBER_BLOCKS "A rebalance waits for a pending member that never joins, with no timer armed.",
    B70 REPLAY_DROPS_OFFSETS "Replay drops an offset commit that no record of its group precedes.",
    B72 LIVE_OFFSETS_EXPIRE "Offsets expire by their commit time although the group still has members.",
    B73 COORDINATOR_ACKS_EARLY "A coordinator responds when its records are appended, before they are committed.",
    B73c STALE_MEMBER_COMMITS "An offset commit is accepted from an unknown member or a stale generation.",
    B78 PRODUCER_RENUMBERS "The producer bumps its epoch and renumbers batches that may already be stored.",
    B50 CLEANER_FORGETS_ABORTS "The cleaner forgets aborted transactions between segments or passes.",
    B51 TOMBSTONE_REMOVED_EARLY "The cleaner removes a tombstone or marker before its delete horizon.",
    B52 PRODUCER_STATE_DROPPED "A producer's state is dropped with its last records, although it has not expired.",
    B58 UNVERIFIED_TXN_WRITE "A partition accepts a transactional batch without verifying that its transaction is open.",
    B59 LATE_END_TXN "A late EndTxn from the previous epoch ends the next transaction.",
    B60 MARKER_RETRY_REJECTED "A partition rejects the retry of a marker that it already has.",
    B61 ABORT_WITHOUT_EPOCH_BUMP "The coordinator aborts a transaction on a timeout without bumping the producer epoch.",
    B63 LSO_PASSES_MARKER "The last stable offset passes a transaction whose marker is not below the high watermark.",
    B65 ZOMBIE_MARKER_ACCEPTED "A partition forgets the coordinator epoch, and accepts a deposed coordinator's marker.",
    B101 RETENTION_DELETES_ALL "Retention deletes every committed segment, whatever its age.",
    B102 FALSE_CORRUPTION "A log with several intact segments reports corruption when it opens.",
    B103 RECOVERY_SKIPS_SEGMENT "Recovery moves the log start past the first segment.",
    B104 WIPED_REPLICA_ACKS_EARLY "A replica that is rebuilt on an empty disk counts records before their fsync.",
    B105 PRODUCE_REORDERED "A Produce request is overtaken by the next one on its connection.",
    B106 WATERMARK_STALLS "The high watermark stands still for 20 seconds although the ISR is healthy.",
    B107 DELETE_RECORDS_OVERSHOOTS "DeleteRecords deletes one record more than requested.",
    B108 TIME_LOOKUP_SKIPS "A lookup by time skips the records with exactly that timestamp.",
    B109 SESSION_MISSES_WATERMARK "A consumer's fetch session misses a move of the high watermark.",
    B110 RETENTION_NEVER_RUNS "The retention timer does nothing.",
    B38 SNAPSHOT_KEEPS_OLD_VOTERS "A replica that installs a snapshot keeps the voter set of the log that the snapshot replaces.",
    B39 OVERLAPPING_VOTER_CHANGES "A leader changes the voter set before its epoch and the previous change are committed.",
    B40 QUORUM_OF_COMMITTED_VOTERS "A leader counts a majority of the committed voter set instead of the latest one.",
    B41 REMOVED_LEADER_COUNTS_ITSELF "A leader that has removed itself from the voter set still counts its own log.",
    B125 WIPED_VOTER_COUNTS "A voter with a new disk counts towards commits under its old identity.",
    B126 SNAPSHOT_LOAD_DROPS_RECORD "A node skips the last record of a metadata snapshot that it loads.",
    B111 FAILED_WRITE_REMEMBERED "Producer state keeps a batch whose write failed, so its retry counts as a duplicate.",
    B112 STALE_PRODUCER_SNAPSHOT "Producer snapshots above a truncation are kept.",
    B113 COMMIT_WITHOUT_JOINER "The high watermark does not wait for a replica whose ISR expansion is in flight.",
    B114 DIVERGENCE_IGNORES_EPOCH "The divergence check compares only offsets.",
    B115 STUCK_FOLLOWER_STAYS "Every append counts all followers as caught up, so a stuck one stays in the ISR.",
    B116 SECOND_BATCH_OVERTAKES "A new producer's second batch is appended although its first must be retried.",
    B117 UNCLEAN_BROKER_IN_ELR "A broker stays an eligible leader after an unclean restart.",
    B118 STALE_ALTER_PARTITION "The controller accepts an ISR change from an old partition epoch.",
    B119 LOAD_STOPS_AT_WATERMARK "A coordinator loads its partition only up to the high watermark.",
    B140 LOADED_MEMBER_IMMORTAL "A loaded member of a classic group gets no session timer.",
    B141 SILENCE_MEANS_REVOKED "A heartbeat that omits the owned partitions counts as owning none.",
    B07 REMOVED_FOLLOWER_REMEMBERED "A leader keeps a removed replica's progress, and trusts it when the replica is added again.",
    B120 REASSIGNMENT_ENDS_EARLY "A reassignment removes the old replicas before the new ones are in the ISR.",
    B270 ELECTION_WITHOUT_HANDOVER "The controller replaces a live leader without asking it to let the ISR catch up.",
    B271 SHUTDOWN_WITHOUT_CATCH_UP "A stopping broker gives up its leaderships before the ISRs have caught up.",
    B121 REMOVED_REPLICA_STAYS_FLUSHED "The flushed offset of a removed replica survives, and is applied to its successor.",
    B130 LAST_REPLICA_DISCARDED "A corrupt replica is set aside although no other replica leads.",
    B131 OFFLINE_REPLICA_ELIGIBLE "An offline replica stays among the eligible leader replicas.",
    B132 RESET_ALONE_FENCES "A node is declared dead after a connection reset, without a refused reconnect.",
    B135 SESSION_SKIPS_ACLS "An incremental fetch reads the partitions of its session without checking ACLs.",
    B150 ELECTION_AWAITS_DEAD_REPLICA "After an outage, a partition stays leaderless until every former ISR member is back.",
    B151 LAST_LEADER_WINS "After an outage, the last leader is elected without comparing logs, and its followers erase what it lacks.",
    B160 STALLED_DISK_IGNORED "A node whose disk hangs keeps its leaderships and its place in the ISR.",
    B155 MISSING_SEGMENT_ACCEPTED "A log without its first segment, or a compacted log without a middle one, passes for complete.",
    B156 STALE_REPLICA_KEPT "A follower keeps its log although the leader has removed later tombstones or markers.",
    B170 JOURNAL_ACKED_BEFORE_FSYNC "A journal record counts as durable as soon as it is written.",
    B171 JOURNAL_OVERWRITTEN_EARLY "The journal reuses the space of records whose segments are not fsynced.",
    B172 JOURNAL_REPLAYED_OVER_TRUNCATION "A log is truncated while the journal still holds its records.",
    B180 EXPIRED_LOCK_ARCHIVES "A record whose acquisition lock expires is archived, whatever its delivery count.",
    B181 SESSION_END_FREES_ALL_LOCKS "The end of a share session releases the records of all members.",
    B182 SNAPSHOT_DROPS_BATCHES "The share coordinator stores only the start offset, and forgets the acknowledgements above it.",
    B190 TIERS_COUNTED_TWICE "Size retention counts records twice while they are in both tiers.",
    B191 FAILED_UPLOADS_COUNTED "Failed uploads count towards size retention.",
    B192 REMOTE_LOG_IGNORED "After an unclean election, a leader continues the remote log although its own differs.",
    B193 START_JUMPS_TO_LOCAL "A restarted leader moves the log start offset to its local start.",
    B194 OBJECTS_DELETED_FIRST "Objects are deleted before the new log start offset is committed.",
    B195 OVERLAP_MOVES_START "Retention moves the log start past a local segment that overlaps an expired remote one.",
    B196 SEGMENT_LISTED_TWICE "When a remote segment grows, the cleanup of its earlier entry deletes the objects that both share.",
    B197 LOCAL_ABORT_LIST "Remote records are served with the aborted transactions of the local log.",
    B198 UPLOAD_UNDOES_DELETION "After an upload, the log starts at the first remote segment, whatever DeleteRecords removed.",
    B199 STALE_SCHEMA_READ "The leader of `_schemas` responds to a read without proving that it still leads.",
    B200 SCHEMA_ID_REUSED "The highest schema id is issued again after its schema was deleted permanently.",
    B201 OWN_DEFAULT_DELETES "A broker applies its own default retention, although other brokers keep more.",
    B202 OWN_CLOCK_DELETES "Records expire by one broker's wall clock, although the other voters contradict it.",
    B203 STATUS_CODE_IS_PROOF "Records are deleted locally because the store acknowledged their upload.",
    B204 COPY_WRITES_TO_STORE "A restored or copied cluster writes and deletes where the original still runs.",
    B205 INDEX_IS_PROOF "Records are deleted locally because their index is in the store, although their chunks are not.",
    B206 ALL_PRODUCERS_PAUSE "When pending Produce requests fill their budget, every producer is paused.",
    B220 ARCHIVED_BEFORE_DEAD_LETTER "A record is archived when its dead letter is sent, not when that is committed.",
    B221 MIRRORED_PRODUCERS_STAY "The source's producers outlive the cutover, so a new producer with the same id has its writes dropped.",
    B222 MIRROR_TRIMS_TO_RESUME_OFFSET "A mirror's new leader takes the offset at which it resumes for the source's log start.",
    B223 IDLE_MIRROR_NEVER_TRIMS "A mirror follows its source's log start only when it appends.",
    B224 ONE_FILLER_PER_GAP "A mirror fills any gap with one batch, which cannot span more than 2^31 offsets.",
    B225 SOURCE_EPOCHS_FORGOTTEN "A mirror serves OffsetForLeaderEpoch from its own epochs, so a consumer from the source rewinds.",
    B226 LINK_REWINDS_MOVED_GROUP "A link overwrites the offsets that a group has committed in this cluster.",
    B227 OFFSETS_AHEAD_OF_RECORDS "A link stores group offsets before their records are mirrored.",
    B228 RECREATED_SOURCE_CONTINUED "A mirror continues a recreated source topic at the old offset.",
    B229 FAILOVER_LEAVES_TRANSACTIONS "A failover leaves the source's open transactions open.",
    B230 VOTERS_REPLACE_CLOCK "The voters' clocks replace a broker's own for expiry and timestamps, although most of all nodes agree with it.",
    B231 QUORUM_LOSS_STOPS_CLIENTS "A broker stops using its credentials and ACLs 30 s after it lost the quorum.",
    B232 HICCUP_RENEWS_PROBATION "Any short pause of a follower on probation keeps it out of the ISR for another full period.",
    B233 DELETION_NEEDS_PUT "No object is deleted while the store rejects every PUT.",
    B234 FAILED_READ_RESTARTS_PROOF "One failed GET restarts the proof of a whole remote segment.",
    B235 MIRROR_PURGES_AT_ONCE "A mirror deletes what its source has deleted before the group offsets here have passed it.",
    B236 PROMOTION_IGNORES_MEMBERS "A promotion completes while a group still has members at the source.",
    B237 PROMOTION_IGNORES_LOCAL_COMMITS "A promotion completes although a group has other offsets here than at the source.",
    B238 PROMOTION_OUTLIVES_DEADLINE "A promotion goes on after its deadline, unless its command cancels it.",
    B239 STALE_OFFSETS_ARE_GREEN "A link needs no attention, however old its group offsets are.",
    B240 WAITS_FOR_KEPT_PRODUCES "A large request is not read until other Produce requests are freed, although the broker keeps those.",
    B241 READ_AHEAD_EVICTS_READ_BLOCK "A remote read expects its block in the cache, although its own read-ahead may have evicted it.",
    B242 ONLY_SIMPLE_GROUPS_ARE_WATCHED "A promotion waits for a consumer that assigns its own partitions only if its group never had a member.",
    B243 PROMOTION_IGNORES_UNMATCHED_GROUPS "A promotion completes beside a group that uses its topics, if the link's pattern does not match that group.",
    B244 SHARE_EPOCH_BEFORE_COMMIT "A share group member gets its epoch before the group's record is committed.",
    B245 ASSIGNMENT_BEFORE_COMMIT "The members of a classic group get their assignments before the group's record is committed.",
    B246 PRODUCER_EPOCH_BEFORE_COMMIT "A transactional producer gets its epoch before the coordinator's record is committed.",
    B247 TARGET_NOT_STORED "A consumer group's target assignment changes only in memory.",
    B248 TRANSACTION_TIMEOUT_NOT_STORED "A transaction's record has Kafka's default timeout instead of its producer's.",
    B249 SHARE_LEADER_EPOCH_NOT_STORED "The share coordinator fences a deposed partition leader only in memory.",
    B250 EPOCH_LOOKUP_IGNORES_LEADER_EPOCH "OffsetForLeaderEpoch does not check the leader epoch that its sender knows.",
    B251 PRODUCER_IDS_FOR_OLD_BROKER "AllocateProducerIds accepts any broker epoch.",
    B252 SHARE_HEARTBEAT_IGNORES_EPOCH "A share group accepts a heartbeat with any earlier member epoch.",
    B253 STRAGGLER_JUDGED_ALONE "A silent follower leaves the ISR although the other followers are as slow.",
    B254 MINORITY_DECIDES_TIME "The quorum leader takes the time of a minority without the wait.",
    B255 UNCONFIRMED_CLOCK_EXPIRES "State expires by a node's own clock until a majority has confirmed a time.",
    B256 MIRROR_PASSES_HIGH_WATERMARK "A mirror takes a batch that ends above the source's high watermark.",
    B257 RUNNING_UPLOAD_IS_GARBAGE "A sweep deletes the objects of an upload that is not committed yet.",
    B258 LOCAL_START_PASSES_MANIFEST "A tiered replica deletes local records that no remote segment has.",
    B259 TAIL_DROPPED_UNWRITTEN "The batches that arrive during a segment write leave the tail with it, unwritten.",
    B260 CHECKPOINT_SKIPS_UNWRITTEN "A checkpoint retires journal records whose batches are not written to their segments.",
    B261 TORN_SEGMENT_WRITE_COUNTS "A segment write that a full disk has torn is not repeated.",
}

/// The bugs switched on in one broker, and the reductions of its internal limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PlantedSet {
    #[cfg(feature = "planted-bugs")]
    bug: Option<Planted>,
    #[cfg(feature = "planted-bugs")]
    limit: Option<std::num::NonZeroU8>,
    #[cfg(feature = "planted-bugs")]
    first_epoch: i32,
    /// Two bits for each of the core's capacities.
    #[cfg(feature = "planted-bugs")]
    capacity_levels: [u8; 24],
    #[cfg(feature = "planted-bugs")]
    fill_observer: FillObserver,
}

/// Learns the number of each capacity that fills. It changes no decision, so all observers are equal.
#[cfg(feature = "planted-bugs")]
#[derive(Clone, Copy, Debug, Default)]
struct FillObserver(Option<fn(usize)>);

#[cfg(feature = "planted-bugs")]
impl PartialEq for FillObserver {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[cfg(feature = "planted-bugs")]
impl Eq for FillObserver {}

impl PlantedSet {
    /// No bug: the only set of a release.
    pub const NONE: Self = Self {
        #[cfg(feature = "planted-bugs")]
        bug: None,
        #[cfg(feature = "planted-bugs")]
        limit: None,
        #[cfg(feature = "planted-bugs")]
        first_epoch: 0,
        #[cfg(feature = "planted-bugs")]
        capacity_levels: [0; 24],
        #[cfg(feature = "planted-bugs")]
        fill_observer: FillObserver(None),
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
    #[must_use]
    pub const fn with_first_epoch(self, first_epoch: i32) -> Self {
        Self {
            first_epoch,
            ..self
        }
    }

    /// Returns the first epoch of a new topic, which is 0 outside the simulator.
    #[must_use]
    #[inline]
    pub const fn first_epoch(self) -> i32 {
        #[cfg(feature = "planted-bugs")]
        return self.first_epoch;
        #[cfg(not(feature = "planted-bugs"))]
        0
    }

    /// Sets how far the core shrinks its capacity number `index`. The level is at most 3.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn with_capacity_level(mut self, index: usize, level: u8) -> Self {
        let (levels, shift) = (&mut self.capacity_levels[index / 4], index % 4 * 2);
        *levels = *levels & !(3 << shift) | (level & 3) << shift;
        self
    }

    /// Returns the level of a capacity, which is 0 outside the simulator.
    #[must_use]
    #[inline]
    pub const fn capacity_level(self, index: usize) -> u8 {
        #[cfg(feature = "planted-bugs")]
        return self.capacity_levels[index / 4] >> (index % 4 * 2) & 3;
        #[cfg(not(feature = "planted-bugs"))]
        {
            let _ = index;
            0
        }
    }

    /// Has `observer` called with the number of a capacity whenever that is full.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub const fn with_fill_observer(self, observer: fn(usize)) -> Self {
        Self {
            fill_observer: FillObserver(Some(observer)),
            ..self
        }
    }

    /// Does nothing outside the simulator.
    #[inline]
    pub fn on_capacity_full(self, index: usize) {
        #[cfg(feature = "planted-bugs")]
        if let Some(observer) = self.fill_observer.0 {
            observer(index);
        }
        #[cfg(not(feature = "planted-bugs"))]
        let _ = index;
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
