//! MirrorMaker 2, Kafka Connect and Spark against real processes, with the files of the book's how-to pages.

#![expect(clippy::unwrap_used, reason = "a failed step fails the test")]

mod connect;
mod mirror;
mod spark;

use std::{
    fs,
    net::SocketAddr,
    ops::Range,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_test_support::{application::Applications, paths, tools, trio::Trio};

/// An empty directory, kept after the test for its logs.
fn scratch(name: &str) -> PathBuf {
    let dir = paths::target().join("tmp/ecosystem").join(name);
    let _absent = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).unwrap();
    dir
}

fn cluster(dir: &Path) -> Trio {
    let mut trio = Trio::new(dir, 9000, None);
    trio.start(&[1, 2, 3]);
    trio
}

fn applications(brokers: &[SocketAddr], dir: &Path) -> Applications {
    Applications::new(
        &tools::install("client-tools", "clients"),
        brokers,
        &dir.join("logs"),
    )
}

fn from_book(file: &str) -> String {
    fs::read_to_string(paths::workspace().join("book/src/integrations").join(file)).unwrap()
}

fn java(engine: &str, dir: &Path) -> Command {
    let jars = tools::install("engines", "engines").join(engine);
    let mut command = Command::new("java");
    command
        .current_dir(dir)
        .args(["-Xmx2g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command.args(["-cp", &format!("{0}:{0}/*", jars.display())]);
    command
}

fn records(numbers: Range<u32>) -> Vec<String> {
    numbers.map(|number| format!("record-{number}")).collect()
}
