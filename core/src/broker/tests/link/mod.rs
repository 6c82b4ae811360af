//! Tests a cluster link against a real broker as its source, whose responses a test may change on their way.

mod acls;
mod commands;
mod groups;
mod mirroring;

use std::{cell::Cell, collections::BTreeMap, rc::Rc};

use bytes::{Buf, Bytes, BytesMut};

use super::{
    Call,
    cluster::{Net, Outgoing},
};
use crate::{
    ids::ConnectionId,
    protocol::{
        ClientRequest, DecodeLimits, Listener, RequestBody, decode_request, decode_response,
        messages::{
            DescribeAclsRequestData, DescribeConfigsRequestData, DescribeGroupsRequestData,
            DescribeShareGroupOffsetsRequestData, FetchRequestData, ListGroupsRequestData,
            ListOffsetsRequestData, MetadataRequestData, OffsetFetchRequestData,
            OffsetForLeaderEpochRequestData, StreamsGroupDescribeRequestData,
            wire::fetch_response::PartitionData,
        },
        private::{
            Carrier,
            linking::{
                FailureKind, LinkAction, LinkCommand, LinkQuery, LinkReport, LinkSpec, MirrorStatus,
            },
        },
    },
    test_requests::{creatable_topic, create_topics_request},
};

const STEP_MS: u64 = 5;
/// Above those that the source gives its own connections.
const FIRST_CONNECTION: u64 = 10_000;
const ONE_BROKER: &[(&str, &str)] = &[
    ("default.replication.factor", "1"),
    ("min.insync.replicas", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.state.log.min.isr", "1"),
];

/// Takes a response and its version.
type Edit = Box<dyn FnMut(i16, &Bytes) -> Bytes>;

trait Editable: ClientRequest {
    fn encode(response: &Self::Response, version: i16) -> BytesMut;
}

macro_rules! editable {
    ($($request:ty),*) => {$(
        impl Editable for $request {
            fn encode(response: &Self::Response, version: i16) -> BytesMut {
                let mut body = BytesMut::new();
                response.write(&mut body, version).unwrap();
                body
            }
        }
    )*};
}

editable!(
    DescribeAclsRequestData,
    DescribeConfigsRequestData,
    DescribeGroupsRequestData,
    DescribeShareGroupOffsetsRequestData,
    FetchRequestData,
    ListGroupsRequestData,
    ListOffsetsRequestData,
    MetadataRequestData,
    OffsetFetchRequestData,
    OffsetForLeaderEpochRequestData,
    StreamsGroupDescribeRequestData
);

/// A source with the topic `orders`, and a cluster that mirrors it.
struct Link {
    source: Net,
    mirror: Net,
    /// The mirror's node and connection, by the source's connection.
    connections: BTreeMap<ConnectionId, (usize, ConnectionId)>,
    /// The API and version of each request, by the source's connection and the correlation id.
    calls: BTreeMap<(ConnectionId, i32), (i16, i16)>,
    requests: usize,
    /// Of the last Fetch request.
    max_wait_ms: Rc<Cell<i32>>,
    edits: BTreeMap<i16, Edit>,
}

impl Link {
    fn new() -> Self {
        Self::into(Net::configured(1, ONE_BROKER))
    }

    fn into(mut mirror: Net) -> Self {
        let mut source = Net::unstarted(1, ONE_BROKER);
        (source.host, source.seed) = ("source", 128);
        source.start(0);
        source.await_ready();
        let topics = vec![creatable_topic("orders", 1, 1)];
        source.round_trip(0, 7, &create_topics_request(topics, 10_000));
        mirror.await_ready();
        mirror.run(1_000, |_| false);
        Self {
            source,
            mirror,
            connections: BTreeMap::new(),
            calls: BTreeMap::new(),
            requests: 0,
            max_wait_ms: Rc::default(),
            edits: BTreeMap::new(),
        }
    }

    /// Creates the link, and mirrors three batches of one record.
    fn started(mut self) -> Self {
        (0..3).for_each(|_| self.write());
        assert_eq!(self.command(LinkAction::Create(spec("orders"))), 0);
        self.run(3_000);
        assert_eq!(self.state(), (3, None));
        self
    }

    fn write(&mut self) {
        self.source.produce(0, "orders", "record");
    }

    fn command(&mut self, action: LinkAction) -> i16 {
        let command = LinkCommand {
            name: "move".to_owned(),
            action,
            wait_ms: None,
            accepts_weaker: false,
        };
        (self.mirror.round_trip(0, 0, &command.to_request())).error_code
    }

    fn status(&mut self) -> MirrorStatus {
        let leader = self.mirror.leader(0, "orders").unwrap();
        let response = (self.mirror).round_trip(leader, 0, &LinkQuery::default().to_request());
        let mut report = response.payload::<LinkReport>().unwrap();
        report.links.remove(0).partitions.remove(0)
    }

    /// Returns the mirror's end and failure.
    fn state(&mut self) -> (i64, Option<FailureKind>) {
        let status = self.status();
        (status.leader.unwrap().end, status.failure.map(|it| it.kind))
    }

    #[track_caller]
    fn assert_error(&mut self, words: &str) {
        let error = self.status().leader.unwrap().error.unwrap_or_default();
        assert!(error.contains(words), "{error:?}");
    }

    fn edit<R: Editable>(&mut self, mut change: impl FnMut(&mut R::Response) + 'static) {
        let edit = move |version, bytes: &Bytes| {
            let (_, mut response) = decode_response::<R>(version, bytes).unwrap();
            let header = &bytes[..bytes.len() - R::encode(&response, version).len()];
            change(&mut response);
            [header, &R::encode(&response, version)].concat().into()
        };
        self.edits.insert(R::API as i16, Box::new(edit));
    }

    fn edit_fetched(&mut self, mut change: impl FnMut(&mut PartitionData) + 'static) {
        self.edit::<FetchRequestData>(move |response| {
            let topics = response.responses.iter_mut();
            topics
                .flat_map(|it| &mut it.partitions)
                .for_each(&mut change);
        });
    }

    /// Makes the mirror connect again, and so repeat its checks.
    fn disconnect(&mut self) {
        for (own, (at, connection)) in std::mem::take(&mut self.connections) {
            self.source.feed(0, Call::Closed { connection: own });
            self.mirror.feed(at, Call::Closed { connection });
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / STEP_MS {
            for request in std::mem::take(&mut self.mirror.outgoing) {
                self.pass_request(request);
            }
            for response in std::mem::take(&mut self.source.outgoing) {
                self.pass_response(response);
            }
            self.mirror.run(STEP_MS, |_| false);
            self.source.run(STEP_MS, |_| false);
        }
    }

    fn pass_request(&mut self, request: Outgoing) {
        let (at, bytes) = (request.node, request.bytes);
        let theirs = request.connection;
        let known = self.connections.iter().find(|it| *it.1 == (at, theirs));
        let connection = known.map(|it| *it.0).unwrap_or_else(|| {
            let own = ConnectionId(FIRST_CONNECTION + self.requests as u64);
            let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 7000));
            self.source.feed(0, Call::connected(own, peer));
            self.connections.insert(own, (at, theirs));
            own
        });
        let mut header = &bytes[..];
        let (call, id) = ((header.get_i16(), header.get_i16()), header.get_i32());
        self.calls.insert((connection, id), call);
        self.requests += 1;
        let request = decode_request(&bytes, &DecodeLimits::new(Listener::Broker)).unwrap();
        if let RequestBody::Fetch(fetch) = request.body {
            self.max_wait_ms.set(fetch.max_wait_ms);
        }
        self.source.feed(0, Call::Frame { connection, bytes });
    }

    fn pass_response(&mut self, response: Outgoing) {
        let Some(&(at, connection)) = self.connections.get(&response.connection) else {
            return;
        };
        let id = (&response.bytes[..]).get_i32();
        let (api, version) = self.calls.remove(&(response.connection, id)).unwrap();
        let bytes = match self.edits.get_mut(&api) {
            Some(edit) => edit(version, &response.bytes),
            None => response.bytes,
        };
        self.mirror.feed(at, Call::Frame { connection, bytes });
    }
}

fn spec(topics: &str) -> LinkSpec {
    LinkSpec {
        source: "source-0:9092".to_owned(),
        topics: topics.to_owned(),
        groups: ".*".to_owned(),
        ..LinkSpec::default()
    }
}

/// Changes each batch of a Fetch response.
fn edit_batches(partition: &mut PartitionData, mut change: impl FnMut(&mut [u8])) {
    let mut bytes = partition.records.clone().unwrap_or_default().to_vec();
    let mut rest = &mut bytes[..];
    while !rest.is_empty() {
        let size = 12 + (&rest[8..]).get_u32() as usize;
        let (batch, later) = rest.split_at_mut(size);
        change(batch);
        rest = later;
    }
    partition.records = Some(bytes.into());
}
