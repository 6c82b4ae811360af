//! Starts and stops.

use std::process::Stdio;

use seedlog_test_support::{
    broker::{FlushPolicy, Process, Site},
    paths::temp_dir,
    raw::Connection,
};

#[test]
fn dev_needs_only_a_directory() {
    let dir = temp_dir();
    let broker = Process::dev(&dir.path().join("a b"), &[], Stdio::null());
    let mut client = Connection::to(broker.address());
    client.await_topic("quick");
    assert_eq!(client.append("quick", b"start").unwrap(), 0);
    assert!(broker.stop().success());
    assert!(dir.path().join("a b/quick-0").is_dir());
}

#[test]
fn records_are_there_after_an_orderly_stop() {
    for policy in [FlushPolicy::Durable, FlushPolicy::Replicated] {
        let dir = temp_dir();
        let site = Site::standalone(dir.path(), policy.setting());
        let broker = site.start();
        let mut client = Connection::to(broker.address());
        client.await_topic("kept");
        for number in 0..100 {
            client.append("kept", &[number; 100]).unwrap();
        }
        assert!(broker.stop().success());
        let broker = site.start();
        let values = Connection::to(broker.address()).values("kept");
        assert_eq!(values.len(), 100);
        assert!(broker.stop().success());
    }
}
