//! Broker CPU per GB over TLS, for Seedlog and for Apache Kafka. kcat is the client, and neither broker fsyncs.

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

use seedlog_test_support::{
    application::wait_until,
    broker::{FlushPolicy, Site, free_ports},
    raw::Connection,
    security::Certificates,
    tools,
};

use crate::{
    Plan,
    measure::Usage,
    report::{median, sorted},
};

const RECORD_BYTES: usize = 1024;
/// For the JIT compiler.
const WARM_UP_ROUNDS: usize = 3;

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    println!(
        "\nTLS, CPU-s/GB: {} rounds of {} MiB",
        plan.rounds,
        plan.bytes >> 20
    );
    let [seedlog, kafka] =
        [false, true].map(|is_kafka| measure(plan, &scratch.join("tls"), is_kafka));
    for (index, work) in ["produce", "fetch"].into_iter().enumerate() {
        let (seedlog, kafka) = (seedlog[index], kafka[index]);
        println!(
            "{work:<8} seedlog {seedlog:.3}, Kafka {kafka:.3}, ratio {:.2}",
            seedlog / kafka
        );
    }
}

fn measure(plan: &Plan, directory: &Path, is_kafka: bool) -> [f64; 2] {
    let files = Certificates::generate();
    let [plain, secure, controller] = free_ports();
    let settings = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{plain},SSL://{secure},CONTROLLER://{controller}\nssl.cipher.suites=TLS_AES_256_GCM_SHA384\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\nlog.segment.delete.delay.ms=0\n{}{}",
        files.key_store("node"),
        FlushPolicy::Replicated.setting()
    );
    let site = Site::with(directory, plain, &settings);
    let broker = if is_kafka {
        site.launch_kafka_with(
            &tools::install("kafka-jars", "kafka-4.3.1"),
            &["-Xms1g", "-Xmx1g", "-XX:+UseG1GC"],
        )
    } else {
        site.start()
    };
    wait_until("the broker", || {
        Connection::open(plain).is_ok_and(|mut connection| connection.has_broker())
    });
    let records = usize::try_from(plan.bytes).unwrap() / RECORD_BYTES;
    let input = files.file(&("x".repeat(RECORD_BYTES) + "\n").repeat(records));
    let (mut admin, mut costs) = (Connection::to(plain), Vec::new());
    for round in 0..WARM_UP_ROUNDS + plan.rounds {
        let topic = format!("t{round}");
        admin.await_topic(&topic);
        costs.push(
            [
                ["-P", "-l", input.to_str().unwrap()],
                ["-C", "-c", &records.to_string()],
            ]
            .map(|work| {
                let mut kcat = Command::new("kcat");
                kcat.args([
                    "-q",
                    "-b",
                    &secure.to_string(),
                    "-t",
                    &topic,
                    "-X",
                    "security.protocol=SSL",
                    "-X",
                ]);
                kcat.arg(format!("ssl.ca.location={}", files.pem("ca")))
                    .args(work);
                let before = Usage::of(broker.pid()).cpu;
                assert!(kcat.stdout(Stdio::null()).status().unwrap().success());
                Usage::of(broker.pid())
                    .cpu
                    .saturating_sub(before)
                    .as_secs_f64()
                    * 1e9
                    / plan.bytes as f64
            }),
        );
        admin.delete_topic(&topic).unwrap();
    }
    broker.kill();
    fs::remove_dir_all(directory).unwrap();
    [0, 1].map(|work| {
        median(&sorted(
            costs[WARM_UP_ROUNDS..].iter().map(|round| round[work]),
        ))
    })
}
