//! kcat against the embedded cluster, while each broker in turn is killed and restarted.

use std::{
    error::Error,
    thread,
    time::{Duration, Instant},
};

use seedlog::embedded::Cluster;

use crate::{
    client::{Client, Consume, Produce, Record, Start},
    kcat::Kcat,
};

const TOPIC: &str = "orders";

pub(crate) fn kill_and_restart() -> Result<String, Box<dyn Error>> {
    let mut cluster = Cluster::start(3)?;
    let mut kcat = Kcat::new(&cluster.bootstrap());
    produce(&mut kcat, 0)?;
    for id in 1..=3 {
        cluster.kill(id)?;
        produce(&mut kcat, id)?;
        cluster.restart(id)?;
        await_full_isr(&kcat)?;
    }
    let read = kcat
        .consume(&Consume::of(TOPIC, 0, Start::Beginning, 4))
        .map_err(|failure| failure.message)?;
    let values: Vec<String> = read.into_iter().filter_map(|record| record.value).collect();
    assert_eq!(values, ["0", "1", "2", "3"]);
    Ok("4 records in order across 3 kills".to_owned())
}

/// A restarted broker is ready before it has rejoined the ISR.
fn await_full_isr(kcat: &Kcat) -> Result<(), String> {
    let deadline = Instant::now() + Duration::from_secs(60);
    while kcat.isr_size(TOPIC) != Some(3) {
        if Instant::now() > deadline {
            return Err("the restarted broker did not rejoin the ISR".to_owned());
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

fn produce(kcat: &mut Kcat, value: i32) -> Result<Vec<i64>, String> {
    let job = Produce {
        topic: TOPIC,
        codec: "none",
        acks: "all",
        records: &[Record::of(0, &value.to_string())],
    };
    kcat.keep_producing(job, Duration::from_millis(1))
        .map_err(|failure| failure.message)
}
