//! The fetch session cache (KIP-227).
//!
//! Incremental requests and responses list only changed partitions. Unlike in Kafka, a partition is also read only when it is
//! *due*: its fetch parameters changed, it changed itself ([`FetchSessions::changed`]), or its last response had records, had an
//! error or was incomplete. Idle partitions cost nothing, however large the session is.
//!
//! | request | result |
//! | --- | --- |
//! | epoch -1 | no session; closes the named one |
//! | epoch 0 | a new session, if a slot is free or can be evicted; closes the named one |
//! | the session's epoch | the session continues with the next epoch |
//! | any other epoch, or an unknown session | an error; the client sends a full fetch |

use std::collections::{BTreeMap, BTreeSet, VecDeque, btree_map};

use crate::{
    capacity::Capacity,
    ids::{ConnectionId, Offset},
    planted::PlantedSet,
    time::Instant,
};

mod exchange;

pub(crate) use exchange::{
    FetchContext, ReadPartition, SessionError, SessionRequest, SessionResponse,
};

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// `max.incremental.fetch.session.cache.slots`.
const SLOTS_MAX: usize = 1_000;
/// `min.incremental.fetch.session.eviction.ms`: the idle time after which a session is evictable, and the age until which it is
/// protected from larger sessions.
const EVICTION_MS: u64 = 120_000;
/// How many ids are drawn before a request is served without a session.
const DRAWS_MAX: u32 = 64;

#[derive(Debug)]
struct Entry<W> {
    wanted: W,
    high_watermark: Offset,
    log_start: Offset,
    is_due: bool,
}

#[derive(Debug)]
struct Session<K, W> {
    reader: ConnectionId,
    /// The connection has closed. The session watches no partitions, and all of them are due.
    is_suspended: bool,
    epoch: i32,
    is_follower: bool,
    by_topic_id: bool,
    created: Instant,
    last_used: Instant,
    entries: BTreeMap<K, Entry<W>>,
    /// The partitions to read, oldest first. May include removed ones, and ones that are no longer due.
    due: VecDeque<K>,
    /// The size in this session's key in the evictable sets.
    listed_size: usize,
}

/// Follower or not, size, id: the least is evicted first.
type EvictionKey = (bool, usize, i32);

/// The broker's fetch sessions, indexed by partition and by eviction order.
#[derive(Debug)]
pub(crate) struct FetchSessions<K, W> {
    sessions: BTreeMap<i32, Session<K, W>>,
    last_used: BTreeSet<(Instant, i32)>,
    /// Sessions that a new follower session may evict.
    for_followers: BTreeSet<EvictionKey>,
    /// Sessions that any new session may evict.
    for_all: BTreeSet<EvictionKey>,
    watchers: BTreeMap<K, BTreeSet<i32>>,
    /// Which sessions each connection used last.
    readers: BTreeSet<(ConnectionId, i32)>,
    slots_max: usize,
    /// The entries of all sessions.
    partitions: usize,
    partitions_max: usize,
    planted: PlantedSet,
}

impl<K: Ord + Clone, W: Clone + PartialEq> Default for FetchSessions<K, W> {
    fn default() -> Self {
        Self::new(SLOTS_MAX)
    }
}

impl<K: Ord + Clone, W: Clone + PartialEq> FetchSessions<K, W> {
    /// Creates a cache for at most `slots_max` sessions.
    #[must_use]
    pub(crate) const fn new(slots_max: usize) -> Self {
        Self {
            sessions: BTreeMap::new(),
            last_used: BTreeSet::new(),
            for_followers: BTreeSet::new(),
            for_all: BTreeSet::new(),
            watchers: BTreeMap::new(),
            readers: BTreeSet::new(),
            slots_max,
            partitions: 0,
            partitions_max: Capacity::FetchSessionPartitions.default_size(),
            planted: PlantedSet::NONE,
        }
    }

    /// Limits the total number of partitions in all sessions.
    #[must_use]
    pub(crate) fn with_partitions_max(mut self, partitions_max: usize) -> Self {
        self.partitions_max = partitions_max;
        self
    }

    pub(crate) fn within(mut self, planted: PlantedSet) -> Self {
        self.planted = planted;
        self.with_partitions_max(Capacity::FetchSessionPartitions.size(planted))
    }

    /// Returns how many sessions there are.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns whether there are none.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Applies a request to its session.
    ///
    /// # Errors
    /// The session cannot continue, and the client must send a full fetch.
    pub(crate) fn begin(
        &mut self,
        now: Instant,
        request: SessionRequest<K, W>,
    ) -> Result<FetchContext<K, W>, SessionError> {
        let id = request.session_id;
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            self.remove(id);
            let wanted = merged(request.wanted);
            return Ok(if request.session_epoch == FINAL_EPOCH {
                FetchContext::Sessionless(wanted)
            } else {
                FetchContext::Full {
                    reader: request.reader,
                    wanted,
                    is_follower: request.is_follower,
                    by_topic_id: request.by_topic_id,
                }
            });
        }
        let session = self.sessions.get_mut(&id).ok_or(SessionError::NotFound)?;
        if session.epoch != request.session_epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if session.by_topic_id != request.by_topic_id {
            return Err(SessionError::TopicId);
        }
        session.epoch = next_epoch(session.epoch);
        if session.reader != request.reader {
            self.readers.remove(&(session.reader, id));
            self.readers.insert((request.reader, id));
            session.reader = request.reader;
        }
        if std::mem::take(&mut session.is_suspended) {
            for key in session.entries.keys() {
                self.watchers.entry(key.clone()).or_default().insert(id);
            }
        }
        for key in request.forgotten {
            if session.entries.remove(&key).is_some() {
                self.partitions -= 1;
                unwatch(&mut self.watchers, &key, id);
            }
        }
        for (key, wanted) in request.wanted {
            self.watchers.entry(key.clone()).or_default().insert(id);
            self.partitions += usize::from(session.want(key, wanted));
        }
        if session.entries.is_empty() {
            self.remove(id);
            return Ok(FetchContext::Sessionless(Vec::new()));
        }
        if !self.fits(self.partitions) {
            // The client's next full fetch gets a session only if its partitions fit.
            self.remove(id);
            return Err(SessionError::NotFound);
        }
        self.touch(now, id);
        Ok(FetchContext::Incremental { session_id: id })
    }

    /// Returns the partitions to read, in order. A delayed fetch calls this on every wake-up.
    #[must_use]
    pub(crate) fn due(&self, context: &FetchContext<K, W>) -> Vec<(K, W)> {
        match context {
            FetchContext::Sessionless(wanted) | FetchContext::Full { wanted, .. } => wanted.clone(),
            FetchContext::Incremental { session_id } => {
                let Some(session) = self.sessions.get(session_id) else {
                    return Vec::new();
                };
                let due = session.due.iter().filter_map(|key| {
                    let entry = session.entries.get(key).filter(|entry| entry.is_due)?;
                    Some((key.clone(), entry.wanted.clone()))
                });
                due.collect()
            }
        }
    }

    /// Returns what a session last requested of a partition.
    pub(crate) fn wanted(&self, session_id: i32, key: &K) -> Option<&W> {
        Some(&self.sessions.get(&session_id)?.entries.get(key)?.wanted)
    }

    /// Records a change of a partition's records, high watermark, log start or leader epoch. The caller must recheck the delayed
    /// fetches of its [`FetchSessions::watchers`].
    pub(crate) fn changed(&mut self, key: &K) {
        for id in self.watchers.get(key).into_iter().flatten() {
            if let Some(session) = self.sessions.get_mut(id) {
                session.set_due(key);
            }
        }
    }

    /// Records that a partition has new uncommitted records, which only followers may read.
    pub(crate) fn grew(&mut self, key: &K) {
        for id in self.watchers.get(key).into_iter().flatten() {
            if let Some(session) = self.sessions.get_mut(id)
                && session.is_follower
            {
                session.set_due(key);
            }
        }
    }

    pub(crate) fn has_watchers(&self) -> bool {
        !self.watchers.is_empty()
    }

    /// Returns the sessions that read a partition.
    pub(crate) fn watchers(&self, key: &K) -> impl Iterator<Item = i32> {
        self.watchers.get(key).into_iter().flatten().copied()
    }

    /// Updates the session and returns which partitions the response includes. `read` is a subset of the due partitions; `draw`
    /// supplies random numbers.
    pub(crate) fn finish(
        &mut self,
        now: Instant,
        context: FetchContext<K, W>,
        read: &[(K, ReadPartition)],
        draw: impl FnMut() -> i32,
    ) -> SessionResponse {
        let all = |session_id| SessionResponse {
            session_id,
            included: vec![true; read.len()],
        };
        match context {
            FetchContext::Sessionless(_) => all(0),
            FetchContext::Full {
                reader,
                wanted,
                is_follower,
                by_topic_id,
            } => {
                let value = (is_follower, wanted.len());
                let Some(id) = self.allocate(now, value, draw) else {
                    return all(0);
                };
                self.readers.insert((reader, id));
                let mut session = Session {
                    reader,
                    is_suspended: false,
                    epoch: next_epoch(INITIAL_EPOCH),
                    is_follower,
                    by_topic_id,
                    created: now,
                    last_used: now,
                    entries: BTreeMap::new(),
                    due: VecDeque::new(),
                    listed_size: 0,
                };
                for (key, wanted) in wanted {
                    self.watchers.entry(key.clone()).or_default().insert(id);
                    self.partitions += usize::from(session.want(key, wanted));
                }
                session.settle(read);
                self.sessions.insert(id, session);
                self.touch(now, id);
                all(id)
            }
            FetchContext::Incremental { session_id } => {
                let session = self.sessions.get_mut(&session_id);
                session.map_or_else(
                    || all(session_id),
                    |session| SessionResponse {
                        session_id,
                        included: session.settle(read),
                    },
                )
            }
        }
    }

    fn fits(&self, partitions: usize) -> bool {
        let fits = partitions <= self.partitions_max;
        if !fits {
            Capacity::FetchSessionPartitions.mark_full(self.planted);
        }
        fits
    }

    /// Makes room for a session, by eviction if necessary, and draws its id.
    fn allocate(
        &mut self,
        now: Instant,
        (is_follower, size): (bool, usize),
        mut draw: impl FnMut() -> i32,
    ) -> Option<i32> {
        if size == 0 || !self.fits(size) {
            return None;
        }
        while self.sessions.len() >= self.slots_max || !self.fits(self.partitions + size) {
            let evicted = self.evictable(now, (is_follower, size, 0))?;
            self.remove(evicted);
        }
        (0..DRAWS_MAX)
            .map(|_| draw() & i32::MAX)
            .find(|id| *id != 0 && !self.sessions.contains_key(id))
    }

    fn evictable(&self, now: Instant, value: EvictionKey) -> Option<i32> {
        let (last_used, id) = self.last_used.first().copied()?;
        if last_used.plus_millis(EVICTION_MS) < now {
            return Some(id);
        }
        let candidates = if value.0 {
            &self.for_followers
        } else {
            &self.for_all
        };
        let least = candidates.first().copied()?;
        (value >= least).then_some(least.2)
    }

    fn touch(&mut self, now: Instant, id: i32) {
        let session = self.sessions.get_mut(&id).expect("the session is in use");
        self.last_used.remove(&(session.last_used, id));
        session.last_used = now;
        self.last_used.insert((now, id));
        let old = (session.is_follower, session.listed_size, id);
        self.for_followers.remove(&old);
        self.for_all.remove(&old);
        session.listed_size = session.entries.len();
        let value = (session.is_follower, session.listed_size, id);
        let is_old = session.created.plus_millis(EVICTION_MS) < now;
        if !session.is_follower || is_old {
            self.for_followers.insert(value);
        }
        if is_old {
            self.for_all.insert(value);
        }
    }

    /// Suspends the sessions of a closed connection, so that partition changes cost them nothing. As in Kafka, they may continue
    /// on another connection, but most clients open a new session.
    pub(crate) fn on_closed(&mut self, reader: ConnectionId) {
        let used = self.readers.range((reader, i32::MIN)..=(reader, i32::MAX));
        let used: Vec<i32> = used.map(|(_, id)| *id).collect();
        for id in used {
            if let Some(session) = self.sessions.get_mut(&id) {
                session.is_suspended = true;
                let keys: Vec<K> = session.entries.keys().cloned().collect();
                for key in keys {
                    unwatch(&mut self.watchers, &key, id);
                    session.set_due(&key);
                }
            }
        }
    }

    fn remove(&mut self, id: i32) {
        let Some(session) = self.sessions.remove(&id) else {
            return;
        };
        self.readers.remove(&(session.reader, id));
        self.partitions -= session.entries.len();
        self.last_used.remove(&(session.last_used, id));
        let value = (session.is_follower, session.listed_size, id);
        self.for_followers.remove(&value);
        self.for_all.remove(&value);
        for key in session.entries.keys() {
            unwatch(&mut self.watchers, key, id);
        }
    }
}

/// Removes duplicate partitions. As in Kafka, the last entry wins.
fn merged<K: Ord + Clone, W>(wanted: Vec<(K, W)>) -> Vec<(K, W)> {
    if wanted.len() <= 1 {
        return wanted;
    }
    let mut indexes = BTreeMap::new();
    let mut merged: Vec<(K, W)> = Vec::with_capacity(wanted.len());
    for (key, wanted) in wanted {
        match indexes.entry(key.clone()) {
            btree_map::Entry::Vacant(slot) => {
                slot.insert(merged.len());
                merged.push((key, wanted));
            }
            btree_map::Entry::Occupied(slot) => merged[*slot.get()].1 = wanted,
        }
    }
    merged
}

fn unwatch<K: Ord>(watchers: &mut BTreeMap<K, BTreeSet<i32>>, key: &K, id: i32) {
    if let Some(sessions) = watchers.get_mut(key) {
        sessions.remove(&id);
        if sessions.is_empty() {
            watchers.remove(key);
        }
    }
}

const fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        epoch => epoch + 1,
    }
}

impl<K: Ord + Clone, W: Clone + PartialEq> Session<K, W> {
    /// Adds or updates a partition and makes it due. Returns whether it is new.
    fn want(&mut self, key: K, wanted: W) -> bool {
        let before = self.entries.len();
        let entry = self.entries.entry(key.clone()).or_insert_with(|| Entry {
            wanted: wanted.clone(),
            high_watermark: -1,
            log_start: -1,
            is_due: false,
        });
        if self.is_follower && entry.wanted != wanted {
            // A follower ignores the offsets in a response that makes it truncate, so they must be sent again.
            (entry.high_watermark, entry.log_start) = (-1, -1);
        }
        entry.wanted = wanted;
        self.set_due(&key);
        self.entries.len() > before
    }

    fn set_due(&mut self, key: &K) {
        if let Some(entry) = self.entries.get_mut(key)
            && !entry.is_due
        {
            entry.is_due = true;
            self.due.push_back(key.clone());
        }
    }

    /// Records the read results and returns which of them the response includes. Partitions that returned data move to the back of
    /// the queue; those with more to read keep their position.
    fn settle(&mut self, read: &[(K, ReadPartition)]) -> Vec<bool> {
        let mut again = Vec::new();
        let mut included = Vec::with_capacity(read.len());
        for (key, read) in read {
            let Some(entry) = self.entries.get_mut(key) else {
                included.push(false);
                continue;
            };
            let moved =
                entry.high_watermark != read.high_watermark || entry.log_start != read.log_start;
            included.push(read.has_records || read.is_telling || moved);
            entry.high_watermark = read.high_watermark;
            entry.log_start = read.log_start;
            if read.has_records || read.is_telling {
                again.push(key.clone());
            }
            entry.is_due = read.has_more;
        }
        let entries = &self.entries;
        self.due
            .retain(|key| entries.get(key).is_some_and(|entry| entry.is_due));
        for key in again {
            self.set_due(&key);
        }
        included
    }
}
