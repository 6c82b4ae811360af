//! A minimal Kafka client on one blocking socket, independent of the broker's code and of any client library. Only
//! [`Connection::call`] uses the core's codec.

mod batch;
mod bytes;
mod frames;
mod shortcuts;
mod typed;

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr, TcpStream},
    time::{Duration, Instant},
};

pub(crate) use self::bytes::count;
pub use self::{
    batch::Batch,
    bytes::{Input, Output},
    frames::{Reply, framed},
};
use crate::security::TlsStream;

/// How [`Connection::read_all`] reports `NOT_LEADER_OR_FOLLOWER`. No socket has this error.
const NOT_LEADER: io::ErrorKind = io::ErrorKind::ResourceBusy;

/// The Fetch response for one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    pub error: i16,
    pub high_watermark: i64,
    pub log_start: i64,
    pub records: Vec<u8>,
}

/// A connection that sends requests of versions without compact types.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    tls: Option<Box<TlsStream>>,
    correlation: i32,
}

impl Connection {
    pub fn over_tls(tls: TlsStream) -> io::Result<Self> {
        Ok(Self {
            stream: tls.sock.try_clone()?,
            tls: Some(Box::new(tls)),
            correlation: 0,
        })
    }

    fn reader(&mut self) -> &mut dyn io::Read {
        match &mut self.tls {
            Some(tls) => tls,
            None => &mut self.stream,
        }
    }

    fn writer(&mut self) -> &mut dyn io::Write {
        match &mut self.tls {
            Some(tls) => tls,
            None => &mut self.stream,
        }
    }

    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Self::over(TcpStream::connect_timeout(
            &address,
            Duration::from_secs(5),
        )?)
    }

    /// Connects from a certain local address.
    pub fn open_from(local: IpAddr, address: SocketAddr) -> io::Result<Self> {
        use rustix::net::{self, AddressFamily, SocketType};
        let family = match local {
            IpAddr::V4(_) => AddressFamily::INET,
            IpAddr::V6(_) => AddressFamily::INET6,
        };
        let socket = net::socket(family, SocketType::STREAM, None)?;
        rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
        net::bind(&socket, &SocketAddr::new(local, 0))?;
        net::connect(&socket, &address)?;
        Self::over(socket.into())
    }

    fn over(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self {
            stream,
            tls: None,
            correlation: 0,
        })
    }

    /// The local port.
    pub fn port(&self) -> u16 {
        let address = self.stream.local_addr();
        address.expect("a connected socket has an address").port()
    }

    /// Sends a request and returns its correlation id.
    pub fn send(&mut self, api: i16, version: i16, body: &[u8]) -> io::Result<i32> {
        self.correlation += 1;
        let mut frame = Output::default();
        frame
            .i16(api)
            .i16(version)
            .i32(self.correlation)
            .text("raw");
        frame.bytes.extend(body);
        self.send_bytes(&framed(&frame.bytes))?;
        Ok(self.correlation)
    }

    /// Waits for the next response; returns its correlation id and body.
    pub fn receive(&mut self) -> io::Result<(i32, Vec<u8>)> {
        let mut body = self.read_frame()?;
        let correlation = Input::of(&body).i32();
        body.drain(..4);
        Ok((correlation, body))
    }

    fn request(&mut self, api: i16, version: i16, body: &Output) -> io::Result<Vec<u8>> {
        let sent = self.send(api, version, &body.bytes)?;
        let (received, body) = self.receive()?;
        assert_eq!(received, sent, "responses are in request order");
        Ok(body)
    }

    /// Whether the broker's metadata lists a broker yet.
    pub fn has_broker(&mut self) -> bool {
        self.brokers().is_ok_and(|count| count > 0)
    }

    /// The number of live brokers in the metadata.
    pub fn brokers(&mut self) -> io::Result<usize> {
        let response = self.request(3, 1, Output::default().i32(0))?;
        Ok(usize::try_from(Input::of(&response).i32()).unwrap_or(0))
    }

    /// The names of all topics.
    pub fn topics(&mut self) -> io::Result<Vec<String>> {
        let response = self.request(3, 1, Output::default().i32(-1))?;
        let mut input = Input::of(&response);
        for _broker in 0..input.i32() {
            let (_id, _host, _port, _rack) = (input.i32(), input.text(), input.i32(), input.text());
        }
        let _controller = input.i32();
        let mut names = Vec::new();
        for _topic in 0..input.i32() {
            assert_eq!(input.i16(), 0, "each topic has its metadata");
            names.push(input.text().expect("a topic has a name"));
            let _internal = input.take(1);
            for _partition in 0..input.i32() {
                let (_error, _index, _leader) = (input.i16(), input.i32(), input.i32());
                for _list in ["replicas", "in sync"] {
                    let count = input.i32();
                    (0..count).for_each(|_| _ = input.i32());
                }
            }
        }
        Ok(names)
    }

    /// Waits until the socket is readable or closed.
    pub fn wait(&self, timeout: Duration) -> io::Result<bool> {
        self.stream.set_read_timeout(Some(timeout))?;
        let peeked = self.stream.peek(&mut [0]);
        self.stream
            .set_read_timeout(Some(Duration::from_secs(60)))?;
        match peeked {
            Ok(_) => Ok(true),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
                ) =>
            {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Requests a topic's metadata. Fails if the broker does not respond in time.
    pub fn metadata(&mut self, topic: &str, timeout: Duration) -> io::Result<TopicMetadata> {
        let sent = self.send(3, 1, &Output::default().i32(1).text(topic).bytes)?;
        if !self.wait(timeout)? {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let (received, body) = self.receive()?;
        assert_eq!(received, sent, "responses are in request order");
        Ok(TopicMetadata::read(&body))
    }

    /// Creates a topic and returns the error code.
    pub fn create_topic(
        &mut self,
        topic: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> io::Result<i16> {
        self.create_replicated(topic, (partitions, 1), configs)
    }

    /// Creates a topic with the given partition count and replication factor.
    pub fn create_replicated(
        &mut self,
        topic: &str,
        (partitions, replicas): (i32, i16),
        configs: &[(&str, &str)],
    ) -> io::Result<i16> {
        let mut body = Output::default();
        body.i32(1).text(topic).i32(partitions).i16(replicas).i32(0);
        body.i32(count(configs.len()));
        for (name, value) in configs {
            body.text(name).text(value);
        }
        body.i32(30_000).bytes.push(0);
        let response = self.request(19, 2, &body)?;
        let mut input = Input::of(&response);
        let (_throttle, _topics, _name) = (input.i32(), input.i32(), input.text());
        Ok(input.i16())
    }

    /// Deletes a topic and returns the error code.
    pub fn delete_topic(&mut self, topic: &str) -> io::Result<i16> {
        let response = self.request(20, 1, Output::default().i32(1).text(topic).i32(30_000))?;
        let mut input = Input::of(&response);
        let (_throttle, _topics, _name) = (input.i32(), input.i32(), input.text());
        Ok(input.i16())
    }

    /// Sends batches to partitions of a topic, and does not wait.
    pub fn send_produce(
        &mut self,
        topic: &str,
        acks: i16,
        batches: &[(i32, Vec<u8>)],
    ) -> io::Result<i32> {
        let mut body = Output::default();
        body.i16(-1)
            .i16(acks)
            .i32(30_000)
            .i32(1)
            .text(topic)
            .i32(count(batches.len()));
        for (partition, records) in batches {
            body.i32(*partition)
                .i32(count(records.len()))
                .bytes
                .extend(records);
        }
        self.send(0, 7, &body.bytes)
    }

    /// Sends batches and waits: for each partition its error code and base offset.
    pub fn produce(
        &mut self,
        topic: &str,
        acks: i16,
        batches: &[(i32, Vec<u8>)],
    ) -> io::Result<Vec<Produced>> {
        let sent = self.send_produce(topic, acks, batches)?;
        let (received, body) = self.receive()?;
        assert_eq!(received, sent, "responses are in request order");
        Ok(produced(&body))
    }

    /// Fetches from one partition, without a session.
    pub fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
        max_wait_ms: i32,
    ) -> io::Result<Fetched> {
        let mut body = Output::default();
        body.i32(-1)
            .i32(max_wait_ms)
            .i32(1)
            .i32(FETCH_BYTES)
            .bytes
            .push(0);
        body.i32(0).i32(-1).i32(1).text(topic).i32(1);
        body.i32(partition)
            .i32(-1)
            .i64(offset)
            .i64(-1)
            .i32(FETCH_BYTES);
        body.i32(0).text("");
        let response = self.request(1, 11, &body)?;
        let mut input = Input::of(&response);
        let (_throttle, error, _session) = (input.i32(), input.i16(), input.i32());
        assert_eq!(error, 0, "an error of the whole fetch");
        assert_eq!(input.i32(), 1, "the request had one topic");
        let (_name, _partitions, index, error) =
            (input.text(), input.i32(), input.i32(), input.i16());
        assert_eq!(index, partition);
        let (high_watermark, _stable, log_start) = (input.i64(), input.i64(), input.i64());
        for _aborted in 0..input.i32() {
            let _producer_and_offset = (input.i64(), input.i64());
        }
        let _preferred = input.i32();
        let size = input.i32();
        let records = input.take(usize::try_from(size).unwrap_or(0)).to_vec();
        Ok(Fetched {
            error,
            high_watermark,
            log_start,
            records,
        })
    }

    /// Like [`Self::read_all`], for a broker that has just started. That is no leader until its high watermark covers the recovered
    /// records. Do not use it after a failover, where the wait would hide a slow one.
    pub fn read_after_start(
        &mut self,
        topic: &str,
        partition: i32,
        from: i64,
    ) -> io::Result<Vec<Batch>> {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            match self.read_all(topic, partition, from) {
                Err(error) if error.kind() == NOT_LEADER && Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(10));
                }
                result => return result,
            }
        }
    }

    /// All batches of a partition from an offset to its high watermark. Fails at once if the broker is not ready to lead.
    pub fn read_all(&mut self, topic: &str, partition: i32, from: i64) -> io::Result<Vec<Batch>> {
        const NOT_LEADER_OR_FOLLOWER: i16 = 6;
        let mut batches: Vec<Batch> = Vec::new();
        let mut next = from;
        loop {
            let fetched = self.fetch(topic, partition, next, 0)?;
            if fetched.error == NOT_LEADER_OR_FOLLOWER {
                let message = format!("NOT_LEADER_OR_FOLLOWER for {topic}-{partition} at {next}");
                return Err(io::Error::new(NOT_LEADER, message));
            }
            assert_eq!(
                fetched.error, 0,
                "{topic}-{partition} is readable at {next}"
            );
            let got = Batch::split(&fetched.records);
            let Some(last) = got.last() else {
                assert_eq!(
                    next, fetched.high_watermark,
                    "{topic}-{partition} has nothing below its high watermark"
                );
                return Ok(batches);
            };
            next = last.next_offset();
            batches.extend(got);
        }
    }

    /// Looks up an offset by timestamp; returns the error code, timestamp and offset.
    pub fn offset_at(
        &mut self,
        topic: &str,
        partition: i32,
        time: i64,
    ) -> io::Result<(i16, i64, i64)> {
        let mut body = Output::default();
        body.i32(-1)
            .i32(1)
            .text(topic)
            .i32(1)
            .i32(partition)
            .i64(time);
        let response = self.request(2, 1, &body)?;
        let mut input = Input::of(&response);
        let (_topics, _name, _partitions, _index) =
            (input.i32(), input.text(), input.i32(), input.i32());
        Ok((input.i16(), input.i64(), input.i64()))
    }

    /// Deletes the records below an offset; returns the new log start offset and the error code.
    pub fn delete_records(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> io::Result<(i64, i16)> {
        let mut body = Output::default();
        body.i32(1)
            .text(topic)
            .i32(1)
            .i32(partition)
            .i64(offset)
            .i32(30_000);
        let response = self.request(21, 0, &body)?;
        let mut input = Input::of(&response);
        let (_throttle, _topics, _name, _partitions) =
            (input.i32(), input.i32(), input.text(), input.i32());
        let _index = input.i32();
        Ok((input.i64(), input.i16()))
    }
}

const FETCH_BYTES: i32 = 32 << 20;

/// The Produce response for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Produced {
    pub partition: i32,
    pub error: i16,
    pub base_offset: i64,
}

/// Decodes the response to [`Connection::send_produce`].
pub fn produced(body: &[u8]) -> Vec<Produced> {
    let mut input = Input::of(body);
    let mut out = Vec::new();
    for _topic in 0..input.i32() {
        let _name = input.text();
        for _partition in 0..input.i32() {
            out.push(Produced {
                partition: input.i32(),
                error: input.i16(),
                base_offset: input.i64(),
            });
            let _append_time_and_log_start = (input.i64(), input.i64());
        }
    }
    out
}

/// One broker's metadata for a topic.
#[derive(Debug, Clone, Default)]
pub struct TopicMetadata {
    /// The ports of the brokers that are up.
    pub brokers: BTreeMap<i32, u16>,
    pub partitions: BTreeMap<i32, PartitionMetadata>,
}

/// The metadata of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionMetadata {
    /// Its leader, if it has one.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
}

impl TopicMetadata {
    fn read(body: &[u8]) -> Self {
        let mut input = Input::of(body);
        let mut metadata = Self::default();
        for _broker in 0..input.i32() {
            let (id, _host, port, _rack) = (input.i32(), input.text(), input.i32(), input.text());
            metadata
                .brokers
                .insert(id, u16::try_from(port).expect("a port"));
        }
        let _controller = input.i32();
        for _topic in 0..input.i32() {
            let (_error, _name, _internal) = (input.i16(), input.text(), input.take(1).len());
            for _partition in 0..input.i32() {
                let (_error, index, leader) = (input.i16(), input.i32(), input.i32());
                let mut list = || {
                    let count = input.i32();
                    (0..count).map(|_| input.i32()).collect()
                };
                let state = PartitionMetadata {
                    leader: (leader >= 0).then_some(leader),
                    replicas: list(),
                    in_sync: list(),
                };
                metadata.partitions.insert(index, state);
            }
        }
        metadata
    }
}
