//! Tests of request order, memory budgets and disconnects.

use super::*;

const PRODUCE: &[u8] = &[0, 0, 0, 9];
const FETCH: &[u8] = &[0, 1, 0, 9];
const A: ConnectionId = ConnectionId(1);
const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

fn connected() -> (Connections, VecDeque<Effect>) {
    let mut connections = Connections::new(Budget {
        connection_bytes: 100,
        total_bytes: 150,
        connection_frames: 8,
    });
    connections.on_connected(A, 0, HOST);
    (connections, VecDeque::new())
}

fn sent(outputs: &VecDeque<Effect>) -> Vec<Frame> {
    let frame = |output: &Effect| match output {
        Effect::Send { frame, .. } => Some(frame.clone()),
        _ => None,
    };
    outputs.iter().filter_map(frame).collect()
}

fn frame(text: &'static str) -> Frame {
    Frame::Whole(Bytes::from_static(text.as_bytes()))
}

#[test]
fn responses_are_sent_in_request_order() {
    let (mut connections, mut outputs) = connected();
    for _ in 0..3 {
        connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    }
    let tokens: Vec<_> = std::iter::from_fn(|| connections.dequeue(A))
        .map(|(token, _)| token)
        .collect();
    assert_eq!(tokens.len(), 3, "produces may overlap");
    connections.complete(tokens[2], Some(frame("third")), &mut outputs);
    connections.complete(tokens[1], None, &mut outputs);
    assert_eq!(sent(&outputs), []);
    connections.complete(tokens[0], Some(frame("first")), &mut outputs);
    assert_eq!(sent(&outputs), [frame("first"), frame("third")]);
}

#[test]
fn fetch_waits_for_all_earlier_produce_responses() {
    let (mut connections, mut outputs) = connected();
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    connections.enqueue(A, Bytes::from_static(FETCH).into(), &mut outputs);
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    let (produce, _) = connections.dequeue(A).unwrap();
    assert!(connections.dequeue(A).is_none());
    connections.complete(produce, None, &mut outputs);
    let (fetch, bytes) = connections.dequeue(A).unwrap();
    assert_eq!(&bytes.bytes[..], FETCH);
    assert!(
        connections.dequeue(A).is_none(),
        "a produce does not overtake a fetch"
    );
    connections.complete(fetch, None, &mut outputs);
    assert!(connections.dequeue(A).is_some());
}

#[test]
fn connection_over_its_budget_is_paused_and_read_again_once_half_is_free() {
    let (mut connections, mut outputs) = connected();
    let mut big = vec![0; 60];
    big[3] = 9;
    connections.enqueue(A, Bytes::from(big.clone()).into(), &mut outputs);
    assert!(outputs.is_empty());
    connections.enqueue(A, Bytes::from(big).into(), &mut outputs);
    assert!(matches!(
        outputs.pop_back(),
        Some(Effect::PauseReading { connection: A })
    ));
    let (first, _) = connections.dequeue(A).unwrap();
    let (second, _) = connections.dequeue(A).unwrap();
    connections.complete(first, None, &mut outputs);
    assert!(outputs.is_empty(), "60 of 100 bytes are still held");
    connections.complete(second, None, &mut outputs);
    assert!(matches!(
        outputs.pop_back(),
        Some(Effect::ResumeReading { connection: A })
    ));
}

#[test]
fn total_budget_pauses_connections_that_send_more() {
    let (mut connections, mut outputs) = connected();
    let b = ConnectionId(2);
    connections.on_connected(b, 0, HOST);
    connections.enqueue(A, Bytes::from(vec![0; 90]).into(), &mut outputs);
    connections.enqueue(b, Bytes::from(vec![0; 90]).into(), &mut outputs);
    assert!(
        matches!(outputs.pop_back(), Some(Effect::PauseReading { connection }) if connection == b)
    );
    connections.remove(A, &mut outputs);
    assert!(outputs.is_empty(), "90 of 150 bytes are still held");
    connections.remove(b, &mut outputs);
    assert!(
        outputs.is_empty(),
        "a connection that is gone is not read again"
    );
}

#[test]
fn requests_that_wait_for_records_hold_up_no_producer() {
    let (mut connections, mut outputs) = connected();
    for number in 2..6 {
        let poller = ConnectionId(number);
        connections.on_connected(poller, 0, HOST);
        let mut fetch = vec![0; 90];
        fetch[1] = 1;
        connections.enqueue(poller, Bytes::from(fetch).into(), &mut outputs);
    }
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    assert!(!connections.is_paused(A));
}

#[test]
fn produce_memory_never_pauses_a_fetching_connection() {
    let (mut connections, mut outputs) = connected();
    let follower = ConnectionId(2);
    connections.on_connected(follower, 0, HOST);
    let mut produce = vec![0; 160];
    produce[3] = 9;
    connections.enqueue(A, Bytes::from(produce).into(), &mut outputs);
    assert!(connections.is_paused(A));
    // The follower's fetch frees the producer's memory.
    connections.enqueue(follower, Bytes::from_static(FETCH).into(), &mut outputs);
    assert!(!connections.is_paused(follower));
}

#[test]
fn only_a_produce_starts_behind_a_large_unsent_response() {
    let (mut connections, mut outputs) = connected();
    for _ in 0..3 {
        connections.enqueue(A, Bytes::from_static(FETCH).into(), &mut outputs);
    }
    let (small, _) = connections.dequeue(A).unwrap();
    connections.complete(small, Some(frame("small")), &mut outputs);
    let (large, _) = connections.dequeue(A).unwrap();
    let response = Frame::Whole(Bytes::from(vec![0; LARGE_BYTES]));
    connections.complete(large, Some(response), &mut outputs);
    assert!(connections.dequeue(A).is_none());
    assert!(connections.on_sent(A));
    let (last, _) = connections.dequeue(A).unwrap();
    let response = Frame::Whole(Bytes::from(vec![0; LARGE_BYTES]));
    connections.complete(last, Some(response), &mut outputs);
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    assert!(connections.dequeue(A).is_some());
}

#[test]
fn nothing_starts_after_a_close() {
    let (mut connections, mut outputs) = connected();
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    connections.disconnect(A, &mut outputs);
    assert!(connections.dequeue(A).is_none());
    assert!(!connections.is_open(A));
}

#[test]
fn produces_behind_a_waiting_request_pause_no_other_producer() {
    let (mut connections, mut outputs) = connected();
    let other = ConnectionId(2);
    connections.on_connected(other, 0, HOST);
    connections.enqueue(A, Bytes::from_static(FETCH).into(), &mut outputs);
    let (waiting, _) = connections.dequeue(A).unwrap();
    connections.enqueue(A, Bytes::from(vec![0; 200]).into(), &mut outputs);
    connections.enqueue(other, Bytes::from_static(PRODUCE).into(), &mut outputs);
    assert!(connections.is_paused(A) && !connections.is_paused(other));
    connections.complete(waiting, Some(frame("fetched")), &mut outputs);
    assert_eq!(connections.produce_bytes(), 200 + PRODUCE.len());
    connections.remove(A, &mut outputs);
    assert_eq!(connections.produce_bytes(), PRODUCE.len());
}

#[test]
fn a_producer_may_have_more_pending_than_other_clients() {
    for (key, mebibytes) in [(0, 20), (1, 4)] {
        let mut connections = Connections::within(MemoryBudget::DEFAULT, PlantedSet::NONE);
        connections.on_connected(A, 0, HOST);
        let (mut outputs, frame) = (VecDeque::new(), Bytes::from(vec![key; 1 << 20]));
        for _ in 0..=mebibytes {
            assert!(outputs.is_empty());
            connections.enqueue(A, frame.clone().into(), &mut outputs);
        }
        assert!(matches!(outputs[0], Effect::PauseReading { .. }));
    }
}

#[test]
fn full_budget_pauses_the_largest_producers_and_not_a_modest_one() {
    let (mut connections, mut outputs) = connected();
    let large = [2, 3, 4].map(ConnectionId);
    for connection in large {
        connections.on_connected(connection, 0, HOST);
        connections.enqueue(connection, Bytes::from(vec![0; 80]).into(), &mut outputs);
    }
    connections.enqueue(A, Bytes::from_static(PRODUCE).into(), &mut outputs);
    assert!(connections.is_paused(large[2]) && !connections.is_paused(A));
    connections.enqueue(A, Bytes::from(vec![0; 80]).into(), &mut outputs);
    assert!(connections.is_paused(A));
    while let Some((token, _)) = connections.dequeue(A) {
        connections.complete(token, None, &mut outputs);
    }
    assert!(connections.is_paused(large[2]) && !connections.is_paused(A));
}

#[test]
fn each_broker_has_one_connection_as_a_follower() {
    let (mut connections, _) = connected();
    let later = ConnectionId(3);
    connections.on_connected(later, 0, HOST);
    connections.set_follower(A, NodeId(2));
    connections.set_follower(later, NodeId(2));
    assert_eq!(
        [A, later].map(|it| connections.follower(it)),
        [None, Some(NodeId(2))]
    );
}

#[test]
fn produce_that_waits_behind_another_holds_no_frame() {
    let (mut connections, mut outputs) = connected();
    for _ in 0..2 {
        connections.enqueue(A, Bytes::from(vec![0; 40]).into(), &mut outputs);
    }
    let [stuck, done] = [(); 2].map(|()| connections.dequeue(A).unwrap().0);
    connections.complete(done, Some(frame("second")), &mut outputs);
    assert_eq!(connections.produce_bytes(), 40);
    connections.on_freed(stuck);
    assert_eq!(connections.produce_bytes(), 0);
    connections.complete(stuck, Some(frame("first")), &mut outputs);
    assert_eq!((connections.produce_bytes(), sent(&outputs).len()), (0, 2));
}
