//! Runs one case against one cluster: sends requests and records a normalised transcript of the responses.

use std::{
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, Listener},
    fake_brokers::FakeBroker,
    normalise::Names,
    raw::{Connection, Reply, framed},
    schema::Schemas,
    wire,
};

const TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout of a request that may get no response.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a broker is watched before it counts as silent.
const SILENCE: Duration = Duration::from_secs(2);
/// How long set-up waits for a change to reach the broker's own view.
const PROPAGATION: Duration = Duration::from_secs(30);

pub(crate) struct Run<'a> {
    schemas: &'a Schemas,
    pub(crate) cluster: &'a mut Cluster,
    /// The node and listener that requests go to.
    at: (usize, Listener),
    pub(crate) names: Names,
    pub(crate) fake_brokers: Vec<FakeBroker>,
    /// How long to poll for an expected state.
    timeout: Duration,
    connection: Option<Connection>,
    correlation: i32,
    /// The number of calls to `settle`.
    pub(crate) settled: u32,
    transcript: Vec<Value>,
}

impl<'a> Run<'a> {
    /// `prefix` keeps the topics of this case apart from all others.
    pub(crate) fn new(schemas: &'a Schemas, cluster: &'a mut Cluster, prefix: &str) -> Self {
        let names = Names::new(prefix, cluster);
        Self {
            schemas,
            cluster,
            at: (1, Listener::Clients),
            names,
            fake_brokers: Vec::new(),
            timeout: PROPAGATION,
            connection: None,
            correlation: 0,
            settled: 0,
            transcript: Vec::new(),
        }
    }

    pub(crate) fn into_transcript(mut self) -> Vec<Value> {
        self.fence_fake_brokers();
        self.transcript
    }

    /// Directs further requests to a node's client listener.
    pub(crate) fn at(&mut self, node: usize) -> &mut Self {
        self.turn_to((node, Listener::Clients))
    }

    /// Directs further requests to a node's inter-broker listener.
    pub(crate) fn at_inside(&mut self, node: usize) -> &mut Self {
        self.turn_to((node, Listener::Brokers))
    }

    /// Directs further requests to a node's controller listener.
    pub(crate) fn at_controller(&mut self, node: usize) -> &mut Self {
        self.turn_to((node, Listener::Controllers))
    }

    fn turn_to(&mut self, at: (usize, Listener)) -> &mut Self {
        if self.at != at {
            self.at = at;
            self.connection = None;
        }
        self
    }

    fn address(&self) -> SocketAddr {
        self.cluster.address(self.at.0, self.at.1)
    }

    /// The name that this case gives to its topic `label`.
    pub(crate) fn topic(&self, label: &str) -> String {
        format!("{}{label}", self.names.prefix())
    }

    /// Sends a request, records the response, and returns it without normalisation.
    pub(crate) fn send(&mut self, api: &str, version: i16, body: Value) -> Value {
        let outcome = self.exchange(api, version, &body);
        self.record(api, version, &body, &outcome, None);
        outcome.body
    }

    /// Like `send`, and records whether the response came immediately or after `max_wait_ms`.
    pub(crate) fn send_timed(
        &mut self,
        api: &str,
        version: i16,
        body: Value,
        max_wait_ms: u64,
    ) -> Value {
        let started = Instant::now();
        let outcome = self.exchange(api, version, &body);
        let elapsed = started.elapsed();
        let wait = Duration::from_millis(max_wait_ms);
        let class = if elapsed < wait / 2 {
            "at once"
        } else if elapsed + Duration::from_millis(20) < wait {
            "in between"
        } else {
            "after the wait"
        };
        self.record(api, version, &body, &outcome, Some(class));
        outcome.body
    }

    /// Like `send_timed`, with another request sent over a connection of its own while the first one waits.
    pub(crate) fn send_timed_with(
        &mut self,
        api: &str,
        version: i16,
        body: Value,
        max_wait_ms: u64,
        (concurrent, concurrent_version, concurrent_body): (&str, i16, Value),
    ) {
        let concurrent = framed(&self.frame(concurrent, concurrent_version, &concurrent_body));
        let address = self.address();
        let second = thread::spawn(move || {
            thread::sleep(Duration::from_millis(max_wait_ms / 6));
            if let Ok(mut connection) = Connection::open(address) {
                let _closed = connection.send_bytes(&concurrent);
                connection.reply(TIMEOUT);
            }
        });
        self.send_timed(api, version, body, max_wait_ms);
        let _nothing_to_learn = second.join();
    }

    /// Sends a request on a new connection, without waiting for its response.
    pub(crate) fn begin(&mut self, api: &'static str, version: i16, body: Value) -> Waiting {
        let previous = self.connection.take();
        let frame = self.frame(api, version, &body);
        self.write(&framed(&frame));
        let connection = std::mem::replace(&mut self.connection, previous);
        Waiting {
            api,
            version,
            body,
            at: self.at,
            correlation: self.correlation,
            connection,
        }
    }

    /// Waits for the response to a request from `begin`, and records it.
    pub(crate) fn end(&mut self, waiting: Waiting) -> Value {
        self.turn_to(waiting.at);
        let previous = std::mem::replace(&mut self.connection, waiting.connection);
        let outcome = self.outcome(waiting.api, waiting.version, waiting.correlation);
        self.connection = previous;
        self.record(waiting.api, waiting.version, &waiting.body, &outcome, None);
        outcome.body
    }

    /// Sends a request without recording anything.
    pub(crate) fn quietly(&mut self, api: &str, version: i16, body: Value) -> Value {
        let body = self.exchange(api, version, &body).body;
        self.names.learn(&body);
        body
    }

    /// Repeats a request until its response matches or the timeout expires, then records that response.
    pub(crate) fn send_until(
        &mut self,
        api: &str,
        version: i16,
        body: Value,
        wanted: impl Fn(&Value) -> bool,
    ) -> Value {
        let outcome = self.exchange_until(api, version, &body, wanted);
        self.record(api, version, &body, &outcome, None);
        outcome.body
    }

    /// Sends a request that must get no response, then a second request to verify that.
    pub(crate) fn send_one_way(&mut self, api: &str, version: i16, body: Value) {
        let frame = self.frame(api, version, &body);
        let correlation = self.correlation;
        self.write(&framed(&frame));
        let probe = self.frame("ApiVersions", 0, &json!({}));
        self.write(&framed(&probe));
        let seen = match self.read(SHORT_TIMEOUT) {
            Reply::Frame(frame) if frame.starts_with(&self.correlation.to_be_bytes()) => {
                json!("none")
            }
            Reply::Frame(frame) if frame.starts_with(&correlation.to_be_bytes()) => {
                let response = self.parse_response(api, version, correlation, &frame);
                self.read(TIMEOUT);
                response.unwrap_or_else(Value::from)
            }
            Reply::Frame(frame) => wire::hex(&frame).into(),
            Reply::Closed => json!("closed"),
            Reply::Silence => {
                self.connection = None;
                json!("silence")
            }
        };
        self.push(format!("{api} v{version}"), json!({ "answer": seen }));
    }

    /// Sends a request that may get no response.
    pub(crate) fn send_maybe_ignored(&mut self, api: &str, version: i16, body: &Value) {
        let frame = self.frame(api, version, body);
        self.bytes_as(api, version, &format!("{api} v{version}"), &framed(&frame));
    }

    /// Encodes a request with its header, for cases that corrupt or truncate it.
    pub(crate) fn frame(&mut self, api: &str, version: i16, body: &Value) -> Vec<u8> {
        self.correlation += 1;
        let api = self.schemas.api(api);
        let mut frame = Vec::new();
        frame.extend(api.key.to_be_bytes());
        frame.extend(version.to_be_bytes());
        frame.extend(self.correlation.to_be_bytes());
        frame.extend(4_u16.to_be_bytes());
        frame.extend(b"diff");
        if api.request.flexible.contains(version) {
            frame.push(0);
        }
        frame.extend(wire::encode(&api.request, version, body));
        frame
    }

    /// Sends a raw frame and records the response bytes, a timeout or a disconnect.
    pub(crate) fn raw(&mut self, label: &str, frame: &[u8]) {
        self.bytes(label, &framed(frame));
    }

    /// Sends bytes without a size prefix.
    pub(crate) fn bytes(&mut self, label: &str, bytes: &[u8]) {
        self.write(bytes);
        let seen = match self.read(SILENCE) {
            Reply::Frame(frame) => wire::hex(&frame),
            Reply::Closed => "closed".to_owned(),
            Reply::Silence => "silence".to_owned(),
        };
        self.push(label.to_owned(), json!({ "answer": seen }));
    }

    /// Sends a raw frame and records the response, decoded as `api` at `version`.
    pub(crate) fn raw_as(&mut self, api: &str, version: i16, label: &str, frame: &[u8]) {
        if let Some(correlation) = frame.get(4..8).and_then(|c| c.try_into().ok()) {
            self.correlation = i32::from_be_bytes(correlation);
        }
        self.bytes_as(api, version, label, &framed(frame));
    }

    /// Sends the rest of a frame and records the response, decoded as `api` at `version`.
    pub(crate) fn bytes_as(&mut self, api: &str, version: i16, label: &str, bytes: &[u8]) {
        self.write(bytes);
        let seen = match self.read(SHORT_TIMEOUT) {
            Reply::Frame(frame) => {
                let response = self.parse_response(api, version, self.correlation, &frame);
                response.map_or_else(Value::from, |body| {
                    self.names.normalise(api, &json!({}), body)
                })
            }
            Reply::Closed => json!("closed"),
            Reply::Silence => json!("silence"),
        };
        self.push(label.to_owned(), json!({ "answer": seen }));
    }

    /// Sends bytes without waiting for a response.
    pub(crate) fn write_bytes(&mut self, bytes: &[u8]) {
        self.write(bytes);
    }

    /// The correlation id of the next response.
    pub(crate) fn next_correlation(&mut self) -> i32 {
        match self.read(TIMEOUT) {
            Reply::Frame(frame) => frame
                .get(..4)
                .and_then(|c| c.try_into().ok())
                .map_or(-1, i32::from_be_bytes),
            Reply::Closed | Reply::Silence => -1,
        }
    }

    /// Half-closes the connection and records the broker's reaction.
    pub(crate) fn finish_sending(&mut self, label: &str) {
        if let Some(connection) = &self.connection {
            connection.finish_sending();
        }
        self.bytes(label, &[]);
        self.reconnect();
    }

    pub(crate) fn reconnect(&mut self) {
        self.connection = None;
    }

    /// Records a value that the case computed.
    pub(crate) fn note(&mut self, label: &str, value: Value) {
        self.push(label.to_owned(), json!({ "answer": value }));
    }

    /// Records a response that the case has reduced to its relevant fields.
    pub(crate) fn note_response(&mut self, api: &str, response: Value) {
        let response = self.names.normalise(api, &json!({}), response);
        self.push(api.to_owned(), json!({ "answer": response }));
    }

    pub(crate) fn exchange_until(
        &mut self,
        api: &str,
        version: i16,
        body: &Value,
        wanted: impl Fn(&Value) -> bool,
    ) -> Outcome {
        let deadline = Instant::now() + self.timeout;
        loop {
            let outcome = self.exchange(api, version, body);
            if wanted(&outcome.body) || !outcome.failure.is_null() {
                return outcome;
            }
            if Instant::now() > deadline {
                // The name makes the transcripts differ even if both clusters fail. The rest of the case is not worth waiting for.
                let name = self.cluster.name().to_owned();
                self.note("waited in vain", format!("{name}: {}", outcome.body).into());
                self.timeout = Duration::ZERO;
                return outcome;
            }
            thread::sleep(Duration::from_millis(10));
        }
    }

    fn exchange(&mut self, api: &str, version: i16, body: &Value) -> Outcome {
        let frame = self.frame(api, version, body);
        let correlation = self.correlation;
        self.write(&framed(&frame));
        self.outcome(api, version, correlation)
    }

    fn outcome(&mut self, api: &str, version: i16, correlation: i32) -> Outcome {
        let failure = match self.read(TIMEOUT) {
            Reply::Frame(frame) => match self.parse_response(api, version, correlation, &frame) {
                Ok(body) => {
                    return Outcome {
                        body,
                        failure: Value::Null,
                    };
                }
                Err(reason) => reason.into(),
            },
            Reply::Closed => json!("closed"),
            Reply::Silence => {
                self.connection = None;
                json!("silence")
            }
        };
        Outcome {
            body: Value::Null,
            failure,
        }
    }

    /// Checks a response's header and decodes its body.
    fn parse_response(
        &self,
        api: &str,
        version: i16,
        correlation: i32,
        frame: &[u8],
    ) -> Result<Value, String> {
        let schema = self.schemas.api(api);
        let wrong = |what: String| format!("undecodable ({what}): {}", wire::hex(frame));
        let mut input = wire::Input { rest: frame };
        let echoed = i32::from_be_bytes(input.array().map_err(wrong)?);
        if echoed != correlation {
            return Err(wrong(format!("correlation id {echoed} for {correlation}")));
        }
        // An ApiVersions response header never has tagged fields, so that any client can read it.
        if schema.response.flexible.contains(version)
            && api != "ApiVersions"
            && input.uvarint().map_err(wrong)? != 0
        {
            return Err(wrong("tagged fields in the header".to_owned()));
        }
        wire::decode(&schema.response, version, input.rest).map_err(wrong)
    }

    fn record(
        &mut self,
        api: &str,
        version: i16,
        request: &Value,
        outcome: &Outcome,
        timing: Option<&str>,
    ) {
        let response = if outcome.failure.is_null() {
            let mut body = outcome.body.clone();
            // Clients get an arbitrary broker as the controller id, and it forwards their requests. Kafka returns none if it
            // picked a broker without this listener.
            let least = if self.at.1 == Listener::Brokers {
                -1
            } else {
                1
            };
            if self.cluster.size() > 1
                && self.at.1 != Listener::Controllers
                && body["controllerId"].as_i64().is_some_and(|id| id >= least)
            {
                body["controllerId"] = "<a broker>".into();
            }
            self.names.normalise(api, request, body)
        } else {
            outcome.failure.clone()
        };
        let mut step = json!({ "answer": response });
        if let Some(class) = timing {
            step["timing"] = class.into();
        }
        self.push(format!("{api} v{version}"), step);
    }

    fn push(&mut self, mut label: String, mut step: Value) {
        if self.cluster.size() > 1 {
            label += match self.at.1 {
                Listener::Clients => " at ",
                Listener::Brokers => " inside at ",
                Listener::Controllers => " at controller ",
            };
            label += &self.at.0.to_string();
        }
        step["step"] = label.into();
        self.transcript.push(step);
    }

    fn write(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        if self.connection.is_none() {
            self.connection = Connection::open(self.address()).ok();
        }
        if let Some(connection) = &mut self.connection {
            let _closed = connection.send_bytes(bytes);
        }
    }

    fn read(&mut self, timeout: Duration) -> Reply {
        let reply = self
            .connection
            .as_mut()
            .map_or(Reply::Closed, |connection| connection.reply(timeout));
        if matches!(reply, Reply::Closed) {
            self.connection = None;
        }
        reply
    }
}

/// An in-flight request.
pub(crate) struct Waiting {
    api: &'static str,
    version: i16,
    body: Value,
    at: (usize, Listener),
    correlation: i32,
    connection: Option<Connection>,
}

pub(crate) struct Outcome {
    /// The decoded body, null if there is none.
    pub(crate) body: Value,
    /// The reason for a missing body.
    failure: Value,
}
