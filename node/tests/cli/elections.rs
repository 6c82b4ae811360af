//! `seedlog cluster elect-leaders`.

use seedlog_test_support::{
    paths::temp_dir,
    trio::{Trio, metadata_of},
};

use crate::{errors, run, running::wait_until};

#[test]
fn unclean_election_without_a_topic_covers_every_leaderless_partition() {
    let dir = temp_dir();
    let settings = "min.insync.replicas=1\nseedlog.balance.auto.enable=false";
    let mut trio = Trio::with(dir.path(), 4_000, None, settings);
    let last = trio.add_broker();
    trio.start(&[1, 2, 3, last]);
    let address = trio.addresses()[0];
    let seedlog = |line: &str| run(&address.to_string(), line, b"x\n");
    let states = |topic: &str| {
        metadata_of(topic, address)
            .unwrap()
            .partitions
            .into_values()
    };
    let topics = ["a", "b"];
    for topic in topics {
        for line in [
            format!("topic create {topic} --partitions 2 --replication-factor 2"),
            format!("topic reassign {topic} --replicas {last},3"),
        ] {
            let output = seedlog(&line);
            assert!(output.status.success(), "{line}: {}", errors(&output));
        }
    }
    let all = || topics.into_iter().flat_map(states);
    let is_moved = |id: &i32| *id >= 3;
    wait_until("the replicas have moved", || {
        all()
            .filter(|it| it.in_sync.len() == 2 && it.in_sync.iter().all(is_moved))
            .count()
            == 4
    });

    trio.stop(3);
    wait_until("one replica is in sync", || {
        all().all(|it| it.in_sync.len() == 1)
    });
    trio.kill(&[last]);
    trio.start(&[3]);
    wait_until("no partition has a leader", || {
        all().all(|it| it.leader.is_none())
    });

    // It fails until broker 3 has reported its logs.
    wait_until("the election succeeds", || {
        seedlog("cluster elect-leaders --unclean").status.success()
    });
    wait_until("broker 3 leads", || all().all(|it| it.leader == Some(3)));
    let again = seedlog("cluster elect-leaders --unclean");
    assert_eq!(again.stdout, b"Partitions with a new leader: 0.\n");
}
