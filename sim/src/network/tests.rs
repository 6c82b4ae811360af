//! Tests the network model without a cluster.

use bytes::Bytes;

use super::*;
use crate::random::Streams;
use seedlog_core::ids::NodeId;

const BROKER: End = End::Node(0);
const CLIENT: End = End::Client(0);

fn network(seed: u64) -> Network {
    Network::new(LinkProfile::default(), Streams::new(seed).stream("network"))
}

fn frame(byte: u8) -> Packet {
    Packet::Frame(Bytes::from(vec![byte; 10]), Stamp::default())
}

#[test]
fn frames_of_one_direction_keep_their_order() {
    let mut network = network(1);
    let (link, knock) = network.dial(SimTime::START, CLIENT, BROKER, 0);
    let mut last = knock.unwrap().0;
    for byte in 0..100 {
        let sent = network.send(SimTime::START, link, Side::Acceptor, frame(byte));
        let (_, Some((at, _))) = sent.unwrap() else {
            panic!("frame {byte} vanished");
        };
        assert!(at >= last);
        last = at;
    }
}

#[test]
fn paused_receiver_gets_everything_later_and_in_order() {
    let mut network = network(1);
    let (link, _) = network.dial(SimTime::START, CLIENT, BROKER, 0);
    network.pause(link, Side::Acceptor);
    for byte in 0..3 {
        let arrival = Arrival::new(link, Side::Acceptor, frame(byte));
        assert!(matches!(network.arrive(arrival), Outcome::Nothing));
    }
    let held = network.resume(link, Side::Acceptor);
    let bytes: Vec<u8> = held
        .iter()
        .filter_map(|arrival| match &arrival.what {
            Packet::Frame(bytes, _) => bytes.first().copied(),
            _ => None,
        })
        .collect();
    assert_eq!(bytes, [0, 1, 2]);
}

#[test]
fn half_open_connection_swallows_what_its_end_sends() {
    let mut network = network(1);
    let (link, _) = network.dial(SimTime::START, CLIENT, BROKER, 0);
    assert_eq!(network.mute(BROKER), 1);
    let (_, response) = network
        .send(SimTime::START, link, Side::Dialer, frame(1))
        .unwrap();
    assert!(response.is_none());
    let (_, request) = network
        .send(SimTime::START, link, Side::Acceptor, frame(1))
        .unwrap();
    assert!(request.is_some());
}

#[test]
fn dead_process_is_noticed_soon_and_dead_machine_late() {
    let mut network = network(1);
    network.dial(SimTime::START, CLIENT, BROKER, 0);
    let soon = network.lose(SimTime::START, BROKER, false);
    assert!(soon[0].0 < SimTime::from_millis(21));
    let mut network = self::network(1);
    let (link, _) = network.dial(SimTime::START, CLIENT, BROKER, 0);
    let late = network.lose(SimTime::START, BROKER, true);
    assert!(late[0].0 >= SimTime::from_millis(1000));
    let knock = Arrival::new(link, Side::Acceptor, frame(1));
    assert!(matches!(
        network.arrive(knock),
        Outcome::NobodyThere(BROKER)
    ));
}

#[test]
fn reset_drops_in_flight_data_and_notifies_both_ends() {
    let mut network = network(1);
    let (link, _) = network.dial(SimTime::START, CLIENT, BROKER, 0);
    let notifications = network.reset(SimTime::START, BROKER);
    assert_eq!(notifications.len(), 2);
    let arrival = Arrival::new(link, Side::Acceptor, frame(1));
    assert!(matches!(network.arrive(arrival), Outcome::Nothing));
}

const OTHER: End = End::Node(1);

fn blocked(from: Ends, to: Ends, listener: Option<u16>) -> NetworkPath {
    NetworkPath { from, to, listener }
}

fn goes_through(network: &mut Network, now: SimTime, link: LinkId, to: Side) -> bool {
    let sent = network.send(now, link, to, frame(1));
    sent.unwrap().1.is_some()
}

#[test]
fn partition_blocks_one_direction_and_then_delivers_in_order() {
    let mut network = network(1);
    let start = SimTime::START;
    let (link, _) = network.dial(start, BROKER, OTHER, 0);
    let until = SimTime::from_millis(500);
    network.partition(
        blocked(Ends::Node(NodeId(1)), Ends::Node(NodeId(2)), None),
        until,
    );
    for byte in 0..3 {
        let sent = network.send(start, link, Side::Acceptor, frame(byte));
        assert!(sent.unwrap().1.is_none(), "nothing gets through");
    }
    assert!(goes_through(&mut network, start, link, Side::Dialer));
    assert!(network.release(SimTime::from_millis(499)).is_empty());
    let arrivals = network.release(until);
    let bytes: Vec<u8> = arrivals
        .iter()
        .filter_map(|(_, arrival)| match &arrival.what {
            Packet::Frame(bytes, _) => bytes.first().copied(),
            _ => None,
        })
        .collect();
    assert_eq!(bytes, [0, 1, 2]);
    assert!(arrivals.is_sorted_by_key(|(at, _)| *at));
    assert!(arrivals[0].0 > until);
    assert!(goes_through(&mut network, until, link, Side::Acceptor));
}

#[test]
fn connect_waits_for_the_end_of_a_partition() {
    let mut network = network(1);
    let until = SimTime::from_millis(500);
    network.partition(blocked(Ends::All, Ends::Node(NodeId(2)), None), until);
    let (link, knock) = network.dial(SimTime::START, BROKER, OTHER, 0);
    assert!(knock.is_none());
    let arrivals = network.release(until);
    assert!(matches!(
        &arrivals[..],
        [(_, Arrival { link: knocked, what: Packet::Knock(0), .. })] if *knocked == link
    ));
}

#[test]
fn partition_of_one_listener_spares_the_others() {
    let mut network = network(1);
    let start = SimTime::START;
    let data = network.dial(start, BROKER, OTHER, 0).0;
    let control = network.dial(start, OTHER, BROKER, 1).0;
    let until = SimTime::from_millis(500);
    network.partition(
        blocked(Ends::Node(NodeId(1)), Ends::Node(NodeId(2)), Some(1)),
        until,
    );
    assert!(goes_through(&mut network, start, data, Side::Acceptor));
    assert!(!goes_through(&mut network, start, control, Side::Dialer));
    assert!(goes_through(&mut network, start, control, Side::Acceptor));
}

#[test]
fn partition_from_clients_spares_the_nodes() {
    let mut network = network(1);
    let start = SimTime::START;
    let client = network.dial(start, CLIENT, BROKER, 0).0;
    let peer = network.dial(start, OTHER, BROKER, 0).0;
    network.partition(
        blocked(Ends::Clients, Ends::All, None),
        SimTime::from_millis(9),
    );
    assert!(!goes_through(&mut network, start, client, Side::Acceptor));
    assert!(goes_through(&mut network, start, client, Side::Dialer));
    assert!(goes_through(&mut network, start, peer, Side::Acceptor));
}

#[test]
fn crash_is_unnoticed_until_the_partition_ends() {
    let mut network = network(1);
    let start = SimTime::START;
    network.dial(start, CLIENT, BROKER, 0);
    let until = SimTime::from_millis(500);
    network.partition(blocked(Ends::Node(NodeId(1)), Ends::All, None), until);
    assert!(network.lose(start, BROKER, false).is_empty());
    let arrivals = network.release(until);
    assert!(matches!(
        &arrivals[..],
        [(
            _,
            Arrival {
                to: Side::Dialer,
                what: Packet::Closed,
                ..
            }
        )]
    ));
}

#[test]
fn heal_ends_partitions() {
    let mut network = network(1);
    let start = SimTime::START;
    let (link, _) = network.dial(start, BROKER, OTHER, 0);
    network.partition(
        blocked(Ends::All, Ends::All, None),
        SimTime::from_millis(9_000),
    );
    assert!(!goes_through(&mut network, start, link, Side::Acceptor));
    network.heal();
    assert_eq!(network.release(SimTime::from_millis(5)).len(), 1);
    assert!(goes_through(
        &mut network,
        SimTime::from_millis(5),
        link,
        Side::Acceptor
    ));
}

#[test]
fn stalled_connection_delivers_late_what_a_new_one_has_overtaken() {
    let mut network = network(1);
    let start = SimTime::START;
    let (old, _) = network.dial(start, OTHER, BROKER, 0);
    let over = SimTime::from_millis(5_000);
    assert_eq!(network.stall(BROKER, over), 1);
    assert!(!goes_through(&mut network, start, old, Side::Acceptor));
    assert!(network.close(start, old, Side::Dialer).is_none());
    let (new, _) = network.dial(start, OTHER, BROKER, 0);
    assert!(goes_through(&mut network, start, new, Side::Acceptor));
    assert!(network.release(start).is_empty());
    let late = network.release(over);
    let carried: Vec<bool> = late
        .iter()
        .map(|(at, arrival)| {
            assert!(*at > over && arrival.link == old);
            matches!(arrival.what, Packet::Frame(..))
        })
        .collect();
    assert_eq!(
        carried,
        [true, false],
        "the frame, then the end of the stream"
    );
}

#[test]
fn jam_holds_up_one_direction_by_its_bandwidth() {
    let mut network = network(1);
    let start = SimTime::START;
    let (link, _) = network.dial(start, OTHER, BROKER, 0);
    let jam = Jam {
        by_ms: 50,
        bandwidth: 1,
    };
    let path = blocked(Ends::Node(NodeId(2)), Ends::Nodes, None);
    network.jam(start, path, SimTime::from_millis(10_000), jam);
    let mut arrival = |to| {
        let sent = network.send(start, link, to, frame(1)).unwrap();
        sent.1.unwrap().0
    };
    // Ten bytes at one a millisecond, and the delay.
    assert!(arrival(Side::Acceptor) >= SimTime::from_millis(60));
    assert!(arrival(Side::Dialer) < SimTime::from_millis(60));
}
