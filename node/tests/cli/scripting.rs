//! `--json`, `topic alter`, line ends and error text.

use serde_json::{Value, json};

use crate::Broker;

fn document(broker: &Broker, line: &str) -> Value {
    let output = broker.ok(&format!("{line} --json"), b"");
    assert!(!output.trim_end().contains(char::is_control), "{output:?}");
    serde_json::from_str(&output).unwrap()
}

#[test]
fn listings_are_json_with_exact_names() {
    let broker = Broker::start();
    for line in [
        "topic list",
        "topic describe",
        "group list",
        "group describe",
    ] {
        assert_eq!(document(&broker, line), json!([]));
    }
    let group = "a\n\"\\\u{1b}\u{9b}\u{202e}é";
    broker.ok("produce -t t", b"1\n2\n3\n");
    broker.ok(
        &format!("consume -t t --from-beginning -n 1 --group {group}"),
        b"",
    );
    for (line, pointer, expected) in [
        ("topic list --exclude-internal", "/0/topic", json!("t")),
        ("topic describe t", "/0/partitions/0/isr", json!([1])),
        ("group list", "/0/group", json!(group)),
        ("group list", "/0/lag", json!(2)),
        ("group describe", "/0/offsets/0/lag", json!(2)),
        ("cluster status --check", "/healthy", json!(true)),
        ("cluster status", "/quorum/voters/0/lag", json!(0)),
        (
            "cluster features",
            "/0/features/seedlog.metadata.version/min",
            json!(1),
        ),
    ] {
        assert_eq!(
            document(&broker, line).pointer(pointer),
            Some(&expected),
            "{line}"
        );
    }
    assert_eq!(broker.fails("topic describe t missing --json", b"").0, 1);
}

#[test]
fn alter_applies_nothing_if_one_change_is_invalid() {
    let broker = Broker::start();
    broker.ok(
        "topic create t --config segment.ms=9 --config retention.ms=8",
        b"",
    );
    broker.ok("topic alter t --partitions 3 --config cleanup.policy=compact,delete --delete-config segment.ms", b"");
    for (line, status, text) in [
        (
            "t --partitions 2 --config retention.ms=1",
            1,
            "would not be an increase",
        ),
        (
            "t --partitions 4 --config retention.ms=x",
            1,
            "Not a number",
        ),
        ("t --partitions 2000000000", 1, "at most 10000"),
        ("t --delete-config retention", 2, "unknown topic config"),
        ("t", 2, "--partitions"),
        (
            "missing --config preallocate=true",
            1,
            "preallocate has no effect",
        ),
    ] {
        let (found, errors) = broker.fails(&format!("topic alter {line}"), b"");
        assert!(
            found == status && errors.contains(text),
            "{line}: {found} {errors}"
        );
    }
    let topic = &document(&broker, "topic describe t")[0];
    assert_eq!(topic["partition_count"], 3);
    assert_eq!(
        topic["configs"],
        json!({ "cleanup.policy": "compact,delete", "retention.ms": "8" })
    );
}

#[test]
fn errors_name_limits_and_escape_arguments() {
    let broker = Broker::start();
    for count in [10_000, 10_001] {
        let (_, errors) = broker.fails(&format!("topic create t --partitions {count}"), b"");
        assert!(errors.contains("The limit is 10000"), "{errors}");
    }
    for line in [
        "topic create",
        "topic describe",
        "group delete",
        "topic create t --partitions",
        "topic",
    ] {
        let (_, errors) = broker.fails(&format!("{line} a\n\u{1b}[2Jb"), b"");
        assert!(
            errors.contains(r"a\n\u{1b}[2Jb") && !errors.contains('\u{1b}'),
            "{line}: {errors:?}"
        );
    }
}

#[test]
fn produce_ends_lines_at_cr_and_crlf_unless_raw() {
    let broker = Broker::start();
    for (topic, flag, expected) in [
        ("text", "", "a\n\nb\nc\n"),
        ("raw", " --raw", "a\r\n\r\nb\rc\n"),
    ] {
        broker.ok(&format!("produce -t {topic}{flag}"), b"a\r\n\r\nb\rc");
        assert_eq!(
            broker.ok(&format!("consume -t {topic} --from-beginning -e"), b""),
            expected
        );
    }
}
