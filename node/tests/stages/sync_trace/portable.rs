//! The POSIX replacements of the Linux-only system calls, forced on Linux.

use std::fs;

use seedlog_test_support::{broker::Site, paths, raw::Connection};

const LINUX_ONLY: [&str; 5] = [
    "preadv2(",
    "sendfile(",
    "fadvise64(",
    "MSG_MORE",
    "sendmsg(",
];

pub(crate) fn portable_io_serves_a_log_without_linux_calls() {
    let native = trace("SEEDLOG_PORTABLE_IO=0");
    let portable = trace("SEEDLOG_PORTABLE_IO=1");
    for call in LINUX_ONLY {
        assert!(native.contains(call), "the workload never reaches {call}");
        assert!(!portable.contains(call), "the portable path uses {call}");
    }
}

/// Writes a log, kills the broker and reads the log from disk. Returns the system calls of both runs.
fn trace(variable: &str) -> String {
    let dir = paths::temp_dir();
    let site = Site::new(&dir.path().join("node"), None, "");
    let output = dir.path().join("trace");
    let output = output.to_str().expect("a path in UTF-8");
    let start = || site.start_under(&["strace", "-f", "-A", "-E", variable, "-o", output]);
    let values: Vec<Vec<u8>> = (0..40_u8)
        .map(|number| {
            (number..=250)
                .cycle()
                .take(1 + usize::from(number) * 9973)
                .collect()
        })
        .collect();

    let process = start();
    let mut connection = Connection::to(site.address());
    connection.await_topic("orders");
    for value in &values {
        connection.append("orders", value).expect("the broker runs");
    }
    process.kill();

    let process = start();
    let read = Connection::to(site.address()).values("orders");
    assert!(
        read.into_values().eq(values),
        "records differ with {variable}"
    );
    assert!(process.stop().success());
    fs::read_to_string(output).expect("strace wrote its output")
}
