//! kill -9 under load.

use std::{collections::BTreeMap, thread, time::Duration};

use seedlog_test_support::{
    broker::{FlushPolicy, Process, Site},
    paths::temp_dir,
    raw::Connection,
};

/// Offset and value of acknowledged records.
type Acknowledged = Vec<(i64, Vec<u8>)>;

fn produce_until_killed(
    broker: &Process,
    round: u32,
    producer: u32,
) -> thread::JoinHandle<Acknowledged> {
    let mut client = Connection::to(broker.address());
    thread::spawn(move || {
        let mut acknowledged = Acknowledged::new();
        for number in 0_u32.. {
            let mut value =
                format!("round {round} producer {producer} number {number} ").into_bytes();
            // Sizes around those of pages and blocks.
            value.resize(value.len() + (number as usize * 997) % 9000, b'.');
            match client.append(TOPIC, &value) {
                Ok(offset) => acknowledged.push((offset, value)),
                Err(_) => break,
            }
        }
        acknowledged
    })
}

/// After each of fifty kills at different moments, every acknowledged record is unchanged at its offset.
#[test]
fn nothing_acknowledged_is_lost_by_kills() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), FlushPolicy::Durable.setting());
    let mut acknowledged = BTreeMap::new();
    for round in 0..KILLS {
        let broker = site.start();
        let mut client = Connection::to(broker.address());
        client.await_topic(TOPIC);
        let producers = [0, 1, 2].map(|producer| produce_until_killed(&broker, round, producer));
        thread::sleep(Duration::from_millis(20 + u64::from(round * 37 % 200)));
        broker.kill();
        for producer in producers {
            for (offset, value) in producer.join().unwrap() {
                let before = acknowledged.insert(offset, value);
                assert!(before.is_none(), "offset {offset} was given away twice");
            }
        }
        if round % 10 == 9 || round == 0 {
            check(&site, &acknowledged);
        }
    }
    assert!(
        acknowledged.len() > 500,
        "too little load: {}",
        acknowledged.len()
    );
}

fn check(site: &Site, acknowledged: &BTreeMap<i64, Vec<u8>>) {
    let broker = site.start();
    let stored = Connection::to(broker.address()).values(TOPIC);
    for (offset, value) in acknowledged {
        let stored = stored.get(offset);
        assert!(
            stored == Some(value),
            "acknowledged record {offset} is lost or changed"
        );
    }
    assert!(broker.stop().success());
}

const KILLS: u32 = 50;

const TOPIC: &str = "killed";
