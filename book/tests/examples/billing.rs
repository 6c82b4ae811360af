//! A consumer that must write an invoice for every order.

use std::{collections::BTreeSet, time::Duration};

use seedlog::client::{Client, Record, Result};
use seedlog_sim::kit::{Sim, Simulation, TestResult};

// ANCHOR: buggy
async fn buggy(client: Client) -> Result<()> {
    let client = client
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", 6000);
    let mut consumer = client.consumer("billing", &["orders"])?;
    let producer = client.producer()?;
    loop {
        let order = consumer.recv().await?;
        consumer.commit([&order]).await?;
        let invoice = Record::new("invoices", order.text().into_owned());
        producer.send(invoice).await?;
    }
}
// ANCHOR_END: buggy

// ANCHOR: fixed
pub(crate) async fn fixed(client: Client) -> Result<()> {
    let client = client
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", 6000);
    let mut consumer = client.consumer("billing", &["orders"])?;
    let producer = client.producer()?;
    loop {
        let order = consumer.recv().await?;
        let invoice = Record::new("invoices", order.text().into_owned());
        producer.send(invoice).await?;
        consumer.commit([&order]).await?;
    }
}
// ANCHOR_END: fixed

// ANCHOR: test
async fn every_order_is_invoiced(sim: Sim) -> TestResult {
    let producer = sim.client().producer()?;
    let mut orders: BTreeSet<String> = (0..30).map(|n| format!("order-{n:02}")).collect();
    sim.random_faults(Duration::from_secs(12));
    for order in &orders {
        producer
            .send(Record::new("orders", order.clone()).key(order.clone()))
            .await?;
        sim.sleep(Duration::from_millis(400)).await;
    }
    sim.heal();
    sim.until_consumed("billing", "orders").await?;
    for invoice in sim.client().read_to_end("invoices").await? {
        orders.remove(&*invoice.text());
    }
    assert!(orders.is_empty(), "orders without an invoice: {orders:?}");
    Ok(())
}

#[test]
fn fixed_form() {
    let simulation = Simulation::new().topic("orders", 2).topic("invoices", 1);
    simulation.seeds(3).check(async |sim| {
        sim.spawn("billing-1", fixed);
        sim.spawn("billing-2", fixed);
        every_order_is_invoiced(sim).await
    });
}
// ANCHOR_END: test

#[test]
#[ignore = "fails on purpose; main.rs checks how"]
fn buggy_form() {
    let simulation = Simulation::new().topic("orders", 2).topic("invoices", 1);
    simulation.seeds(20).check(async |sim| {
        sim.spawn("billing-1", buggy);
        sim.spawn("billing-2", buggy);
        every_order_is_invoiced(sim).await
    });
}
