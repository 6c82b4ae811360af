//! A counter that must count every click exactly once.

use std::time::Duration;

use seedlog::client::{Client, Record, Result};
use seedlog_sim::kit::{Sim, Simulation, TestResult};

// ANCHOR: buggy
async fn buggy(client: Client) -> Result<()> {
    let client = client
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", 6000);
    let mut producer = client.transactional_producer("counter").await?;
    let mut total = last_total(&client).await?;
    let mut consumer = client.consumer("counter", &["clicks"])?;
    loop {
        let clicks = consumer.recv_batch().await?;
        total += clicks.len();
        let mut transaction = producer.begin().await?;
        transaction
            .send(Record::new("totals", total.to_string()))
            .await?;
        transaction.commit().await?;
        consumer.commit(&clicks).await?;
    }
}

pub(crate) async fn last_total(client: &Client) -> Result<usize> {
    let client = client.with("isolation.level", "read_committed");
    let last = client.read_to_end("totals").await?.pop();
    Ok(last.map_or(0, |total| total.text().parse().expect("a number")))
}
// ANCHOR_END: buggy

// ANCHOR: fixed
pub(crate) async fn fixed(client: Client) -> Result<()> {
    let client = client
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", 6000);
    // This fences the previous instance, so it must precede reading the total.
    let mut producer = client.transactional_producer("counter").await?;
    let mut total = last_total(&client).await?;
    let mut consumer = client.consumer("counter", &["clicks"])?;
    loop {
        let clicks = consumer.recv_batch().await?;
        total += clicks.len();
        let mut transaction = producer.begin().await?;
        transaction
            .send(Record::new("totals", total.to_string()))
            .await?;
        transaction.send_offsets(&clicks)?;
        transaction.commit().await?;
    }
}
// ANCHOR_END: fixed

// ANCHOR: test
async fn every_click_counts_once(sim: Sim) -> TestResult {
    let producer = sim.client().producer()?;
    sim.random_faults(Duration::from_secs(12));
    for _ in 0..30 {
        producer.send(Record::new("clicks", "click")).await?;
        sim.sleep(Duration::from_millis(400)).await;
    }
    sim.heal();
    sim.until_consumed("counter", "clicks").await?;
    assert_eq!(last_total(&sim.client()).await?, 30, "the total is wrong");
    Ok(())
}

#[test]
fn fixed_form() {
    let simulation = Simulation::new().topic("clicks", 1).topic("totals", 1);
    simulation.seeds(3).check(async |sim| {
        sim.spawn("counter", fixed);
        every_click_counts_once(sim).await
    });
}
// ANCHOR_END: test

#[test]
#[ignore = "fails on purpose; main.rs checks how"]
fn buggy_form() {
    let simulation = Simulation::new().topic("clicks", 1).topic("totals", 1);
    simulation.seeds(20).check(async |sim| {
        sim.spawn("counter", buggy);
        every_click_counts_once(sim).await
    });
}
