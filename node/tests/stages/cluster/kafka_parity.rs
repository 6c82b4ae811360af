//! Scenarios that run twice, on Apache Kafka and on Seedlog, and expect the same of both.

use std::{
    net::SocketAddr,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use seedlog_core::protocol::messages::{
    FetchRequestData, FindCoordinatorRequestData, JoinGroupRequestData, SyncGroupRequestData,
    fetch_request::{FetchPartition, FetchTopic},
    join_group_request::JoinGroupRequestProtocol,
};
use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::{Process, Site, free_ports},
    issuer::{FLAWED, Issuer, Key},
    paths,
    security::Certificates,
    tools,
};

use crate::{
    raw::Connection,
    scenarios::{Scenario, Setting},
};

pub(crate) const ALL: [(&str, Scenario); 8] = [
    ("compacted logs", |it| {
        both(it, crate::log_shapes::every_client)
    }),
    ("admin commands", |it| {
        both(it, crate::toolbox::admin_commands)
    }),
    ("share group tools", |it| {
        both(it, crate::share_tools::consume_and_administer)
    }),
    ("defaults under a separate controller", |it| {
        both(it, separate_controller)
    }),
    ("large group", |it| both(it, large_group)),
    ("fetch with min bytes", |it| both(it, min_bytes)),
    ("version guess", |it| both(it, version_guess)),
    ("bearer tokens", |it| both(it, bearer_tokens)),
];

/// The broker under test: Kafka or Seedlog.
pub(crate) struct Subject {
    kafka: Option<PathBuf>,
    pub(crate) directory: PathBuf,
}

fn both(setting: &Setting, scenario: fn(&Subject) -> String) -> String {
    let kafka = tools::install("kafka-jars", "kafka-4.4.0");
    let results = [("Kafka", Some(kafka)), ("Seedlog", None)].map(|(name, kafka)| {
        println!("  on {name}");
        let directory = setting.directory(0).with_file_name(name);
        format!("{name}: {}", scenario(&Subject { kafka, directory }))
    });
    results.join("; ")
}

impl Subject {
    pub(crate) const fn is_kafka(&self) -> bool {
        self.kafka.is_some()
    }

    /// `format` has further arguments for Kafka's storage tool.
    pub(crate) fn launch(&self, site: &Site, format: &[&str]) -> Process {
        let Some(jars) = &self.kafka else {
            return site.launch();
        };
        site.format_kafka(jars, format);
        site.launch_kafka(jars)
    }

    pub(crate) fn start(&self, site: &Site) -> Process {
        let process = self.launch(site, &[]);
        await_brokers(site.address(), 1);
        process
    }

    pub(crate) fn node(&self, settings: &str) -> Site {
        let common = "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\ngroup.initial.rebalance.delay.ms=0\n\
            log.cleaner.dedupe.buffer.size=4194304\n";
        Site::new(
            &self.directory.join("node"),
            None,
            &format!("{common}{settings}"),
        )
    }

    pub(crate) fn applications(&self, broker: SocketAddr) -> Applications {
        let tools = tools::install("client-tools", "clients");
        Applications::new(&tools, &[broker], &self.directory.join("clients"))
    }
}

pub(crate) fn await_brokers(address: SocketAddr, count: usize) {
    wait_until("the brokers", || {
        Connection::open(address)
            .and_then(|mut it| it.brokers())
            .is_ok_and(|found| found == count)
    });
}

/// Runs a command with a password on its standard input. Returns its standard output, or its standard error if it fails.
pub(crate) fn seedlog(broker: SocketAddr, line: &str) -> Result<String, String> {
    let mut command = Command::new("sh");
    command
        .args(["-c", r#"echo secret | "$@""#, "sh"])
        .arg(paths::binary())
        .args(line.split(' '));
    let output = command
        .env("SEEDLOG_BOOTSTRAP_SERVER", broker.to_string())
        .output()
        .expect("sh starts");
    let [out, errors] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    output
        .status
        .success()
        .then_some(out)
        .ok_or_else(|| format!("{line}: {errors}"))
}

fn separate_controller(subject: &Subject) -> String {
    let [quorum, first, second, third] = free_ports();
    let common =
        format!("controller.listener.names=CONTROLLER\ncontroller.quorum.voters=9@{quorum}\n");
    let site = |id: usize, address: SocketAddr, own: &str| {
        Site::with(
            &subject.directory.join(format!("node-{id}")),
            address,
            &format!("{common}node.id={id}\n{own}"),
        )
    };
    let broker = |id: usize, address: SocketAddr, own: &str| {
        site(
            id,
            address,
            &format!("process.roles=broker\nlisteners=PLAINTEXT://{address}\n{own}"),
        )
    };
    let sites = [
        site(
            9,
            quorum,
            &format!("process.roles=controller\nlisteners=CONTROLLER://{quorum}\nnum.partitions=2"),
        ),
        broker(1, first, "num.partitions=4\ndefault.replication.factor=2"),
        broker(2, second, "num.partitions=1"),
        broker(3, third, ""),
    ];
    let _nodes = sites.each_ref().map(|site| subject.launch(site, &[]));
    // Of default replication factors that differ, Seedlog takes the largest.
    let default = if subject.is_kafka() { 1 } else { 2 };
    for (topic, address, partitions, replicas) in [
        ("a", first, 4, 2),
        ("b", second, 1, default),
        ("c", third, 2, default),
    ] {
        await_brokers(address, 3);
        Connection::to(address).await_topic(topic);
        let described =
            seedlog(address, &format!("topic describe {topic}")).expect("the topic exists");
        let expected = format!("PartitionCount: {partitions}\tReplicationFactor: {replicas}\t");
        assert!(described.contains(&expected), "{described}");
    }
    "the broker's settings apply, else the controller's".to_owned()
}

fn large_group(subject: &Subject) -> String {
    let site = subject.node("offsets.topic.compression.codec=1");
    let node = subject.start(&site);
    let group = || "large".to_owned().into();
    let mut client = Connection::to(site.address());
    let find = FindCoordinatorRequestData::default().with_key(group());
    wait_until("a coordinator", || {
        client.call(1, &find).expect("a response").error_code == 0
    });
    let subscription = JoinGroupRequestProtocol::default()
        .with_name(group())
        .with_metadata(b"topic-".repeat(200_000).into());
    let join = JoinGroupRequestData::default()
        .with_group_id(group())
        .with_session_timeout_ms(300_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type(group())
        .with_protocols(vec![subscription]);
    let mut joined = client.call(3, &join).expect("a response");
    wait_until("a generation", || {
        if joined.error_code != 0 {
            joined = client.call(3, &join).expect("a response");
        }
        joined.error_code == 0
    });
    let sync = SyncGroupRequestData::default()
        .with_group_id(group())
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id);
    assert_eq!(client.call(2, &sync).expect("a response").error_code, 0);
    assert!(node.stop().code().is_some());
    let _node = subject.start(&site);
    wait_until("the stored group", || {
        Connection::to(site.address())
            .call(2, &sync)
            .is_ok_and(|response| response.error_code == 0)
    });
    "stable with 1.2 MB of subscriptions, also after a restart".to_owned()
}

/// A response that is capped by a byte limit or a quota must not wait for more data.
fn min_bytes(subject: &Subject) -> String {
    const WAIT_MS: i32 = 50_000;
    let site = subject.node("");
    let _node = subject.start(&site);
    let mut client = Connection::to(site.address());
    client.await_topic("t");
    seedlog(site.address(), "produce t").expect("the partition has a leader");
    for _ in 0..200 {
        client.append("t", &[0; 7_000]).expect("a response");
    }
    let mut fetch = |max_bytes: i32| {
        let partition = FetchPartition::default().with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default()
            .with_topic("t".to_owned().into())
            .with_partitions(vec![partition]);
        let request = FetchRequestData::default()
            .with_min_bytes(200_000)
            .with_max_wait_ms(WAIT_MS)
            .with_topics(vec![topic]);
        let start = Instant::now();
        let response = client.call(11, &request).expect("a response");
        assert!(start.elapsed() < Duration::from_millis(WAIT_MS.unsigned_abs().into()));
        response
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .flat_map(|it| &it.records)
            .map(|it| it.len())
            .sum::<usize>()
    };
    assert!(fetch(200_000) > 190_000);
    seedlog(
        site.address(),
        "quota set --default-client-id consumer_byte_rate=100000",
    )
    .expect("a quota");
    let (start, mut bytes) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(30) {
        bytes += fetch(1 << 20);
    }
    format!(
        "{:.0} kB/s under a quota of 100, with its first burst",
        bytes as f64 / start.elapsed().as_secs_f64() / 1e3
    )
}

fn version_guess(subject: &Subject) -> String {
    let site = subject.node("");
    let _node = subject.start(&site);
    let guess = subject
        .applications(site.address())
        .start("franz-go", "version", &[])
        .finish();
    assert!(guess.contains("v3.") || guess.contains("v4."), "{guess}");
    guess.trim().to_owned()
}

fn bearer_tokens(subject: &Subject) -> String {
    let (issuer, files, [inside, outside, quorum]) = (
        Issuer::start(Key::rsa),
        Certificates::generate(),
        free_ports(),
    );
    let settings = format!(
        "node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{quorum}\n\
         listeners=PLAINTEXT://{inside},OIDC://{outside},CONTROLLER://{quorum}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OIDC:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\n{}",
        issuer.broker_settings("oidc")
    );
    let mut site = Site::with(&subject.directory.join("node"), inside, &settings);
    site.set_environment(&[(
        "JAVA_TOOL_OPTIONS",
        crate::security::allowed_url(&issuer.url("keys")).into(),
    )]);
    let _node = subject.start(&site);
    let list = |client: &str| {
        let properties = format!("security.protocol=SASL_PLAINTEXT\n{}", issuer.login(client));
        files.run(outside, &properties, "topic list", "")
    };
    list("alice").expect("a valid token logs in");
    for (client, _) in FLAWED {
        let error = list(client).expect_err(client);
        assert!(
            error.contains(r#"{"status":"invalid_token"}"#),
            "{client}: {error}"
        );
    }
    format!("one token logs in, {} do not", FLAWED.len())
}
