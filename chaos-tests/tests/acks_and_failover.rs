//! Start here: what three brokers keep and lose under the classic failures. The tests use the test kit, as an application's would.

use std::{cell::RefCell, rc::Rc, time::Duration};

use seedlog_core::planted::{Planted, PlantedSet};
use seedlog_sim::{
    group::{Group, Protocol},
    kit::{Client, Error, Record, Sim, Simulation, TestResult, Topic},
};

const SECOND: Duration = Duration::from_secs(1);

/// `acks=0`: a send succeeds once it has left the client.
#[test]
fn acks_0_loses_a_record_in_a_leader_crash() {
    orders(1).check(async |sim| {
        send_as_the_leader_crashes(&sim, 0).await?;
        assert_log(&sim, &["before"]).await
    });
}

/// `acks=1`: the leader acknowledges a record that no follower has, and truncates it when it returns as a follower.
#[test]
fn acks_1_loses_an_acknowledged_record_in_a_leader_crash() {
    orders(1).check(async |sim| {
        send_as_the_leader_crashes(&sim, 1).await?;
        assert_log(&sim, &["before"]).await
    });
}

/// `acks=-1`: the producer gets no acknowledgement, retries with the new leader, and the record is stored once.
#[test]
fn acks_all_loses_nothing_in_a_leader_crash() {
    orders(1).check(async |sim| {
        send_as_the_leader_crashes(&sim, -1).await?;
        assert_log(&sim, &["before", "during"]).await
    });
}

/// A leader that clients reach but brokers do not cannot commit. The majority elects another, and the old one rejoins the ISR.
#[test]
fn isolated_leader_is_replaced_and_rejoins() {
    orders(1).check(async |sim| {
        let (producer, admin) = (sim.client().producer()?, sim.client().admin()?);
        producer.send(Record::new("orders", "before")).await?;
        let old = sim.leader("orders", 0).await;
        sim.partition(&[old]);
        producer.send(Record::new("orders", "during")).await?;
        assert_ne!(sim.leader("orders", 0).await, old);
        sim.heal();
        sim.sleep(30 * SECOND).await;
        assert_eq!(admin.partitions("orders").await?[&0].isr.len(), 3);
        assert_log(&sim, &["before", "during"]).await
    });
}

/// An isolated consumer loses its partition to the other member, and gets one back afterwards. No record is skipped or repeated.
#[test]
fn group_rebalances_around_a_partitioned_member() {
    let simulation = orders(2)
        .scenario(|scenario| scenario.group(Group::new("canary").members(1, Protocol::Eager)));
    simulation.check(async |sim| {
        let readers = Rc::new(RefCell::new(Vec::new()));
        for name in ["a", "b"] {
            let readers = Rc::clone(&readers);
            sim.spawn(name, async move |client: Client| -> Result<(), Error> {
                let client = client
                    .with("auto.offset.reset", "earliest")
                    .with("session.timeout.ms", 6000);
                let mut consumer = client.consumer("billing", &["orders"])?;
                loop {
                    let order = consumer.recv().await?;
                    readers.borrow_mut().push(name);
                    consumer.commit([&order]).await?;
                }
            });
        }
        let assert_readers = async |expected: [&str; 2]| -> TestResult {
            sim.sleep(15 * SECOND).await;
            let records = [0, 1].map(|partition| Record::new("orders", "tea").partition(partition));
            sim.client().producer()?.send_all(records).await?;
            sim.until_consumed("billing", "orders").await?;
            readers.borrow_mut().sort_unstable();
            assert_eq!(readers.take(), expected);
            Ok(())
        };
        assert_readers(["a", "b"]).await?;
        sim.isolate("a");
        assert_readers(["b", "b"]).await?;
        sim.heal();
        assert_readers(["a", "b"]).await
    });
}

/// The checkers watch the test's topics too. A body without assertions still fails with a broker that ignores `min.insync.replicas`.
#[test]
fn checkers_catch_a_commit_below_min_isr() {
    let body = async |sim: Sim| -> TestResult {
        sim.kill_leader("orders", 0).await;
        sim.client()
            .with("acks", 1)
            .producer()?
            .send(Record::new("orders", "tea"))
            .await?;
        sim.sleep(SECOND).await;
        Ok(())
    };
    let simulation = orders(1).topic_with(Topic::new("orders", 1).config("min.insync.replicas", 3));
    simulation.check(body);
    let buggy = simulation.scenario(|scenario| scenario.planted(PlantedSet::only(Planted::B05)));
    let report = buggy.run(body).map(drop).unwrap_err().to_string();
    println!("{report}");
    assert!(report.contains("FAILED MinIsrCommit") && report.contains("orders-0"));
}

fn orders(partitions: i32) -> Simulation {
    Simulation::new().topic("orders", partitions).seeds(2)
}

/// Sends "before" to a healthy cluster, then "during" to a leader that crashes before a follower has fetched it. Both sends succeed.
async fn send_as_the_leader_crashes(sim: &Sim, acks: i16) -> TestResult {
    let producer = sim.client().with("acks", acks).producer()?;
    producer.send(Record::new("orders", "before")).await?;
    sim.sleep(SECOND).await;
    sim.partition(&[sim.leader("orders", 0).await]);
    let mut send = Box::pin(producer.send(Record::new("orders", "during")));
    let early = sim.client().timeout(SECOND, &mut send).await;
    assert_eq!(
        early.is_none(),
        acks == -1,
        "only acks=-1 waits for the followers"
    );

    let old = sim.kill_leader("orders", 0).await;
    assert_ne!(sim.leader("orders", 0).await, old);
    match early {
        Some(result) => result?,
        None => send.await?,
    };
    sim.heal();
    Ok(())
}

async fn assert_log(sim: &Sim, expected: &[&str]) -> TestResult {
    let log = sim.client().read_to_end("orders").await?;
    assert_eq!(
        log.iter().map(|message| message.text()).collect::<Vec<_>>(),
        expected
    );
    Ok(())
}
