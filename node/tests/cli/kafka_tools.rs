//! The binary under the names of Kafka's tools.

use std::{io::Read as _, os::unix::process::CommandExt as _};

use rustix::process::{Pid, Signal, kill_process};
use seedlog_test_support::{
    broker::{Site, free_ports},
    shell::tool,
};

use super::*;

#[track_caller]
fn ok(broker: &Broker, line: &str) -> String {
    let output = tool(&broker.address, line, "a:1\nb:NULL\n");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn prints(broker: &Broker, line: &str, text: &str) {
    let printed = ok(broker, line);
    assert!(printed.contains(text), "{line}: {printed}");
}

#[test]
fn health_checks_describe_the_cluster() {
    let broker = Broker::start();
    prints(&broker, "kafka-broker-api-versions @", "(id: 1 rack: null");
    prints(
        &broker,
        "/opt/kafka-broker-api-versions.sh @",
        "ApiVersions(18): 0 to",
    );
    prints(
        &broker,
        "kafka-metadata-quorum @ describe --status",
        "LeaderId:               1\n",
    );
    let id = ok(&broker, "kafka-cluster cluster-id @").replace(" ID:", "");
    assert!(broker.ok("cluster status", b"").starts_with(&id));
    ok(&broker, "cub kafka-ready @ 1 60");
    assert_eq!(
        tool(&broker.address, "cub kafka-ready @ 2 1", "")
            .status
            .code(),
        Some(1)
    );
    let [one, other] = ["kafka-storage random-uuid"; 2].map(|line| ok(&broker, line));
    assert!(one.trim().len() == 22 && one != other);
}

#[test]
fn health_checks_pass_although_the_advertised_port_is_closed() {
    let [closed] = free_ports();
    let dir = temp_dir();
    let site = Site::new(dir.path(), Some(closed), "");
    let _node = site.start();
    let output = tool(
        &site.address().to_string(),
        "kafka-broker-api-versions @",
        "",
    );
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains("(id: "),
        "{output:?}"
    );
}

#[test]
fn health_checks_pass_on_each_controller_without_a_broker() {
    let (dir, ports) = (temp_dir(), free_ports::<2>());
    let sites = [0, 1].map(|id| {
        let settings = format!(
            "node.id={id}\nprocess.roles=controller\ncontroller.listener.names=CONTROLLER\nlisteners=CONTROLLER://{}\n\
             controller.quorum.voters=0@{},1@{}",
            ports[id], ports[0], ports[1]
        );
        Site::with(&dir.path().join(id.to_string()), ports[id], &settings)
    });
    let _nodes = sites.each_ref().map(Site::launch);
    for (line, text) in [
        ("kafka-cluster list-endpoints", " controller "),
        ("kafka-metadata-quorum describe --status", r#"{"id": 1, "#),
    ] {
        for port in ports {
            let output = tool("", &format!("{line} --bootstrap-controller {port}"), "");
            assert!(
                output.status.success() && String::from_utf8_lossy(&output.stdout).contains(text),
                "{output:?}"
            );
        }
    }
}

#[test]
fn a_topic_argument_is_a_pattern_for_whole_names() {
    let broker = Broker::start();
    for name in ["a", "ab", "b", "b"] {
        ok(
            &broker,
            &format!(
                "kafka-topics @ -create --if-not-exists --topic={name} --partitions 2 --replication-factor 1"
            ),
        );
    }
    assert_eq!(ok(&broker, "kafka-topics @ --list --topic a.*"), "a\nab\n");
    ok(&broker, "kafka-topics @ --alter --topic ab --partitions 3");
    prints(
        &broker,
        "kafka-topics @ --describe --topic ab",
        "PartitionCount: 3",
    );
    ok(&broker, "kafka-topics @ --delete --topic a,b");
    ok(&broker, "kafka-topics @ --delete --topic a --if-exists");
    assert_eq!(ok(&broker, "kafka-topics @ --list || exit 1"), "ab\n");
    for line in [
        "kafka-topics @ --describe --topic a",
        "kafka-topics @ --create --topic ab",
    ] {
        assert_eq!(tool(&broker.address, line, "").status.code(), Some(1));
    }
}

#[test]
fn configs_of_each_entity_are_set_and_deleted() {
    let broker = Broker::start();
    broker.ok("topic create t", b"");
    for (entity, name, value, shown) in [
        ("--ip 127.0.0.9", "connection_creation_rate", "77", "77"),
        (
            "--entity-type topics --entity-name t",
            "cleanup.policy",
            "[compact,delete],retention.ms=5",
            "=compact,delete ",
        ),
        ("--broker 1", "log.retention.ms", "12345", "=12345 "),
        (
            "--entity-type brokers --entity-default",
            "log.retention.ms",
            "54321",
            "=54321 ",
        ),
        (
            "--group g",
            "share.auto.offset.reset",
            "earliest",
            "=earliest ",
        ),
        (
            "--user alice --client-defaults",
            "producer_byte_rate",
            "1024",
            "1024",
        ),
    ] {
        let tool = format!("kafka-configs @ {entity}");
        ok(
            &broker,
            &format!("{tool} --alter --add-config {name}={value}"),
        );
        prints(&broker, &format!("{tool} --describe"), shown);
        ok(&broker, &format!("{tool} --alter --delete-config {name}"));
        assert!(!ok(&broker, &format!("{tool} --describe")).contains(shown));
    }
}

#[test]
fn console_tools_pass_records_and_commit_offsets() {
    let broker = Broker::start();
    assert_eq!(
        ok(
            &broker,
            "kafka-console-consumer @ --topic t --timeout-ms 2000"
        ),
        ""
    );
    ok(
        &broker,
        "kafka-console-producer @ --topic t --property parse.key=true --property key.separator=: --property null.marker=NULL",
    );
    let consume = "kafka-console-consumer @ --topic t --from-beginning --max-messages 1 --consumer-property group.id=g --property print.key=true";
    assert_eq!(ok(&broker, consume), "a\t1\n");
    assert_eq!(ok(&broker, consume), "b\tnull\n");
    ok(
        &broker,
        "kafka-consumer-groups @ --group g --reset-offsets --shift-by -2 --topic t --execute",
    );
    assert_eq!(ok(&broker, consume), "a\t1\n");
}

#[test]
fn a_script_finds_a_groups_lag_in_the_sixth_column() {
    let broker = Broker::start();
    broker.ok("topic create t --partitions 3", b"");
    broker.ok(
        "group reset-offsets g --topic t --to-earliest --execute",
        b"",
    );
    broker.ok("produce -t t", numbers(120).as_bytes());
    let table = ok(&broker, "kafka-consumer-groups @ --describe --group g");
    let lags = table
        .lines()
        .filter_map(|it| it.split_whitespace().nth(5)?.parse::<u64>().ok());
    assert_eq!(lags.sum::<u64>(), 120, "{table}");
}

#[test]
fn an_unsupported_argument_is_named_and_changes_nothing() {
    let broker = Broker::start();
    broker.ok("topic create kept", b"");
    for (line, cause) in [
        (
            "kafka-topics @ --create --topic t --delete-config a",
            "--delete-config is not supported; Kafka ignores it",
        ),
        (
            "kafka-topics @ --delete --topic kept --partitions 1",
            "--partitions is not supported",
        ),
        ("kafka-topics @ --delete --topic k)|(x", "invalid regex"),
        ("kafka-topics @ --delete", "--topic is required"),
        (
            "kafka-topics @ --del --topic kept",
            "--del is not supported",
        ),
        (
            "kafka-topics @ --create --topic t --partitions x",
            "invalid value 'x'",
        ),
        (
            "kafka-configs @ --alter --user a --add-config SCRAM-SHA-512=[hunter2]",
            "password=PASSWORD",
        ),
        (
            "kafka-configs @ --alter --topic kept --add-config a=b,hunter2",
            "NAME=VALUE",
        ),
        (
            "kafka-console-producer @ --topic t --property headers.separator=:",
            "may not be equal",
        ),
        (
            "kafka-console-consumer @ --topic t --group g --consumer-property group.id=other",
            "do not match",
        ),
        (
            "kafka-acls @ --add --allow-principal User:a --topic * --resource-pattern-type prefixed",
            "wildcard",
        ),
        (
            "kafka-storage format --add-scram=hunter2",
            "--add-scram: expected",
        ),
        (
            "kafka-storage format -t --ignore-formatted",
            "-t needs a value",
        ),
        ("kafka-server-start missing.properties", "does not exist"),
    ] {
        let output = tool(&broker.address, line, "x\n");
        let text = errors(&output);
        assert!(
            output.status.code() == Some(2) && text.contains(cause) && !text.contains("hunter2"),
            "{line}: {text}"
        );
    }
    assert_eq!(broker.ok("topic list", b""), "kept\n");
}

#[track_caller]
fn assert_usage_error(address: &str, line: &str, cause: &str) {
    let output = tool(address, line, "");
    assert!(
        output.status.code() == Some(2) && errors(&output).contains(cause),
        "{line}: {output:?}"
    );
}

#[test]
fn console_consumer_resolves_placeholders_and_rejects_invalid_names() {
    let broker = Broker::start();
    broker.ok("produce -t t", b"x\n");
    std::fs::write(broker.data.path().join("group"), "resolved\n").unwrap();
    let consume =
        "kafka-console-consumer @ --topic t --from-beginning --max-messages 1 --command-property";
    let provider = "config.providers=dir --command-property \
                    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";
    let directory = broker.data.path().display();
    ok(
        &broker,
        &format!("{consume} {provider} --command-property group.id=${{dir:{directory}:group}}"),
    );
    assert_eq!(ok(&broker, "kafka-consumer-groups @ --list"), "resolved\n");

    for property in [
        "group.instance.id=a/b",
        "partition.assignment.strategy=",
        "partition.assignment.strategy=Nope",
    ] {
        assert_usage_error(
            &broker.address,
            &format!("{consume} {property}"),
            "Invalid value",
        );
    }
}

#[test]
fn no_acl_is_added_that_kafkas_tool_would_not_add() {
    let dir = temp_dir();
    let settings = "super.users=User:ANONYMOUS\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let site = Site::new(dir.path(), None, settings);
    let (_node, address) = (site.start(), site.address().to_string());
    for (flags, cause) in [
        ("--cluster --resource-pattern-type prefixed", "literal"),
        ("--allow-principal alice", "User:NAME"),
        ("--operation Read,Delete", "--topic has no operation"),
        ("--group g --operation Write", "--group has no operation"),
        ("--cluster --operation Delete", "--cluster has no operation"),
        ("--consumer", "needs --group"),
        ("--producer --deny-principal User:b", "takes --operation"),
    ] {
        let line = format!("kafka-acls @ --add --allow-principal User:a --topic t {flags}");
        assert_usage_error(&address, &line, cause);
    }
    let run = |line: &str| String::from_utf8(tool(&address, line, "").stdout).unwrap();
    assert!(!run("kafka-acls @ --list").contains("User:"));
    run("kafka-acls @ --add --deny-principal User:a --group g\r");
    assert!(run("kafka-acls @ --list --group g").contains("permissionType=DENY"));
}

#[test]
fn a_contradictory_config_change_is_rejected_whole() {
    let broker = Broker::start();
    let tool = "kafka-configs @ --broker-defaults";
    ok(
        &broker,
        &format!("{tool} --alter --add-config log.retention.ms=-1"),
    );
    for (flags, cause) in [
        ("--delete-config log.retention.ms", "both added and deleted"),
        ("--add-config log.retention.ms=2", "only once"),
        ("--add-config-file /dev/null", "--add-config-file"),
    ] {
        let line = format!("{tool} --alter --add-config log.retention.ms=1 {flags}");
        assert_usage_error(&broker.address, &line, cause);
    }
    prints(&broker, &format!("{tool} --describe"), "retention.ms=-1 ");
}

#[test]
fn lines_over_one_mebibyte_are_sent_once_the_limit_is_raised() {
    let broker = Broker::start();
    broker.ok(
        "topic create t --partitions 1 --config max.message.bytes=10000000",
        b"",
    );
    let input = format!("{}\n", "x".repeat(6_000_000));
    let (status, text) = broker.fails("produce -t t", input.as_bytes());
    assert!(status == 1 && text.contains("--max-request-size"), "{text}");
    broker.ok("produce -t t --max-request-size 10000000", input.as_bytes());
    assert!(broker.ok("consume -t t --from-beginning -e", b"") == input);
}

/// The comparison with Kafka's tools runs those inside one JVM, where it can neither signal them nor close their output.
#[test]
fn console_consumer_reports_its_count_after_a_signal_and_a_closed_pipe() {
    let broker = Broker::start();
    broker.ok("produce -t t", b"a\nb\n");
    let consumer = |flags: &str| {
        let mut command = command(&broker.address, flags);
        command.arg0("kafka-console-consumer");
        command
    };
    for (flags, count) in [
        ("--topic t", 2),
        ("--topic t --group g", 2),
        ("--include none", 0),
    ] {
        let mut process = consumer(&format!("{flags} --from-beginning"))
            .spawn()
            .unwrap();
        match count {
            0 => process.stderr.as_mut().unwrap().read_exact(&mut [0; 4]),
            _ => process.stdout.as_mut().unwrap().read_exact(&mut [0; 4]),
        }
        .unwrap();
        kill_process(Pid::from_child(&process), Signal::TERM).unwrap();
        let output = process.wait_with_output().unwrap();
        let last = format!("Processed a total of {count} messages\n");
        assert!(
            output.status.code() == Some(143) && errors(&output).ends_with(&last),
            "{flags}: {output:?}"
        );
    }

    let (_, closed) = io::pipe().unwrap();
    let output = consumer("--topic t --from-beginning")
        .stdout(closed)
        .output()
        .unwrap();
    let text = errors(&output);
    assert!(
        output.status.success() && text.starts_with("Unable to write to standard out"),
        "{text}"
    );
}
