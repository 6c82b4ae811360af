//! A load that costs almost nothing, so that the broker sets the pace.
//!
//! Each connection has a thread and a blocking socket. Batches are built once, and only their headers are read. No code here touches
//! each byte of the traffic, so the load is cheap in an unoptimised build too.

mod consumer;
mod producer;

use std::{net::SocketAddr, thread, time::Duration};

pub use self::{
    consumer::{Consumer, FetchLimits},
    producer::{Amount, batch},
};
use crate::{
    features::eventually,
    raw::{Connection, Input, Output, count},
    security::Certificates,
    tiering::LATEST,
};

/// Release 0.4.0, as a baseline, verifies only what it has neither written nor verified in the last two seconds.
pub const BACKLOG_AGE: Duration = Duration::from_millis(2_100);

/// A topic and its leaders. The load panics if a leader changes, because the measurement is then void.
#[derive(Debug)]
pub struct Topic<'a> {
    name: &'a str,
    leaders: Vec<Leader>,
    certificates: Option<&'a Certificates>,
}

/// A broker, and the partitions that it leads.
#[derive(Debug)]
struct Leader {
    address: SocketAddr,
    partitions: Vec<i32>,
}

impl<'a> Topic<'a> {
    /// Waits until every partition has a leader that serves it. With `certificates`, every connection uses TLS.
    pub fn locate(
        bootstrap: SocketAddr,
        certificates: Option<&'a Certificates>,
        name: &'a str,
        partitions: i32,
    ) -> Self {
        let mut topic = Self {
            name,
            leaders: Vec::new(),
            certificates,
        };
        eventually("the topic's leaders", || {
            topic.leaders = topic.request_leaders(bootstrap);
            let ends = topic.request_ends()?;
            (i32::try_from(ends.len()) == Ok(partitions)).then_some(())
        });
        topic
    }

    /// Returns each partition's high watermark, in the order of their indexes.
    pub fn ends(&self) -> Vec<i64> {
        self.request_ends().expect("the leaders have not changed")
    }

    /// Divides each leader's partitions among at most `connections` consumers. `starts` has an offset for each partition.
    pub fn consumers(
        &self,
        connections: usize,
        starts: &[i64],
        limits: FetchLimits,
    ) -> Vec<Consumer<Connection>> {
        let mut consumers = Vec::new();
        for leader in &self.leaders {
            for first in 0..connections.min(leader.partitions.len()) {
                let own = leader.partitions.iter().skip(first).step_by(connections);
                let own = own.map(|&partition| (partition, starts[index(partition)]));
                let connection = self.connect(leader.address);
                consumers.push(Consumer::new(connection, self.name, own, limits));
            }
        }
        consumers
    }

    fn request_leaders(&self, bootstrap: SocketAddr) -> Vec<Leader> {
        let mut connection = self.connect(bootstrap);
        let metadata = connection.metadata(self.name, Duration::from_mins(1));
        let metadata = metadata.expect("a Metadata response");

        let leaders = metadata.brokers.iter().map(|(id, port)| {
            let led = (metadata.partitions.iter()).filter(|(_, it)| it.leader == Some(*id));
            Leader {
                address: SocketAddr::new(bootstrap.ip(), *port),
                partitions: led.map(|(partition, _)| *partition).collect(),
            }
        });
        leaders.filter(|it| !it.partitions.is_empty()).collect()
    }

    fn request_ends(&self) -> Option<Vec<i64>> {
        let mut ends = Vec::new();
        for leader in &self.leaders {
            let times = Vec::from_iter(leader.partitions.iter().map(|it| (*it, LATEST)));
            let mut connection = self.connect(leader.address);
            ends.extend(list_offsets(&mut connection, self.name, &times)?);
        }
        ends.sort_unstable();
        Some(ends.into_iter().map(|(_, end)| end).collect())
    }

    fn connect(&self, address: SocketAddr) -> Connection {
        let Some(certificates) = self.certificates else {
            return Connection::to(address);
        };
        let stream = certificates.connect(address).expect("a TLS handshake");
        Connection::over_tls(stream).expect("a socket can be cloned")
    }
}

/// Looks up a time in each partition with one request. Returns the partitions with their offsets, or `None` after an error code.
pub fn list_offsets(
    connection: &mut Connection,
    topic: &str,
    times: &[(i32, i64)],
) -> Option<Vec<(i32, i64)>> {
    let mut body = Output::default();
    body.i32(-1).i32(1).text(topic).i32(count(times.len()));
    for &(partition, time) in times {
        body.i32(partition).i64(time);
    }
    connection.send(2, 1, &body.bytes).expect("it is sent");

    let (_, response) = connection.receive().expect("a ListOffsets response");
    let mut input = Input::of(&response);
    let (_topics, _name, partitions) = (input.i32(), input.text(), input.i32());
    let offsets = (0..partitions).map(|_| {
        let (partition, error, _time, offset) =
            (input.i32(), input.i16(), input.i64(), input.i64());
        (error == 0).then_some((partition, offset))
    });
    offsets.collect()
}

/// Runs `work` for each client on a thread of its own, and adds up the results.
pub fn in_parallel<C: Send>(clients: &mut [C], work: impl Fn(&mut C) -> u64 + Sync) -> u64 {
    thread::scope(|scope| {
        let threads = Vec::from_iter(clients.iter_mut().map(|it| scope.spawn(|| work(it))));
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|it| it.expect("the client succeeds")).sum()
    })
}

fn index(number: i32) -> usize {
    usize::try_from(number).expect("it is not negative")
}
