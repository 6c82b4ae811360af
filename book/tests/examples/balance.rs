//! A service that reads a balance from its database and then writes it. All timeouts have their defaults.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use seedlog::client::{Client, Error, Record, Result};
use seedlog_sim::kit::Simulation;

const ROUND_TRIP: Duration = Duration::from_millis(2);

/// The balance and the next offset of each account.
type Database = Rc<RefCell<BTreeMap<i32, (u32, i64)>>>;

async fn serve(client: Client, database: Database, compares: bool) -> Result<()> {
    let mut consumer = client
        .with("auto.offset.reset", "earliest")
        .consumer("bank", &["payments"])?;
    loop {
        let payments = consumer.recv_batch().await?;
        for payment in &payments {
            client.sleep(ROUND_TRIP).await;
            let read = *database.borrow_mut().entry(payment.partition).or_default();
            client.sleep(ROUND_TRIP).await;
            let mut rows = database.borrow_mut();
            if payment.offset >= read.1 && (!compares || rows[&payment.partition] == read) {
                rows.insert(payment.partition, (read.0 + 1, payment.offset + 1));
            }
        }
        match consumer.commit(&payments).await {
            Ok(()) | Err(Error::Rebalanced) => {}
            Err(error) => return Err(error),
        }
    }
}

fn every_payment_counts_once(seeds: u64, compares: bool) {
    let simulation = Simulation::new().topic("payments", 2).seeds(seeds);
    simulation.check(async move |sim| {
        let database = Database::default();
        for name in ["bank-1", "bank-2"] {
            let database = Rc::clone(&database);
            sim.spawn(name, async move |client| {
                serve(client, Rc::clone(&database), compares).await
            });
        }
        let producer = sim.client().producer()?;
        sim.random_faults(Duration::from_secs(12));
        for _ in 0..30 {
            let payment = |account| Record::new("payments", "1").partition(account);
            producer.send_all([0, 1].map(payment)).await?;
            sim.sleep(Duration::from_millis(400)).await;
        }
        sim.heal();
        sim.until_consumed("bank", "payments").await?;
        let balances = [0, 1].map(|account| database.borrow()[&account].0);
        assert_eq!(balances, [30, 30], "the balances are wrong");
        Ok(())
    });
}

#[test]
fn fixed_form() {
    every_payment_counts_once(3, true);
}

#[test]
#[ignore = "fails on purpose; main.rs checks how"]
fn buggy_form() {
    every_payment_counts_once(20, false);
}
