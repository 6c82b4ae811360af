//! Mirrors equal their source, and keep up with it.

use std::{fs, sync::mpsc, thread, time::Instant};

use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    client::CODECS,
    data::now_ms,
    features::eventually,
    linking::{Side, Writer},
    raw::Batch,
};

use super::{COMMON, COMPACTED, SESSION_TIMEOUT_MS, Secured, clients, jars, kafka_node, make_gaps};
use crate::{
    java::feed,
    scenarios::Setting,
    trio::{PARTITIONS, TOPIC, Trio},
};

pub(super) fn under_kills(setting: &Setting) -> String {
    let mut kafka = Trio::with(&setting.dir.join("kafka"), SESSION_TIMEOUT_MS, None, COMMON);
    let (secured, old) = (
        Secured::add_to(&[1, 2, 3].map(|id| kafka.site(id))),
        Side(kafka.addresses()),
    );
    kafka.start_kafka(&jars());
    kafka.create(TOPIC, PARTITIONS, &[]);
    let (mut target, new) = secured.start(setting, &old, "");
    fill_topics(&old);
    let mut transactions = Writer::new(&old, "transactions", Some("id"));
    let mut producer = clients(setting, "clients", &old).start("java", "produce", &[TOPIC]);
    let ((running, stopped), input) = (mpsc::channel(), producer.input());
    let feeder = thread::spawn(move || feed(input, &stopped));

    assert!(
        new.ok("link create old --dry-run")
            .contains("topic unreadable is not mirrored: The link lacks DescribeConfigs")
    );
    new.ok("link create old");
    let await_progress = || {
        let goal = old.leader(TOPIC, 0).0[1] + 50;
        wait_until("mirrored records", || new.leader(TOPIC, 0).0[1] > goal);
    };
    for round in 0..2 {
        transactions.transact("committed", true);
        transactions.write("aborted");
        await_progress();
        let ours = target.leader(0);
        kafka.kill(&[kafka.leader(0)]);
        if round == 0 {
            await_progress();
        }
        target.kill(&[ours]);
        await_progress();
        transactions.transact("aborted", false);
        target.start(&[ours]);
        kafka.start_kafka(&jars());
        kafka.await_in_sync();
    }
    old.ok(&format!(
        "topic alter {TOPIC} --partitions {}",
        PARTITIONS + 1
    ));
    old.leader(TOPIC, PARTITIONS);
    old.produce(&format!("{TOPIC} -p {PARTITIONS}"), "added");
    drop(running);
    feeder.join().unwrap();
    producer.finish();

    let all = (0..=PARTITIONS)
        .map(|it| (TOPIC, it))
        .chain(["codecs", "transactions", "trimmed", "compacted"].map(|it| (it, 0)));
    let batches: usize = all
        .map(|(topic, partition)| new.assert_mirrors(&old, topic, partition))
        .sum();
    assert!(CODECS.iter().all(|codec| {
        new.batches("codecs", 0)
            .iter()
            .any(|it| it.codec() == *codec)
    }));
    assert_eq!(
        [new.read("transactions"), new.read("trimmed")],
        ["committed committed", "e f"]
    );
    assert!(!new.ok("link status old").contains("failed"));
    format!("{batches} batches agree after two kills on each side")
}

fn fill_topics(old: &Side) {
    old.ok("topic create codecs transactions trimmed unreadable");
    old.ok("acl add link --topic unreadable --operation describe-configs --deny");
    old.ok(&format!("topic create compacted {COMPACTED}"));
    make_gaps(old, "compacted");
    for codec in CODECS {
        old.produce(&format!("codecs --compression-type {codec}"), "$(seq 500)");
    }
    let mut trimmed = Writer::new(old, "trimmed", None);
    trimmed.write("a b c");
    trimmed.write("d e f");
    old.ok("topic trim trimmed -p 0 --before-offset 4");
}

/// Compares a link to one broker with Kafka's own consumer benchmark, both from Kafka's page cache.
pub(super) fn rate(setting: &Setting) -> String {
    const BATCHES: i64 = 2_000;
    const RECORDS: i64 = 100;
    let (site, old) = kafka_node(setting);
    let kafka = site.start_kafka(&jars());
    old.ok("topic create t --partitions 3");
    let batch = Batch::of(
        &Vec::from_iter((0..RECORDS).map(|_| vec![7; 1_000])),
        now_ms(),
    );
    for partition in 0..3 {
        let (_, mut leader) = old.leader("t", partition);
        for _ in 0..BATCHES {
            assert_eq!(
                leader
                    .produce("t", 1, &[(partition, batch.bytes.clone())])
                    .unwrap()[0]
                    .error,
                0
            );
        }
    }
    let total = 3 * BATCHES * RECORDS;
    let consume = || {
        let report = clients(setting, "clients", &old)
            .tool(
                "ConsumerPerformance",
                &format!("--topic t --num-records {total}"),
            )
            .finish();
        // Records per second, without the time to join the group.
        report
            .rsplit(',')
            .next()
            .unwrap()
            .trim()
            .parse::<f64>()
            .unwrap()
            / 1e3
    };
    let consumer = consume().max(consume());
    let [durable, unflushed] = [1, i64::MAX].map(|flush| {
        let site = Site::new(
            &setting.dir.join("seedlog"),
            None,
            &format!("log.flush.interval.messages={flush}"),
        );
        let (_node, new) = (site.start(), Side(vec![site.address()]));
        let start = Instant::now();
        new.ok(&format!("link create old --source {}", old.servers()));
        eventually("the copy", || {
            (0..3)
                .all(|it| new.leader("t", it).0[1] == BATCHES * RECORDS)
                .then_some(())
        });
        total as f64 / start.elapsed().as_secs_f64() / 1e3
    });
    kafka.kill();
    fs::remove_dir_all(&setting.dir).unwrap();
    format!(
        "a consumer reads {consumer:.0} MB/s; a link copies {durable:.0} MB/s with fsync, and {unflushed:.0} MB/s without"
    )
}
