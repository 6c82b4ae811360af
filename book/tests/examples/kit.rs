//! What the book says about the kit's faults and failure reports.

use std::{
    cell::Cell,
    collections::{BTreeSet, HashSet},
    fmt,
    future::{pending, poll_fn},
    io,
    rc::Rc,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    task::Poll,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use seedlog_sim::{
    kit::{Client, Error, Record, Sim, Simulation, TestResult, Topic},
    transaction::Processor,
};

const SECOND: Duration = Duration::from_secs(1);

pub(crate) fn small() -> Simulation {
    Simulation::new().brokers(1).topic("orders", 2).seeds(1)
}

#[track_caller]
pub(crate) fn assert_fails(
    simulation: Simulation,
    expected: &[&str],
    body: impl AsyncFn(Sim) -> TestResult + Send + Sync + 'static,
) {
    let report = simulation.run(body).map(drop).unwrap_err().to_string();
    println!("{report}\n");
    for text in expected {
        assert!(report.contains(text), "the report lacks {text:?}");
    }
}

#[test]
fn hang_says_what_each_process_waits_for() {
    let expected = [
        "did not end within 10s",
        "the test waits for \"idle\" to finish",
        "idle waits for Consumer::recv (group \"g\", topics [\"orders\"], at [orders-0@0, orders-1@0])",
        "deadlocked waits outside the client",
        "last error (of 10): no database",
        "replay: SEEDLOG_SEED=",
    ];
    assert_fails(small().time_limit(10 * SECOND), &expected, async |sim| {
        sim.spawn("idle", async |client: Client| {
            client.consumer("g", &["orders"])?.recv().await.map(drop)
        });
        sim.spawn("deadlocked", |_| pending::<Result<(), Error>>());
        sim.spawn("failing", async |_| Err("no database"));
        sim.join("idle").await;
        Ok(())
    });
    let expected = [
        "Producer::send (1 unacknowledged, the oldest for topic \"orders\")",
        "broker 1 is down",
    ];
    assert_fails(small().time_limit(10 * SECOND), &expected, async |sim| {
        sim.crash(1);
        sim.client()
            .producer()?
            .send(Record::new("orders", "a"))
            .await?;
        Ok(())
    });
}

#[test]
fn task_that_spins_or_blocks_is_named() {
    assert_fails(small(), &["the test is in a busy loop"], async |_| {
        poll_fn(|context| {
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await
    });
    assert_fails(
        small().stall_limit(SECOND),
        &["blocked has not yielded for 1s"],
        async |sim| {
            sim.spawn("blocked", async |_| {
                std::sync::mpsc::channel::<()>().1.recv()
            });
            pending().await
        },
    );
}

#[test]
fn unknown_targets_are_named_at_the_call() {
    let fails = |message: &str, fault: fn(&Sim)| {
        assert_fails(small(), &[message, "examples/kit.rs"], async move |sim| {
            fault(&sim);
            Ok(())
        });
    };
    fails("unknown broker 0: the ids are 1 to 1", |sim| sim.crash(0));
    fails("unknown broker -1", |sim| sim.power_loss(-1));
    fails("unknown broker 2", |sim| sim.partition(&[2]));
    fails("a broker on each side", |sim| sim.partition(&[1]));
    fails("unknown application \"a\\n\"", |sim| sim.restart("a\n"));
    fails(
        "unknown topic \"order\": the topics are [\"orders\"]",
        |sim| drop(sim.kill_leader("order", 0)),
    );
    fails("has partitions 0 to 1", |sim| {
        drop(sim.kill_leader("orders", 2))
    });
}

#[test]
fn invalid_topic_gets_the_brokers_reason() {
    for (topic, code) in [
        (Topic::new("t", 0), "INVALID_PARTITIONS"),
        (Topic::new("t", 1).replicas(2), "INVALID_REPLICATION_FACTOR"),
    ] {
        assert_fails(
            small().topic_with(topic),
            &["cannot create topic \"t\"", code],
            async |_| Ok(()),
        );
    }
}

#[test]
fn panic_of_a_background_task_needs_none_of_the_random_faults() {
    assert_fails(
        small(),
        &[
            "the test panicked at",
            "node 0: None",
            "random faults to 0): none",
            "SEEDLOG_FAULTS= ",
        ],
        async |sim| {
            sim.random_faults(10 * SECOND);
            sim.sleep(10 * SECOND).await;
            sim.client().spawn(async { panic!("node 0: None") });
            pending().await
        },
    );
}

#[test]
fn crash_stops_an_application_until_it_is_restarted() {
    small().check(async |sim| {
        let ticks = Rc::new(Cell::new(0));
        let own = Rc::clone(&ticks);
        sim.spawn("clock", async move |client: Client| -> Result<(), Error> {
            own.set(0);
            loop {
                client.sleep(SECOND).await;
                own.set(own.get() + 1);
            }
        });
        sim.until("three ticks", || ticks.get() == 3).await;
        sim.pause("clock");
        sim.sleep(5 * SECOND).await;
        sim.crash("clock");
        sim.sleep(5 * SECOND).await;
        assert_eq!(ticks.get(), 3);
        sim.restart("clock");
        sim.until("a fresh start", || ticks.get() == 1).await;
        Ok(())
    });
}

#[test]
fn power_loss_everywhere_keeps_acknowledged_records() {
    let simulation = Simulation::new()
        .topic_with(Topic::new("state", 1).config("cleanup.policy", "compact"))
        .seeds(1);
    simulation
        .scenario(|scenario| scenario.processors(1, Processor::V2))
        .check(async |sim| {
            sim.client()
                .producer()?
                .send(Record::new("state", "v").key("k"))
                .await?;
            (1..=3).for_each(|broker| sim.power_loss(broker));
            (1..=3).for_each(|broker| sim.restart(broker));
            sim.leader("state", 0).await;
            assert_eq!(crate::client::texts(&sim.client(), "state").await?, ["v"]);
            Ok(())
        });
}

#[test]
fn hash_order_and_wall_clock_follow_the_seed() {
    let run = || {
        small().run(async |sim| {
            let order = format!("{:?}", HashSet::<u8>::from_iter(0..50));
            let (producer, now) = (
                sim.client().producer()?,
                SystemTime::now().duration_since(UNIX_EPOCH)?,
            );
            producer.send(Record::new("orders", order)).await?;
            assert_eq!(
                sim.client().read_to_end("orders").await?[0].timestamp,
                i64::try_from(now.as_millis())?
            );
            Ok(())
        })
    };
    assert_eq!(run().unwrap()[0].digest, run().unwrap()[0].digest);
}

#[derive(Debug)]
struct ChargeFailed(io::Error);

/// Like an `anyhow` error, it prints its cause only in the alternate form.
impl fmt::Display for ChargeFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot charge")?;
        if f.alternate() {
            write!(f, " ({})", self.0)?;
        }
        Ok(())
    }
}

impl std::error::Error for ChargeFailed {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

#[test]
fn errors_are_shown_with_their_causes() {
    let expected = [
        "exited: cannot charge (no bank)",
        "exited: cannot charge: no card",
        "exited: cannot charge: no account",
        "the test returned an error: cannot charge: no money",
    ];
    assert_fails(small(), &expected, async |sim| {
        let error = |cause: &str| ChargeFailed(io::Error::other(cause));
        sim.spawn("alternate", async move |_| Err(error("no bank")));
        sim.spawn_with_causes("typed", async move |_| Err(error("no card")));
        sim.spawn_with_causes("boxed", async move |_| -> TestResult {
            Err(error("no account").into())
        });
        sim.sleep(SECOND / 2).await;
        Err(error("no money").into())
    });
}

/// In seconds. They are 15 s apart, so the length of a suspension of the test shows which one a fault has outlasted.
const TIMEOUTS: [(&str, u64); 7] = [
    ("session.timeout.ms", 6),
    ("request.timeout.ms", 21),
    ("transaction.timeout.ms", 36),
    ("max.block.ms", 51),
    ("default.api.timeout.ms", 66),
    ("delivery.timeout.ms", 81),
    ("max.poll.interval.ms", 96),
];

/// Keeps a transactional producer and a consumer busy with its own records.
async fn echo(client: Client) -> Result<(), Error> {
    let client = TIMEOUTS.iter().fold(client, |client, (name, seconds)| {
        client.with(name, seconds * 1000)
    });
    let mut producer = client.transactional_producer("echo").await?;
    let mut consumer = client
        .with("auto.offset.reset", "earliest")
        .consumer("g", &["orders"])?;
    loop {
        let mut transaction = producer.begin().await?;
        transaction.send(Record::new("orders", "echo")).await?;
        transaction.commit().await?;
        let orders = consumer.recv_batch().await?;
        consumer.commit(&orders).await?;
        client.sleep(SECOND / 4).await;
    }
}

fn outlasted_timeouts(simulation: Simulation) -> BTreeSet<&'static str> {
    let all = Arc::new(Mutex::new(BTreeSet::new()));
    let outlasted = Arc::clone(&all);
    // A suspension counts neither towards the time limit nor towards the test's own timeouts.
    simulation.time_limit(25 * SECOND).check(async move |sim| {
        sim.spawn("echo", echo);
        sim.random_faults(20 * SECOND);
        let watch = async {
            for _ in 0..200 {
                let before = Instant::now();
                sim.sleep(SECOND / 10).await;
                let gap = before.elapsed().as_secs();
                let timeout = TIMEOUTS.iter().rfind(|(_, seconds)| gap >= seconds + 12);
                assert!(
                    gap == 0 || timeout.is_some_and(|(_, seconds)| gap <= seconds + 25),
                    "{gap}"
                );
                outlasted
                    .lock()
                    .unwrap()
                    .extend(timeout.map(|(name, _)| *name));
            }
        };
        Ok(sim
            .client()
            .timeout(22 * SECOND, watch)
            .await
            .ok_or("timed out")?)
    });
    all.lock().unwrap().clone()
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn random_faults_outlast_every_timeout_within_20_seeds() {
    let names = TIMEOUTS.map(|(name, _)| name);
    assert_eq!(outlasted_timeouts(small().seeds(20)), names.into());
    let limited = small().seeds(3).long_fault_limit(6 * SECOND);
    assert_eq!(outlasted_timeouts(limited), [names[0]].into());
}

#[test]
fn state_that_outlives_a_run_gets_a_warning() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    assert_fails(
        small(),
        &[
            "returned an error: run 0",
            "a second run of this seed differed",
        ],
        async |_| Err(format!("run {}", RUNS.fetch_add(1, Ordering::Relaxed)).into()),
    );
}

/// Returns whether a record is acknowledged within five seconds.
async fn is_acknowledged(sim: &Sim) -> Result<bool, Error> {
    let (client, producer) = (sim.client(), sim.client().producer()?);
    let sent = producer.send(Record::new("orders", "a".repeat(100_000)));
    Ok(matches!(
        client.timeout(5 * SECOND, sent).await,
        Some(Ok(_))
    ))
}

#[test]
fn disk_fault_holds_back_acknowledgements_until_it_ends() {
    let faults: [fn(&Sim); 2] = [|sim| sim.fill_disk(1), |sim| sim.stall_disk(1, 6 * SECOND)];
    for fault in faults {
        small().check(async move |sim| {
            assert!(is_acknowledged(&sim).await?);
            fault(&sim);
            assert!(!is_acknowledged(&sim).await?);

            sim.heal();
            sim.sleep(30 * SECOND).await;
            assert!(is_acknowledged(&sim).await?);
            Ok(())
        });
    }
}

#[test]
fn failed_fsync_loses_no_acknowledged_record() {
    let reports = Simulation::new()
        .topic("orders", 1)
        .seeds(1)
        .run(async |sim| {
            sim.fail_fsync(sim.leader("orders", 0).await);
            let producer = sim.client().producer()?;
            producer.send(Record::new("orders", "a")).await?;
            assert_eq!(sim.client().read_to_end("orders").await?[0].text(), "a");
            Ok(())
        });
    assert_eq!(
        reports.unwrap()[0]
            .tally
            .faults
            .values()
            .map(|fault| fault.effective)
            .sum::<u64>(),
        1
    );
}

#[test]
fn shifted_clock_shows_in_the_time_of_an_append() {
    let topic = Topic::new("stamped", 1).config("message.timestamp.type", "LogAppendTime");
    small().topic_with(topic).check(async |sim| {
        let producer = sim.client().producer()?;
        producer.send(Record::new("stamped", "before")).await?;
        sim.shift_clock(1, 3_600_000);
        producer.send(Record::new("stamped", "after")).await?;

        let read = sim.client().read_to_end("stamped").await?;
        let between = read[1].timestamp - read[0].timestamp;
        assert!((3_600_000..3_601_000).contains(&between), "{between}");
        Ok(())
    });
}
