//! Consumer groups and share groups.

use std::io::{BufRead, BufReader};

use seedlog_test_support::shell::{Broker, column, filled};

#[test]
fn group_resumes_after_the_last_printed_record_and_is_deleted() {
    let broker = filled(5);
    let line = "consume -t t -g g --from-beginning";
    assert_eq!(broker.ok(&format!("{line} -n 2"), b""), "1\n2\n");
    let described = broker.ok("group describe", b"");
    let age = format!(
        "{:12}",
        column(described.split_once('\n').unwrap().1, "LAG-SECONDS")[0]
    );
    assert_eq!(
        described,
        "Group: g  Type: classic  State: Empty  Assignor: -  Members: 0  Coordinator: 1\n\
         TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  CONSUMER-ID  HOST  CLIENT-ID  LAG-SECONDS  LOST\n\
         t      0          2               5               3    -            -     -          AGE 0\n"
            .replace("AGE", &age)
    );
    assert_eq!(column(&broker.ok("group list --long", b""), "LAG"), ["3"]);
    assert_eq!(broker.ok(&format!("{line} -e"), b""), "3\n4\n5\n");
    assert_eq!(broker.ok(&format!("{line} --timeout-ms 3000"), b""), "");
    assert_eq!(broker.ok("group delete g", b""), "Deleted group g.\n");
    assert_eq!(broker.ok("group list", b""), "");
    broker.ok("group delete --group g --if-exists", b"");
}

#[test]
fn new_share_group_explains_its_start_which_a_group_config_changes() {
    let broker = Broker::start();
    broker.ok("produce -t t", b"old\n");
    broker.ok(
        "config set --group early share.auto.offset.reset=earliest",
        b"",
    );
    assert_eq!(
        column(&broker.ok("config list -g early", b""), "VALUE"),
        ["earliest"]
    );
    assert_eq!(
        broker.ok("consume t --share-group early -n 1", b""),
        "old\n"
    );
    broker.ok("config delete -g early share.auto.offset.reset", b"");
    assert!(
        broker
            .ok("config list -g early --all", b"")
            .contains("latest")
    );
    broker.reports("config set -g early typo=1", 1, "INVALID_CONFIG");
    broker.reports("consume t --group early", 1, "read it with --share-group");

    let mut late =
        seedlog_test_support::shell::command(&broker.address, "consume t --share-group late -n 1")
            .spawn()
            .unwrap();
    let hint = BufReader::new(late.stderr.take().unwrap())
        .lines()
        .next()
        .unwrap()
        .unwrap();
    assert!(hint.contains("starts at the end"), "{hint}");
    broker.ok("bench -t t --rate 10 --seconds 1", b"");
    assert!(late.wait().unwrap().success());
}
