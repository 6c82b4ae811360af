//! The CPU and memory cost of metrics and ACLs together.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    path::Path,
    process::Command,
    time::Instant,
};

use seedlog_core::protocol::messages::{CreateAclsRequestData, create_acls_request::AclCreation};
use seedlog_test_support::broker::free_ports;

use crate::{
    Plan, Work,
    batch::Request,
    client::{Client, topic},
    measure::{Sample, Usage},
    report::{median, sorted},
    subject::{BINARY, await_ready},
};

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    println!(
        "\nmetrics and ACLs: {} rounds of {} MiB",
        plan.rounds,
        plan.bytes >> 20
    );
    let mut results: [Vec<(f64, f64)>; 2] = Default::default();
    for round in 0..plan.rounds {
        for at in [round % 2, 1 - round % 2] {
            results[at].push(measure(plan, scratch, at == 1));
        }
    }
    println!("      CPU-s/GB   to off     min-max   idle RSS MiB");
    for (name, own) in ["off", "on"].iter().zip(&results) {
        let ratios = sorted(own.iter().zip(&results[0]).map(|(own, off)| own.0 / off.0));
        println!(
            "{name:<3} {:>10.3} {:>8.3} {:>6.2}-{:.2} {:>14.1}",
            median(&sorted(own.iter().map(|result| result.0))),
            median(&ratios),
            ratios[0],
            ratios[ratios.len() - 1],
            median(&sorted(own.iter().map(|result| result.1))),
        );
    }
}

/// Returns the CPU seconds per produced GB, including one scrape, and the RSS in MiB before the load.
fn measure(plan: &Plan, scratch: &Path, is_on: bool) -> (f64, f64) {
    let dir = tempfile::tempdir_in(scratch).unwrap();
    let [http] = free_ports();
    let mut settings = format!(
        "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data\nlog.flush.interval.messages={}\n",
        i64::MAX
    );
    if is_on {
        settings += &format!(
            "seedlog.http.listener={http}\nallow.everyone.if.no.acl.found=true\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
        );
    }
    fs::write(dir.path().join("conf"), settings).unwrap();
    let mut command = Command::new(BINARY);
    command
        .args(["start", "--config", "conf"])
        .current_dir(&dir)
        .env("SEEDLOG_LOG", "error");
    let (mut child, address) = await_ready(command);
    let mut client = Client::connect(address);
    client.create_topic(1);
    if is_on {
        create_acls(&mut client);
        scrape(http);
    }
    let idle_kib = Usage::of(child.id()).rss_kib;
    let requests = [Request::new(plan.request_bytes, 0, -1)];
    let mut produce = |bytes| client.produce(&requests, bytes, Work::Produce.in_flight(), true);
    produce(plan.bytes / 8);
    let (before, begin) = (Usage::of(child.id()), Instant::now());
    let count = produce(plan.bytes);
    if is_on {
        scrape(http);
    }
    let sample = Sample::between(
        &before,
        &Usage::of(child.id()),
        begin.elapsed(),
        (count, plan.bytes),
    );
    child.kill().unwrap();
    child.wait().unwrap();
    (sample.cpu_per_gb(), idle_kib as f64 / 1024.0)
}

/// Allows writes to the measured topic and 999 others, so that an ACL decides every request.
fn create_acls(client: &mut Client) {
    const TOPIC: i8 = 2;
    const LITERAL: i8 = 3;
    const WRITE: i8 = 4;
    const ALLOW: i8 = 3;
    let names = (1..1_000)
        .map(|number| format!("other-{number}").into())
        .chain([topic()]);
    let creations = names.map(|resource_name| AclCreation {
        resource_type: TOPIC,
        resource_name,
        resource_pattern_type: LITERAL,
        principal: "User:ANONYMOUS".to_owned().into(),
        host: "*".to_owned().into(),
        operation: WRITE,
        permission_type: ALLOW,
        ..Default::default()
    });
    let response = client.call(
        3,
        &CreateAclsRequestData::default().with_creations(creations.collect()),
    );
    assert!(response.results.iter().all(|result| result.error_code == 0));
}

fn scrape(http: SocketAddr) {
    let mut stream = TcpStream::connect(http).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.ends_with("# EOF\n"), "{response}");
}
