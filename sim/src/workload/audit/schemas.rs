//! Clients of the schema registry. Registrations and lookups run the REST API's own code; the other commands are sent directly.

use std::{cell::Cell, collections::BTreeSet};

use seedlog_core::{
    protocol::messages::ReadShareGroupStateRequestData,
    registry::{
        Code, Command, Compatibility, Config, Content, Error, Outcome, Reply, Subject,
        api::{Api, Host, HttpRequest, Permission, Schema},
    },
};
use serde_json::{Value, json};

use super::script::{Connection, Io, Script, Step, Stop};
use crate::{
    application::{Application, Observation},
    random::Stream,
    schemas::SchemaObservation,
    time::SimTime,
};

/// A deletion without an outcome may apply at any time, which leaves little to demand of its target. So subject 0 is never deleted
/// from, subject 1 loses only single versions, and each later one is in use for this long.
const SUBJECT_LIFETIME_SECS: u64 = 10;
const LEVELS: [Compatibility; 4] = [
    Compatibility::None,
    Compatibility::Backward,
    Compatibility::Forward,
    Compatibility::Full,
];

pub(crate) fn client(nodes: usize, stream: Stream) -> Box<dyn Application> {
    let mut client = RegistryClient::new(nodes, stream);
    Box::new(Script::new(client.io.clone(), async move {
        loop {
            client.act().await;
            client.io.sleep(client.stream.within(1..=500)).await;
            client.connection.take_if(|_| client.stream.one_in(2));
        }
    }))
}

/// After the faults: reads every subject, and the schema of every version.
pub(crate) fn final_read(nodes: usize, stream: Stream) -> Box<dyn Application> {
    let mut client = RegistryClient::new(nodes, stream);
    Box::new(Script::new(client.io.clone(), async move {
        let mut ids = BTreeSet::new();
        for index in 0..=client.last_subject() {
            if let Ok(Reply::Subject(subject)) = client.retry(read(index)).await {
                ids.extend(subject.versions.iter().map(|it| it.id));
            }
        }
        for id in ids {
            let _ = client.retry(Command::Schema(id)).await;
        }
        client.count("schema-final-read");
        client.observe(SchemaObservation::Final);
    }))
}

fn read(subject: u64) -> Command {
    Command::Subject(format!("s{subject}"))
}

struct RegistryClient {
    io: Io,
    nodes: usize,
    stream: Stream,
    connection: Option<Connection>,
    max_id: i32,
    api: Api,
}

impl RegistryClient {
    fn new(nodes: usize, stream: Stream) -> Self {
        Self {
            io: Io::default(),
            nodes,
            stream,
            connection: None,
            max_id: 0,
            api: Api::default(),
        }
    }

    fn last_subject(&self) -> u64 {
        2 + (self.io.now() - SimTime::START).as_secs() / SUBJECT_LIFETIME_SECS
    }

    /// Registers a schema, or reads a subject and follows up on it. Returns `None` if it stops early.
    async fn act(&mut self) -> Option<()> {
        let last = self.last_subject();
        let index = *self.stream.pick(&[0, 1, last, last]);
        let (action, name) = (self.stream.below(11), format!("s{index}"));
        if action <= 3 {
            return self.register(&name).await;
        }
        let Reply::Subject(subject) = self.call(read(index)).await?.ok()? else {
            return None;
        };
        match action {
            4..=6 if index > 0 => self.delete(subject, index > 1).await,
            7 => self.configure(subject.name).await,
            8 => {
                // The next version may be uncommitted by then.
                self.io.sleep(self.stream.magnitude(1..=2_000)).await;
                let number = subject.versions.last()?.number + i32::from(self.stream.one_in(2));
                self.look_up(&["subjects", &name, "versions", &number.to_string()])
                    .await
            }
            _ => {
                // Mostly a recent id, or one that this client has not seen yet.
                let id = self.max_id + 3 - i32::try_from(self.stream.magnitude(1..=50)).ok()?;
                self.look_up(&["schemas", "ids", &id.to_string()]).await
            }
        }
    }

    async fn look_up(&mut self, path: &[&str]) -> Option<()> {
        self.request("GET", path, Value::Null).await?;
        self.count("schema-lookup");
        Some(())
    }

    async fn register(&mut self, subject: &str) -> Option<()> {
        // A few texts recur, under any subject.
        let texts = *self.stream.pick(&[4, 1 << 32, 1 << 32]);
        let body = json!({ "schema": format!("schema-{}", self.stream.below(texts)) });
        let path = ["subjects", subject, "versions"];
        let id = self.request("POST", &path, body).await?["id"].as_i64()?;
        self.max_id = self.max_id.max(id.try_into().ok()?);
        self.count("schema-registration");
        Some(())
    }

    async fn request(&mut self, method: &str, path: &[&str], body: Value) -> Option<Value> {
        let request = HttpRequest {
            method,
            path,
            query: Vec::new(),
            body,
        };
        let api = std::mem::take(&mut self.api);
        let response = api.handle(&ApiHost(Cell::new(Some(self))), request).await;
        self.api = api;
        response.ok()
    }

    async fn delete(&mut self, subject: Subject, may_delete_all: bool) -> Option<()> {
        let version = match self.stream.below(4) {
            0 if may_delete_all => None,
            1 => Some(subject.versions.last()?.number),
            _ => Some(
                subject
                    .versions
                    .get(self.stream.index(subject.versions.len()))?
                    .number,
            ),
        };
        let steps = [
            (false, "schema-soft-delete"),
            (true, "schema-permanent-delete"),
        ];
        for (is_permanent, activity) in steps.into_iter().take(1 + self.stream.index(2)) {
            let subject = subject.name.clone();
            if self
                .call(Command::Delete {
                    subject,
                    version,
                    is_permanent,
                })
                .await?
                .is_ok()
            {
                self.count(activity);
            }
        }
        Some(())
    }

    async fn configure(&mut self, mut subject: String) -> Option<()> {
        if self.stream.one_in(4) {
            subject.clear();
        }
        let level = LEVELS.get(self.stream.index(LEVELS.len() + 1));
        let config = level.map(|it| Config {
            compatibility: Some(*it),
            normalize: None,
        });
        self.call(Command::SetConfig { subject, config })
            .await?
            .ok()?;
        self.count("schema-config");
        Some(())
    }

    async fn retry(&mut self, read: Command) -> Outcome {
        loop {
            match self.call(read.clone()).await {
                Some(Err(error)) if error.is(Code::SchemaNotFound) => return Err(error),
                Some(Ok(reply)) => return Ok(reply),
                _ => self.connection = None,
            }
            self.io.sleep(200).await;
        }
    }

    /// Returns `None` if the outcome is unknown.
    async fn call(&mut self, command: Command) -> Option<Outcome> {
        match self.exchange(command).await {
            Ok(outcome) => {
                self.observe(SchemaObservation::Received(outcome.clone()));
                Some(outcome)
            }
            Err(Stop::Interrupted(why) | Stop::Wrong(_, why)) => {
                self.observe(SchemaObservation::Unknown(why));
                None
            }
        }
    }

    async fn exchange(&mut self, command: Command) -> Step<Outcome> {
        let broker = match self.connection.take() {
            Some(broker) => broker,
            None => self.io.connect(self.stream.index(self.nodes)).await?,
        };
        broker.send(0, &command.to_request());
        self.observe(SchemaObservation::Sent(command));
        // A patient client gets the outcome of a command that its broker retried through a failover.
        let timeout_ms = if self.stream.one_in(10) {
            21_000
        } else {
            1_500
        };
        let response = broker
            .receive_within::<ReadShareGroupStateRequestData>(0, timeout_ms)
            .await?;
        match Command::outcome(&response) {
            None => Err(Stop::Interrupted("no outcome".to_owned())),
            Some(Err(error)) if error.is(Code::Timeout) => Err(Stop::Interrupted(error.message)),
            Some(outcome) => {
                self.connection = Some(broker);
                Ok(outcome)
            }
        }
    }

    fn observe(&self, observation: SchemaObservation) {
        self.io.observe(Observation::Schema(observation));
    }

    fn count(&self, activity: &'static str) {
        self.io.observe(Observation::Activity(activity));
    }
}

/// Sends a request's commands through a client, so that the checkers see them.
struct ApiHost<'a>(Cell<Option<&'a mut RegistryClient>>);

impl Host for ApiHost<'_> {
    type Schema = Text;

    async fn run(&self, command: Command) -> Outcome {
        let client = self.0.take().expect("a request has one command in flight");
        if matches!(command, Command::Register(_)) {
            // The time of a compatibility check, in which another client may change the subject.
            client.io.sleep(client.stream.magnitude(1..=400)).await;
        }
        let outcome = client.call(command).await;
        if outcome == Some(Ok(Reply::Stale)) {
            client.count("schema-conflict");
        }
        self.0.set(Some(client));
        outcome.unwrap_or_else(|| Err(Code::Timeout.because("no outcome")))
    }

    async fn compute<T>(&self, job: impl FnOnce() -> T) -> Result<T, Error> {
        Ok(job())
    }

    async fn permitted(&self, _: Permission, all: Vec<String>) -> Result<BTreeSet<String>, Error> {
        Ok(all.into_iter().collect())
    }

    fn user(&self) -> &str {
        "ANONYMOUS"
    }

    async fn cluster_id(&self) -> Result<Option<String>, Error> {
        Ok(None)
    }
}

/// A format in which every text is valid, and compatible with any other.
struct Text(String);

impl Schema for Text {
    const TYPES: &[&str] = &["AVRO"];
    const BYTES_MAX: usize = 100;

    fn parse(content: &Content, _: Vec<(String, String)>) -> Result<Self, String> {
        Ok(Self(content.text.clone()))
    }

    fn canonical(&self, _: bool) -> String {
        self.0.clone()
    }

    fn incompatibilities(&self, _: &Self) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }
}
