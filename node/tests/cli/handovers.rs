//! What the cluster changes by itself loses no acknowledged record.

use std::{path::Path, thread, time::Duration};

use seedlog_test_support::{
    paths::temp_dir,
    raw::Connection,
    trio::{TOPIC, Trio, metadata_of},
};

use crate::{errors, run};

const RECORDS: usize = 20;
/// The broker that is to take over. It is no voter, so the quorum works while it is frozen.
const SUCCESSOR: usize = 4;

fn seedlog(trio: &Trio, line: &str, input: &[u8]) -> String {
    let output = run(&trio.addresses()[1].to_string(), line, input);
    assert!(output.status.success(), "{line}: {}", errors(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Broker 1 leads, and has acknowledged records that the frozen successor, which is in the ISR, lacks.
fn with_successor_behind(dir: &Path, replicas: &str) -> Trio {
    // No timeout may take the successor out of the ISR, however busy the machine is.
    let settings = "seedlog.replica.stall.timeout.ms=60000\nreplica.lag.time.max.ms=60000";
    let mut trio = Trio::with(dir, 60_000, None, settings);
    trio.add_broker();
    trio.start(&[1, 2, 3, SUCCESSOR]);
    seedlog(&trio, &format!("topic create {TOPIC} --partitions 1"), b"");
    for (replicas, ids) in [("1", &[1][..]), (replicas, &[1, 2, 4])] {
        seedlog(
            &trio,
            &format!("topic reassign {TOPIC} --replicas {replicas}"),
            b"",
        );
        trio.wait_for("the reassignment", || {
            let mut state = trio.metadata()?.partitions.remove(&0)?;
            state.in_sync.sort_unstable();
            (state.leader == Some(1) && state.in_sync == ids).then_some(())
        });
    }

    trio.pause(SUCCESSOR);
    let mut leader = Connection::to(trio.addresses()[0]);
    for number in 0..RECORDS {
        leader.append(TOPIC, number.to_string().as_bytes()).unwrap();
    }
    trio
}

/// Gives a leader change that does not wait the time to happen.
fn resume_later(trio: &Trio) {
    thread::sleep(Duration::from_millis(500));
    trio.resume(SUCCESSOR);
}

fn assert_new_leader_has_every_record(trio: &Trio) {
    let values = trio.wait_for("another leader", || {
        let leader = metadata_of(TOPIC, trio.addresses()[1]).ok()?.partitions[&0].leader;
        let leader = usize::try_from(leader?).ok().filter(|id| *id != 1)?;
        let line = format!("produce -t {TOPIC} -p 0");
        let address = trio.addresses()[leader - 1].to_string();
        run(&address, &line, b"last\n")
            .status
            .success()
            .then_some(())?;
        Some(seedlog(
            trio,
            &format!("consume -t {TOPIC} --from-beginning -e"),
            b"",
        ))
    });
    let expected = (0..RECORDS).map(|it| it.to_string());
    assert!(values.lines().take(RECORDS).eq(expected), "{values}");
}

#[test]
fn preferred_election_waits_for_the_records_of_acks_1() {
    let dir = temp_dir();
    let trio = with_successor_behind(dir.path(), "4,1,2");
    let address = trio.addresses()[1].to_string();

    // The response is true: nothing has changed yet. The leader has ended its pause.
    let output = run(&address, "cluster elect-leaders", b"");
    assert!(
        !output.status.success() && errors(&output).contains("caught up"),
        "{output:?}"
    );
    seedlog(
        &trio,
        &format!("produce -t {TOPIC} -p 0 --acks 1"),
        b"more\n",
    );
    assert_eq!(trio.leader(0), 1);

    trio.resume(SUCCESSOR);
    trio.wait_for("the election", || {
        run(&address, "cluster elect-leaders", b"")
            .status
            .success()
            .then_some(())
    });
    assert_new_leader_has_every_record(&trio);
    assert_eq!(trio.leader(0), SUCCESSOR);
}

#[test]
fn reassignment_that_removes_the_leader_waits_for_the_records_of_acks_1() {
    let dir = temp_dir();
    let trio = with_successor_behind(dir.path(), "1,4,2");
    seedlog(
        &trio,
        &format!("topic reassign {TOPIC} --replicas 4,2"),
        b"",
    );
    resume_later(&trio);
    assert_new_leader_has_every_record(&trio);
}

#[test]
fn controlled_shutdown_waits_for_the_records_of_acks_1() {
    let dir = temp_dir();
    let mut trio = with_successor_behind(dir.path(), "1,4,2");
    assert!(trio.stop_during(1, resume_later).success());
    assert_new_leader_has_every_record(&trio);
}

#[test]
fn broker_that_joins_takes_partitions_with_one_replica_only_on_request() {
    let dir = temp_dir();
    let mut trio = Trio::new(dir.path(), 9_000, None);
    trio.begin();
    seedlog(
        &trio,
        "topic create single --partitions 12 --replication-factor 1",
        b"",
    );
    let joining = trio.add_broker();
    let count = |trio: &Trio, topic: &str| {
        let partitions = metadata_of(topic, trio.addresses()[0]).ok()?.partitions;
        Some(
            partitions
                .values()
                .filter(|it| it.in_sync.contains(&4))
                .count(),
        )
    };

    // A broker is to have five of the 21 replicas, but only the three replicated partitions can give it one.
    trio.start(&[joining]);
    trio.wait_for("the automatic moves", || {
        let is_idle = !seedlog(&trio, "topic reassignments", b"").contains(TOPIC);
        (count(&trio, TOPIC)? + count(&trio, "single")? >= 3 && is_idle).then_some(())
    });
    assert_eq!(count(&trio, "single"), Some(0));

    seedlog(&trio, "cluster rebalance", b"");
    trio.wait_for("the requested moves", || {
        count(&trio, "single").filter(|it| *it > 0)
    });
    seedlog(&trio, "cluster decommission 4", b"");
    trio.wait_for("the drain", || count(&trio, "single").filter(|it| *it == 0));
}
