//! `seedlog acl` and `seedlog quota` catch mistakes, and denials name what is missing.

use crate::{Broker, column};

fn broker() -> Broker {
    Broker::with(&[
        "--override=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--override=allow.everyone.if.no.acl.found=true",
    ])
}

#[test]
fn acls_that_cannot_work_are_reported() {
    let broker = broker();
    for (options, status, text) in [
        ("alice --producer -t shop.*", 1, "--prefixed"),
        ("user:alice --producer -t t", 1, "User:NAME"),
        (
            "alice --operation write -g g",
            1,
            "does not apply to a group",
        ),
        ("alice --cluster --operation describe", 1, "--force"),
        ("bob --consumer -t t", 0, "without --group"),
        ("bob --operation read -g app*", 0, "literally"),
        ("ANONYMOUS --cluster --operation all", 0, ""),
        ("bob --cluster --operation describe", 0, ""),
    ] {
        broker.reports(&format!("acl add {options}"), status, text);
    }
    assert_eq!(broker.ok("acl list alice --json", b"").trim(), "[]");
}

#[test]
fn acls_are_filtered_and_removed_by_principal() {
    let broker = broker();
    let add = "acl add alice --operation read -t shop. -g app --prefixed";
    assert!(broker.ok(add, b"").starts_with("Added: "));
    assert!(broker.ok(add, b"").starts_with("Already exists: "));
    broker.ok("acl add bob --operation read -t other", b"");
    let names = |line: &str| column(&broker.ok(line, b""), "NAME").join(" ");
    assert_eq!(names("acl list -t shop.orders"), "shop.");
    assert_eq!(names("acl list alice -g app-1"), "app");
    broker.reports("acl remove alice --all -t shop.", 2, "cannot be used");
    assert_eq!(broker.ok("acl remove alice --all", b"").lines().count(), 2);
    assert_eq!(names("acl list"), "other");
}

#[test]
fn acls_of_subjects_are_topic_acls_under_a_prefix() {
    let broker = broker();
    broker.ok(
        "acl add alice --operation read --subject * --subject a --subject b",
        b"",
    );
    let names = |line: &str| column(&broker.ok(line, b""), "NAME").join(" ");
    assert_eq!(names("acl list --subject a"), "/subjects/ /subjects/a");
    broker.ok(
        "acl remove alice --operation read --subject * --subject a",
        b"",
    );
    assert_eq!(names("acl list"), "/subjects/b");
}

#[test]
fn denials_name_the_principal_and_the_operation() {
    let broker = broker();
    broker.ok("topic create hidden visible open", b"");
    broker.ok("acl add alice --operation all -t hidden -g g", b"");
    broker.ok("acl add ANONYMOUS --operation describe -t visible", b"");
    for (line, need) in [
        ("produce hidden", "Write on the topic"),
        ("produce visible", "Write on the topic"),
        ("consume hidden -e", "Read on the topic"),
        ("consume visible -e", "Read on the topic"),
        ("consume open -e -g g", "Read on the group"),
        ("topic describe hidden", "Describe on the topic"),
    ] {
        broker.reports(line, 1, &format!("User:ANONYMOUS needs {need}"));
    }
}

#[test]
fn a_mutation_quota_that_outlasts_the_timeout_is_named() {
    let broker = broker();
    broker.ok(
        "quota set --default-user controller_mutation_rate=0.0001",
        b"",
    );
    broker.ok("topic create first", b"");
    for line in [
        "topic create second",
        "topic alter first --partitions 9",
        "topic delete first",
    ] {
        broker.reports(line, 1, "THROTTLING_QUOTA_EXCEEDED");
    }
}

#[test]
fn quotas_are_filtered_and_a_missing_one_is_not_altered() {
    let broker = broker();
    broker.ok(
        "quota set --user alice --client-id app producer_byte_rate=1",
        b"",
    );
    broker.ok("quota set --default-user producer_byte_rate=2", b"");
    let values = |line: &str| column(&broker.ok(line, b""), "VALUE").join(" ");
    assert_eq!(values("quota list --user alice"), "1");
    assert_eq!(values("quota list --default-user"), "2");
    let delete =
        |entity: &str| broker.ok(&format!("quota delete {entity} producer_byte_rate"), b"");
    assert_eq!(delete("--user alice"), "No such quota was set.\n");
    assert_eq!(delete("--default-user"), "Altered the quotas.\n");
    assert_eq!(values("quota list"), "1");
}
