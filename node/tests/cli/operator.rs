//! What an operator finds out about the clients of a real node: `top`, the metrics, the audit log and the warnings.

use std::{fs, thread, time::Duration};

use seedlog_core::protocol::messages::MetadataRequestData;
use seedlog_test_support::{
    application::wait_until,
    broker::http,
    data::now_ms,
    linked_node::Broker,
    linking::Side,
    load,
    raw::{Connection, Output, framed},
    security::{Certificates, secured_site},
    status::{HTTP, Status, has_condition},
};
use serde_json::{Value, json};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true\n";

fn document(side: &Side, line: &str) -> Value {
    serde_json::from_str(&side.ok(line)).unwrap()
}

fn metric(broker: &Broker, series: &str) -> f64 {
    let text = http(&broker.node.site, "/metrics");
    let value = text
        .lines()
        .find_map(|it| it.strip_prefix(series)?.strip_prefix(' '));
    value
        .unwrap_or_else(|| panic!("no {series} in {text}"))
        .parse()
        .unwrap()
}

/// Returns the log's lines that have all of these texts.
fn logged(broker: &Broker, texts: &[&str]) -> usize {
    let log = broker.node.site.read_log();
    log.lines()
        .filter(|line| texts.iter().all(|it| line.contains(it)))
        .count()
}

/// Sends a Metadata request for no topic.
fn ping_as(connection: &mut Connection, client_id: &str) {
    let mut frame = Output::default();
    frame.i16(3).i16(1).i32(0).text(client_id).i32(0);
    connection.send_bytes(&framed(&frame.bytes)).unwrap();
    connection.receive().unwrap();
}

#[test]
fn top_and_the_metrics_name_the_busy_the_failing_and_the_throttled() {
    let (broker, side) = Broker::start("");
    side.ok("topic create busy --partitions 2");
    side.ok("topic create keyed --partitions 1 --config cleanup.policy=compact");
    side.produce("busy -p 1", "a b c");
    assert_eq!(side.read("busy"), "a b c");
    side.shell("echo a | seedlog produce keyed").unwrap_err();

    for (series, value) in [
        (r#"seedlog_topic_records_in_total{topic="busy"}"#, 3.0),
        (r#"seedlog_topic_records_out_total{topic="busy"}"#, 3.0),
        (
            r#"seedlog_request_errors_total{api="Produce",error="INVALID_RECORD"}"#,
            1.0,
        ),
    ] {
        assert_eq!(metric(&broker, series), value, "{series}");
    }
    assert!(metric(&broker, "process_resident_memory_bytes") > 1e6);
    assert!(
        metric(&broker, "seedlog_event_loop_cpu_seconds_total")
            <= metric(&broker, "process_cpu_seconds_total")
    );
    assert_eq!(
        logged(
            &broker,
            &[
                "rejected a write",
                "topic=\"keyed\"",
                "INVALID_RECORD",
                "key"
            ]
        ),
        1
    );

    side.ok("quota set --user ANONYMOUS producer_byte_rate=100000");
    let top = thread::scope(|scope| {
        let sample = scope.spawn(|| document(&side, "top --json"));
        let (mut connection, batch) = (Connection::to(side.0[0]), load::batch(100_000, now_ms()));
        let mut is_throttled = false;
        while !sample.is_finished() || !is_throttled {
            connection
                .produce("busy", -1, &[(1, batch.clone())])
                .unwrap();
            is_throttled = http(&broker.node.site, "/metrics").lines().any(|it| {
                it.starts_with("seedlog_client_throttle_seconds_total") && !it.ends_with(" 0.0")
            });
        }
        sample.join().unwrap()
    });
    let (partition, error) = (&top["partitions"][0], &top["errors"][0]);
    assert_eq!(
        (&partition["topic"], &partition["partition"]),
        (&json!("busy"), &json!(1))
    );
    assert!(
        top["clients"][0]["bytes_in_per_second"].as_f64() > Some(10_000.0),
        "{top}"
    );
    assert_eq!(
        (&error["topic"], &error["error"]),
        (&json!("keyed"), &json!("INVALID_RECORD"))
    );

    let text = side.ok("top --interval 1");
    assert!(
        text.contains("THROTTLED-USER") && text.contains("INVALID_RECORD"),
        "{text}"
    );
}

#[test]
fn many_client_ids_are_bounded_and_stay_text() {
    let (broker, side) = Broker::start("");
    let mut connection = Connection::to(side.0[0]);
    for number in 0..5_000 {
        ping_as(&mut connection, &format!("client-{number}"));
        if number % 5 == 0 {
            ping_as(&mut connection, "\"} 1\n\x1b[2J");
        }
    }

    let text = http(&broker.node.site, "/metrics");
    let series = text
        .lines()
        .filter(|it| it.starts_with("seedlog_client_requests_total"));
    assert_eq!(series.count(), 201);
    assert!(text.contains("client_id=\"\\\"} 1\\n\x1b[2J\"}"), "{text}");

    let top = thread::scope(|scope| {
        let sample = scope.spawn(|| side.ok("top --interval 1"));
        while !sample.is_finished() {
            ping_as(&mut connection, "\x1b[2J");
            thread::sleep(Duration::from_millis(1));
        }
        sample.join().unwrap()
    });
    assert!(top.contains("\\u{1b}[2J") && !top.contains('\x1b'), "{top}");
}

#[test]
fn audit_log_has_every_change_and_no_secret() {
    let (broker, side) = Broker::start(AUTHORIZER);
    let names = Vec::from_iter((0..50).map(|it| format!("t{it}"))).join(" ");
    side.ok(&format!("topic create kept {names} --partitions 1"));
    side.ok("config set --loggers root=error");
    side.ok(&format!("topic delete {names}"));
    side.produce("automatic", "a");
    side.ok("group reset-offsets billing -t automatic --to-latest --execute");
    side.shell("echo hunter2 | seedlog user set alice --password-file /dev/stdin")
        .unwrap();
    side.ok("config set --broker 1 plugin.token=hunter2 log.retention.bytes=123456789");
    side.ok("acl add alice -t kept --operation read");
    side.ok("acl add ANONYMOUS -t kept --operation describe");
    side.ok("acl add alice -t closed- --prefixed --operation read");
    // While the cluster has no ACL, everyone may create and delete any topic.
    side.ok("acl add ANONYMOUS --cluster --operation alter");
    side.fails("topic delete kept", "TOPIC_AUTHORIZATION_FAILED");

    let audited = |texts: &[&str]| {
        logged(
            &broker,
            &[
                &["audit principal=\"User:ANONYMOUS\" host=127.0.0.1"],
                texts,
            ]
            .concat(),
        )
    };
    assert_eq!(audited(&["api=DeleteTopics", "result=OK"]), 50);
    for texts in [
        ["\"BrokerLogger:1\"", "set root=ERROR", "result=OK"],
        ["\"Topic:automatic\"", "(automatic)", "result=OK"],
        [
            "\"Group:billing\"",
            "set offsets of automatic: 0=1",
            "result=OK",
        ],
        ["\"User:alice\"", "credential", "result=OK"],
        [
            "\"Broker:1\"",
            "plugin.token=[hidden] set log.retention.bytes=123456789",
            "result=OK",
        ],
        [
            "\"Topic:kept\"",
            "add ACL Allow Read principal=User:alice",
            "result=OK",
        ],
        [
            "\"Topic:kept\"",
            "delete",
            "result=TOPIC_AUTHORIZATION_FAILED",
        ],
    ] {
        assert!(
            audited(&texts) > 0,
            "{texts:?}: {}",
            broker.node.site.read_log()
        );
    }
    assert_eq!(logged(&broker, &["hunter2"]), 0);

    let closed = Vec::from_iter((0..300).map(|it| format!("closed-{it}"))).join(" ");
    side.fails(
        &format!("topic create {closed}"),
        "TOPIC_AUTHORIZATION_FAILED",
    );
    assert_eq!(audited(&["AUTHORIZATION_FAILED"]), 100);
}

#[test]
fn request_logger_is_turned_on_and_off_at_run_time() {
    let (broker, side) = Broker::start("");
    let mut connection = Connection::to(side.0[0]);
    ping_as(&mut connection, "before");
    side.ok("config set --loggers seedlog::request=debug");
    ping_as(&mut connection, "during");
    let levels = document(&side, "config list --loggers --json");
    let expected = json!({ "broker": 1, "logger": "seedlog::request", "level": "DEBUG" });
    assert!(levels.as_array().unwrap().contains(&expected), "{levels}");
    side.ok("config delete --loggers seedlog::request");
    ping_as(&mut connection, "after");
    connection
        .call(12, &MetadataRequestData::default())
        .unwrap();

    let lines = ["before", "during", "after"]
        .map(|id| logged(&broker, &[&format!("client_id=\"{id}\" api=Metadata")]));
    assert_eq!(lines, [0, 1, 0]);
    side.fails("config set --loggers root=loud", "INVALID_CONFIG");
    side.fails("config set --loggers kafka.log=debug", "does not exist");
    side.fails("config set --loggers seedlog::audit=off", "SEEDLOG_LOG");
    side.fails(
        "config set --loggers --broker 7 root=info",
        "there is no broker 7",
    );
}

#[test]
fn group_behind_the_retention_is_reported_before_and_after_its_loss() {
    let (broker, side) = Broker::start("");
    side.ok("topic create t --partitions 1 --config retention.ms=100000000");
    let mut connection = Connection::to(side.0[0]);
    // Five records each; the first batch is in the last fifth of its retention.
    for age_ms in [90_000_000, 3_600_000] {
        let batch = load::batch(5 << 10, now_ms() - age_ms);
        assert_eq!(
            connection.produce("t", -1, &[(0, batch)]).unwrap()[0].error,
            0
        );
    }
    side.ok("group reset-offsets late -t t --to-offset 2 --execute");
    side.ok("group reset-offsets close -t t --to-offset 7 --execute");

    let position = |group: &str| {
        document(&side, &format!("group describe {group} --json"))[0]["offsets"][0].take()
    };
    let seconds = |group| position(group)["lag_seconds"].as_i64().unwrap();
    assert!((90_000..90_600).contains(&seconds("late")));
    assert!((3_600..4_200).contains(&seconds("close")));
    assert_eq!(
        metric(
            &broker,
            r#"seedlog_group_expiring_records{group="late",topic="t"}"#
        ),
        3.0
    );
    assert!(
        side.ok("cluster status")
            .contains("Warning: 3 records that group \"late\" has not read will soon expire")
    );

    side.ok("topic trim t -p 0 --before-offset 6");
    assert_eq!(
        (&position("late")["lost"], &position("close")["lost"]),
        (&json!(4), &json!(0))
    );
    assert_eq!(
        metric(
            &broker,
            r#"seedlog_group_lost_records{group="late",topic="t"}"#
        ),
        4.0
    );
    assert!(
        side.ok("cluster status")
            .contains("4 records were deleted before group \"late\" read them")
    );
}

#[test]
fn expired_certificate_is_a_condition_until_it_is_replaced() {
    let files = Certificates::generate();
    let valid = fs::read(files.pem("node")).unwrap();
    fs::copy(files.pem("expired"), files.pem("node")).unwrap();
    let (site, _) = secured_site(&files, "SSL", HTTP);
    let _process = site.start();

    Status::await_failed(
        site.address(),
        &[],
        &["in a key store of node 1 has expired"],
    );
    assert!(has_condition(&site, "certificate_expiring"));
    assert!(
        http(&site, "/metrics")
            .contains("seedlog_certificate_expiry_timestamp_seconds{store=\"truststore\"}")
    );

    fs::write(files.pem("node"), valid).unwrap();
    wait_until("the condition to end", || {
        !has_condition(&site, "certificate_expiring")
    });
}
