//! ShareFetch and ShareAcknowledge (KIP-932): a partition's leader hands its records to the members of share groups.
//!
//! | module | job |
//! | --- | --- |
//! | `start` | validates a request, and applies its acknowledgements |
//! | `search`, `reserving` | read batch headers, and reserve the available records |
//! | `memory`, `quarantine` | hold a search back: while too much is being read, and around the last delivery of a record |
//! | `request` | collects the results, and builds the response |
//! | `dead_letters` | writes the records that a group gives up on to its dead-letter topic |
//! | `sessions` | the partitions of each member |
//! | `table`, `partition` | the loaded share partitions, and their writes to the share coordinators |
//!
//! Inputs only queue work. [`settle`] does it, so one write carries all changes of a turn.

mod dead_letters;
mod memory;
mod partition;
mod quarantine;
mod request;
mod reserving;
mod search;
mod sessions;
mod settle;
mod start;
mod table;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use self::{
    dead_letters::DeadLetters,
    memory::Memory,
    request::Request,
    search::{Context, Search},
    sessions::{SessionKey, Sessions},
    table::{Notice, Table},
};
pub(super) use self::{
    request::error_response,
    start::{acknowledge, fetch},
};
use super::Services;
use crate::{
    config::{Layers, OverrideMap, StaticConfig, broker_keys},
    coordinator::StateOutcome,
    id_ranges::SHARE_READS,
    ids::ConnectionId,
    log::{FetchSlice, FoundOffset, ReadError, ReadId},
    planted::{Planted, PlantedSet},
    replication::SlotId,
    share::{ShareDefaults, ShareKey, ShareTotals},
    time::Instant,
};

/// Returns whether a read or lookup is that of a share partition.
pub(super) const fn owns(id: ReadId) -> bool {
    id.0 / SHARE_READS == 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClosedBy {
    /// Includes a lost connection. A record may have crashed the member.
    Client,
    Broker,
}

#[derive(Debug)]
pub(crate) struct ShareRequests {
    fetch_bytes_max: usize,
    sessions: Sessions,
    table: Table,
    memory: Memory,
    pub(crate) dead_letters: DeadLetters,
    requests: BTreeMap<u64, Request>,
    /// A connection executes one such request at a time.
    by_connection: BTreeMap<ConnectionId, u64>,
    /// The ends of the searches' waits.
    deadlines: BTreeSet<(Instant, u64)>,
    last_request: u64,
    runnable: VecDeque<u64>,
    closed: Vec<(ConnectionId, ClosedBy)>,
    complete: Vec<(u64, Request)>,
    totals: ShareTotals,
}

impl ShareRequests {
    pub(super) fn new(fixed: &StaticConfig, response_bytes: usize, planted: PlantedSet) -> Self {
        let none = OverrideMap::new();
        let layers = &Layers::new(fixed, &none, &none);
        let size = |setting| {
            layers
                .get::<i64>(setting)
                .and_then(|it| it.try_into().ok())
                .expect("the setting is positive and has a default")
        };
        Self {
            fetch_bytes_max: size(broker_keys::FETCH_MAX_BYTES),
            sessions: Sessions::new(size(broker_keys::GROUP_SHARE_MAX_SHARE_SESSIONS)),
            table: Table::new(ShareDefaults::new(layers)),
            memory: Memory::new(response_bytes, planted),
            dead_letters: DeadLetters::default(),
            requests: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            last_request: 0,
            runnable: VecDeque::new(),
            closed: Vec::new(),
            complete: Vec::new(),
            totals: ShareTotals::default(),
        }
    }

    pub(crate) fn totals(&self) -> ShareTotals {
        let windows = self.table.iter().filter_map(|partition| partition.window());
        ShareTotals {
            sessions: self.sessions.len(),
            locked: windows.map(|window| window.locked()).sum(),
            ..self.totals
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.table.has_work()
            || self.dead_letters.has_work()
            || !self.runnable.is_empty()
            || self.memory.next_admitted().is_some()
            || !self.closed.is_empty()
            || !self.complete.is_empty()
    }

    /// Takes the outcome of an operation that [`settle`] has returned.
    pub(crate) fn on_outcome(&mut self, id: u64, outcome: StateOutcome) {
        self.table.on_outcome(id, outcome);
    }

    pub(super) fn on_partition_change(&mut self, slot: SlotId) {
        self.table.on_partition_change(slot);
    }

    pub(super) fn on_sent(&mut self, connection: ConnectionId, now: Instant) {
        if !self.memory.has_queued() {
            return;
        }
        for (id, lock_ms) in self.memory.dequeue(connection) {
            if let Some(window) = self.table.get_mut(id).and_then(|it| it.window_mut()) {
                window.on_sent(connection, now.plus_millis(lock_ms));
            }
        }
    }

    /// Ends the wait of a connection's request.
    pub(super) fn end_wait(&mut self, connection: ConnectionId) {
        if let Some(&id) = self.by_connection.get(&connection)
            && let Some(search) = self.requests.get_mut(&id).and_then(|it| it.search.as_mut())
            && self.deadlines.remove(&(search.deadline(), id))
        {
            search.end_wait();
            self.runnable.push_back(id);
        }
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId, by: ClosedBy) {
        self.memory.dequeue(connection);
        if self.by_connection.contains_key(&connection)
            || self.sessions.first_of(connection).is_some()
        {
            self.closed.push((connection, by));
        }
    }

    pub(super) fn on_read(
        &mut self,
        services: &mut Services<'_>,
        read: ReadId,
        result: Result<FetchSlice, ReadError>,
    ) {
        if DeadLetters::owns_read(read) {
            return self.dead_letters.on_read(read, result);
        }
        let id = read.0 - SHARE_READS;
        self.memory.end_read(id);
        if let Some(fetch) = self
            .table
            .change(id)
            .and_then(|partition| partition.reader.take())
        {
            self.step(services, fetch, |search, cx| {
                search.on_read(cx, Some(result))
            });
        }
    }

    pub(super) fn on_found(
        &mut self,
        services: &Services<'_>,
        read: ReadId,
        result: Result<Option<FoundOffset>, ReadError>,
    ) {
        self.table.on_found(services, read.0 - SHARE_READS, result);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines
            .first()
            .map(|(at, _)| *at)
            .into_iter()
            .chain(self.table.deadline())
            .chain(self.dead_letters.deadline())
            .min()
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.table.on_timeout(now);
        self.dead_letters.on_timeout(now);
        while let Some(&(at, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(at, id));
            let search = self
                .requests
                .get_mut(&id)
                .and_then(|request| request.search.as_mut());
            search.expect("a deadline belongs to a search").end_wait();
            self.runnable.push_back(id);
        }
    }

    /// Ends every request: the broker stops.
    pub(super) fn release(&mut self) {
        self.table.unload_all();
        self.on_timeout(Instant::NEVER);
    }

    /// Adds the request that [`Self::last_request`] numbers.
    fn add(&mut self, request: Request) {
        let id = self.last_request;
        let earlier = self.by_connection.insert(request.call.token.connection, id);
        assert!(earlier.is_none(), "one request per connection");
        self.deadlines.extend(
            request
                .search
                .as_ref()
                .map(|search| (search.deadline(), id)),
        );
        self.requests.insert(id, request);
        self.runnable.push_back(id);
    }

    /// Advances a request's search with `advance`, which returns whether that is over, and completes the request if it can.
    fn step(
        &mut self,
        services: &mut Services<'_>,
        id: u64,
        advance: impl FnOnce(&mut Search, &mut Context<'_, '_>) -> bool,
    ) {
        let Some(request) = self.requests.get_mut(&id) else {
            return;
        };
        let now = services.now.instant;
        let mut cx = Context {
            settings: self.table.settings(services, &request.session.group),
            services,
            table: &mut self.table,
            memory: &mut self.memory,
            connection: request.call.token.connection,
            results: &mut request.results,
            session: &request.session,
        };
        if let Some(search) = request.search.take_if(|search| advance(search, &mut cx)) {
            self.deadlines.remove(&(search.deadline(), id));
            search.end(&mut self.table, &mut self.memory, now);
        }
        if request.is_complete() {
            self.by_connection.remove(&request.call.token.connection);
            self.complete.extend(self.requests.remove_entry(&id));
        }
    }

    /// Does one piece of work; returns whether there was any.
    fn work(&mut self, services: &mut Services<'_>) -> bool {
        if let Some((connection, by)) = self.closed.pop() {
            self.disconnect(services, connection, by);
        } else if let Some(notice) = self.table.poll_notice() {
            self.on_notice(services, notice);
        } else if let Some(id) = self.table.refresh(services) {
            self.dead_letters.on_change(&self.table, id);
            self.wake(services, id);
        } else if let Some(id) = self.memory.next_admitted() {
            self.memory.stop_waiting(id);
            self.step(services, id, Search::run);
        } else if let Some(id) = self.runnable.pop_front() {
            self.step(services, id, Search::run);
        } else {
            return self.dead_letters.work(services, &mut self.table);
        }
        true
    }

    fn on_notice(&mut self, services: &mut Services<'_>, notice: Notice) {
        match notice {
            Notice::Written((id, wait), partition, result) => {
                if let Some(request) = self.requests.get_mut(&id) {
                    request.results.on_written(partition, wait, result);
                    // A member that learns of a failure at once can go to the new leader.
                    let ends_wait =
                        result.is_err() && request.search.as_ref().is_some_and(Search::is_waiting);
                    self.step(services, id, |_, _| ends_wait);
                }
            }
            Notice::Unloaded {
                fetch,
                partition,
                was_reading,
                error,
            } => self.step(services, fetch, |search, cx| {
                error.inspect(|error| cx.results.fail(partition, *error));
                if was_reading {
                    search.on_read(cx, None)
                } else {
                    search.run(cx)
                }
            }),
        }
    }

    /// Offers a share partition's records to its waiting fetches, the oldest first.
    fn wake(&mut self, services: &mut Services<'_>, id: u64) {
        let mut next = 0;
        while let Some(partition) = self.table.get(id)
            && let Some(&fetch) = partition.fetches.range(next..).next()
            && let Some(replica) = services.partitions.get(partition.slot)
            && partition
                .readable(
                    replica,
                    0,
                    &self.table.settings(services, &partition.key.group),
                )
                .is_some()
        {
            next = fetch + 1;
            self.step(services, fetch, Search::run);
        }
    }

    fn disconnect(&mut self, services: &Services<'_>, connection: ConnectionId, by: ClosedBy) {
        if let Some((id, mut request)) = self
            .by_connection
            .remove(&connection)
            .and_then(|id| self.requests.remove_entry(&id))
        {
            if let Some(search) = request.search.take() {
                self.deadlines.remove(&(search.deadline(), id));
                search.end(&mut self.table, &mut self.memory, services.now.instant);
            }
            request.session_id = None;
            self.deliver(services, id, &mut request);
        }
        while let Some(session) = self.sessions.first_of(connection) {
            if by == ClosedBy::Broker {
                self.revoke(&session);
            }
            self.close_session(services, &session);
        }
    }

    /// Frees a member's records without counting their delivery. The stored state does not change.
    fn revoke(&mut self, session: &SessionKey) {
        for partition in self.sessions.partitions(session) {
            let group = session.group.clone();
            if let Some((id, _)) = self.table.loaded(&ShareKey { group, partition })
                && let Some(window) = self.table.change(id).and_then(|it| it.window_mut())
            {
                window.revoke(&session.member);
            }
        }
    }

    /// Ends a session, and releases the records that its member holds.
    fn close_session(&mut self, services: &Services<'_>, session: &SessionKey) {
        let settings = self.table.settings(services, &session.group);
        for partition in self.sessions.close(session) {
            let id = self.table.find(
                services,
                &ShareKey {
                    group: session.group.clone(),
                    partition,
                },
            );
            if let Some(loaded) = id.ok().flatten().and_then(|id| self.table.change(id))
                && let Some(window) = loaded.window_mut()
                && (window.release(&session.member, &settings)
                    | (services.planted.has(Planted::SESSION_END_FREES_ALL_LOCKS)
                        && window.expire(Instant::NEVER, &settings)))
            {
                loaded.write(None);
            }
        }
    }

    /// Locks the records of a response, or frees them if their write or their session has failed.
    fn deliver(&mut self, services: &Services<'_>, id: u64, request: &mut Request) {
        self.memory.free(request.results.downloaded_bytes());
        let SessionKey { group, member } = &request.session;
        let (connection, now) = (request.call.token.connection, services.now.instant);
        let settings = self.table.settings(services, group);
        let lock_ms = settings.lock_ms.unsigned_abs().into();
        let has_session = request.session_id.is_some()
            && request.session_id == self.sessions.id(&request.session);
        request.results.retain_deliveries(|delivery| {
            let Some(partition) = self.table.change(delivery.id) else {
                return false;
            };
            // A segment may have been deleted or replaced during the write.
            let replica = services.partitions.get(partition.slot);
            let is_readable = replica.is_some_and(|it| it.log().still_has(&delivery.records));
            let Some(window) = partition.window_mut() else {
                return false;
            };
            let is_sent = has_session && delivery.is_confirmed && is_readable;
            if is_sent {
                window.lock(id, member, connection, settings.lock_expiry(now));
                self.memory.queue(connection, delivery.id, lock_ms);
            } else {
                window.cancel(id);
            }
            is_sent
        });
    }
}
