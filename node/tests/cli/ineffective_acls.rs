//! A DENY denies, or else every way to store it says that it does not.

use seedlog_test_support::{
    features::eventually,
    linked_node::Broker,
    linking::Side,
    status::{Status, has_condition},
};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true\n";

/// Kafka's tool stores what `seedlog acl add` refuses. Returns what it printed.
fn add_as_kafka(side: &Side, options: &str) -> String {
    let script = format!(
        "directory=$(mktemp -d); trap 'rm -r \"$directory\"' EXIT; ln -s \"$0\" \"$directory/kafka-acls\"\n\
         \"$directory/kafka-acls\" --bootstrap-server {} --add {options} 2>&1",
        side.servers()
    );
    side.shell(&script).unwrap()
}

#[test]
fn copied_subnet_is_denied() {
    let ((_source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(AUTHORIZER));
    new.produce("t", "a");
    old.ok("acl add 'User:*' -t t --operation read --host 0.0.0.0/0");
    let copy = format!("link copy-acls --source {}", old.servers());
    new.ok(&copy);
    assert_eq!(new.read("t"), "a");

    old.ok("acl add 'User:*' -t t --operation read --deny --host 127.0.0.0/8");
    new.ok(&copy);
    new.fails(
        "consume -t t --from-beginning -e",
        "TOPIC_AUTHORIZATION_FAILED",
    );
    new.ok("cluster status --check");
}

#[test]
fn deny_that_can_never_match_is_refused_or_reported() {
    let ((source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(AUTHORIZER));
    old.ok("acl add alice -t t --operation read");
    let copy = format!("link copy-acls --source {}", old.servers());
    for (ours, kafkas, cause) in [
        (
            "Group:interns -t t",
            "--deny-principal Group:interns --topic t",
            "of the type User",
        ),
        (
            "bob -t t --host example.test",
            "--deny-principal User:bob --topic t --deny-host example.test",
            "its host is not",
        ),
        (
            "bob -t 'shop.*'",
            "--deny-principal User:bob --topic 'shop.*'",
            "no topic can have",
        ),
    ] {
        let refusal = old.shell(&format!("seedlog acl add {ours} --deny --operation read"));
        refusal.expect_err(ours);
        let printed = add_as_kafka(&old, &format!("{kafkas} --operation read"));
        assert!(printed.contains(cause), "{printed}");
        Status::await_failed(old.0[0], &[], &["1 DENY ACL(s) can never match", cause]);
        assert!(has_condition(&source.node.site, "deny_ineffective"));
        eventually("the log line", || {
            source.node.site.read_log().contains(cause).then_some(())
        });
        old.ok("cluster status --check --rolling");

        new.fails(&format!("{copy} --dry-run"), cause);
        new.fails(&copy, cause);
        assert_eq!(new.ok("acl list --json").trim(), "[]");

        old.ok(&format!("acl remove {ours} --deny --operation read"));
        Status::await_passed(old.0[0], &[]);
    }
}

#[test]
fn forced_copy_stores_the_deny_and_the_status_names_it() {
    let ((_source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(AUTHORIZER));
    add_as_kafka(
        &old,
        "--deny-principal Group:interns --topic t --operation read",
    );
    let copy = format!("link copy-acls --source {}", old.servers());
    let printed = new.ok(&format!("{copy} --force 2>&1"));
    assert!(printed.contains("warning: deny Group:interns"), "{printed}");
    assert_eq!(new.ok("acl list"), old.ok("acl list"));
    Status::await_failed(new.0[0], &[], &["Group:interns"]);
    new.fails(&copy, "Group:interns");
}

#[test]
fn deny_of_a_super_user_stops_the_copy() {
    let with_root = format!("{AUTHORIZER}super.users=User:root");
    let ((_source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(&with_root));
    old.ok("acl add root -t t --operation read --deny");
    new.fails(
        &format!("link copy-acls --source {}", old.servers()),
        "super.users",
    );
}

#[test]
fn copy_names_what_else_admits_a_client_that_the_source_denies() {
    let closed =
        format!("{AUTHORIZER}allow.everyone.if.no.acl.found=false\nsuper.users=User:ANONYMOUS");
    let ((_source, old), (_target, new)) = (Broker::start(&closed), Broker::start(AUTHORIZER));
    let copy = format!("link copy-acls --source {}", old.servers());
    old.ok("acl add bob -t secret --operation read");
    new.fails(&copy, "open to all here");
    new.ok(&format!("{copy} --force"));

    old.ok("acl remove bob -t secret --operation read");
    old.ok("acl add bob -g 'billing-*' --operation read --deny");
    let printed = new.ok(&format!("{copy} --force 2>&1"));
    for warning in [
        "only this cluster has `allow User:bob read",
        "taken literally",
    ] {
        assert!(printed.contains(warning), "{printed}");
    }
    let printed = old.ok("acl add ANONYMOUS -t t --operation read --deny 2>&1");
    assert!(printed.contains("super.users"), "{printed}");
}

#[test]
fn deny_of_several_operations_stores_only_those_that_apply() {
    let (_broker, side) = Broker::start(AUTHORIZER);
    let added = side.ok("acl add bob -t t -g g --operation write --deny");
    assert_eq!(added.lines().count(), 1, "{added}");
    side.ok("cluster status --check");
}

#[test]
fn new_subnets_wait_for_the_finalization() {
    let level_7 = format!("{AUTHORIZER}seedlog.initial.metadata.version=7");
    let ((_source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(&level_7));
    let add = "acl add bob -t t --operation read --deny --host 2001:db8::/32";
    old.ok(add);
    let copy = format!("link copy-acls --source {}", old.servers());
    for command in [add, &copy] {
        new.fails(command, "seedlog.metadata.version=8");
    }
    new.ok("cluster upgrade");
    eventually("the copy", || new.shell(&format!("seedlog {copy}")).ok());
    assert_eq!(new.ok("acl list"), old.ok("acl list"));
}
