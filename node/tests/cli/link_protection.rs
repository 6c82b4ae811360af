//! A mirror is never more open or less durable than its source, unless the operator accepts that.

use std::process::Stdio;

use seedlog_test_support::{
    broker::{Process, free_ports},
    linked_node::Broker,
    linking::Side,
    paths::temp_dir,
};

use crate::running::wait_until;

/// Every client of these tests is `User:ANONYMOUS`, and so is the link.
const OPEN: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true\n";
const CLOSED: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n";
/// A source in which the link reads everything.
const OPEN_TO_LINK: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS\n";
const DENIED: &str = "TOPIC_AUTHORIZATION_FAILED";

fn create(old: &Side) -> String {
    format!("link create old --source {}", old.servers())
}

fn await_same_acls(old: &Side, new: &Side) {
    wait_until("the same ACLs", || new.ok("acl list") == old.ok("acl list"));
}

/// Waits until a survey that began after this call has stored its ACLs.
fn await_survey(old: &Side, new: &Side, marker: &str) {
    old.produce(marker, "a");
    new.await_status(marker, "end_offset", 1);
}

fn three_brokers(data: &std::path::Path) -> (Process, Side) {
    let options = [
        "--brokers",
        "3",
        "--override",
        "seedlog.link.sync.interval.ms=100",
        "--override",
        "default.replication.factor=1",
        "--override",
        "min.insync.replicas=1",
    ];
    let process = Process::dev(data, &options, Stdio::null());
    let side = Side(process.addresses().to_vec());
    (process, side)
}

#[test]
fn mirrors_and_groups_follow_the_acls_of_their_source() {
    let ((mut source, old), (mut target, new)) = (Broker::start(OPEN_TO_LINK), Broker::start(OPEN));
    old.produce("salaries", "a b");
    old.produce("news", "n");
    assert_eq!(old.read("salaries -g payroll -n 1"), "a");
    old.ok("acl add hr -t salaries -g payroll --operation read");
    new.follow_book("Mirror", &old);
    new.fails("consume -t salaries --from-beginning -e", DENIED);
    new.fails(
        "consume -t news -g payroll -e",
        "GROUP_AUTHORIZATION_FAILED",
    );
    assert_eq!(new.read("news"), "n");
    assert_eq!(new.ok("acl list"), old.ok("acl list"));

    // A topic that is closed later, one that is created later, and a grant that comes and goes across a restart.
    old.ok("acl add hr -t news -t later --operation read");
    old.produce("later", "l");
    new.await_status("later", "end_offset", 1);
    new.fails("consume -t later --from-beginning -e", DENIED);
    new.fails("consume -t news --from-beginning -e", DENIED);
    old.ok("acl add 'User:*' -t salaries --operation read");
    await_same_acls(&old, &new);
    assert_eq!(new.read("salaries"), "a b");
    target.node.kill();
    old.ok("acl remove 'User:*' -t salaries --operation read");
    target.node.start();
    await_same_acls(&old, &new);
    new.await_checks(None);

    let acls = new.ok("acl list");
    source.node.kill();
    new.await_checks(Some("source"));
    new.follow_book("Fail over", &old);
    new.follow_book("Finish", &old);
    assert_eq!(new.ok("acl list"), acls);
    new.fails("consume -t salaries --from-beginning -e", DENIED);
}

#[test]
fn patterns_apply_only_to_mirrors_and_the_operators_acls_stay() {
    let ((_source, old), (_target, new)) = (Broker::start(OPEN_TO_LINK), Broker::start(OPEN));
    new.produce("hr.local", "ours");
    old.produce("hr.local", "theirs");
    old.produce("hr.salaries", "a");
    old.ok("acl add hr -t hr. --prefixed --operation read");
    old.ok("acl add bob -t '*' --operation read --deny");
    old.ok("acl add carol -t hr.salaries --operation read");
    new.ok("acl add eve -t hr.salaries --operation read --deny");
    let printed = new.ok(&create(&old));
    assert!(
        printed.contains("2 ACL(s) of the source name a prefix"),
        "{printed}"
    );
    new.fails("consume -t hr.salaries --from-beginning -e", DENIED);
    assert_eq!(new.read("hr.local"), "ours");
    new.ok("link alter old --exclude-topics hr.local");

    // The operator creates an ACL that the link has, which makes it the operator's.
    new.ok("acl add carol -t hr.salaries --operation read");
    old.ok("acl remove carol -t hr.salaries --operation read");
    old.ok("acl remove bob -t '*' --operation read --deny");
    new.await_checks(Some(
        "only this cluster has an ALLOW of Read for User:carol",
    ));
    wait_until("the DENY goes", || !new.ok("acl list").contains("bob"));
    let acls = new.ok("acl list");
    assert!(
        acls.contains("User:carol") && acls.contains("User:eve"),
        "{acls}"
    );
    new.fails("link promote old", "User:carol");
    new.ok("acl remove carol -t hr.salaries --operation read");
    new.await_checks(None);
}

#[test]
fn deleted_topic_stays_closed_and_a_promoted_one_keeps_its_grants() {
    let ((_source, old), (_target, new)) = (Broker::start(OPEN_TO_LINK), Broker::start(OPEN));
    old.produce("deleted", "a");
    old.produce("moved", "a");
    old.ok("acl add hr -t deleted --operation read");
    old.ok("acl add ANONYMOUS -t moved --operation read,write");
    new.follow_book("Mirror", &old);
    new.ok("link promote old -t moved");

    old.ok("acl remove ANONYMOUS -t moved --operation write");
    old.ok("topic delete deleted");
    new.await_status("deleted", "cause", "topic_deleted");
    await_survey(&old, &new, "first");
    old.ok("acl remove hr -t deleted --operation read");
    await_survey(&old, &new, "second");
    new.fails("consume -t deleted --from-beginning -e", DENIED);
    new.produce("moved", "b");
}

#[test]
fn cluster_without_an_authorizer_gets_a_closed_topic_only_by_force() {
    let ((_source, old), (_target, new)) = (Broker::start(OPEN_TO_LINK), Broker::start(""));
    old.produce("news", "n");
    old.produce("salaries", "a");
    old.ok("acl add hr -t salaries -t later --operation read");
    for options in ["", "--dry-run"] {
        new.fails(&format!("{} {options}", create(&old)), "has no authorizer");
    }
    assert_eq!(new.ok("link list --json").trim(), "[]");

    new.ok(&format!("{} --exclude-topics salaries", create(&old)));
    new.await_checks(None);
    old.produce("later", "l");
    new.await_checks(Some("topic later is weaker here"));
    await_survey(&old, &new, "marker");
    assert!(!new.ok("topic list").contains("later"));

    // No ACL can close the existing mirror, so it gets no more records.
    old.ok("acl add hr -t news --operation read");
    new.await_status("news", "state", "paused");
    old.produce("news", "secret");
    await_survey(&old, &new, "another");
    new.fails("link status old --watch --check", "Copying has stopped");
    assert_eq!(new.read("news"), "n");

    new.ok("link alter old --force");
    new.assert_mirrors(&old, "later", 0);
    assert_eq!(new.assert_mirrors(&old, "news", 0), 2);
    new.await_checks(Some("has no authorizer"));
    new.fails("link promote old", "has no authorizer");
    new.fails("link promote old -t later --wait 8", "--accept-weaker");
    let printed = new.ok("link promote old --accept-weaker");
    assert!(!printed.contains("failed over"), "{printed}");
}

#[test]
fn creation_names_each_reason_why_a_mirror_would_be_more_open() {
    let refuses =
        |(source, here): (&str, &str), (theirs, ours): (&[&str], &[&str]), cause: &str| {
            let ((_source, old), (_target, new)) = (Broker::start(source), Broker::start(here));
            old.produce("t", "a");
            for (side, acls) in [(&old, theirs), (&new, ours)] {
                for acl in acls {
                    side.ok(&format!("acl add {acl}"));
                }
            }
            let before = new.ok("acl list");
            new.fails(&create(&old), cause);
            assert!(!new.ok("topic list --json").contains("\"t\""));
            assert_eq!(new.ok("acl list"), before);
        };
    let (hr, cluster) = (
        "hr -t t --operation read",
        "admin --cluster --operation all --force",
    );
    let wildcard = "ops -t '*' --operation read";

    refuses(
        (CLOSED, OPEN),
        (&[], &[]),
        "is true here, but not at the source",
    );
    refuses(
        (CLOSED, OPEN),
        (&[hr], &[]),
        "any client can change the ACLs",
    );
    refuses(
        (OPEN, CLOSED),
        (&[cluster], &[]),
        "Describe on the source's cluster",
    );
    refuses((CLOSED, CLOSED), (&[hr], &[wildcard]), "User:ops on *");
    let root = format!("{CLOSED}super.users=User:ANONYMOUS;User:root");
    let deny = "root -t t --operation read --deny";
    refuses((CLOSED, &root), (&[deny], &[]), "super.users");
}

#[test]
fn subjects_of_a_mirrored_registry_follow_their_acls() {
    let [theirs, ours] = free_ports();
    let registry = |base: &str, at| {
        Broker::start(&format!(
            "{base}seedlog.schema.registry.listener={at}\nseedlog.schema.registry.security.listener=PLAINTEXT"
        ))
    };
    let ((_source, old), (_target, new)) = (registry(OPEN_TO_LINK, theirs), registry(OPEN, ours));
    old.ok(&format!("schema list --schema-registry http://{theirs}"));
    old.ok("acl add hr --subject salaries-value --operation read");
    new.follow_book("Mirror", &old);
    assert_eq!(new.ok("acl list"), old.ok("acl list"));
}

#[test]
fn link_from_before_the_finalization_mirrors_no_closed_topic_until_it() {
    let level_8 = format!("{OPEN}seedlog.initial.metadata.version=8");
    let ((_source, old), (_target, new)) = (Broker::start(OPEN_TO_LINK), Broker::start(&level_8));
    old.produce("t", "a");
    new.follow_book("Mirror", &old);
    old.ok("acl add hr -t t -t later --operation read");
    old.produce("later", "l");
    new.await_checks(Some("seedlog.metadata.version=9"));
    new.ok("cluster status --check --rolling");
    new.fails("link alter old --force", "seedlog.metadata.version=9");
    await_survey(&old, &new, "marker");
    assert!(
        !new.ok("link status old --json")
            .contains(r#""topic": "later""#)
    );

    new.ok("cluster upgrade");
    new.await_status("later", "end_offset", 1);
    assert_eq!(new.ok("acl list"), old.ok("acl list"));
    new.await_checks(None);
}

#[test]
fn mirror_gets_the_replicas_and_the_min_isr_of_its_source() {
    let directories = [temp_dir(), temp_dir()];
    let [(_source, old), (_target, new)] =
        directories.each_ref().map(|it| three_brokers(it.path()));
    old.ok("topic create t --replication-factor 3 --config min.insync.replicas=2");
    old.ok("topic create u --replication-factor 1");
    new.follow_book("Mirror", &old);
    let described: serde_json::Value = new.ok("topic describe t --json").parse().unwrap();
    let replicas = described[0]["partitions"][0]["replicas"].as_array();
    assert_eq!(replicas.map(Vec::len), Some(3), "{described}");
    assert!(new.ok("topic describe t").contains("min.insync.replicas=2"));

    old.ok("topic reassign u --replication-factor 2");
    old.ok("topic alter u --config min.insync.replicas=2");
    new.await_checks(Some("the replication factor is 1 here, and 2 there"));
    new.fails("link promote old", "--replication-factor 2");
    new.ok("topic reassign u --replication-factor 2");
    new.await_checks(None);
    new.follow_book("Cut over", &old);
    assert!(new.ok("topic describe u").contains("min.insync.replicas=2"));
}

#[test]
fn fewer_brokers_than_replicas_need_force_twice() {
    let directory = temp_dir();
    let ((_source, old), (_target, new)) = (three_brokers(directory.path()), Broker::start(""));
    old.ok("topic create t --replication-factor 3 --config min.insync.replicas=2");
    old.produce("t", "a");
    let cause = "the replication factor is 1 here, and 3 there";
    new.fails(&create(&old), cause);
    new.ok(&format!("{} --force", create(&old)));
    new.assert_mirrors(&old, "t", 0);
    new.await_checks(Some(cause));
    new.fails("link promote old", cause);
    new.ok("link promote old --force");
    new.produce("t", "b");
    assert_eq!(new.read("t"), "a b");
}
