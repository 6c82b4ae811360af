//! The HTTP listener and the log lines of one node. `.ci/long observability` covers a cluster.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::messages::{
    AlterConfigsResource, AlterableConfig, CreatableTopic, CreateTopicsRequestData,
    DescribeLogDirsRequestData, IncrementalAlterConfigsRequestData,
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site},
    paths::temp_dir,
    raw::Connection,
};
use tempfile::TempDir;

struct Node {
    process: Process,
    site: Site,
    http: SocketAddr,
    client: Connection,
    dir: TempDir,
}

impl Node {
    fn start(settings: &str) -> Self {
        let dir = temp_dir();
        let site = Site::standalone(
            dir.path(),
            &format!("seedlog.http.listener=127.0.0.1:0\n{settings}"),
        );
        let process = site.start();
        let log = site.read_log();
        let line = log
            .lines()
            .find_map(|line| line.split_once("HTTP listener started address="));
        Self {
            client: Connection::to(process.address()),
            http: line.unwrap().1.parse().unwrap(),
            process,
            site,
            dir,
        }
    }

    fn request(&self, line: &str) -> String {
        let mut stream = TcpStream::connect(self.http).unwrap();
        stream
            .write_all(format!("{line} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes())
            .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }

    fn fsyncs(&self) -> f64 {
        value(
            &self.request("GET /metrics"),
            "fsync_duration_seconds_count",
        )
    }
}

fn value(metrics: &str, series: &str) -> f64 {
    let prefix = format!("seedlog_{series} ");
    let found = metrics.lines().find_map(|line| line.strip_prefix(&prefix));
    found
        .unwrap_or_else(|| panic!("no {series} in {metrics}"))
        .parse()
        .unwrap()
}

#[test]
fn metrics_count_requests_and_are_all_in_the_book() {
    let mut node = Node::start("");
    node.client.await_topic("t");
    for _ in 0..5 {
        node.client.append("t", &[0; 100_000]).unwrap();
    }
    assert_eq!(node.client.values("t").len(), 5);
    let metrics = node.request("GET /metrics");
    for (series, range) in [
        (r#"requests_total{api="Produce"}"#, 5.0..=5.0),
        (
            r#"request_duration_seconds_count{api="Produce"}"#,
            5.0..=5.0,
        ),
        (r#"request_bytes_total{api="Produce"}"#, 500e3..=502e3),
        (r#"response_bytes_total{api="Fetch"}"#, 500e3..=502e3),
        (r#"log_size_bytes{topic="t",partition="0"}"#, 500e3..=502e3),
        (r#"events_total{kind="topic_changed"}"#, 1.0..=1.0),
        ("fsync_duration_seconds_count", 5.0..=100.0),
        ("event_loop_longest_turn_seconds", 1e-6..=60.0),
        ("connections", 1.0..=1.0),
    ] {
        assert!(
            range.contains(&value(&metrics, series)),
            "{series}: {metrics}"
        );
    }
    let book = include_str!("../../../book/src/operations/monitoring.md");
    for line in metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE seedlog_"))
    {
        let (name, kind) = line.split_once(' ').unwrap();
        let suffix = if kind == "counter" { "_total" } else { "" };
        assert!(book.contains(&format!("`{name}{suffix}`")), "{name}");
    }
}

#[test]
fn scrub_keeps_its_rate_and_reports_the_only_replica_without_taking_it_offline() {
    let mut node = Node::start("seedlog.scrub.bytes.per.second=0\nseedlog.scrub.interval.ms=100\n");
    node.client.await_topic("t");
    let segment = node.site.partition("t", 0).join("00000000000000000000.log");
    let size = || fs::metadata(&segment).unwrap().len();
    node.client.append("t", &[0; 1_000]).unwrap();
    let batch_bytes = size();
    for _ in 1..100 {
        node.client.append("t", &[0; 1_000]).unwrap();
    }
    wait_until("the segment write", || size() == 100 * batch_bytes);
    let mut bytes = fs::read(&segment).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&segment, bytes).unwrap();
    assert!(value(&node.request("GET /metrics"), "scrub_bytes_total") < 1.0);

    let begin = Instant::now();
    node.client
        .configure_brokers("seedlog.scrub.bytes.per.second", "50000");
    wait_until("a round", || {
        value(&node.request("GET /metrics"), "scrub_rounds_total") > 0.0
    });
    assert!(begin.elapsed() > Duration::from_secs(2));
    let metrics = node.request("GET /metrics");
    assert!(
        value(&metrics, "scrub_bytes_total") > 100e3
            && value(&metrics, "scrub_failures_total") > 0.0
    );
    wait_until("the log lines", || {
        let log = node.site.read_log();
        log.contains("the replica stays in service") && log.contains("scrub completed")
    });
    assert_eq!(node.client.append("t", b"new").unwrap(), 100);
}

#[test]
fn listener_is_read_only_and_idle_connections_do_not_block_it() {
    let node = Node::start("");
    let mut idle: Vec<_> = (0..40)
        .map(|_| TcpStream::connect(node.http).unwrap())
        .collect();
    for (line, status) in [
        ("GET /health", 200),
        ("HEAD /ready?x", 200),
        ("GET /", 200),
        ("GET /other", 404),
        ("POST /", 405),
        ("\0", 400),
    ] {
        let response = node.request(line);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{line}: {response}"
        );
    }
    idle[0]
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    assert_eq!(idle[0].read(&mut [0]).unwrap(), 0, "the oldest was closed");
    assert!(node.process.stop().success());
}

#[test]
fn burst_of_scrapes_is_served_beside_unfinished_requests() {
    let node = Node::start("");
    let send = |text: &str| {
        let mut stream = TcpStream::connect(node.http).unwrap();
        std::io::Write::write_all(&mut stream, text.as_bytes()).unwrap();
        stream
    };
    let pairs = (0..40).map(|_| (send("GET /metrics HTTP/1.1\r\n\r\n"), send("GET /metr")));
    for (mut scrape, _unfinished) in Vec::from_iter(pairs) {
        let mut status = [0; 12];
        scrape.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
    }
}

#[test]
fn describe_log_dirs_reports_the_volume() {
    let mut node = Node::start("");
    let volume = rustix::fs::statvfs(node.dir.path()).unwrap();
    let total = i64::try_from(volume.f_blocks * volume.f_frsize).unwrap();
    let mut describe = |version| {
        node.client
            .call(version, &DescribeLogDirsRequestData::default())
            .unwrap()
            .results
            .remove(0)
    };
    assert_eq!(describe(4).total_bytes, total);
    assert!((1..=total).contains(&describe(4).usable_bytes));
    assert_eq!(describe(3).total_bytes, -1);
}

#[test]
fn flush_intervals_cause_fsyncs() {
    let mut node = Node::start(
        "log.flush.interval.messages=4\nreplica.high.watermark.checkpoint.interval.ms=600000",
    );
    node.client.await_topic("t");
    let before = node.fsyncs();
    for _ in 0..200 {
        node.client.append("t", b"x").unwrap();
    }
    let fsyncs = node.fsyncs() - before;
    assert!((50.0..150.0).contains(&fsyncs), "{fsyncs}");

    node.client
        .configure_brokers("log.flush.interval.messages", "1000");
    node.client.configure_brokers("log.flush.interval.ms", "10");
    let deadline = Instant::now() + Duration::from_secs(30);
    for _ in 0..5 {
        let before = node.fsyncs();
        node.client.append("t", b"x").unwrap();
        while node.fsyncs() == before {
            assert!(Instant::now() < deadline, "no fsync followed");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

#[test]
fn settings_without_effect_are_named_and_their_values_are_not_logged() {
    let mut node = Node::start("compression.lz4.level=3\nlog.retention.bytes=100000");
    let ignored = [
        ("log.preallocate", "true"),
        ("num.io.threads", "5"),
        ("compression.lz4.level", "5"),
        ("my.password", "hunter2"),
    ];
    for (name, value) in ignored {
        node.client.configure_brokers(name, value);
    }
    node.client
        .configure_brokers("log.retention.bytes", "200000");
    let listeners = AlterableConfig::default()
        .with_name("listeners".to_owned().into())
        .with_value(Some("PLAINTEXT://127.0.0.1:0".to_owned().into()));
    let broker = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".to_owned().into())
        .with_configs(vec![listeners]);
    node.client
        .call(
            1,
            &IncrementalAlterConfigsRequestData::default().with_resources(vec![broker]),
        )
        .unwrap();
    node.process.stop();
    node.site.start().stop();
    let log = node.site.read_log();
    let named = |message: &str| -> Vec<&str> {
        let lines = log.lines().filter(|line| line.contains(message));
        lines.map(|line| line.split('"').nth(1).unwrap()).collect()
    };
    let expected = [&ignored.map(|(name, _)| name)[..], &["listeners"]].concat();
    assert_eq!(named("WARN dynamic broker config has no effect"), expected);
    assert_eq!(
        named("WARN static setting has no effect"),
        ["log.retention.bytes"]
    );
    assert!(
        log.contains("compression.lz4.level has no effect") && !log.contains("hunter2"),
        "{log}"
    );
}

#[test]
fn a_burst_of_changes_is_summarised_and_none_goes_uncounted() {
    let mut node = Node::start("");
    let topics = (0..50).map(|number| {
        CreatableTopic::default()
            .with_name(format!("t{number}").into())
            .with_num_partitions(3)
            .with_replication_factor(1)
    });
    node.client
        .call(
            5,
            &CreateTopicsRequestData::default()
                .with_topics(topics.collect())
                .with_timeout_ms(60_000),
        )
        .unwrap();
    node.process.stop();
    let log = node.site.read_log();
    assert_eq!(log.matches(" partitions=3\n").count(), 20, "{log}");
    assert!(
        log.contains("kind=topic_changed total=50 omitted=30"),
        "{log}"
    );
}

#[test]
fn denied_requests_are_logged_and_counted() {
    let mut node = Node::start(
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    );
    for _ in 0..30 {
        node.client
            .call(4, &DescribeLogDirsRequestData::default())
            .unwrap();
    }
    let metrics = node.request("GET /metrics");
    assert_eq!(
        value(&metrics, r#"events_total{kind="request_denied"}"#),
        30.0
    );
    node.process.stop();
    let log = node.site.read_log();
    assert!(
        log.contains("denied request api=DescribeLogDirs") && log.contains("kind=request_denied"),
        "{log}"
    );
}

#[test]
fn probes_and_metrics_show_the_isr_and_the_use_of_limits() {
    let mut node = Node::start("max.connections=7\n");
    node.client.await_topic("t");
    assert!(node.request("GET /in-sync").starts_with("HTTP/1.1 200"));
    let metrics = node.request("GET /metrics");
    let of = |name: &str, resource: &str| {
        value(
            &metrics,
            &format!("resource_{name}{{resource=\"{resource}\"}}"),
        ) as u64
    };
    assert_eq!(
        [of("used", "connections"), of("limit", "connections")],
        [1, 7]
    );
    assert_eq!(of("limit", "transaction_state_bytes"), 256 << 20);
}
