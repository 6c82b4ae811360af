//! A proxy that routes partition requests to the leader, and group and transaction requests to the coordinator.
//!
//! odradek-accept connects to only one address, whichever broker leads its topic. The router puts a whole cluster behind that
//! address and forwards frames unchanged. Other requests follow the connection's previous request, so that the tool sees any
//! unsolicited response from a leader.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    thread,
};

use bytes::Bytes;
use seedlog_core::protocol::{
    DecodeLimits, KafkaString, KafkaUuid, Listener, RequestBody, decode_request, decode_response,
    encode_request,
    messages::{FindCoordinatorRequestData, MetadataRequestData},
};
use seedlog_test_support::raw::Connection;

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

/// A listening router; it ends with the process.
#[derive(Debug)]
pub(crate) struct Router;

impl Router {
    /// Starts the router and returns its address. `entry` is the default broker for requests that need no leader.
    pub(crate) fn before(brokers: Vec<SocketAddr>, entry: usize) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let at = brokers[entry];
                thread::spawn(move || {
                    let _ended = serve(client, at);
                });
            }
        });
        address.expect("a bound socket has an address")
    }
}

/// A topic, as a request names it.
enum Topic {
    Name(KafkaString),
    Id(KafkaUuid),
}

fn serve(mut client: TcpStream, entry: SocketAddr) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut connections = BTreeMap::new();
    let mut at = entry;
    // Until the client has closed its end.
    while let Ok(frame) = read_frame(&mut client) {
        if let Some(topic) = topic_of(&frame)
            && let Some(leader) = leader_of(&topic, entry)?
        {
            at = leader;
        } else if let Some(group) = group_of(&frame) {
            at = coordinator_of(GROUP, group, entry)?;
        } else if let Some(id) = transactional_id_of(&frame) {
            at = coordinator_of(TRANSACTION, id, entry)?;
        }
        let broker = match connections.entry(at) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert(open(at, &client)?),
        };
        broker.write_all(&with_length(&frame)?)?;
    }
    for broker in connections.values() {
        let _closed = broker.shutdown(Shutdown::Both);
    }
    Ok(())
}

/// Connects to a broker and relays its responses. Closes the client's connection when the broker disconnects.
fn open(broker: SocketAddr, client: &TcpStream) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(broker)?;
    stream.set_nodelay(true)?;
    let (mut responses, mut to_client) = (stream.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        let _ended = io::copy(&mut responses, &mut to_client);
        let _closed = to_client.shutdown(Shutdown::Both);
    });
    Ok(stream)
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(u32::from_be_bytes(length)).map_err(io::Error::other)?;
    let mut frame = vec![0; length];
    stream.read_exact(&mut frame)?;
    Ok(frame.into())
}

fn with_length(frame: &Bytes) -> io::Result<Vec<u8>> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes(), frame.as_ref()].concat())
}

/// Returns the topic of a request that needs a leader. A malformed request is forwarded for the broker to validate.
fn topic_of(frame: &Bytes) -> Option<Topic> {
    let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
    let either = |name: &KafkaString, id: KafkaUuid| {
        let named = !name.is_empty();
        Some(if named {
            Topic::Name(name.clone())
        } else {
            Topic::Id(id)
        })
    };
    match request.body {
        RequestBody::Produce(produce) => {
            let topic = produce.topics.iter().next()?;
            either(&topic.name, topic.topic_id)
        }
        RequestBody::Fetch(fetch) => {
            let topic = fetch.topics.iter().next()?;
            either(&topic.topic, topic.topic_id)
        }
        RequestBody::ListOffsets(list) => Some(Topic::Name(list.topics.first()?.name.clone())),
        _ => None,
    }
}

fn group_of(frame: &Bytes) -> Option<KafkaString> {
    let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
    Some(match request.body {
        RequestBody::JoinGroup(body) => body.group_id,
        RequestBody::SyncGroup(body) => body.group_id,
        RequestBody::Heartbeat(body) => body.group_id,
        RequestBody::LeaveGroup(body) => body.group_id,
        RequestBody::ConsumerGroupHeartbeat(body) => body.group_id,
        RequestBody::OffsetCommit(body) => body.group_id,
        RequestBody::TxnOffsetCommit(body) => body.group_id,
        RequestBody::OffsetFetch(body) => body
            .groups
            .first()
            .map_or(body.group_id, |group| group.group_id.clone()),
        RequestBody::DescribeGroups(body) => body.groups.first()?.clone(),
        _ => return None,
    })
}

fn transactional_id_of(frame: &Bytes) -> Option<KafkaString> {
    let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
    Some(match request.body {
        RequestBody::InitProducerId(body) => body.transactional_id?,
        RequestBody::AddPartitionsToTxn(body) => body.v3_and_below_transactional_id,
        RequestBody::AddOffsetsToTxn(body) => body.transactional_id,
        RequestBody::EndTxn(body) => body.transactional_id,
        _ => return None,
    })
}

/// A key's coordinator, or `broker` itself while there is none.
fn coordinator_of(key_type: i8, key: KafkaString, broker: SocketAddr) -> io::Result<SocketAddr> {
    let request = FindCoordinatorRequestData {
        key,
        key_type,
        ..Default::default()
    };
    let port = Connection::open(broker)?.call(3, &request)?.port;
    Ok(u16::try_from(port).map_or(broker, |port| SocketAddr::new(broker.ip(), port)))
}

/// Looks up the leader of a topic's partition 0 at `broker`.
fn leader_of(topic: &Topic, broker: SocketAddr) -> io::Result<Option<SocketAddr>> {
    const VERSION: i16 = 12;
    let all = MetadataRequestData {
        topics: None,
        ..Default::default()
    };
    let request = encode_request(VERSION, 1, "router", &all).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(broker)?;
    stream.write_all(&request)?;
    let response = read_frame(&mut stream)?;
    let (_, metadata) =
        decode_response::<MetadataRequestData>(VERSION, &response).map_err(io::Error::other)?;
    let found = metadata.topics.iter().find(|known| match topic {
        Topic::Name(name) => known.name.as_ref() == Some(name),
        Topic::Id(id) => known.topic_id == *id,
    });
    let first = found.and_then(|found| found.partitions.iter().find(|it| it.partition_index == 0));
    let leader = first.and_then(|first| {
        let mut brokers = metadata.brokers.iter();
        brokers.find(|broker| broker.node_id == first.leader_id)
    });
    Ok(leader.and_then(|leader| {
        let port = u16::try_from(leader.port).ok()?;
        Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }))
}
