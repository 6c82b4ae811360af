//! An operator's mistake deletes no acknowledged record and is reported, and retention still frees the disks.
//!
//! A test cannot wait for a deletion that must not happen. It waits for [`Nodes::await_retention`] instead, which shows that every
//! node had the chance.

mod bucket;
#[cfg(target_os = "linux")]
mod clocks;
mod copies;
mod defaults;
#[cfg(target_os = "linux")]
mod names;
mod restores;
mod store_errors;
mod stores;

use std::{fs, net::SocketAddr, ops::Range, path::Path};

use seedlog_core::protocol::ErrorCode;
use seedlog_test_support::{
    broker::{Site, http},
    data::now_ms,
    features::eventually,
    node::Separate,
    raw::{Batch, Connection},
    status::Status,
    tiering::{EARLIEST, LATEST, LATEST_TIERED, offset_in, shell},
    trio::{Trio, metadata_of},
};

const NODES: [usize; 3] = [1, 2, 3];
const HOUR_MS: i64 = 3_600_000;
/// The records of a batch, which has a segment to itself.
const SEGMENT: i64 = 100;
const SEGMENT_BYTES: u64 = 16_384;
/// A topic that keeps only its active segment.
const WITNESS: &str = "witness";
const SETTINGS: &str = "log.retention.check.interval.ms=100\nlog.segment.delete.delay.ms=0\n\
    remote.fetch.max.wait.ms=30000\nseedlog.http.listener=127.0.0.1:0\n";

/// Sets up three nodes, and does not start them.
fn trio(dir: &Path, more: &str) -> Trio {
    Trio::with(dir, 4_500, None, &format!("{SETTINGS}{more}"))
}

fn single_node(dir: &Path, more: &str) -> Site {
    Site::new(dir, None, &format!("{SETTINGS}{more}"))
}

fn restart(trio: &mut Trio, id: usize) {
    assert!(trio.stop(id).success());
    trio.start(&[id]);
}

#[derive(Clone, Copy)]
struct Topic {
    name: &'static str,
    partitions: i32,
}

impl Topic {
    fn partitions(self) -> impl Iterator<Item = (&'static str, i32)> {
        (0..self.partitions).map(move |index| (self.name, index))
    }
}

fn value(offset: i64) -> Vec<u8> {
    format!("{offset:100}").into_bytes()
}

/// Returns the base offset and the size of each segment of a replica, in order.
fn segments(site: &Site, (topic, index): (&str, i32)) -> Vec<(i64, u64)> {
    let entries = fs::read_dir(site.partition(topic, index));
    let entries = entries.into_iter().flatten().flatten();
    let segment = |entry: fs::DirEntry| {
        let base = entry.file_name().to_str()?.strip_suffix(".log")?.parse();
        Some((base.ok()?, entry.metadata().ok()?.len()))
    };
    let mut found: Vec<_> = entries.filter_map(segment).collect();
    found.sort_unstable();
    found
}

/// The running nodes of a cluster, as its clients and its operator see them.
struct Nodes<'a>(Vec<&'a Site>);

impl<'a> Nodes<'a> {
    fn of(trio: &'a Trio) -> Self {
        Self(trio.running())
    }

    fn brokers_of(cluster: &'a Separate) -> Self {
        Self(cluster.brokers.iter().map(|node| &node.site).collect())
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().map(|site| site.address()).collect()
    }

    /// Runs a `seedlog` command, which must succeed.
    fn run(&self, line: &str) -> String {
        shell(self.0[0], self.0[0].address(), &format!("seedlog {line}")).expect(line)
    }

    /// Runs the command with which a warning ends.
    fn run_remedy(&self, warning: &str) {
        self.run(warning.rsplit_once(": seedlog ").unwrap().1);
    }

    /// Creates a topic with a replica on each node. The configs are separated by spaces.
    fn create(&self, name: &'static str, partitions: i32, configs: &str) -> Topic {
        let configs = format!("internal.segment.bytes={SEGMENT_BYTES} {configs}");
        let configs: Vec<_> = configs
            .split(' ')
            .flat_map(|it| it.split_once('='))
            .collect();
        let shape = (partitions, self.0.len().try_into().unwrap());
        let created = Connection::to(self.0[0].address()).create_replicated(name, shape, &configs);
        assert_eq!(created.unwrap(), 0, "creating {name}");
        Topic { name, partitions }
    }

    fn offset(&self, partition: (&str, i32), timestamp: i64) -> i64 {
        offset_in(&self.addresses(), partition, timestamp)
    }

    fn leads(&self, id: i32, topic: Topic) -> bool {
        let metadata = metadata_of(topic.name, self.0[0].address());
        metadata.is_ok_and(|it| it.partitions.values().any(|state| state.leader == Some(id)))
    }

    /// Makes each partition's first replica its leader, and waits until node `id` is one of them.
    fn elect(&self, id: i32, topic: Topic) {
        eventually(&format!("node {id} to lead"), || {
            let site = self.0[0];
            let _not_in_sync_yet = shell(site, site.address(), "seedlog cluster elect-leaders");
            self.leads(id, topic).then_some(())
        });
    }

    /// Appends records of this age to each partition, with `acks=all`.
    fn produce(&self, topic: Topic, offsets: Range<i64>, age_ms: i64) {
        for partition in topic.partitions() {
            for base in offsets.clone().step_by(SEGMENT.try_into().unwrap()) {
                let values: Vec<_> = (base..base + SEGMENT).map(value).collect();
                let batch = Batch::of(&values, now_ms() - age_ms);
                assert_eq!(self.append(partition, &batch), base, "{partition:?}");
            }
        }
    }

    fn append(&self, (topic, index): (&str, i32), batch: &Batch) -> i64 {
        let not_appended = [
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::NotEnoughReplicas,
        ]
        .map(|it| it.code());
        let produced = eventually(&format!("a leader of {topic}-{index}"), || {
            self.0.iter().find_map(|site| {
                let batches = [(index, batch.bytes.clone())];
                let produced = Connection::to(site.address()).produce(topic, -1, &batches);
                Some(produced.unwrap()[0]).filter(|it| !not_appended.contains(&it.error))
            })
        });
        assert_eq!(produced.error, 0, "producing to {topic}-{index}");
        produced.base_offset
    }

    /// Asserts that a consumer reads exactly these records from each partition.
    #[track_caller]
    fn assert_holds(&self, topic: Topic, offsets: Range<i64>) {
        for partition in topic.partitions() {
            let found = self.offset(partition, EARLIEST)..self.offset(partition, LATEST);
            assert_eq!(found, offsets, "the offsets of {partition:?}");
            self.assert_reads(partition, offsets.clone());
        }
    }

    #[track_caller]
    fn assert_reads(&self, (topic, index): (&str, i32), offsets: Range<i64>) {
        let mut next = offsets.start;
        while next < offsets.end {
            let fetched = eventually(&format!("a leader of {topic}-{index}"), || {
                let fetch = |it: &&Site| Connection::to(it.address()).fetch(topic, index, next, 0);
                let mut responses = self.0.iter().flat_map(fetch);
                let is_follower = |error| error == ErrorCode::NotLeaderOrFollower.code();
                responses
                    .find(|it| !is_follower(it.error) && (it.error != 0 || !it.records.is_empty()))
            });
            assert_eq!(fetched.error, 0, "reading {topic}-{index} at {next}");
            for batch in Batch::split(&fetched.records) {
                assert_eq!(batch.base_offset(), next);
                let offsets = next..batch.next_offset();
                next = offsets.end;
                assert!(batch.values().into_iter().eq(offsets.map(value)));
            }
        }
    }

    /// Asserts that none of these nodes has deleted a segment of its replicas.
    #[track_caller]
    fn assert_on_disk(&self, topic: Topic) {
        for site in &self.0 {
            for partition in topic.partitions() {
                let start = segments(site, partition).first().map_or(0, |it| it.0);
                let replica = site.partition(partition.0, partition.1);
                assert_eq!(start, 0, "the first offset in {}", replica.display());
            }
        }
    }

    /// Waits until no disk has a record below `offset`.
    fn await_deleted(&self, topic: Topic, offset: i64) {
        for partition in topic.partitions() {
            for site in &self.0 {
                let replica = site.partition(partition.0, partition.1);
                eventually(
                    &format!("{} to start at {offset}", replica.display()),
                    || {
                        let first = segments(site, partition).first().copied();
                        first.is_none_or(|it| it.0 >= offset).then_some(())
                    },
                );
            }
        }
    }

    /// Waits for several retention checks, in which every replica of another topic deletes a segment.
    fn await_retention(&self) {
        let topics = Connection::to(self.0[0].address()).topics().unwrap();
        if !topics.iter().any(|it| it == WITNESS) {
            self.create(
                WITNESS,
                1,
                "retention.bytes=1 message.timestamp.after.max.ms=9223372036854775807",
            );
        }
        let witness = Topic {
            name: WITNESS,
            partitions: 1,
        };
        for _ in 0..4 {
            let end = self.offset((WITNESS, 0), LATEST);
            self.produce(witness, end..end + 2 * SEGMENT, 0);
            self.await_deleted(witness, end + SEGMENT);
        }
    }

    /// Writes several times the bound to an empty topic, whose records must expire as they come.
    fn assert_bounded(&self, topic: Topic, age_ms: i64) {
        for end in [300, 600, 900] {
            self.produce(topic, end - 300..end, age_ms);
            self.await_deleted(topic, end);
        }
        for site in &self.0 {
            for (topic, index) in topic.partitions() {
                let replica = site.partition(topic, index);
                eventually(&format!("{} to shrink", replica.display()), || {
                    let files = fs::read_dir(&replica).unwrap().flatten();
                    let bytes: u64 = files.flat_map(|it| it.metadata()).map(|it| it.len()).sum();
                    (bytes < SEGMENT_BYTES).then_some(())
                });
            }
        }
    }

    fn await_uploaded(&self, topic: Topic, end: i64) {
        for partition in topic.partitions() {
            eventually(&format!("the uploads of {partition:?}"), || {
                (self.offset(partition, LATEST_TIERED) == end - 1).then_some(())
            });
        }
    }

    /// Polls `cluster status --check` until `find` accepts whether it passed and its output.
    fn await_check<T>(
        &self,
        what: &str,
        flags: &[&str],
        find: impl Fn(bool, &str) -> Option<T>,
    ) -> T {
        Status::poll(what, self.0[0].address(), flags, |status| {
            find(status.passed, &status.text)
        })
    }

    fn await_healthy(&self, flags: &[&str]) {
        Status::await_passed(self.0[0].address(), flags);
    }

    /// Waits until the check fails with a warning that has all `texts`, which a node's status page and metrics show too. `assert_intact` must
    /// hold until then, and after further retention checks. Returns the warning. Only `clock_jumped` leaves the check passing.
    fn await_warning(&self, kind: &str, texts: &[&str], assert_intact: impl Fn()) -> String {
        let what = format!("a warning with {texts:?}");
        let warning = self.await_check(&what, &[], |passed, output| {
            assert_intact();
            let mut warnings = output.lines().filter(|it| it.starts_with("Warning:"));
            let warning = warnings.find(|it| texts.iter().all(|text| it.contains(text)))?;
            assert_eq!(passed, kind == "clock_jumped", "{output}");
            Some(warning.to_owned())
        });
        let series = format!("\nseedlog_condition{{kind=\"{kind}\"}} 1\n");
        eventually(&format!("{what} on a status page, and {series:?}"), || {
            self.0.iter().find(|site| {
                let page = http(site, "/");
                texts.iter().all(|it| page.contains(it)) && http(site, "/metrics").contains(&series)
            })
        });
        self.await_retention();
        assert_intact();
        warning
    }
}
