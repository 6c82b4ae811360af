//! Clients of the schema registry. They send the commands that a node's REST server would.

use std::collections::BTreeSet;

use seedlog_core::{
    protocol::messages::ReadShareGroupStateRequestData,
    registry::{
        Code, Command, Compatibility, Config, Content, Outcome, Registration, Reply, Subject,
    },
};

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
}

impl RegistryClient {
    fn new(nodes: usize, stream: Stream) -> Self {
        Self {
            io: Io::default(),
            nodes,
            stream,
            connection: None,
            max_id: 0,
        }
    }

    fn last_subject(&self) -> u64 {
        2 + (self.io.now() - SimTime::START).as_secs() / SUBJECT_LIFETIME_SECS
    }

    /// Reads a subject and follows up on it. Returns `None` if it stops early.
    async fn act(&mut self) -> Option<()> {
        let last = self.last_subject();
        let index = *self.stream.pick(&[0, 1, last, last]);
        let Reply::Subject(subject) = self.call(read(index)).await?.ok()? else {
            return None;
        };
        match self.stream.below(10) {
            0..=3 => self.register(subject).await,
            4..=6 if index > 0 => self.delete(subject, index > 1).await,
            7 => self.configure(subject.name).await,
            _ => {
                // Mostly a recent id, or one that this client has not seen yet.
                let age = i32::try_from(self.stream.magnitude(1..=50)).ok()?;
                self.call(Command::Schema(self.max_id + 3 - age))
                    .await?
                    .ok()?;
                self.count("schema-lookup");
                Some(())
            }
        }
    }

    async fn register(&mut self, subject: Subject) -> Option<()> {
        // The time of a compatibility check, in which another client may change the subject.
        self.io.sleep(self.stream.magnitude(1..=400)).await;
        // A few texts recur, under any subject.
        let texts = *self.stream.pick(&[4, 1 << 32, 1 << 32]);
        let registration = Registration {
            stamp: subject.stamp(),
            subject: subject.name,
            content: Content {
                schema_type: "AVRO".to_owned(),
                text: format!("schema-{}", self.stream.below(texts)),
                ..Content::default()
            },
            ..Registration::default()
        };
        if let Reply::Registered { id, .. } = self
            .call(Command::Register(registration.into()))
            .await?
            .ok()?
        {
            self.max_id = self.max_id.max(id);
            self.count("schema-registration");
        } else {
            self.count("schema-conflict");
        }
        Some(())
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
