//! Requests that only particular client libraries send.

use seedlog_test_support::application::wait_until;

use super::{Verdict, error_text, expect};
use crate::{
    raw::Batch,
    suite::{Suite, now_ms},
};

/// kafka-go's batch header claims that all records are older than the default retention of seven days.
pub(super) fn understated_max_timestamp(suite: &mut Suite) -> Verdict {
    let now = now_ms();
    let old = now - 8 * 24 * 3_600_000;
    let write = |topic: &str, middle: i64| {
        suite.topic(topic, 1, &[]);
        let (old, middle) = (old.to_string(), middle.to_string());
        suite
            .applications
            .start("kafka-go", "timestamps", &[topic, &old, &middle, &old])
            .finish();
    };
    write("fresh.inside", now);
    let mut connection = suite.raw();
    // Two deletions in a row show that a whole retention pass has run.
    for topic in ["all.old.1", "all.old.2"] {
        write(topic, old);
        wait_until("retention", || {
            matches!(connection.offset_at(topic, 0, -2), Ok((0, _, 3)))
        });
    }
    let found = connection
        .offset_at("fresh.inside", 0, now - 1)
        .map_err(error_text)?;
    expect("lookup by time", &found, &(0, now, 1))?;
    expect("records", &connection.values("fresh.inside").len(), &3)?;
    Ok("kafka-go".to_owned())
}

pub(super) fn large_first_frame(suite: &mut Suite) -> Verdict {
    let topic = "first.frame";
    suite.topic(topic, 4, &[]);
    let value = "v".repeat(900_000);
    suite
        .applications
        .start("sarama", "unacknowledged", &[topic])
        .feed(&vec![value.clone(); 4]);
    let mut connection = suite.raw();
    for partition in 0..4 {
        wait_until("the record", || {
            matches!(connection.offset_at(topic, partition, -1), Ok((0, _, 1)))
        });
        let stored = connection
            .read_all(topic, partition, 0)
            .map_err(error_text)?;
        expect(
            "an intact value",
            &(stored[0].values() == [value.as_bytes()]),
            &true,
        )?;
    }
    Ok("sarama, 3.6 MB with acks=0".to_owned())
}

pub(super) fn alter_configs(suite: &mut Suite) -> Verdict {
    let clients = ["kafkajs", "aiokafka", "sarama"];
    for client in clients {
        let topic = format!("altered.{client}");
        suite.topic(&topic, 1, &[("segment.ms", "600000")]);
        let run = |client, action, arguments: &[&str]| {
            suite.applications.start(client, action, arguments).finish()
        };
        run(client, "alter", &[&topic, "retention.ms", "12345"]);
        wait_until("the new config alone", || {
            run("sarama", "configs", &[&topic]) == "retention.ms=12345\n"
        });
    }
    Ok(clients.join(" "))
}

pub(super) fn log_dirs(suite: &mut Suite) -> Verdict {
    suite.topic("sized", 1, &[]);
    let batch = Batch::of(&[vec![7; 1000]], now_ms()).bytes;
    let size = batch.len();
    suite
        .raw()
        .produce("sized", -1, &[(0, batch)])
        .map_err(error_text)?;
    for (mut client, expected) in [
        (
            suite.applications.start("sarama", "log-dirs", &[]),
            format!("sized 0 {size}\n"),
        ),
        (
            suite
                .applications
                .tool("LogDirsCommand", "--describe --topic-list sized"),
            format!("\"size\":{size},"),
        ),
    ] {
        let output = client.finish();
        if !output.contains(&expected) {
            return Err(format!("no {expected:?} in {output}"));
        }
    }
    Ok("sarama kafka-log-dirs".to_owned())
}
