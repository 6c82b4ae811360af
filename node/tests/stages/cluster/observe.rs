//! Reads a node's state as an operator would: from `cluster status`, its log and its HTTP listener.

use std::{net::SocketAddr, process::Command};

pub(crate) use seedlog_test_support::broker::http;
use seedlog_test_support::{broker::Site, paths};

/// The setting that [`http`] needs.
pub(crate) const HTTP: &str = "seedlog.http.listener=127.0.0.1:0\n";

/// Runs `cluster status --check`. The error is everything that it printed.
pub(crate) fn check(broker: SocketAddr) -> Result<(), String> {
    let output = Command::new(paths::binary())
        .args(["cluster", "status", "--check", "-b", &broker.to_string()])
        .output()
        .expect("the command starts");
    match output.status.code() {
        Some(0) => Ok(()),
        Some(1) => Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into()),
        _ => panic!("{output:?}"),
    }
}

pub(crate) fn log(site: &Site) -> String {
    site.read_log()
}

/// Returns a gauge without labels.
pub(crate) fn gauge(site: &Site, name: &str) -> i64 {
    let (metrics, prefix) = (http(site, "/metrics"), format!("seedlog_{name} "));
    let value = metrics
        .lines()
        .find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
    value.unwrap_or_else(|| panic!("no {name} in {metrics}"))
}
