//! The consumer's events and controls. [`exercise`] runs unchanged in the simulator, on Seedlog and on Kafka.

use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt;
use seedlog::client::{
    Client, Consumer, ConsumerEvent, Error, ErrorCode, Message, Record, Result, StartAt, Timestamp,
    Topic, TopicPartition,
};
use seedlog_sim::kit::Simulation;

use crate::client::texts;

const MOMENT: Duration = Duration::from_millis(200);
const SECOND: Duration = Duration::from_secs(1);

/// Topic `parts` has four partitions with the offsets 0 to 4.
pub(crate) async fn exercise(client: &Client) -> Result<()> {
    let client = client.with("heartbeat.interval.ms", 100);
    client.admin()?.create_topic(Topic::new("parts", 4)).await?;
    let producer = client.producer()?;
    let base = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    for offset in 0..5 {
        let record = |partition| {
            Record::new("parts", "x")
                .partition(partition)
                .timestamp(base + offset)
        };
        producer.send_all((0..4).map(record)).await?;
    }
    seek(&client, base).await?;
    pause(&client).await?;
    assign_with_a_group(&client).await?;
    eager_rebalance(&client).await?;
    cooperative_rebalance(&client).await
}

async fn next_position(consumer: &mut Consumer) -> Result<(i32, i64)> {
    let message = consumer.next().await.expect("the stream never ends")?;
    Ok((message.partition, message.offset))
}

async fn next_change(consumer: &mut Consumer) -> Result<String> {
    let (name, partitions): (_, Vec<TopicPartition>) = match consumer.poll().await? {
        ConsumerEvent::Assigned(partitions) => ("assigned", partitions),
        ConsumerEvent::Revoked(partitions) => ("revoked", partitions),
        ConsumerEvent::Lost(partitions) => ("lost", partitions),
        other => panic!("expected a change of the assignment, not {other:?}"),
    };
    let indexes = Vec::from_iter(partitions.iter().map(|partition| partition.partition));
    Ok(format!("{name} {indexes:?}"))
}

async fn read_all(consumer: &mut Consumer) -> Result<Vec<Message>> {
    let mut messages = Vec::new();
    while messages.len() < 20 {
        let ConsumerEvent::Messages(more) = consumer.poll().await? else {
            panic!("expected messages");
        };
        messages.extend(more);
    }
    Ok(messages)
}

async fn seek(client: &Client, base: i64) -> Result<()> {
    let client = client.with("auto.offset.reset", "none");
    let mut consumer = client.assign(None, &[("parts", 1)]).await?;
    assert!(matches!(consumer.recv().await, Err(Error::Unreadable(..))));
    for (to, offset) in [
        (StartAt::Offset(3), 3),
        (StartAt::Beginning, 0),
        (StartAt::Timestamp(Timestamp::from_millis(base + 2)), 2),
    ] {
        consumer.seek("parts", 1, to)?;
        assert_eq!(next_position(&mut consumer).await?, (1, offset));
    }
    let message = consumer.recv().await?;
    for (result, expected) in [
        (
            consumer.commit([&message]).await,
            "only the messages of a group consumer",
        ),
        (
            consumer.seek("parts", 0, StartAt::End),
            "parts-0 is not assigned",
        ),
        (consumer.pause("part", 1), "part-1 is not assigned"),
        (
            consumer.seek("parts", 1, StartAt::Offset(-1)),
            "negative offset",
        ),
        (
            client.assign(None, &[]).await.map(drop),
            "at least one partition",
        ),
        (
            client.assign(None, &[("parts", -1)]).await.map(drop),
            "invalid partition -1",
        ),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    consumer.seek("parts", 1, StartAt::End)?;
    assert!(client.timeout(MOMENT, consumer.recv()).await.is_none());
    consumer.close().await
}

/// The buffer holds two messages, so the paused partition must make room for the other.
async fn pause(client: &Client) -> Result<()> {
    let client = client.with("max.poll.records", 2);
    let mut consumer = client.assign(None, &[("parts", 0), ("parts", 1)]).await?;
    let (paused, _) = next_position(&mut consumer).await?;
    consumer.pause("parts", paused)?;
    for offset in 0..5 {
        assert_eq!(next_position(&mut consumer).await?, (1 - paused, offset));
    }
    assert!(client.timeout(MOMENT, consumer.next()).await.is_none());
    consumer.resume("parts", paused)?;
    for offset in 1..5 {
        assert_eq!(next_position(&mut consumer).await?, (paused, offset));
    }
    consumer.close().await
}

async fn assign_with_a_group(client: &Client) -> Result<()> {
    for offset in 0..2 {
        let mut consumer = client.assign(Some("manual"), &[("parts", 2)]).await?;
        let message = consumer.recv().await?;
        assert_eq!(message.offset, offset);
        consumer.commit([&message]).await?;
        consumer.recv().await?;
        consumer.rewind();
        assert_eq!(next_position(&mut consumer).await?, (2, offset + 1));
        consumer.close().await?;
    }
    Ok(())
}

async fn eager_rebalance(client: &Client) -> Result<()> {
    let mut first = client.consumer("eager", &["parts"])?;
    assert_eq!(next_change(&mut first).await?, "assigned [0, 1, 2, 3]");
    let messages = read_all(&mut first).await?;
    let mut outsider = client.assign(Some("eager"), &[("parts", 0)]).await?;
    let message = outsider.recv().await?;
    let error = outsider.commit([&message]).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UnknownMemberId));

    let mut second = client.consumer("eager", &["parts"])?;
    assert_eq!(next_change(&mut first).await?, "revoked [0, 1, 2, 3]");
    first.commit(&messages).await?;
    let mut changes = [
        next_change(&mut first).await?,
        next_change(&mut second).await?,
    ];
    changes.sort();
    assert_eq!(changes, ["assigned [0, 1]", "assigned [2, 3]"]);
    assert!(client.timeout(MOMENT, second.recv()).await.is_none());
    first.close().await?;
    second.close().await
}

async fn cooperative_rebalance(client: &Client) -> Result<()> {
    let client = client.with("partition.assignment.strategy", "cooperative-sticky");
    let mut first = client.consumer("cooperative", &["parts"])?;
    assert_eq!(next_change(&mut first).await?, "assigned [0, 1, 2, 3]");
    let messages = read_all(&mut first).await?;
    let of = |partition| {
        messages
            .iter()
            .filter(move |message| message.partition == partition)
    };

    let mut second = client.consumer("cooperative", &["parts"])?;
    assert_eq!(next_change(&mut first).await?, "revoked [2, 3]");
    first.commit(of(2)).await?;
    assert!(client.timeout(MOMENT, first.poll()).await.is_none());
    assert_eq!(next_change(&mut second).await?, "assigned [2, 3]");
    assert_eq!(next_position(&mut second).await?, (3, 0));

    // Messages of the retained partitions outlive both generations; those of the others are fenced.
    first.commit(of(0)).await?;
    assert_eq!(first.commit(of(3)).await, Err(Error::Rebalanced));
    let mut producer = client.transactional_producer("cooperative").await?;
    for (partition, commits) in [(1, true), (3, false)] {
        let mut transaction = producer.begin().await?;
        transaction.send_offsets(of(partition))?;
        assert_eq!(transaction.commit().await.is_ok(), commits);
    }
    second.close().await?;
    assert_eq!(next_change(&mut first).await?, "assigned [2, 3]");
    assert_eq!(next_position(&mut first).await?, (3, 0));
    first.close().await
}

#[test]
fn member_that_outlasts_its_session_gets_a_lost_event() {
    for strategy in ["range,roundrobin", "cooperative-sticky"] {
        let simulation = Simulation::new().brokers(1).topic("in", 2).seeds(1);
        simulation.check(async move |sim| {
            sim.spawn("member", async move |client: Client| -> Result<()> {
                let client = client.with("partition.assignment.strategy", strategy);
                let mut consumer = client.consumer("g", &["in"])?;
                for expected in ["assigned [0, 1]", "lost [0, 1]", "assigned [0, 1]"] {
                    assert_eq!(next_change(&mut consumer).await?, expected);
                }
                Ok(())
            });
            sim.sleep(3 * SECOND).await;
            sim.pause("member");
            sim.sleep(50 * SECOND).await;
            sim.heal();
            sim.join("member").await;
            Ok(())
        });
    }
}

#[test]
fn cooperative_member_reads_while_a_rebalance_waits_for_another() {
    let simulation = Simulation::new().brokers(1).topic("in", 2).seeds(1);
    simulation.check(async |sim| {
        let join = |client: Client| {
            let client = client.with("partition.assignment.strategy", "cooperative-sticky");
            client.consumer("g", &["in"])
        };
        let mut first = join(sim.client())?;
        assert_eq!(next_change(&mut first).await?, "assigned [0, 1]");
        let mut second = join(sim.client())?;
        assert_eq!(next_change(&mut first).await?, "revoked [1]");
        assert!(
            sim.client()
                .timeout(10 * SECOND, first.poll())
                .await
                .is_none()
        );
        assert_eq!(next_change(&mut second).await?, "assigned [1]");
        // The next rebalance waits for the session of the dropped member.
        drop(second);
        let _third = join(sim.client())?;
        sim.sleep(10 * SECOND).await;
        let record = Record::new("in", "during").partition(0);
        sim.client().producer()?.send(record).await?;
        let message = sim.client().timeout(SECOND, first.recv()).await.unwrap()?;
        assert_eq!(message.text(), "during");
        Ok(first.commit([&message]).await?)
    });
}

/// The JoinGroup in flight claims both partitions, so the leader withholds the one that moves until another rebalance.
#[test]
fn rewind_during_a_cooperative_rebalance_leaves_no_partition_unassigned() {
    let simulation = Simulation::new().brokers(1).topic("in", 2).seeds(1);
    simulation.topic("other", 1).check(async |sim| {
        // Under `latest` a rewind rejoins twice.
        let client = sim
            .client()
            .with("auto.offset.reset", "earliest")
            .with("partition.assignment.strategy", "cooperative-sticky");
        let mut first = client.consumer("g", &["in"])?;
        assert_eq!(next_change(&mut first).await?, "assigned [0, 1]");
        let mut slow = client.consumer("g", &["other"])?;
        assert_eq!(next_change(&mut slow).await?, "assigned [0]");
        drop(slow);
        let mut second = client.consumer("g", &["in"])?;
        sim.sleep(10 * SECOND).await;
        first.rewind();
        assert_eq!(next_change(&mut first).await?, "revoked [0, 1]");
        let mut changes = [
            next_change(&mut first).await?,
            next_change(&mut second).await?,
        ];
        changes.sort();
        assert_eq!(changes, ["assigned [0]", "assigned [1]"]);
        Ok(())
    });
}

#[test]
fn rewind_without_a_group_returns_to_where_the_consumer_started() {
    let simulation = Simulation::new().brokers(1).topic("in", 1).seeds(1);
    simulation.check(async |sim| {
        let producer = sim.client().producer()?;
        producer.send(Record::new("in", "before")).await?;
        let mut consumer = sim.client().assign(None, &[("in", 0)]).await?;
        sim.sleep(SECOND).await;
        producer.send(Record::new("in", "after")).await?;
        for _ in 0..3 {
            assert_eq!(consumer.recv().await?.text(), "after");
            consumer.rewind();
        }
        Ok(())
    });
}

async fn copy(client: Client, id: &str) -> Result<()> {
    let client = client
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", 6000)
        .with("partition.assignment.strategy", "cooperative-sticky");
    let mut producer = client.transactional_producer(id).await?;
    let mut consumer = client.consumer("copiers", &["in"])?;
    loop {
        let message = consumer.recv().await?;
        let mut transaction = producer.begin().await?;
        transaction
            .send(Record::new("out", message.text().into_owned()))
            .await?;
        client.sleep(MOMENT).await;
        transaction.send_offsets([&message])?;
        match transaction.commit().await {
            Err(Error::Aborted(_)) => consumer.rewind(),
            result => result?,
        }
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn cooperative_members_copy_exactly_once_under_random_faults() {
    let simulation = Simulation::new().topic("in", 5).topic("out", 1).seeds(3);
    simulation.check(async |sim| {
        let producer = sim.client().producer()?;
        sim.random_faults(20 * SECOND);
        for n in 0..60 {
            if let Some(name) = [(0, "a"), (10, "b"), (25, "c")]
                .iter()
                .find(|(at, _)| *at == n)
            {
                let id = name.1;
                sim.spawn(id, async move |client| copy(client, id).await);
            }
            producer
                .send(Record::new("in", format!("{n:02}")).partition(n % 5))
                .await?;
            sim.sleep(Duration::from_millis(300)).await;
        }
        sim.heal();
        sim.until_consumed("copiers", "in").await?;
        let client = sim.client().with("isolation.level", "read_committed");
        let mut replicas = texts(&client, "out").await?;
        replicas.sort();
        assert_eq!(replicas, Vec::from_iter((0..60).map(|n| format!("{n:02}"))));
        Ok(())
    });
}
