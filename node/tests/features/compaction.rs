//! Compaction.

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{
    compaction::{offsets, site},
    data::now_ms,
    features::eventually,
    raw::Connection,
};

#[test]
fn idle_topic_is_compacted_and_a_consumer_steps_over_its_removed_tail() {
    let site = site("compaction-idle");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    assert_eq!(
        client
            .create_topic("table", 1, &[("cleanup.policy", "compact")])
            .unwrap(),
        0
    );
    client.await_topic("table");
    let timestamp = now_ms();
    for (key, value, error) in [
        (Some("a"), Some("1"), 0),
        (Some("a"), Some("2"), 0),
        (None, Some("3"), 87),
        (Some("b"), Some("4"), 0),
        (Some("b"), None, 0),
    ] {
        let mut builder = BatchBuilder::new(Compression::Snappy);
        let (key, value) = (key.map(str::as_bytes), value.map(str::as_bytes));
        builder
            .append(&NewRecord {
                timestamp,
                key,
                value,
                headers: &[],
            })
            .unwrap();
        assert_eq!(
            client
                .produce("table", -1, &[(0, builder.build().unwrap().to_vec())])
                .unwrap()[0]
                .error,
            error
        );
    }
    eventually("compaction", || {
        (offsets(&mut client, "table") == [1]).then_some(())
    });
    broker.kill();
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    client.await_topic("table");
    eventually("compaction", || {
        (offsets(&mut client, "table") == [1]).then_some(())
    });
    assert_eq!(
        client
            .read_all("table", 0, 2)
            .unwrap()
            .last()
            .unwrap()
            .next_offset(),
        4
    );
}
