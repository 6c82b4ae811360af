//! A share group of Java consumers skips no record, and archives none for a failure that was not its own.

use std::{
    collections::BTreeSet,
    io::{self, Read as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use seedlog_test_support::{
    application::{Applications, Running, wait_until},
    broker::Site,
    tools,
};
use serde_json::Value;

use crate::{
    kafka_parity::seedlog,
    raw::{Batch, Connection},
    scenarios::Setting,
    share_groups::leader,
    trio::Trio,
};

const TOPIC: &str = "jobs";
const FROM_EARLIEST: &str = "group reset-offsets workers --share -t jobs --to-earliest --execute";
const SETTINGS: &str =
    "offsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1\n";

fn applications(setting: &Setting, brokers: &[SocketAddr]) -> Applications {
    let tools = tools::install("client-tools", "clients");
    Applications::new(
        &tools,
        brokers,
        &setting.directory(0).with_file_name("clients"),
    )
}

fn start_member(applications: &Applications) -> Running {
    applications.start("java-jobs", "share", &[TOPIC, "workers", "1", "500"])
}

fn run(broker: SocketAddr, line: &str) {
    seedlog(broker, line).expect("the command succeeds");
}

fn produce(leader: SocketAddr, partition: i32, values: &[Vec<u8>]) {
    let batch = [(partition, Batch::of(values, -1).bytes)];
    let results = Connection::to(leader).produce(TOPIC, -1, &batch);
    assert_eq!(results.expect("a response")[0].error, 0);
}

fn describe(broker: SocketAddr) -> Value {
    let output = seedlog(broker, "group describe workers --json").unwrap_or_default();
    serde_json::from_str::<Value>(&output).unwrap_or_default()[0].clone()
}

fn has_no_lag(broker: SocketAddr, partitions: usize) -> bool {
    let group = describe(broker);
    (0..partitions).all(|index| group["offsets"][index]["lag"] == 0)
}

/// Passes on the responses of one connection at 4 MB/s.
fn relay(client: &TcpStream, broker: SocketAddr) -> io::Result<()> {
    let broker = &TcpStream::connect(broker)?;
    let pass = |from: &TcpStream, mut to: &TcpStream| {
        while io::copy(&mut from.take(200_000), &mut to).is_ok_and(|bytes| bytes > 0) {
            thread::sleep(Duration::from_millis(50));
        }
        to.shutdown(Shutdown::Both)
    };
    thread::scope(|scope| {
        scope.spawn(|| pass(client, broker));
        pass(broker, client)
    })
}

pub(crate) fn slow_links(setting: &Setting) -> String {
    const RECORDS: usize = 96;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let advertised = listener.local_addr().expect("it is bound");
    let site = Site::new(&setting.directory(1), Some(advertised), SETTINGS);
    let (_process, broker) = (site.start(), site.address());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(&client, broker));
        }
    });
    run(
        broker,
        "topic create jobs --config max.message.bytes=9000000",
    );
    run(broker, FROM_EARLIEST);
    for _ in 0..RECORDS {
        produce(broker, 0, &[vec![b'x'; 8_000_000]]);
    }
    let applications = applications(setting, &[advertised]).with_java_option("-Xmx2g".into());
    let mut members = applications.start("java-jobs", "share", &[TOPIC, "workers", "32", "1"]);
    wait_until("no lag", || has_no_lag(broker, 1));
    let deliveries = members.deliveries();
    let first = deliveries.iter().filter(|it| it.value == "1").count();
    let log = site.read_log();
    let evictions = log.matches("slowest connection").count();
    assert_eq!((deliveries.len(), first, evictions), (RECORDS, RECORDS, 0));
    run(broker, "topic delete jobs");
    format!("{RECORDS} records of 8 MB arrived at their first delivery")
}

pub(crate) fn poison_record(setting: &Setting) -> String {
    const PARTITIONS: u8 = 6;
    let more = format!(
        "{SETTINGS}group.share.min.session.timeout.ms=3000\ngroup.share.session.timeout.ms=3000\n\
         group.share.min.heartbeat.interval.ms=500\ngroup.share.heartbeat.interval.ms=500\n"
    );
    let nodes = setting.directory(0).with_file_name("nodes");
    let mut trio = Trio::with(&nodes, setting.session_timeout_ms, None, &more);
    trio.start(&[1, 2, 3]);
    trio.create(TOPIC, PARTITIONS.into(), &[]);
    let brokers = trio.addresses();
    run(brokers[0], FROM_EARLIEST);
    let mut unprocessed = BTreeSet::new();
    for partition in 0..PARTITIONS.into() {
        let first = if partition == 0 { "poison" } else { "job" };
        let values = [first, "job", "job", "job"].map(Vec::from);
        produce(
            brokers[leader(&trio, TOPIC, partition) - 1],
            partition,
            &values,
        );
        unprocessed.extend((0..4).map(|offset| (partition, offset)));
    }
    let applications = applications(setting, &brokers);
    let is_done = || has_no_lag(brokers[0], PARTITIONS.into());
    let mut starts = 0;
    while !is_done() {
        starts += 1;
        assert!(
            starts <= 6,
            "the poison record outlasts its five deliveries"
        );
        // The next member then gets every partition.
        wait_until("an empty group", || {
            describe(brokers[0])["members"][0].is_null()
        });
        let mut member = start_member(&applications);
        wait_until("a crash or no lag", || !member.is_running() || is_done());
        for delivery in member.deliveries_so_far() {
            unprocessed.remove(&(delivery.partition, delivery.offset));
        }
    }
    assert_eq!(unprocessed, [(0, 0)].into());
    "of six partitions on three leaders, only the poison record was archived".to_owned()
}

pub(crate) fn added_partition(setting: &Setting) -> String {
    let site = Site::new(&setting.directory(1), None, SETTINGS);
    let (_process, broker) = (site.start(), site.address());
    run(broker, "topic create jobs");
    produce(broker, 0, &["before the group".into()]);
    let mut member = start_member(&applications(setting, &[broker]));
    wait_until("a start offset", || has_no_lag(broker, 1));
    run(broker, "topic alter jobs --partitions 2");
    produce(broker, 1, &vec!["job".into(); 100]);
    wait_until("no lag", || has_no_lag(broker, 2));
    let partitions: Vec<i32> = member.deliveries().iter().map(|it| it.partition).collect();
    assert_eq!(partitions, [1; 100]);
    "100 records arrived".to_owned()
}
