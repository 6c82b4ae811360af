use super::*;

const NOW: Instant = Instant::ORIGIN;
const A: ConnectionId = ConnectionId(1);
const B: ConnectionId = ConnectionId(2);
const C: ConnectionId = ConnectionId(3);
const HOLDER: ConnectionId = ConnectionId(9);

/// Has a limit of 100 bytes, of which one connection holds 80.
fn full() -> ResponseQueue {
    let mut queue = ResponseQueue::new(100, PlantedSet::NONE);
    assert!(queue.has_turn(HOLDER));
    queue.admit(HOLDER, 80);
    queue
}

fn wait(queue: &mut ResponseQueue, connection: ConnectionId) {
    assert!(!queue.has_turn(connection));
    queue.join(connection, NOW);
    queue.wait(connection, Waiter::Fetch);
}

#[test]
fn connection_keeps_its_place_over_empty_responses() {
    let mut queue = full();
    wait(&mut queue, A);
    wait(&mut queue, B);
    queue.stop_waiting(A);
    wait(&mut queue, A);
    assert_eq!(queue.take_next(), None);

    queue.on_sent(HOLDER);
    assert!(!queue.has_turn(B) && !queue.has_turn(C));
    assert_eq!(queue.take_next(), Some((A, Waiter::Fetch)));
    assert!(queue.has_turn(A));
    queue.admit(A, 500);
    assert_eq!(queue.take_next(), None);

    // It now goes to the end.
    wait(&mut queue, A);
    queue.on_sent(A);
    assert_eq!(queue.take_next(), Some((B, Waiter::Fetch)));
}

#[test]
fn client_that_is_passed_over_between_two_requests_gets_the_headroom() {
    let mut queue = full();
    queue.join(A, NOW);
    wait(&mut queue, B);
    wait(&mut queue, C);
    queue.on_sent(HOLDER);
    assert_eq!(queue.take_next(), Some((B, Waiter::Fetch)));
    queue.admit(B, 80);

    assert_eq!(queue.take_next(), None);
    assert!(queue.has_turn(A));
}

#[test]
fn only_a_reader_that_has_stopped_while_others_wait_is_stalled() {
    let mut queue = full();
    let later = NOW.plus_millis(STALL_MS);
    assert_eq!(queue.stalled(later, &|_| Some(NOW)), []);
    wait(&mut queue, A);
    assert_eq!(queue.stalled(later, &|_| Some(NOW.plus_millis(1))), []);
    assert_eq!(queue.stalled(later, &|_| Some(NOW)), [HOLDER]);
}

#[test]
fn long_wait_shows_for_a_while_and_a_pause_of_the_client_is_no_wait() {
    let mut queue = full();
    queue.join(A, NOW);
    queue.join(A, NOW.plus_millis(60_000));
    assert!(!queue.is_too_small(NOW.plus_millis(60_000)));

    queue.wait(A, Waiter::Fetch);
    assert!(queue.is_too_small(NOW.plus_millis(70_000)));
    queue.leave(A);
    assert!(queue.is_too_small(NOW.plus_millis(99_000)));
    assert!(!queue.is_too_small(NOW.plus_millis(100_000)));
}

#[test]
fn client_that_never_waits_stays_in_the_broker_once_a_large_batch_has_passed_it() {
    let mut queue = full();
    queue.join(A, NOW);
    assert_eq!(queue.wait_ms(A, NOW, 0), 0);

    wait(&mut queue, B);
    queue.on_sent(HOLDER);
    queue.admit(B, 500);
    assert_eq!(
        [0, 5_000].map(|it| queue.wait_ms(A, NOW, it)),
        [1_000, 5_000]
    );
    assert_eq!(queue.wait_ms(A, NOW.plus_millis(PAUSE_MS + 1), 0), 0);
}
