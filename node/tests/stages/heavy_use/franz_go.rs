//! Runs a case with franz-go's producers and consumers.

use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use seedlog_test_support::{application::wait_until, raw::Connection, s3::MockS3, tools};
use serde_json::{Value, json};

use crate::{
    TOPIC,
    cases::{Case, Crowd, Kind},
    nodes::{Cluster, Setup},
    reads::{self, Reads},
};

/// The most bytes that may be sent or downloaded for each one that is delivered.
const WASTE_MAX: f64 = 3.0;

static PROGRAM: LazyLock<PathBuf> =
    LazyLock::new(|| tools::install("client-tools", "clients").join("go-heavy"));

pub(crate) fn run(case: &Case, dir: &Path) -> String {
    let store = (case.kind == Kind::Tiered).then(MockS3::start);
    let mut cluster = Cluster::start(dir, case.setup(), store.as_ref());
    let mut source = (case.kind == Kind::Mirror).then(|| start_source(case, dir));
    create_topics(case, &cluster, source.as_ref());
    let mut before = Reads::of(&cluster);
    let source_before = source.as_ref().map(Reads::of);
    let write_to = source.as_ref().unwrap_or(&cluster).bootstrap();
    let read_from = cluster.bootstrap();
    let mut clients = |write_to: &str, read_from: &str, cluster: &mut Cluster| {
        let traffic = run_clients(case, write_to, read_from);
        cluster.assert_running();
        source.iter_mut().for_each(Cluster::assert_running);
        traffic.unwrap_or_else(|error| panic!("{error}{}", cluster.warnings()))
    };

    let mut waste = Vec::new();
    let (written, read) = if let Some(store) = &store {
        let written = clients(&write_to, "", &mut cluster);
        cluster.await_local_deletion(TOPIC, case.partitions);
        // What was read so far was read for uploads.
        before = Reads::of(&cluster);
        store.state().downloaded = 0;
        let read = clients("", &read_from, &mut cluster);
        let downloaded = store.state().downloaded as f64;
        // The server outlives the case.
        store.state().objects.clear();
        waste.push(("downloaded", downloaded / number(&read, "ReadInAll")));
        (written, read)
    } else {
        let both = clients(&write_to, &read_from, &mut cluster);
        (both.clone(), both)
    };
    waste.push((
        "sent",
        number(&written, "Sent") / number(&written, "Written"),
    ));
    waste.push((
        "received",
        number(&read, "Received") / number(&read, "Read"),
    ));
    let records = (case.records * case.size) as f64;
    let mut own = Reads::of(&cluster).since(before);
    if case.kind == Kind::Compacted {
        own = own.without_cleaner(records * case.nodes as f64);
    }
    let mut reads = vec![("read", own)];
    if let Some((source, before)) = source.as_ref().zip(source_before) {
        let of_source = Reads::of(source).since(before);
        waste.push(("mirrored", of_source.delivered / records));
        reads.push(("the source read", of_source));
    }

    let is_thrifty = waste.iter().all(|(_, ratio)| *ratio <= WASTE_MAX);
    let waste = waste.iter().map(|(what, it)| format!("{what} x{it:.2}"));
    let waste = waste.collect::<Vec<_>>().join(", ");
    assert!(is_thrifty, "wasted work: {waste}");
    let reads = reads::check(&reads);
    let throttles = number(&written, "Throttles").max(number(&read, "Throttles"));
    let memory = cluster.check_memory();
    source.iter().for_each(|source| drop(source.check_memory()));
    let wait = number(&written, "LongestWaitMillis").max(number(&read, "LongestWaitMillis"));
    format!(
        "{waste}, {reads}, {throttles} throttles, longest wait {:.1} s, {memory}",
        wait / 1e3
    )
}

fn start_source(case: &Case, dir: &Path) -> Cluster {
    let setup = Setup {
        nodes: 1,
        ..case.setup()
    };
    Cluster::start(&dir.join("source"), setup, None)
}

fn create_topics(case: &Case, cluster: &Cluster, source: Option<&Cluster>) {
    let mut configs = vec![("max.message.bytes", "16000000")];
    configs.extend(match case.kind {
        Kind::Compacted => &[("cleanup.policy", "compact"), ("segment.ms", "1000")][..],
        Kind::Tiered => &[
            ("remote.storage.enable", "true"),
            ("local.retention.ms", "1"),
        ],
        Kind::Plain | Kind::Transactional | Kind::Mirror | Kind::Share => &[],
    });
    cluster.create("bystander", 1, &[]);
    (source.unwrap_or(cluster)).create(TOPIC, case.partitions, &configs);
    if let Some(source) = source {
        let address = source.bootstrap();
        cluster.shell(&format!("seedlog link create old --source {address}"));
        let mut client = Connection::to(cluster.addresses()[0]);
        wait_until("the mirror", || {
            (client.topics()).is_ok_and(|topics| topics.iter().any(|it| it == TOPIC))
        });
    }
    cluster.await_leaders(TOPIC, case.partitions);
}

/// Returns the program's byte counts, or its complaint. An empty address leaves out the writers or the readers.
fn run_clients(case: &Case, write_to: &str, read_from: &str) -> Result<Value, String> {
    let crowd = |it: &Crowd| json!({"Count": it.count, "Parts": it.parts, "Seconds": it.seconds});
    let workload = json!({
        "Kind": format!("{:?}", case.kind).to_lowercase(), "Topic": TOPIC, "WriteTo": write_to, "ReadFrom": read_from,
        "Records": case.records, "Size": case.size, "Partitions": case.partitions, "HasQuotas": case.has_quotas,
        "Writers": crowd(&case.writers), "Readers": Vec::from_iter(case.readers.iter().map(crowd)),
    });
    let output = Command::new(&*PROGRAM).arg(workload.to_string()).output();
    let output = output.expect("the program starts");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(serde_json::from_slice(&output.stdout).expect("the program prints JSON"))
}

fn number(traffic: &Value, name: &str) -> f64 {
    traffic[name].as_f64().expect("the program reports it")
}
