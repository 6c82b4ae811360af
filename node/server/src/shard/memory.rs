//! Applies the core's [admission](seedlog_core::admission) to the sockets of all threads.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::Waker,
    time::Duration,
};

use seedlog_core::{
    admission::{Admission, PartialFrame},
    broker::{Call, mirroring::is_source},
    ids::ConnectionId,
    planted::PlantedSet,
};

use super::{READ_BYTES, Shard, connection::Location, write_backlog::UNBUDGETED_BYTES_MAX};

/// A connection whose socket has taken nothing for this long is probed.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// The memory for requests. Its clones share it, and lock it only for bookkeeping.
#[derive(Clone, Debug)]
pub(super) struct RequestMemory(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    /// As of the last change for a large frame, or the last sweep. Small frames read it without the lock.
    is_scarce: AtomicBool,
}

#[derive(Debug)]
struct State {
    admission: Admission,
    /// The Produce requests that the machine holds.
    held_bytes: usize,
    /// The unfinished writes beyond those, as of `acks=0` requests.
    unbudgeted_bytes: usize,
    /// The frames on their way from an I/O thread to the machine.
    transit_bytes: usize,
    /// The frames above [`READ_BYTES`] that are arriving, as of their last read.
    large_frames: BTreeMap<ConnectionId, PartialFrame>,
    /// The connections that were refused memory, each with its task's waker until it is woken. One stays here until its task has
    /// run again, because that can take several sweeps on a busy thread, and its peer is not to blame.
    rejected: BTreeMap<ConnectionId, Option<Waker>>,
}

/// One connection's part of the memory, which is freed with it.
#[derive(Debug)]
pub(super) struct Account {
    memory: RequestMemory,
    connection: ConnectionId,
    bytes: usize,
    was_refused: bool,
    /// Admission knows its present frame.
    has_requested: bool,
}

/// Counts a frame until the machine has it.
#[derive(Debug)]
pub(super) struct InTransit {
    memory: RequestMemory,
    bytes: usize,
    /// The event loop or the writes are so far behind that no frame of the connection may follow before this one is fed.
    pub(super) is_crowded: bool,
}

impl State {
    fn report_produce_bytes(&mut self) {
        let bytes = self.held_bytes + self.unbudgeted_bytes + self.transit_bytes;
        self.admission.on_produce_bytes(bytes);
    }

    fn end_frame(&mut self, connection: ConnectionId) {
        self.large_frames.remove(&connection);
        self.rejected.remove(&connection);
        self.admission.on_frame_ended(connection);
    }

    fn wake(&mut self, connections: &[ConnectionId]) {
        let wakers = connections
            .iter()
            .filter_map(|id| self.rejected.get_mut(id)?.take());
        wakers.for_each(Waker::wake);
    }
}

impl RequestMemory {
    pub(super) fn new(limit: usize) -> Self {
        let state = Mutex::new(State {
            admission: Admission::new(limit, PlantedSet::NONE),
            held_bytes: 0,
            unbudgeted_bytes: 0,
            transit_bytes: 0,
            large_frames: BTreeMap::new(),
            rejected: BTreeMap::new(),
        });
        let is_scarce = AtomicBool::new(false);
        Self(Arc::new(Shared { state, is_scarce }))
    }

    pub(super) fn open_account(&self, connection: ConnectionId) -> Account {
        Account {
            memory: self.clone(),
            connection,
            bytes: 0,
            was_refused: false,
            has_requested: false,
        }
    }

    /// Records the size of the Produce requests that the machine holds, and of the unfinished writes.
    pub(super) fn set_held_bytes(&self, requests: usize, writes: usize) {
        let set = |state: &mut State| {
            state.held_bytes = requests;
            state.unbudgeted_bytes = writes.saturating_sub(requests);
            state.report_produce_bytes();
        };
        match requests + writes > READ_BYTES {
            true => self.change_large(set),
            false => self.change(set),
        }
    }

    /// Like [`Self::change`], for a change that may begin or end a scarcity.
    fn change_large<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        self.change(|state| {
            let result = change(state);
            (self.0.is_scarce).store(state.admission.is_scarce(), Ordering::Relaxed);
            result
        })
    }

    /// Makes a change, and wakes the connections that have got memory through it.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.state.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut state);
        if let Some(woken) = state.admission.take_woken() {
            state.wake(&woken);
        }
        result
    }
}

impl Account {
    pub(super) const fn connection(&self) -> ConnectionId {
        self.connection
    }

    pub(super) fn is_scarce(&self) -> bool {
        self.memory.0.is_scarce.load(Ordering::Relaxed)
    }

    pub(super) const fn has_requested(&self) -> bool {
        self.has_requested
    }

    /// Returns whether a frame may get its whole buffer at once; `None` if it must wait for `waker`.
    pub(super) fn admit(&mut self, frame: &PartialFrame, waker: &Waker) -> Option<bool> {
        self.has_requested = true;
        self.memory.change_large(|state| {
            if state.admission.may_read(frame) {
                return Some(state.admission.may_preallocate(frame.size));
            }
            state.rejected.insert(frame.connection, Some(waker.clone()));
            self.was_refused = true;
            None
        })
    }

    /// Notes that the connection's task runs. If it may read, it asks again. Otherwise it passes its turn on.
    pub(super) fn on_polled(&mut self, may_read: bool) {
        if std::mem::take(&mut self.was_refused) {
            self.memory.change(|state| match may_read {
                true => drop(state.rejected.remove(&self.connection)),
                false => state.end_frame(self.connection),
            });
        }
    }

    /// Records the size of the connection's buffer, and the frame in it.
    pub(super) fn update(&mut self, bytes: usize, frame: PartialFrame) {
        let (before, is_large) = (self.bytes, frame.size > READ_BYTES);
        if before == bytes && !is_large {
            return;
        }
        self.bytes = bytes;
        let resize =
            |state: &mut State| state.admission.on_resized(frame.connection, before, bytes);
        if !is_large {
            return self.memory.change(resize);
        }
        self.memory.change_large(|state| {
            resize(state);
            state.large_frames.insert(frame.connection, frame);
        });
    }

    /// The frame counts as the machine's until the next report of those, or its memory would go to a waiting frame meanwhile.
    pub(super) fn on_admitted_frame_ended(&mut self, bytes: usize) {
        self.has_requested = false;
        self.memory.change_large(|state| {
            state.held_bytes += bytes;
            state.report_produce_bytes();
            state.end_frame(self.connection);
        });
    }

    pub(super) fn begin_transit(&self, bytes: usize) -> InTransit {
        let is_crowded = self.memory.change_large(|state| {
            state.transit_bytes += bytes;
            state.report_produce_bytes();
            state.transit_bytes + state.unbudgeted_bytes > UNBUDGETED_BYTES_MAX
        });
        InTransit {
            memory: self.memory.clone(),
            bytes,
            is_crowded,
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.memory.change(|state| {
            state.admission.on_resized(self.connection, self.bytes, 0);
            state.end_frame(self.connection);
        });
    }
}

impl Drop for InTransit {
    fn drop(&mut self) {
        self.memory.change(|state| {
            state.transit_bytes -= self.bytes;
            state.report_produce_bytes();
        });
    }
}

impl Shard {
    pub(super) fn report_held_bytes(&self) {
        let requests = self.machine.pending_produce_bytes();
        (self.memory).set_held_bytes(
            requests,
            self.files.write_backlog(self.limits.tail_bytes_max),
        );
    }

    /// Closes the connections that hold memory which others need. Runs once a second.
    pub(super) fn drop_slow_senders(&mut self) {
        let is_read = |frame: &PartialFrame| {
            let connection = self.connections.get(&frame.connection);
            connection.is_some_and(|connection| !connection.is_held_back())
        };
        let (mut slow, oversized, waited) = self.memory.change_large(|state| {
            let mut frames = Vec::from_iter(state.large_frames.values().copied().filter(is_read));
            frames.retain(|frame| !state.rejected.contains_key(&frame.connection));
            let slow = state.admission.sweep(&frames);
            let oversized = state.admission.oversized_responses(is_source);
            (slow, oversized, state.admission.waited_sweeps())
        });
        if waited > 0 {
            self.machine
                .call(self.now, Call::RequestsWaited { seconds: waited });
        }
        if let Some(first) = slow.first() {
            let peer = self.connections[first].peer();
            tracing::warn!(%peer, more = slow.len() - 1, "closed connection: its request arrives too slowly while others wait for memory (queued.max.request.bytes)");
        }
        slow.extend(oversized);
        for id in slow {
            self.drop_connection(id);
        }
    }

    /// Closes the clients that have stopped reading a response whose memory others wait for. Runs once a second.
    pub(super) fn drop_stalled_readers(&mut self) {
        self.probe_readers();
        let last_progress = |id: ConnectionId| {
            let connection = self.connections.get(&id).filter(|it| it.has_unsent());
            connection.map(|it| it.active)
        };
        let broker = self.machine.broker();
        let stalled = broker.map(|it| it.stalled_readers(self.now.instant, &last_progress));
        let stalled = stalled.unwrap_or_default();
        if let Some(first) = stalled.first().and_then(|id| self.connections.get(id)) {
            tracing::warn!(peer = %first.peer(), more = stalled.len() - 1, "closed connection: it has stopped reading while others wait for memory (seedlog.memory.budget.bytes)");
        }
        for id in stalled {
            self.drop_connection(id);
        }
    }

    /// Learns which full sockets take bytes. The kernel reports that only once a third of the send buffer is free, which can take
    /// a slow reader minutes.
    fn probe_readers(&mut self) {
        let (now, mut probed) = (self.now.instant, Vec::new());
        #[expect(clippy::iter_over_hash_type, reason = "the result is sorted")]
        for (id, connection) in &mut self.connections {
            if matches!(&connection.location, Location::Thread(thread) if thread.take_has_sent()) {
                connection.active = now;
            }
            if connection.has_unsent() && now.since(connection.active) >= PROBE_AFTER {
                match &mut connection.location {
                    Location::Thread(thread) => thread.probe(),
                    Location::Loop(socket) => {
                        socket.outbound.probe();
                        probed.push(*id);
                    }
                }
            }
        }
        probed.sort();
        probed.into_iter().for_each(|id| self.flush(id));
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::admission::Sender;

    use super::*;

    const MIB: usize = 1 << 20;

    fn is_refused(memory: &RequestMemory) -> bool {
        memory.change(|state| !state.rejected.is_empty())
    }

    #[test]
    fn unfinished_writes_keep_a_producer_waiting_which_is_no_slow_sender_until_it_has_run_again() {
        let (memory, connection) = (RequestMemory::new(8 * MIB), ConnectionId(1));
        let mut account = memory.open_account(connection);
        let frame = PartialFrame {
            connection,
            sender: Sender::Client,
            is_produce: true,
            size: MIB,
            received: 8,
        };
        memory.set_held_bytes(0, 8 * MIB);
        assert_eq!(account.admit(&frame, Waker::noop()), None);
        memory.set_held_bytes(0, 0);
        assert!(is_refused(&memory));
        account.on_polled(true);
        assert!(!is_refused(&memory));
        assert_eq!(account.admit(&frame, Waker::noop()), Some(true));
    }

    #[test]
    fn frames_in_transit_and_writes_beyond_the_pending_requests_crowd_the_next_frame() {
        let memory = RequestMemory::new(100 * MIB);
        let account = memory.open_account(ConnectionId(1));
        memory.set_held_bytes(50 * MIB, 54 * MIB);
        let first = account.begin_transit(4 * MIB);
        assert!(!first.is_crowded && account.begin_transit(1).is_crowded);
        drop(first);
        assert!(!account.begin_transit(1).is_crowded);
    }
}
