//! Applications on default settings, against `seedlog dev` and against three processes.
//!
//! The checks of a cluster run concurrently, because they mostly wait for heartbeats.

mod formats;
mod groups;
mod topic;

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::Path,
    thread,
    time::Instant,
};

use seedlog_test_support::application::{self, Applications};

use crate::{
    broker::{Process, Site},
    suite::Suite,
    trio::Trio,
};

/// A cluster and the applications that are pointed at it.
struct Target {
    brokers: Vec<SocketAddr>,
    applications: Applications,
}

/// A named check, which panics or returns a summary.
type Check = (String, Box<dyn Fn(&Target) -> String + Sync>);

/// Runs the wanted checks. Apache Kafka, if given, replaces `seedlog dev`.
pub(crate) fn run(
    suite: &mut Suite,
    wanted: &dyn Fn(&str) -> bool,
    tools: &Path,
    work: &Path,
    kafka: Option<&Path>,
) {
    let target = |brokers: &[SocketAddr], directory: &Path| Target {
        brokers: brokers.to_vec(),
        applications: Applications::new(tools, brokers, &directory.join("clients")),
    };
    let single = |directory: &Path| {
        let (process, address) = start_single(directory, kafka);
        (process, target(&[address], directory))
    };
    let on_dev = checks("dev", wanted);
    if !on_dev.is_empty() {
        let (_process, target) = single(&work.join("dev"));
        concurrently(suite, &on_dev, &target);
    }
    let on_three = checks("three", wanted);
    if !on_three.is_empty() && kafka.is_none() {
        let directory = work.join("three");
        let mut trio = Trio::new(&directory, 9_000, None);
        trio.start(&[1, 2, 3]);
        concurrently(suite, &on_three, &target(&trio.addresses(), &directory));
    }
    let name = "formats_are_read_by_kafkas_tools";
    if wanted(name) {
        suite.check(name, |_| {
            let directory = work.join("formats");
            let (process, target) = single(&directory);
            Ok(formats::check(&target, process, &directory.join("data")))
        });
    }
}

fn start_single(directory: &Path, kafka: Option<&Path>) -> (Process, SocketAddr) {
    if let Some(distribution) = kafka {
        let site = Site::new(directory, None, "");
        return (site.start_kafka(distribution), site.address());
    }
    let _absent = fs::remove_dir_all(directory);
    fs::create_dir_all(directory).expect("a directory under target/ can be created");
    let log =
        File::create(directory.join("broker.log")).expect("a file under target/ can be created");
    let process = Process::dev(&directory.join("data"), &[], log);
    let address = process.address();
    (process, address)
}

fn checks(cluster: &str, wanted: &dyn Fn(&str) -> bool) -> Vec<Check> {
    let mut checks: Vec<Check> = vec![
        (
            format!("{cluster}/seedlog-consume"),
            Box::new(groups::share_with_seedlog),
        ),
        (
            format!("{cluster}/online_migration"),
            Box::new(groups::migrate),
        ),
        (
            format!("{cluster}/kafka-consumer-groups"),
            Box::new(groups::administer),
        ),
    ];
    for name in application::ALL {
        checks.push((
            format!("{cluster}/defaults/{name}"),
            Box::new(move |target| groups::share_and_resume(target, name)),
        ));
    }
    checks.retain(|(name, _)| wanted(name));
    checks
}

fn concurrently(suite: &mut Suite, checks: &[Check], target: &Target) {
    let from = Instant::now();
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (name, check) in checks {
            let thread = thread::Builder::new()
                .name(name.clone())
                .spawn_scoped(scope, || (check(target), from.elapsed()));
            threads.push((name, thread.expect("a thread starts")));
        }
        for (name, thread) in threads {
            match thread.join() {
                Ok((summary, elapsed)) => suite.report(name, Ok(summary), elapsed),
                Err(_) => suite.report(name, Err("see the panic above".to_owned()), from.elapsed()),
            }
        }
    });
}
