//! `seedlog consume --share-group`, and share groups in `seedlog group`, the metrics and the status page.

use rustix::process::Signal;
use seedlog_test_support::{
    broker::{Site, http},
    paths::temp_dir,
};

use crate::{
    Broker, column, numbers,
    running::{Running, wait_until},
};

/// Writes the numbers from 1 to 5 to the one partition of topic `t`, and creates the share group `g` at its start.
fn fill(broker: &Broker) {
    broker.ok("topic create t --partitions 1", b"");
    broker.ok("produce -t t", numbers(5).as_bytes());
    broker.ok(
        "group reset-offsets g --share -t t --to-earliest --execute",
        b"",
    );
}

fn described(broker: &Broker) -> [String; 3] {
    let output = broker.ok("group describe g", b"");
    ["START-OFFSET", "LAG", "MEMBERS"].map(|name| column(&output, name).join(" "))
}

#[test]
fn share_group_resumes_after_the_accepted_records_and_is_reset_and_deleted() {
    let broker = Broker::start();
    fill(&broker);
    let consume = |count: usize| broker.ok(&format!("consume t --share-group g -n {count}"), b"");
    assert_eq!(consume(2), "1\n2\n");
    assert_eq!(
        broker.ok("group describe g", b""),
        "Group: g  Type: share  State: Empty  Assignor: simple  Members: 0  Coordinator: 1\n\
         TOPIC  PARTITION  START-OFFSET  LAG  MEMBERS\n\
         t      0          2             3    0\n"
    );
    assert_eq!(broker.ok("group list", b""), "g\n");
    let listed = broker.ok("group list --long", b"");
    assert_eq!(
        ["TYPE", "LAG"].map(|name| column(&listed, name)),
        [["share"], ["3"]]
    );
    assert_eq!(consume(3), "3\n4\n5\n");

    broker.ok("group reset-offsets g -t t --to-earliest", b"");
    assert_eq!(described(&broker), ["5", "0", "0"], "a dry run");
    broker.ok(
        "group reset-offsets g --all-topics --shift-by -2 --execute",
        b"",
    );
    assert_eq!(consume(2), "4\n5\n");
    assert_eq!(broker.ok("group delete g", b""), "Deleted group g.\n");
    assert_eq!(broker.ok("group list", b""), "");
}

#[test]
fn share_group_with_a_member_is_neither_reset_nor_deleted() {
    let broker = Broker::start();
    fill(&broker);
    let mut member = Running::start(&broker.address, "consume t --share-group g");
    assert_eq!(member.lines().take(5), numbers(5));
    wait_until("the records are accepted", || {
        described(&broker) == ["5", "0", "1"]
    });
    for line in [
        "group delete g",
        "group reset-offsets g -t t --to-earliest --execute",
    ] {
        let (code, text) = broker.fails(line, b"");
        assert!(code == 1 && text.contains("member"), "{line}: {text}");
    }
    assert_eq!(member.stop(Signal::TERM), Some(143));
    assert_eq!(described(&broker), ["5", "0", "0"]);
}

#[test]
fn consumer_group_is_not_joined_as_a_share_group() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 1", b"");
    broker.ok("group reset-offsets c -t t --to-earliest --execute", b"");
    let (code, text) = broker.fails("consume t --share-group c", b"");
    assert!(code == 1 && text.contains("share group"), "{text}");
}

#[test]
fn metrics_and_status_page_show_share_groups() {
    let data = temp_dir();
    let site = Site::standalone(data.path(), "seedlog.http.listener=127.0.0.1:0\n");
    let process = site.start();
    let get = |path: &str| http(&site, path);
    let broker = Broker {
        address: process.address().to_string(),
        process,
        data,
    };
    fill(&broker);
    broker.ok("consume t --share-group g -n 2", b"");

    let metrics = get("/metrics");
    for series in [
        r#"share_group_start_offset{group="g",topic="t",partition="0"} 2"#,
        r#"share_group_lag{group="g",topic="t",partition="0"} 3"#,
        r#"share_acknowledged_records_total{type="accept"} 2"#,
        "share_sessions 0",
        "share_locked_records 0",
    ] {
        let line = format!("\nseedlog_{series}\n");
        assert!(metrics.contains(&line), "{series}: {metrics}");
    }
    let page = get("/");
    let row = page.split("<tr").find(|row| row.contains("(share)"));
    let row = row.unwrap_or_else(|| panic!("no share group in {page}"));
    let cells = row.split("</tr>").next().unwrap().split("<td").skip(1);
    let cells: Vec<&str> = cells.filter_map(|it| it.split(['>', '<']).nth(1)).collect();
    assert_eq!(cells, ["g", "Empty (share)", "t", "1", "3"]);
}
