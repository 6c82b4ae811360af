//! Moves from Kafka that do not go by the book.

use std::{collections::BTreeMap, time::Instant};

use seedlog_test_support::{
    application::wait_until,
    cutovers,
    linking::{Side, Writer},
};

use super::{
    COMMON, SESSION_TIMEOUT_MS, clients, jars, kafka_node, migration::count_words, seedlog,
};
use crate::{scenarios::Setting, trio::Trio};

const REPARTITION: &str = "words-counts-repartition";

pub(super) fn from_three_brokers(setting: &Setting) -> String {
    let mut kafka = Trio::with(&setting.dir.join("kafka"), SESSION_TIMEOUT_MS, None, COMMON);
    let old = Side(kafka.addresses());
    kafka.start_kafka(&jars());
    let (_target, new) = seedlog(setting, "");
    old.ok("topic create running tried abandoned back modern --partitions 1");
    cutovers::failover_keeps_the_purged_records_of_a_trailing_group(&old, &new);
    cutovers::promotion_waits_for_a_group_that_still_runs(&old, &new);
    cutovers::promotion_refuses_a_group_with_other_offsets_here(&old, &new);
    cutovers::promotion_ends_although_its_command_is_gone(&old, &new);
    cutovers::final_copy_back_moves_only_what_followed_the_live_one(&old, &new);

    // A group of the consumer protocol has another API for its members.
    old.produce("modern", "a");
    let mut member =
        clients(setting, "clients", &old).start("java-848", "consume", &["modern", "modern"]);
    wait_until("the member's record", || !member.deliveries().is_empty());
    new.ok(&format!(
        "link create old --source {} --topics modern",
        old.servers()
    ));
    new.fails(
        "link promote old --wait 7",
        "group modern still reads modern at the source",
    );
    member.stop();
    new.ok("link promote old");
    "each is refused or named, and no group skips a record".to_owned()
}

/// The job purges its repartition topic while the link is behind, and its offsets here are older still.
pub(super) fn streams_under_lag(setting: &Setting) -> String {
    let ((site, old), (_target, new)) = (kafka_node(setting), seedlog(setting, ""));
    let _kafka = site.start_kafka(&jars());
    old.ok("topic create words counts unrelated");
    let (there, here) = (
        clients(setting, "there", &old),
        clients(setting, "here", &new),
    );
    count_words(setting, (&old, &there), 1);
    new.follow_book("Mirror", &old);
    Writer::new(&old, "unrelated", Some("slow")).write("open");
    wait_until("the offsets to wait", || {
        new.ok("link status old").contains("unrelated-0 has yet")
    });
    let [_, stored_end] = new.leader(REPARTITION, 0).0;

    new.ok("link pause old");
    old.produce("words", &"$(seq 20) ".repeat(5));
    let state = |name: &str| setting.dir.join(name).to_str().unwrap().to_owned();
    let mut job = there.start("streams", "count", &["words", "counts", &state("lagged")]);
    wait_until("the purge", || {
        job.output();
        old.leader(REPARTITION, 0).0[0] > stored_end
    });
    new.ok("link resume old");
    wait_until("the gap", || new.leader(REPARTITION, 0).0[1] > stored_end);
    new.await_status("words", "lag", 0);
    job.kill();
    let printed = new.follow_book("Fail over", &old);
    assert!(printed.contains("before they were mirrored"), "{printed}");
    let [start, _] = new.leader(REPARTITION, 0).0;
    assert!(start <= stored_end, "{start} has passed the stored offsets");

    // The second 100 inputs are counted here, whether or not their first counts were mirrored.
    let cutover = new.leader("counts", 0).0[1];
    let mut job = here.start("streams", "count", &["words", "counts", &state("moved")]);
    let mut reader = here.start("streams", "read", &["counts"]);
    let mut counts = BTreeMap::new();
    wait_until("the counts", || {
        job.output();
        let mut deliveries = reader.deliveries();
        deliveries.retain(|record| record.offset >= cutover);
        for record in &deliveries {
            let (word, count) = record.value.split_once('=').unwrap();
            counts.insert(word.to_owned(), count.parse::<u32>().unwrap());
        }
        deliveries.len() >= 100
    });
    assert!(
        counts.len() == 20 && counts.values().all(|count| (10..=15).contains(count)),
        "{counts:?}"
    );
    format!(
        "no input was skipped: 10 of each word gave counts of {:?}",
        counts.values().max().unwrap()
    )
}

pub(super) fn large_way_back(setting: &Setting) -> String {
    let ((site, old), (_target, new)) = (kafka_node(setting), seedlog(setting, ""));
    let _kafka = site.start_kafka(&jars());
    old.ok("topic create t --partitions 6");
    new.follow_book("Mirror", &old);
    new.follow_book("Cut over", &old);
    let total = || {
        (0..6)
            .map(|partition| new.leader("t", partition).0[1])
            .sum::<i64>()
    };
    let copy = |options: &str| {
        let began = Instant::now();
        // The usual limit on a command's time is too short.
        let printed = new
            .shell(&format!("timeout 900 \"$0\" link copy-back old {options}"))
            .unwrap();
        let rows = printed.lines().filter(|line| line.starts_with("t "));
        let copied: i64 = rows
            .map(|row| {
                row.split_whitespace()
                    .nth(2)
                    .unwrap()
                    .parse::<i64>()
                    .unwrap()
            })
            .sum();
        (copied, began.elapsed())
    };
    while total() < 200_000 {
        new.ok("bench -t t --record-size 10000 --seconds 5");
    }
    let (before, (first, live)) = (total(), copy("--live"));
    new.ok("bench -t t --record-size 10000 --rate 1000 --seconds 1");
    let (second, last) = copy("");
    assert_eq!([first, second], [before, total() - before]);
    for partition in 0..6 {
        assert_eq!(old.leader("t", partition).0, new.leader("t", partition).0);
    }
    format!(
        "{first} records of 10 kB took {live:.1?} with --live, and the last {second} took {last:.1?}"
    )
}
