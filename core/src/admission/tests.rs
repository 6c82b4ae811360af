use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{progress::SLOW_SWEEPS, *};

const MIB: usize = 1 << 20;
const LIMIT: usize = 8 * MIB;

fn admission() -> Admission {
    Admission::new(LIMIT, PlantedSet::NONE)
}

fn produce(connection: u64, size: usize) -> PartialFrame {
    PartialFrame {
        connection: ConnectionId(connection),
        sender: Sender::Client,
        is_produce: true,
        size,
        received: 8,
    }
}

/// Admits a frame and gives it its whole buffer.
#[track_caller]
fn begin(admission: &mut Admission, frame: PartialFrame) -> PartialFrame {
    assert!(admission.may_read(&frame));
    admission.on_resized(frame.connection, 0, frame.size);
    frame
}

fn end(admission: &mut Admission, frame: &PartialFrame) {
    admission.on_resized(frame.connection, frame.size, 0);
    admission.on_frame_ended(frame.connection);
}

/// Connections 0 to 3 fill the memory, and connection 4 has the overdraft.
fn full() -> (Admission, [PartialFrame; 5]) {
    let mut admission = admission();
    let frames = [0, 1, 2, 3, 4].map(|id| begin(&mut admission, produce(id, 2 * MIB)));
    (admission, frames)
}

#[test]
fn one_frame_at_a_time_exceeds_the_limit_and_only_the_next_in_order_wakes() {
    let (mut admission, frames) = full();
    let late = [produce(9, MIB), produce(7, MIB)];
    for frame in late.iter().chain(&late) {
        assert!(!admission.may_read(frame));
    }
    assert_eq!(admission.take_woken(), None);

    end(&mut admission, &frames[4]);
    assert_eq!(admission.take_woken(), Some(vec![ConnectionId(9)]));
    assert!(!admission.may_read(&late[1]));
    begin(&mut admission, late[0]);
}

#[test]
fn each_of_thousands_of_waiting_frames_is_woken_once() {
    let (mut admission, frames) = full();
    let late = Vec::from_iter((10..5_010).map(|id| produce(id, 100_000)));
    assert!(late.iter().all(|frame| !admission.may_read(frame)));
    frames.iter().for_each(|frame| end(&mut admission, frame));
    let mut woken = Vec::new();
    for frame in &late {
        woken.extend(admission.take_woken().unwrap_or_default());
        begin(&mut admission, *frame);
        end(&mut admission, frame);
    }
    assert!(woken.into_iter().eq(late.iter().map(|it| it.connection)));
}

#[test]
fn a_new_frame_does_not_overtake_a_larger_one_of_its_kind() {
    let (mut admission, frames) = full();
    let (large, small) = (produce(8, 2 * MIB), produce(9, MIB / 2));
    assert!(!admission.may_read(&large));
    admission.on_resized(frames[0].connection, 2 * MIB, MIB);
    assert!(!admission.may_read(&small));
    admission.on_resized(frames[0].connection, MIB, 0);
    assert_eq!(admission.take_woken(), Some(vec![large.connection]));
}

#[test]
fn ordinary_requests_do_not_keep_the_memory_too_full_for_a_huge_one() {
    let mut admission = admission();
    admission.on_produce_bytes(LIMIT - MIB);
    let (huge, ordinary) = (produce(0, 4 * MIB), produce(1, MIB / 2));
    assert!(!admission.may_read(&huge));
    assert!(!admission.may_read(&ordinary), "although it fits");
    admission.on_produce_bytes(produce_bytes_kept(LIMIT));
    let both = vec![huge.connection, ordinary.connection];
    assert_eq!(admission.take_woken(), Some(both));
}

#[test]
fn a_woken_connection_that_is_not_read_passes_its_turn_on() {
    let (mut admission, frames) = full();
    let [paused, next] = [8, 9].map(|id| produce(id, MIB));
    assert!(!admission.may_read(&paused) && !admission.may_read(&next));
    end(&mut admission, &frames[4]);
    assert_eq!(admission.take_woken(), Some(vec![paused.connection]));
    admission.on_frame_ended(paused.connection);
    assert_eq!(admission.take_woken(), Some(vec![next.connection]));
}

#[test]
fn small_frames_responses_and_frames_with_a_buffer_never_wait() {
    let (mut admission, frames) = full();
    let response = PartialFrame {
        connection: ConnectionId::dialled(1),
        ..produce(0, 100 * MIB)
    };
    for frame in [produce(9, SMALL_FRAME_BYTES), response, frames[0]] {
        assert!(admission.may_read(&frame), "{frame:?}");
    }
    assert!(!admission.may_read(&produce(9, SMALL_FRAME_BYTES + 1)));
}

#[test]
fn small_produce_requests_wait_in_order_for_those_that_the_broker_holds() {
    let mut admission = admission();
    admission.on_produce_bytes(LIMIT);
    let small = [0, 1, 2].map(|id| produce(id, 60_000));
    let large = produce(3, MIB);
    assert!(small.iter().all(|frame| !admission.may_read(frame)));
    assert!(!admission.may_read(&large));
    assert!(admission.may_read(&PartialFrame {
        is_produce: false,
        ..produce(4, 60_000)
    }));

    admission.on_produce_bytes(LIMIT - 130_000);
    let woken = admission.take_woken();
    assert_eq!(woken, Some(vec![ConnectionId(0), ConnectionId(1)]));
    assert!(admission.may_read(&small[0]) && !admission.may_read(&small[2]));
    admission.on_frame_ended(small[0].connection);
    assert_eq!(admission.take_woken(), Some(vec![ConnectionId(2)]));
}

#[test]
fn small_produce_requests_pass_a_limit_below_their_size() {
    let mut admission = Admission::new(1, PlantedSet::NONE);
    assert!(admission.may_read(&produce(0, 60_000)));
    assert!(!admission.may_read(&produce(1, 60_000)));
    admission.sweep(&[]);
    assert_eq!(admission.take_woken(), Some(vec![ConnectionId(1)]));
}

#[test]
fn a_peer_without_a_login_takes_no_place_from_small_produce_requests() {
    let mut admission = Admission::new(1, PlantedSet::NONE);
    assert!(admission.may_read(&PartialFrame {
        sender: Sender::Unauthenticated,
        ..produce(0, 60_000)
    }));
    assert!(admission.may_read(&produce(1, 60_000)));
}

#[test]
fn other_nodes_have_a_reserve_except_for_produce() {
    let (mut admission, _) = full();
    let of_node = |connection, is_produce| PartialFrame {
        sender: Sender::Node,
        is_produce,
        ..produce(connection, 2 * MIB)
    };
    assert!(!admission.may_read(&of_node(10, true)));
    begin(&mut admission, of_node(11, false));
    assert!(!admission.may_read(&of_node(12, false)));
}

#[test]
fn unauthenticated_peers_get_half_and_no_overdraft() {
    let mut admission = admission();
    let stranger = |connection| PartialFrame {
        sender: Sender::Unauthenticated,
        ..produce(connection, 2 * MIB)
    };
    begin(&mut admission, stranger(0));
    begin(&mut admission, stranger(1));
    assert!(!admission.may_read(&stranger(2)));
    assert!(admission.may_read(&produce(3, 2 * MIB)));
}

#[test]
fn the_length_of_a_huge_frame_reserves_nothing() {
    let mut admission = admission();
    assert!(!admission.may_preallocate(100 * MIB));
    for connection in 0..40 {
        assert!(admission.may_read(&produce(connection, 100 * MIB)));
        admission.on_resized(ConnectionId(connection), 0, 2 * SMALL_FRAME_BYTES);
    }
    assert_eq!(admission.overdraft, None);
}

#[test]
fn a_producer_waits_only_for_requests_that_the_broker_will_free() {
    let mut admission = Admission::new(2 * MIB, PlantedSet::NONE);
    let (frame, kept) = (produce(0, MIB), produce_bytes_kept(2 * MIB));
    admission.on_produce_bytes(kept + 1);
    assert!(!admission.may_read(&frame));
    let fetch = PartialFrame {
        is_produce: false,
        ..produce(1, MIB)
    };
    assert!(admission.may_read(&fetch));

    admission.on_produce_bytes(kept);
    assert_eq!(admission.take_woken(), Some(vec![frame.connection]));
    assert!(admission.may_read(&frame));
}

#[test]
fn only_a_sender_that_has_stopped_is_named_and_only_while_another_waits() {
    let (mut admission, mut frames) = full();
    for _ in 0..10 {
        assert_eq!(admission.sweep(&frames), []);
    }
    let late = produce(9, MIB);
    assert!(!admission.may_read(&late));
    frames[0].received += MOVING_BYTES;
    frames[1].received += 20;
    let stopped = admission.sweep(&[frames[0], frames[1], late]);
    assert_eq!(stopped, [frames[1].connection]);
    assert_eq!(admission.waited_sweeps(), 1);

    admission.on_frame_ended(late.connection);
    assert_eq!(admission.sweep(&frames[..2]), []);
    assert_eq!(admission.waited_sweeps(), 0);
}

#[test]
fn slow_senders_stay_connected_and_keep_only_their_buffers() {
    let mut admission = admission();
    let mut slow = [0, 1, 2, 3, 4].map(|id| produce(id, 2 * MIB));
    for frame in &slow {
        assert!(admission.may_read(frame));
        admission.on_resized(frame.connection, 0, 2 * SMALL_FRAME_BYTES);
    }
    let fast = produce(9, MIB);
    for _ in 0..=SLOW_SWEEPS {
        assert!(!admission.may_read(&fast));
        slow.iter_mut().for_each(|frame| frame.received += 500);
        assert_eq!(admission.sweep(&slow), []);
    }
    assert_eq!(admission.take_woken(), Some(vec![fast.connection]));
    assert!(slow.iter().all(|frame| admission.may_read(frame)));
}

#[test]
fn a_sender_is_not_slow_while_the_driver_does_not_read_it() {
    let (mut admission, frames) = full();
    assert!(!admission.may_read(&produce(9, MIB)));
    for _ in 0..2 {
        for _ in 0..SLOW_SWEEPS {
            assert_eq!(admission.sweep(&frames[..1]), []);
        }
        assert_eq!(admission.sweep(&[]), []);
    }
}

#[test]
fn the_largest_response_of_a_source_goes_on() {
    let mut admission = admission();
    for (number, mib) in [(1, 100), (2, 3), (3, 6), (4, 4), (5, 50)] {
        admission.on_resized(ConnectionId::dialled(number), 0, mib * MIB);
    }
    let oversized = admission.oversized_responses(|id| id != ConnectionId::dialled(5));
    assert_eq!(oversized, [ConnectionId::dialled(3)]);
}

/// A connection as a driver sees it.
struct Socket {
    frame: PartialFrame,
    buffer: usize,
    is_waiting: bool,
}

impl Socket {
    fn new(connection: u64, rng: &mut ChaCha8Rng) -> Self {
        let size = rng.random_range(100..=LIMIT * 2) >> rng.random_range(0..8);
        Self {
            frame: PartialFrame {
                sender: [Sender::Client, Sender::Node][rng.random_range(0..2)],
                is_produce: rng.random_ratio(3, 4),
                received: 0,
                ..produce(connection, size)
            },
            buffer: 0,
            is_waiting: false,
        }
    }

    fn resize(&mut self, admission: &mut Admission, bytes: usize) {
        let before = std::mem::replace(&mut self.buffer, bytes);
        admission.on_resized(self.frame.connection, before, bytes);
    }

    /// Returns whether the frame is complete.
    fn read(&mut self, admission: &mut Admission, count: usize) -> bool {
        self.is_waiting = !admission.may_read(&self.frame);
        if self.is_waiting {
            return false;
        }
        let size = self.frame.size;
        if admission.may_preallocate(size) {
            self.resize(admission, size);
        } else if self.frame.received == self.buffer {
            self.resize(admission, size.min(2 * self.buffer.max(SMALL_FRAME_BYTES)));
        }
        self.frame.received = self.buffer.min(self.frame.received + count);
        if self.frame.received < size {
            return false;
        }
        self.resize(admission, 0);
        admission.on_frame_ended(self.frame.connection);
        true
    }
}

/// No Produce request ever gets a response, and the broker frees no more of them than it must.
#[test]
fn every_frame_arrives_in_bounded_memory_although_no_produce_completes() {
    for seed in 0..200 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut admission, mut produce_bytes) = (admission(), 0);
        let mut sockets = Vec::from_iter((0..20).map(|id| Socket::new(id, &mut rng)));
        while !sockets.is_empty() {
            let readable = Vec::from_iter((0..sockets.len()).filter(|at| !sockets[*at].is_waiting));
            if readable.is_empty() {
                assert!(
                    produce_bytes > produce_bytes_kept(LIMIT),
                    "deadlock with seed {seed}"
                );
                produce_bytes = produce_bytes_kept(LIMIT) - rng.random_range(0..MIB);
            } else {
                let at = readable[rng.random_range(0..readable.len())];
                if sockets[at].read(&mut admission, rng.random_range(1..MIB)) {
                    let frame = sockets.remove(at).frame;
                    produce_bytes += if frame.is_produce { frame.size } else { 0 };
                }
            }
            admission.on_produce_bytes(produce_bytes);
            let woken = admission.take_woken().unwrap_or_default();
            for socket in &mut sockets {
                socket.is_waiting &= !woken.contains(&socket.frame.connection);
            }
            let within_limit = sockets
                .iter()
                .filter(|it| it.buffer > SMALL_FRAME_BYTES)
                .filter(|it| admission.overdraft != Some(it.frame.connection));
            let bytes: usize = within_limit.map(|it| it.buffer).sum();
            assert!(bytes <= LIMIT + LIMIT / 4, "{bytes} bytes with seed {seed}");
        }
        assert_eq!((admission.buffered_bytes, admission.overdraft), (0, None));
        assert!(admission.holders.is_empty() && admission.held_bytes == 0);
    }
}

/// Each sender begins a new frame as soon as its last has arrived, and the broker frees Produce requests as late as it may.
#[test]
fn every_sender_is_served_again_and_again_however_long_the_others_go_on() {
    const SECONDS: usize = 600;
    for seed in 0..20 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut admission, mut produce_bytes) = (admission(), 0);
        let mut sockets = Vec::from_iter((0..12).map(|id| Socket::new(id, &mut rng)));
        let mut last_served = [0; 12];
        for tick in 0..10 * SECONDS {
            for (at, socket) in sockets.iter_mut().enumerate() {
                // The first sender takes 40 s for each frame.
                let count = [socket.frame.size.div_ceil(400).max(100), MIB][at.min(1)];
                if !socket.is_waiting && socket.read(&mut admission, count) {
                    produce_bytes += usize::from(socket.frame.is_produce) * socket.frame.size;
                    admission.on_produce_bytes(produce_bytes);
                    (socket.frame.received, last_served[at]) = (0, tick);
                }
                assert!(tick - last_served[at] < 1_000, "{at} with seed {seed}");
            }
            if tick % 10 == 0 {
                let frames = Vec::from_iter(sockets.iter().map(|it| it.frame));
                assert_eq!(admission.sweep(&frames), [], "seed {seed}");
            }
            produce_bytes = produce_bytes.min(produce_bytes_kept(LIMIT));
            admission.on_produce_bytes(produce_bytes);
            let woken = admission.take_woken().unwrap_or_default();
            for socket in &mut sockets {
                socket.is_waiting &= !woken.contains(&socket.frame.connection);
            }
        }
    }
}
