//! Well-formed but abusive requests of every API. The broker must survive each, with CPU time and memory linear in its size.
//!
//! `SEEDLOG_ABUSE_SEEDS=FIRST..END` selects other seeds, and `SEEDLOG_ABUSE_API` some APIs.

use std::{env, ops::Range, time::Duration};

use seedlog_core::{
    batch::{BatchBuilder, Compression, CompressionType, NewRecord, RecordHeader},
    protocol::{ApiKey, DecodeLimits, decode_request},
};
use seedlog_test_support::paths::temp_dir;

use super::*;

const MIB: usize = 1 << 20;

/// Measures a process from a starting point.
struct Meter {
    pid: u32,
    cpu: Duration,
    rss: usize,
}

impl Meter {
    fn start(pid: u32) -> Self {
        // Resets the peak.
        fs::write(format!("/proc/{pid}/clear_refs"), "5").unwrap();
        let zero = Self {
            pid,
            cpu: Duration::ZERO,
            rss: 0,
        };
        Self {
            pid,
            cpu: zero.cpu(),
            rss: zero.peak(),
        }
    }

    /// User time only: system time depends on the file system.
    fn cpu(&self) -> Duration {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid)).unwrap();
        let ticks: u64 = stat
            .rsplit_once(") ")
            .unwrap()
            .1
            .split(' ')
            .nth(11)
            .unwrap()
            .parse()
            .unwrap();
        Duration::from_millis(10 * ticks) - self.cpu
    }

    fn peak(&self) -> usize {
        (crate::memory::peak_rss_mib(self.pid) as usize * MIB).saturating_sub(self.rss)
    }

    fn is_idle(&self) -> bool {
        let mut threads = fs::read_dir(format!("/proc/{}/task", self.pid))
            .unwrap()
            .flatten();
        threads.all(|thread| {
            fs::read_to_string(thread.path().join("stat")).is_ok_and(|stat| stat.contains(") S "))
        })
    }
}

/// Starts a node with state that a request can multiply: records, offsets, a group member, a transaction and ACLs.
fn populated(dir: &Path, api: ApiKey) -> Node {
    let node = Node::start(dir, "");
    node.client("admin").append(TOPIC.1, &[1; 100_000]).unwrap();
    if generator::is_share(api) {
        node.create_share_group();
    } else {
        node.send::<m::OffsetCommitRequestData>("admin", 8, Style::Both);
    }
    node.send::<m::ConsumerGroupHeartbeatRequestData>("admin", 1, Style::Valid(1));
    node.send::<m::InitProducerIdRequestData>("admin", 4, Style::Valid(0));
    node.send::<m::AddPartitionsToTxnRequestData>("admin", 3, Style::Both);
    node.grant(&[(ALL, TOPIC), (ALL, GROUP), (ALL, TXN)]);
    node.send::<m::CreateAclsRequestData>("admin", 3, Style::Both);
    node
}

fn send(api: ApiKey, style: Style) -> Result<(), String> {
    let dir = temp_dir();
    let node = populated(dir.path(), api);
    let seed = if let Style::Abusive(seed) = style {
        seed
    } else {
        0
    };
    let served = api.spec().served;
    let version = served.max - (seed % (served.max - served.min + 1) as u64) as i16;
    let is_broker =
        api.serves_on(Listener::Broker) && !(api.serves_on(Listener::Controller) && seed % 5 == 4);
    let listener = if is_broker {
        Listener::Broker
    } else {
        Listener::Controller
    };
    let request = Generator::run(api, version, style, node.topic_ids);
    let mut limits = DecodeLimits::new(listener);
    // Its longest array of subtopologies exceeds the broker's memory limit for a request. The rejection has the same bounds.
    if api == ApiKey::StreamsGroupHeartbeat {
        limits.memory_max *= 16;
    }
    decode_request(&request.frame[4..].to_vec().into(), &limits).expect("a well-formed request");
    let name = format!("{api} v{version}, seed {seed}, {:?}", request.chosen);
    for user in ["alice", "admin"] {
        let (mut connection, mut bystander) = (
            node.login(listener, user),
            node.login(Listener::Controller, "admin"),
        );
        let meter = Meter::start(node.process.pid());
        // The broker may close the connection, or park the request for as long as it specifies.
        let _ = connection.send_bytes(&request.frame);
        while matches!(connection.wait(Duration::from_millis(30)), Ok(false)) && !meter.is_idle() {}
        if bystander
            .call(0, &m::ApiVersionsRequestData::default())
            .is_err()
        {
            let log = node.log();
            return Err(format!(
                "{name}: the broker died: {}",
                &log[log.floor_char_boundary(log.len().saturating_sub(600))..]
            ));
        }
        let (cpu, peak) = (meter.cpu(), meter.peak());
        let cpu_max = Duration::from_micros(
            (150_000 + 30 * request.elements + request.frame.len() / 10) as u64,
        );
        // A created topic is lasting state, of about 5 KiB.
        let topics = if matches!(api, ApiKey::Metadata | ApiKey::CreateTopics) {
            request.elements.min(10_000)
        } else {
            0
        };
        if cpu > cpu_max
            || peak > 16 * MIB + 4096 * topics + 2048 * request.elements + 16 * request.frame.len()
        {
            return Err(format!(
                "{name}, {user}: {cpu:?} and {} MiB for {} elements in {} bytes",
                peak / MIB,
                request.elements,
                request.frame.len()
            ));
        }
    }
    Ok(())
}

#[test]
fn cost_of_generated_requests_is_linear_in_their_size() {
    let seeds: Range<u64> = env::var("SEEDLOG_ABUSE_SEEDS").map_or(0..1, |range| {
        let (first, end) = range.split_once("..").expect("FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    check(|_| seeds.clone().map(Style::Abusive).collect());
}

#[test]
#[ignore = "takes minutes; the abuse stage runs it"]
fn no_array_multiplies_a_string_or_takes_quadratic_time() {
    check(|api| {
        let possible = Generator::run(
            api,
            api.spec().served.max,
            Style::Valid(0),
            Default::default(),
        )
        .possible;
        let all = |way| {
            possible
                .iter()
                .copied()
                .filter(move |choice| choice.2 == way)
        };
        let mut styles = Vec::new();
        for long @ (parent, name, _) in all("long") {
            let (longer, repeated) = ((parent, name, "longer"), (parent, name, "repeated"));
            styles.extend([
                [long; 3],
                [long, long, repeated],
                [long, long, longer],
                [long, longer, repeated],
            ]);
            styles.extend(
                all("padded")
                    .filter(|padded| padded.0 != name && padded.1 != name)
                    .map(|padded| [long, long, padded]),
            );
        }
        styles.into_iter().map(Style::Only).collect()
    });
}

fn check(styles: impl Fn(ApiKey) -> Vec<Style>) {
    let (mut failures, mut sent) = (Vec::new(), 0);
    for &api in ApiKey::ALL {
        if env::var("SEEDLOG_ABUSE_API")
            .is_ok_and(|name| !name.split(',').any(|name| name == api.spec().name))
        {
            continue;
        }
        for style in styles(api) {
            failures.extend(
                send(api, style)
                    .inspect_err(|failure| println!("{failure}"))
                    .err(),
            );
            sent += 1;
        }
    }
    assert!(
        sent > 0 && failures.is_empty(),
        "{} of {sent} requests failed",
        failures.len()
    );
}

#[test]
fn rewriting_a_record_of_empty_headers_takes_memory_linear_in_its_size() {
    let dir = temp_dir();
    let node = Node::start(dir.path(), "");
    let mut admin = node.client("admin");
    admin
        .create_topic("lz4", 1, &[("compression.type", "lz4")])
        .unwrap();
    let headers = vec![
        RecordHeader {
            key: b"",
            value: None
        };
        3 * MIB
    ];
    let mut batch = BatchBuilder::new(Compression::of(CompressionType::Zstd));
    batch
        .append(&NewRecord {
            headers: &headers,
            ..NewRecord::default()
        })
        .unwrap();
    let partition = m::produce_request::PartitionProduceData::default()
        .with_records(Some(batch.build().unwrap()));
    let topic = m::produce_request::TopicProduceData::default()
        .with_name(text("lz4"))
        .with_partition_data(vec![partition]);
    let meter = Meter::start(node.process.pid());
    let response = admin
        .call(
            9,
            &m::ProduceRequestData::default()
                .with_acks(1)
                .with_topic_data(vec![topic]),
        )
        .unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert!(
        meter.peak() < 8 * batch.size(),
        "{} MiB",
        meter.peak() / MIB
    );
}
