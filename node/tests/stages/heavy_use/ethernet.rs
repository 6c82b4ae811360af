//! Runs a case in a network namespace of its own, whose loopback has Ethernet's packet size.
//!
//! The kernel sizes a socket's send buffer by its packets. With loopback's 64 KiB, that buffer takes megabytes of a response that
//! nobody reads, so the broker does not feel the reader.

use std::{
    env,
    process::{Command, Stdio},
};

const CASE: &str = "SEEDLOG_TEST_NAMESPACE_CASE";

/// Returns the name of the case for which this process was started in a namespace.
pub(crate) fn own_case() -> Option<String> {
    env::var(CASE).ok()
}

/// Starts this program again in a new namespace, where the same call runs `case`. Returns its summary.
pub(crate) fn run(name: &str, case: impl FnOnce() -> String) -> String {
    if own_case().is_some() {
        return case();
    }

    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "sh", "-c"])
        .arg("ip link set lo mtu 1500 up && exec \"$0\"")
        .arg(env::current_exe().expect("this program has a path"))
        .env(CASE, name)
        .stderr(Stdio::inherit())
        .output()
        .expect("unshare is installed");
    assert!(
        output.status.success(),
        "in its namespace: {}",
        output.status
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}
