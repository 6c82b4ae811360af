//! How much the background scrub, at its default rate, delays a producer of another topic.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{broker::Site, raw::Connection};

use crate::{
    Plan,
    compaction::produce_p99,
    report::{median, sorted},
};

const RATE: &str = "seedlog.scrub.bytes.per.second";
const DEFAULT_RATE: &str = "4194304";

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    println!("\nscrub: {} rounds", plan.rounds);
    let dir = scratch.join(format!("scrub-{}", std::process::id()));
    let site = Site::standalone(&dir, "seedlog.scrub.interval.ms=100\n");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    for topic in ["old", "stream"] {
        assert_eq!(client.create_topic(topic, 1, &[]).unwrap(), 0);
        client.await_topic(topic);
    }
    for _ in 0..1_024 {
        client.append("old", &vec![7; 64 << 10]).unwrap();
    }
    let mut measure = |rate| {
        client.configure_brokers(RATE, rate);
        thread::sleep(Duration::from_millis(200));
        let begin = Instant::now();
        produce_p99(&mut client, || begin.elapsed() > Duration::from_secs(3))
    };
    let rounds: Vec<[f64; 2]> = (0..plan.rounds)
        .map(|_| {
            let [off, on] = ["0", DEFAULT_RATE].map(&mut measure);
            [off * 1e3, on / off]
        })
        .collect();
    for (at, name) in [
        "produce p99 without, ms",
        "p99 with to without (target 1.05)",
    ]
    .into_iter()
    .enumerate()
    {
        println!(
            "{name:<38} {:>7.2}",
            median(&sorted(rounds.iter().map(|round| round[at])))
        );
    }
    broker.kill();
    fs::remove_dir_all(dir).unwrap();
}
