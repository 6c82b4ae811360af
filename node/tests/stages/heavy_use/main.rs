//! Heavy use of real processes with default settings, by franz-go's producers and consumers. No fault is injected.
//!
//! No process may exit. Every client must be served, stay connected, and reach the end with the right records. The bytes on the
//! wire and from the object store must stay within a small multiple of those delivered. Memory must stay within the budget, and
//! return.
//!
//! Run it with `cargo test --test heavy_use`. After `--`, words select the cases whose names contain one of them, and `--list`
//! prints the names. `SEEDLOG_BIN` overrides the binary under test. A failed case leaves its directory for inspection.

mod cases;
mod nodes;

use std::{
    fs,
    panic::catch_unwind,
    path::Path,
    process::{Command, ExitCode},
    time::Instant,
};

use cases::{Case, Crowd, Kind};
use nodes::Cluster;
use seedlog_test_support::{
    application::wait_until,
    raw::Connection,
    s3::MockS3,
    tiering::{EARLIEST_LOCAL, LATEST, offset_in},
    tools,
};
use serde_json::{Value, json};

const TOPIC: &str = "heavy";

/// The most bytes that may be sent or downloaded for each one that is delivered.
const WASTE_MAX: f64 = 3.0;

fn main() -> ExitCode {
    let mut words = Vec::from_iter(std::env::args().skip(1));
    let lists = words.extract_if(.., |word| word == "--list").count() > 0;
    let mut cases = cases::all();
    cases.retain(|case| words.is_empty() || words.iter().any(|word| case.name.contains(word)));
    if lists {
        cases.iter().for_each(|case| println!("{}", case.name));
        return ExitCode::SUCCESS;
    }
    let program = tools::install("client-tools", "clients").join("go-heavy");
    let mut failed = 0;
    for case in &cases {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("heavy-use");
        let (dir, from) = (dir.join(&case.name), Instant::now());
        let result = catch_unwind(|| run(case, &dir, &program));
        let (name, seconds) = (&case.name, from.elapsed().as_secs());
        if let Ok(summary) = result {
            println!("ok {name}: {summary} ({seconds} s)");
            fs::remove_dir_all(&dir).expect("the nodes have stopped");
        } else {
            println!("FAILED {name}: see {} ({seconds} s)", dir.display());
            failed += 1;
        }
    }
    println!("{} passed, {failed} failed", cases.len() - failed);
    ExitCode::from(u8::from(failed > 0 || cases.is_empty()))
}

fn run(case: &Case, dir: &Path, program: &Path) -> String {
    let store = (case.kind == Kind::Tiered).then(MockS3::start);
    let mut cluster = Cluster::start(dir, case, case.nodes, store.as_ref());
    let mut source =
        (case.kind == Kind::Mirror).then(|| Cluster::start(&dir.join("source"), case, 1, None));
    create_topics(case, &cluster, source.as_ref());
    let write_to = source.as_ref().unwrap_or(&cluster).bootstrap();
    let read_from = cluster.bootstrap();
    let mut clients = |write_to: &str, read_from: &str, cluster: &mut Cluster| {
        let traffic = run_clients(program, case, write_to, read_from);
        cluster.assert_running();
        source.iter_mut().for_each(Cluster::assert_running);
        traffic.unwrap_or_else(|error| panic!("{error}{}", cluster.warnings()))
    };

    let mut waste = Vec::new();
    let (written, read) = if let Some(store) = &store {
        let written = clients(&write_to, "", &mut cluster);
        await_local_deletion(case, &cluster);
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
    if let Some(source) = &source {
        let records = (case.records * case.size) as f64;
        waste.push(("mirrored", source.fetched_bytes() / records));
    }

    let is_thrifty = waste.iter().all(|(_, ratio)| *ratio <= WASTE_MAX);
    let waste = waste.iter().map(|(what, it)| format!("{what} x{it:.2}"));
    let waste = waste.collect::<Vec<_>>().join(", ");
    assert!(is_thrifty, "wasted work: {waste}");
    let throttles = number(&written, "Throttles").max(number(&read, "Throttles"));
    let memory = cluster.check_memory();
    source.iter().for_each(|source| drop(source.check_memory()));
    let wait = number(&written, "LongestWaitMillis").max(number(&read, "LongestWaitMillis"));
    format!(
        "{waste}, {throttles} throttles, longest wait {:.1} s, {memory}",
        wait / 1e3
    )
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

/// Waits until only the object store has the records.
fn await_local_deletion(case: &Case, cluster: &Cluster) {
    for partition in 0..case.partitions {
        let offset = |which| offset_in(&cluster.addresses(), (TOPIC, partition), which);
        wait_until("the records to leave the disk", || {
            offset(EARLIEST_LOCAL) == offset(LATEST)
        });
    }
}

/// Returns the program's byte counts, or its complaint. An empty address leaves out the writers or the readers.
fn run_clients(
    program: &Path,
    case: &Case,
    write_to: &str,
    read_from: &str,
) -> Result<Value, String> {
    let crowd = |it: &Crowd| json!({"Count": it.count, "Parts": it.parts, "Seconds": it.seconds});
    let workload = json!({
        "Kind": format!("{:?}", case.kind).to_lowercase(), "Topic": TOPIC, "WriteTo": write_to, "ReadFrom": read_from,
        "Records": case.records, "Size": case.size, "Partitions": case.partitions, "HasQuotas": case.has_quotas,
        "Writers": crowd(&case.writers), "Readers": Vec::from_iter(case.readers.iter().map(crowd)),
    });
    let output = Command::new(program).arg(workload.to_string()).output();
    let output = output.expect("the program starts");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(serde_json::from_slice(&output.stdout).expect("the program prints JSON"))
}

fn number(traffic: &Value, name: &str) -> f64 {
    traffic[name].as_f64().expect("the program reports it")
}
