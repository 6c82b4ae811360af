//! What an operator sees of a cluster's health: `cluster status --check`, `/ready` and the condition metric.

use std::{net::SocketAddr, process::Command};

use crate::{
    broker::{Site, http},
    features::eventually,
    paths,
};

/// The line of `server.properties` that the functions on a [`Site`] need.
pub const HTTP: &str = "seedlog.http.listener=127.0.0.1:0\n";

/// One run of `cluster status --check`.
#[derive(Debug)]
pub struct Status {
    pub passed: bool,
    /// Standard output, then standard error.
    pub text: String,
}

impl Status {
    pub fn check(broker: SocketAddr, flags: &[&str]) -> Self {
        let output = Command::new(paths::binary())
            .args(["cluster", "status", "--check", "-b", &broker.to_string()])
            .args(flags)
            .output()
            .expect("seedlog starts");
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
        Self {
            passed: output.status.success(),
            text: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        }
    }

    /// Polls the check until `find` accepts its result. A failed test shows each change of the problems.
    pub fn poll<T>(
        what: &str,
        broker: SocketAddr,
        flags: &[&str],
        mut find: impl FnMut(Self) -> Option<T>,
    ) -> T {
        let mut last = String::new();
        eventually(what, || {
            let status = Self::check(broker, flags);
            let lines = status.text.lines();
            let lines =
                lines.filter(|line| line.starts_with("Warning:") || line.starts_with("error"));
            let problems = lines.collect::<Vec<_>>().join("\n");
            if problems != last {
                println!("{problems}");
                last = problems;
            }
            find(status)
        })
    }

    pub fn await_passed(broker: SocketAddr, flags: &[&str]) {
        Self::poll("a check that passes", broker, flags, |status| {
            status.passed.then_some(())
        });
    }

    /// Waits until the check fails with a line that has all `texts`.
    pub fn await_failed(broker: SocketAddr, flags: &[&str], texts: &[&str]) -> Self {
        let what = format!("a check that fails with {texts:?}");
        Self::poll(&what, broker, flags, |status| {
            (!status.passed && status.has_line(texts)).then_some(status)
        })
    }

    /// Whether one line has all `texts`.
    pub fn has_line(&self, texts: &[&str]) -> bool {
        let mut lines = self.text.lines();
        lines.any(|line| texts.iter().all(|text| line.contains(text)))
    }
}

pub fn is_ready(site: &Site) -> bool {
    let response = http(site, "/ready");
    match response.split(' ').nth(1) {
        Some("200") => true,
        Some("503") => false,
        _ => panic!("not a response of /ready: {response}"),
    }
}

#[track_caller]
pub fn assert_ready<'a>(sites: impl IntoIterator<Item = &'a Site>) {
    for site in sites {
        assert!(is_ready(site), "{} is not ready", site.dir.display());
    }
}

pub fn has_condition(site: &Site, kind: &str) -> bool {
    http(site, "/metrics").contains(&format!("\nseedlog_condition{{kind=\"{kind}\"}} 1\n"))
}
