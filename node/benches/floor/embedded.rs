//! How long an embedded cluster takes to become ready.

use std::time::Instant;

use seedlog::embedded::Cluster;

use crate::{
    Plan,
    report::{median, sorted},
};

pub(crate) fn run(plan: &Plan) {
    println!("\nembedded cluster: {} rounds", plan.rounds);
    for brokers in [1, 3] {
        let millis = sorted((0..plan.rounds).map(|_| {
            let begin = Instant::now();
            let _cluster = Cluster::start(brokers).unwrap();
            begin.elapsed().as_secs_f64() * 1e3
        }));
        println!(
            "{brokers} ready: median {:.1} ms, maximum {:.1} ms",
            median(&millis),
            millis[millis.len() - 1]
        );
    }
}
