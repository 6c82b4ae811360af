//! Measures the turns of a controller that plans for 10,000 partitions: the slowest ApiVersions request during each command.

use std::{fs, net::SocketAddr, path::Path, thread, time::Duration};

use seedlog_core::protocol::messages::ApiVersionsRequestData;
use seedlog_test_support::{node::Separate, shell};

use crate::{Plan, client::Client, probe, rounds};

const TOPICS: usize = 10;
const COMMANDS: [&str; 2] = [
    "cluster rebalance --dry-run",
    "cluster decommission 1 --dry-run",
];
/// Every broker reports all its replicas in this time.
const REPORTS: Duration = Duration::from_secs(30);

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let dir = scratch.join(format!("plans-{}", std::process::id()));
    let mut cluster = Separate::new(&dir, 1, "seedlog.balance.auto.enable=false");
    cluster.start();
    let broker = cluster.brokers[0].site.address();

    // Broker 3 gets no replica, so a third of them must move.
    seedlog(broker, "config set --broker 3 cordoned.log.dirs=*");
    for topic in 0..TOPICS {
        seedlog(
            broker,
            &format!("topic create t{topic} --partitions 1000 --replication-factor 2"),
        );
    }
    seedlog(broker, "config delete --broker 3 cordoned.log.dirs");
    thread::sleep(REPORTS);

    println!("\n| Command | Plan | Longest wait, ms |\n| --- | --- | ---: |");
    let probed = (
        cluster.controllers[0].site.address(),
        Duration::from_millis(1),
    );
    for command in COMMANDS {
        let mut output = String::new();
        let waits = Vec::from_iter((0..plan.rounds).map(|_| {
            let ping =
                |client: &mut Client| drop(client.call(0, &ApiVersionsRequestData::default()));
            probe::slowest_ms(probed, ping, || output = seedlog(broker, command))
        }));
        let (moves, waits) = (
            output.lines().last().unwrap(),
            rounds::summary(waits.into_iter()),
        );
        println!("| {command} | {moves} | {waits} |");
    }

    drop(cluster);
    fs::remove_dir_all(&dir).unwrap();
}

fn seedlog(broker: SocketAddr, line: &str) -> String {
    let output = shell::run(&broker.to_string(), line, b"");
    assert!(
        output.status.success(),
        "{line}: {}",
        shell::errors(&output)
    );
    String::from_utf8(output.stdout).unwrap()
}
