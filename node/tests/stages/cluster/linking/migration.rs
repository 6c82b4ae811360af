//! Applications move from Kafka to Seedlog and back, by the book, and neither lose nor repeat a record.

use std::{collections::BTreeMap, ops::Range, process::Command, sync::mpsc, thread};

use seedlog_test_support::{
    application::{Applications, Running, wait_until},
    linking::{Side, Writer},
    paths,
};

use super::{clients, jars, kafka_node, seedlog};
use crate::{
    java::feed,
    scenarios::Setting,
    share_groups::leader,
    trio::{TOPIC, Trio},
};

const GROUPS: [&str; 2] = ["java", "confluent-kafka"];

pub(super) fn there_and_back(setting: &Setting) -> String {
    let ((site, old), (mut target, new)) = (kafka_node(setting), seedlog(setting, ""));
    // The restart raises the leader epochs above those of a new topic.
    let kafka = site.start_kafka(&jars());
    old.ok(&format!("topic create {TOPIC} words counts --partitions 3"));
    old.ok("topic create ids");
    kafka.stop();
    let _kafka = site.start_kafka(&jars());
    let writers = [None, Some("id")].map(|id| Writer::new(&new, "ids", id));
    for writer in &writers {
        let mut twin = Writer::new(&old, "ids", None);
        twin.state = writer.state;
        twin.write("theirs");
    }
    let (there, here) = (
        clients(setting, "there", &old),
        clients(setting, "here", &new),
    );
    let mut received = [Vec::new(), Vec::new()];
    let mut producer = there.start("java", "produce", &[TOPIC]);
    let ((running, stopped), input) = (mpsc::channel(), producer.input());
    let feeder = thread::spawn(move || feed(input, &stopped));
    new.follow_book("Mirror", &old);
    count_words(setting, (&old, &there), 1);
    consume(&there, &mut received, 200);
    new.fails("link promote old --wait 3", "still grows at the source");

    let sent = thread::scope(|scope| {
        let promotion = scope.spawn(|| new.follow_book("Cut over", &old));
        new.await_status(TOPIC, "state", "promoting");
        let early = scope.spawn(|| {
            here.start("java", "produce", &[TOPIC])
                .feed(&values(1_000_000..1_000_300))
        });
        let goal = producer.deliveries().len() + 1_000;
        wait_until("more load", || producer.deliveries().len() > goal);
        assert!(!promotion.is_finished() && !early.is_finished());
        drop(running);
        producer.finish();
        feeder.join().unwrap()
    });
    seek_with_source_epoch(&old, &here);
    consume(&here, &mut received, sent + 300);
    count_words(setting, (&new, &here), 2);
    write_with_colliding_ids(&mut target, &new, writers);
    here.start("confluent-kafka", "produce", &[TOPIC])
        .feed(&values(1_000_300..1_000_600));

    await_empty_group(&new);
    new.follow_book("Go back", &old);
    new.follow_book("Go back", &old);
    new.follow_book("Finish", &old);
    consume(&there, &mut received, sent + 600);
    count_words(setting, (&old, &there), 3);
    assert_eq!(old.read("ids"), new.read("ids"));
    for mut found in received {
        found.sort();
        assert!(found == [values(0..sent), values(1_000_000..1_000_600)].concat());
    }
    format!(
        "{GROUPS:?} read {} records once, and Streams counted exactly",
        sent + 600
    )
}

/// Streams does not leave its group.
fn await_empty_group(side: &Side) {
    wait_until("the group to be empty", || {
        side.ok("group describe words").contains("State: Empty")
    });
}

fn values(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|it| format!("{it:08}")).collect()
}

/// Runs each group until it has received `total` records in all clusters together.
fn consume(clients: &Applications, received: &mut [Vec<String>; 2], total: usize) {
    let members: [Running; 2] = GROUPS.map(|name| clients.start(name, "consume", &[TOPIC, name]));
    for (mut member, received) in members.into_iter().zip(received) {
        wait_until("the group's records", || {
            received.len() + member.deliveries().len() >= total
        });
        member.stop();
        received.extend(member.deliveries().into_iter().map(|it| it.value));
    }
}

/// Adds each of 20 words five times. An instance without local state must continue every count.
pub(super) fn count_words(
    setting: &Setting,
    (side, clients): (&Side, &Applications),
    round: usize,
) {
    side.produce("words", &"$(seq 20) ".repeat(5));
    let state = setting.dir.join(format!("there/state-{round}"));
    let mut streams = clients.start(
        "streams",
        "count",
        &["words", "counts", state.to_str().unwrap()],
    );
    let mut reader = clients.start("streams", "read", &["counts"]);
    wait_until("the counts", || {
        streams.output();
        reader.deliveries().len() >= 100 * round
    });
    streams.stop();
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for record in reader.deliveries() {
        let (word, count) = record.value.split_once('=').unwrap();
        let expected = counts.entry(word.to_owned()).or_default();
        *expected += 1;
        assert_eq!(count.parse(), Ok(*expected), "{record:?}");
    }
    assert!(counts.values().eq(&[5 * round; 20]), "{counts:?}");
}

fn seek_with_source_epoch(old: &Side, here: &Applications) {
    let last = old.batches(TOPIC, 0).pop().unwrap();
    assert!(last.leader_epoch() > 0);
    let (mut java, offset) = (Command::new("java"), last.next_offset().to_string());
    java.arg("-cp")
        .arg(jars().join("jars/*"))
        .arg(paths::workspace().join("node/tests/stages/cluster/linking/Seek.java"));
    java.args([
        here.bootstrap(),
        TOPIC,
        &offset,
        &last.leader_epoch().to_string(),
    ]);
    assert_eq!(
        here.spawn("seek", java).finish().lines().last(),
        Some(&*offset)
    );
}

/// The mirror has a batch with each writer's id and first sequence. The second writer starts on a rebuilt replica.
fn write_with_colliding_ids(
    target: &mut Trio,
    new: &Side,
    [mut idempotent, mut transactional]: [Writer<'_>; 2],
) {
    assert_eq!(idempotent.write("ours"), 2);
    let preferred = leader(target, "ids", 0);
    target.kill(&[preferred]);
    target.replace_disk(preferred);
    target.start(&[preferred]);
    wait_until("the rebuilt replica to lead", || {
        new.shell("seedlog cluster elect-leaders").is_ok() && leader(target, "ids", 0) == preferred
    });
    idempotent.state.base_sequence = 0;
    assert_eq!(idempotent.write("ours"), 2, "a retry");
    transactional.transact("committed", true);
    assert_eq!(new.read("ids"), "theirs theirs ours committed");
}
