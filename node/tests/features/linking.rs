//! Cluster links.

use seedlog_test_support::{linked_node::Broker, linking::Writer};

#[test]
fn book_moves_topics_and_groups_and_returns_them() {
    let ((source, old), (_target, new)) = (Broker::start(""), Broker::start(""));
    old.ok("topic create t --config retention.ms=-1 --config flush.ms=5");
    let mut writer = Writer::new(&old, "t", Some("id"));
    writer.transact("a b c", true);
    writer.transact("aborted", false);
    assert_eq!(old.read("t -g g -n 2"), "a b");

    let printed = new.follow_book("Mirror", &old);
    assert!(
        printed.contains("flush.ms=5 does not carry over"),
        "{printed}"
    );
    assert_eq!(new.assert_mirrors(&old, "t", 0), 4);
    assert!(new.ok("topic describe t").contains("retention.ms=-1"));
    for line in [
        "produce -t t",
        "topic trim t --all",
        "topic alter t --partitions 2",
        "topic alter t --config retention.ms=1",
    ] {
        new.fails(line, "POLICY_VIOLATION");
    }
    new.fails("link delete old", "still has mirror topics");
    new.fails("link promote old --wait 0", "cancelled");
    new.await_status("t", "state", "mirroring");

    new.follow_book("Cut over", &old);
    let mut writer = Writer::new(&new, "t", Some("id"));
    writer.transact("aborted", false);
    writer.transact("d e", true);
    assert_eq!(new.read("t -g g -n 2"), "c d");

    assert!(
        new.follow_book("Go back", &old)
            .contains("differ from 8 on")
    );
    new.produce("t", "f");
    new.follow_book("Go back", &old);
    assert_eq!([old.read("t"), old.read("t -g g")], ["a b c d e f", "e f"]);
    assert!(new.follow_book("Go back", &old).contains("g is ahead"));
    assert_eq!(old.read("t -g g"), "");
    old.produce("t", "other");
    new.produce("t", "g");
    new.fails("link copy-back old", "other records in t-0 from offset 9");
    new.fails("link delete old", "written here since it went back");
    new.ok("link delete old --force");
    source.await_metric("seedlog_connections 0\n");
    assert_eq!(new.read("t"), "a b c d e f g");
}
