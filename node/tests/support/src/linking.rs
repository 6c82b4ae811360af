//! The two sides of a cluster link named `old`. Either may be Kafka, except for the `link` commands.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Output, Stdio},
};

use seedlog_core::{
    batch::{BatchBuilder, Compression, NewRecord, ProducerState},
    protocol::{
        ClientRequest,
        messages::{
            AddPartitionsToTxnRequestData, EndTxnRequestData, FindCoordinatorRequestData,
            InitProducerIdRequestData, ProduceRequestData,
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
            produce_request::{PartitionProduceData, TopicProduceData},
        },
    },
};
use serde_json::Value;

use crate::{
    data::now_ms,
    features::{eventually, text},
    paths,
    raw::{Batch, Connection},
};

/// A cluster, by the plaintext addresses of all its brokers.
#[derive(Clone, Debug)]
pub struct Side(pub Vec<SocketAddr>);

impl Side {
    pub fn servers(&self) -> String {
        Vec::from_iter(self.0.iter().map(ToString::to_string)).join(",")
    }

    /// Runs a shell script in which `seedlog` addresses this cluster. An error has both output streams.
    pub fn shell(&self, script: &str) -> Result<String, String> {
        let mut command = Command::new("sh");
        command
            .args([
                "-ec",
                &format!("seedlog() {{ timeout 150 \"$0\" \"$@\"; }}\n{script}"),
            ])
            .arg(paths::binary());
        let Output {
            status,
            stdout,
            stderr,
        } = command
            .env("SEEDLOG_BOOTSTRAP_SERVER", self.servers())
            .output()
            .expect("sh starts");
        let [out, errors] = [stdout, stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        if status.success() {
            Ok(out)
        } else {
            Err(out + &errors)
        }
    }

    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        self.shell(&format!("seedlog {line}")).expect(line)
    }

    #[track_caller]
    pub fn fails(&self, line: &str, part: &str) {
        let error = self
            .shell(&format!("echo x | seedlog {line}"))
            .expect_err(line);
        assert!(error.contains(part), "{line}: {error}");
    }

    /// Starts a command, whose arguments have no spaces.
    pub fn spawn(&self, line: &str) -> Background {
        let mut command = Command::new(paths::binary());
        command
            .args(line.split(' '))
            .env("SEEDLOG_BOOTSTRAP_SERVER", self.servers())
            .stdout(Stdio::null());
        Background(command.spawn().expect("seedlog starts"))
    }

    /// Waits until both status checks pass, or both fail and name a problem.
    pub fn await_checks(&self, problem: Option<&str>) {
        for line in ["link status old --check", "cluster status --check"] {
            eventually(&format!("{problem:?} in {line}"), || {
                match (self.shell(&format!("seedlog {line}")), problem) {
                    (Ok(_), None) => Some(()),
                    (Err(text), Some(problem)) => text.contains(problem).then_some(()),
                    _ => None,
                }
            });
        }
    }

    /// Produces one record per word.
    #[track_caller]
    pub fn produce(&self, options: &str, words: &str) {
        self.shell(&format!(
            "printf '%s\\n' {words} | seedlog produce -t {options}"
        ))
        .expect(options);
    }

    /// Returns the committed records up to the end, as words.
    #[track_caller]
    pub fn read(&self, options: &str) -> String {
        let lines = self.ok(&format!(
            "consume -t {options} --from-beginning -e --isolation-level read_committed"
        ));
        Vec::from_iter(lines.lines()).join(" ")
    }

    /// Runs the commands of one section of the book's page.
    #[track_caller]
    pub fn follow_book(&self, section: &str, source: &Self) -> String {
        let page = fs::read_to_string(paths::workspace().join("book/src/operations/linking.md"))
            .expect("the page exists");
        let section = page
            .split("\n## ")
            .find(|it| it.lines().next() == Some(section))
            .expect("the section exists");
        let script = section
            .split("```")
            .find_map(|it| it.strip_prefix("sh\n"))
            .expect("it has commands");
        self.shell(&format!("KAFKA={}\n{script}", source.servers()))
            .expect(script)
    }

    /// Waits until a field in the status of partition 0 has a value, and returns that status.
    pub fn await_status(&self, topic: &str, field: &str, value: impl Into<Value>) -> Value {
        let value = value.into();
        eventually(&format!("{field}={value} in {topic}"), || {
            let status: Value =
                serde_json::from_str(&self.shell("seedlog link status old --json").ok()?)
                    .expect("it is JSON");
            status["partitions"]
                .as_array()?
                .iter()
                .find(|it| it["topic"] == topic)
                .filter(|it| it[field] == value)
                .cloned()
        })
    }

    /// Returns a partition's start and end, and a connection to its leader.
    pub fn leader(&self, topic: &str, partition: i32) -> ([i64; 2], Connection) {
        eventually(&format!("a leader of {topic}-{partition}"), || {
            self.0.iter().find_map(|address| {
                let mut connection = Connection::open(*address).ok()?;
                let [start, end] = [-2, -1].map(|it| {
                    connection
                        .offset_at(topic, partition, it)
                        .ok()
                        .filter(|it| it.0 == 0)
                });
                Some(([start?.2, end?.2], connection))
            })
        })
    }

    /// Returns the batches that have records.
    pub fn batches(&self, topic: &str, partition: i32) -> Vec<Batch> {
        let ([start, _], mut leader) = self.leader(topic, partition);
        let mut batches = leader
            .read_all(topic, partition, start)
            .expect("the leader serves");
        batches.retain(|it| it.bytes[57..61] != [0; 4]);
        batches
    }

    /// Waits for the source's range, and compares every byte but the leader epochs. Returns the number of batches.
    #[track_caller]
    pub fn assert_mirrors(&self, source: &Self, topic: &str, partition: i32) -> usize {
        eventually(&format!("the range of {topic}-{partition}"), || {
            (self.leader(topic, partition).0 == source.leader(topic, partition).0).then_some(())
        });
        let [ours, theirs] = [self, source].map(|side| {
            Vec::from_iter(
                side.batches(topic, partition)
                    .iter()
                    .map(|it| (it.base_offset(), it.immutable_bytes().to_vec())),
            )
        });
        assert!(
            ours == theirs,
            "{topic}-{partition}: {} and {} batches",
            ours.len(),
            theirs.len()
        );
        ours.len()
    }

    /// Tries every broker until one responds without an error.
    pub fn call<R: ClientRequest>(
        &self,
        version: i16,
        request: &R,
        error: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        eventually(R::API.spec().name, || {
            self.0.iter().find_map(|it| {
                Connection::open(*it)
                    .ok()?
                    .call(version, request)
                    .ok()
                    .filter(|it| error(it) == 0)
            })
        })
    }
}

/// A command that is killed when this is dropped.
#[derive(Debug)]
pub struct Background(Child);

impl Background {
    /// Presses Ctrl-C, and waits for the end.
    pub fn interrupt(mut self) {
        let id = self.0.id().to_string();
        let status = Command::new("kill").args(["-INT", &id]).status();
        assert!(status.expect("kill starts").success());
        self.0.wait().expect("the command was started");
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// A producer for partition 0 of a topic, whose id and sequence a test can set.
#[derive(Debug)]
pub struct Writer<'a> {
    side: &'a Side,
    topic: &'a str,
    transactional_id: Option<&'a str>,
    pub state: ProducerState,
}

impl<'a> Writer<'a> {
    pub fn new(side: &'a Side, topic: &'a str, transactional_id: Option<&'a str>) -> Self {
        if let Some(id) = transactional_id {
            side.call(
                3,
                &FindCoordinatorRequestData::default()
                    .with_key_type(1)
                    .with_key(text(id)),
                |it| it.error_code,
            );
        }
        let request = InitProducerIdRequestData::default()
            .with_transactional_id(transactional_id.map(text))
            .with_transaction_timeout_ms(600_000);
        let response = side.call(4, &request, |it| it.error_code);
        let state = ProducerState {
            producer_id: response.producer_id,
            producer_epoch: response.producer_epoch,
            base_sequence: 0,
        };
        Self {
            side,
            topic,
            transactional_id,
            state,
        }
    }

    /// Writes one batch with a record per word, which is its key and its value. Returns the batch's offset.
    pub fn write(&mut self, words: &str) -> i64 {
        if let Some(request) = self.add_partition() {
            self.side.call(3, &request, |it| {
                it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
            });
        }
        let mut batch = BatchBuilder::new(Compression::None)
            .producer(self.state)
            .transactional(self.transactional_id.is_some());
        for word in words.split(' ').map(|it| Some(it.as_bytes())) {
            batch
                .append(&NewRecord {
                    timestamp: now_ms(),
                    key: word,
                    value: word,
                    headers: &[],
                })
                .expect("the record is valid");
        }
        self.state.base_sequence += batch.count();
        let partition = PartitionProduceData::default().with_records(batch.build().ok());
        let request = ProduceRequestData {
            transactional_id: self.transactional_id.map(text),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![
                TopicProduceData::default()
                    .with_name(text(self.topic))
                    .with_partition_data(vec![partition]),
            ],
            ..Default::default()
        };
        self.side
            .call(7, &request, |it| {
                it.responses[0].partition_responses[0].error_code
            })
            .responses[0]
            .partition_responses[0]
            .base_offset
    }

    pub fn add_partition(&self) -> Option<AddPartitionsToTxnRequestData> {
        Some(AddPartitionsToTxnRequestData {
            v3_and_below_transactional_id: text(self.transactional_id?),
            v3_and_below_producer_id: self.state.producer_id,
            v3_and_below_producer_epoch: self.state.producer_epoch,
            v3_and_below_topics: vec![
                AddPartitionsToTxnTopic::default()
                    .with_name(text(self.topic))
                    .with_partitions(vec![0]),
            ],
            ..Default::default()
        })
    }

    /// Writes a batch, ends the transaction, and waits for its marker.
    pub fn transact(&mut self, words: &str, committed: bool) {
        self.write(words);
        let end = || self.side.leader(self.topic, 0).0[1];
        let before = end();
        let request = EndTxnRequestData {
            transactional_id: text(
                self.transactional_id
                    .expect("the producer is transactional"),
            ),
            producer_id: self.state.producer_id,
            producer_epoch: self.state.producer_epoch,
            committed,
            ..Default::default()
        };
        self.side.call(3, &request, |it| it.error_code);
        eventually("the marker", || (end() > before).then_some(()));
    }
}

/// Searches all files below a directory.
#[track_caller]
pub fn assert_absent(directory: &Path, secret: &str) {
    let found = Command::new("grep")
        .args(["-rlF", secret])
        .arg(directory)
        .output()
        .expect("grep starts");
    assert_eq!(found.status.code(), Some(1), "{found:?}");
}
