//! A source and a sink in distributed mode.

use std::{
    fs::{self, File},
    io::Write as _,
    process::Command,
};

use seedlog_test_support::{application::wait_until, broker::free_ports};

use crate::{applications, cluster, from_book, java, records, scratch};

#[test]
fn file_is_copied_once_across_a_worker_restart() {
    let dir = scratch("connect");
    let trio = cluster(&dir);
    let clients = applications(&trio.addresses(), &dir);
    let [rest] = free_ports();
    let settings = from_book("worker.properties")
        .replace("localhost:9092", clients.bootstrap())
        .replace("127.0.0.1:8083", &rest.to_string());
    fs::write(dir.join("worker.properties"), settings).unwrap();
    let start = || {
        let mut command = java("connect", &dir);
        command.args([
            "org.apache.kafka.connect.cli.ConnectDistributed",
            "worker.properties",
        ]);
        clients.spawn("worker", command)
    };
    let mut input = File::create(dir.join("input.txt")).unwrap();
    let output = || fs::read_to_string(dir.join("output.txt")).unwrap_or_default();

    for end in [1000, 2000] {
        writeln!(input, "{}", records(end - 1000..end).join("\n")).unwrap();
        let mut worker = start();
        // The second worker must find the connectors in the config topic.
        for name in ["source", "sink"].into_iter().filter(|_| end == 1000) {
            let mut put = Command::new("curl");
            put.args([
                "--fail",
                "--noproxy",
                "*",
                "-X",
                "PUT",
                "--json",
                &from_book(&format!("{name}.json")),
            ]);
            put.arg(format!("http://{rest}/connectors/{name}/config"));
            wait_until("the REST API", || put.output().unwrap().status.success());
        }
        wait_until("the last line", || {
            output().contains(&format!("record-{}\n", end - 1))
        });
        worker.stop();
        assert!(
            output().lines().eq(&records(0..end)),
            "see {}",
            dir.display()
        );
    }
}
