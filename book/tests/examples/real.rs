//! The same applications on tokio, against an embedded cluster, Seedlog processes and Kafka.

use std::{collections::BTreeSet, env, path::Path, time::Duration};

use seedlog::{
    client::{Client, Record, Result, Topic, connect},
    embedded::Cluster,
};
use seedlog_test_support::{broker::Site, paths, trio::Trio};

use crate::{billing, client, counter};

const PAUSE: Duration = Duration::from_millis(50);

/// Runs the client's exercises, then both examples with `fault` in the middle of their input.
async fn run_all(bootstrap: &str, fault: impl FnOnce()) {
    let client = connect(bootstrap).unwrap();
    let all = async {
        // Spawning proves that the futures are `Send`.
        tokio::spawn(client::exercise(client.clone()))
            .await
            .unwrap()?;
        examples(&client, fault).await
    };
    client
        .timeout(Duration::from_secs(180), all)
        .await
        .expect("in time")
        .unwrap();
}

async fn supervise<F: Future<Output = Result<()>>>(client: Client, main: fn(Client) -> F) {
    while let Err(error) = main(client.clone()).await {
        eprintln!("restarting after: {error}");
        client.sleep(PAUSE).await;
    }
}

async fn examples(client: &Client, fault: impl FnOnce()) -> Result<()> {
    let (admin, producer, mut fault) = (client.admin()?, client.producer()?, Some(fault));
    for topic in ["orders", "invoices", "clicks", "totals"] {
        admin.create_topic(Topic::new(topic, 1)).await?;
    }
    client.spawn(supervise(client.clone(), billing::fixed));
    client.spawn(supervise(client.clone(), counter::fixed));
    for n in 0..30 {
        producer
            .send_all(["orders", "clicks"].map(|topic| Record::new(topic, n.to_string())))
            .await?;
        if let Some(fault) = fault.take_if(|_| n == 15) {
            fault();
        }
    }
    for (group, topic) in [("billing", "orders"), ("counter", "clicks")] {
        while admin.committed_offsets(group, topic).await? != [(0, 30)].into() {
            client.sleep(PAUSE).await;
        }
    }
    assert_eq!(
        BTreeSet::from_iter(client::texts(client, "invoices").await?).len(),
        30
    );
    assert_eq!(counter::last_total(client).await?, 30);
    Ok(())
}

#[tokio::test]
async fn embedded_cluster() {
    let mut cluster = Cluster::start(3).unwrap();
    run_all(&cluster.bootstrap(), || cluster.kill(1).unwrap()).await;
}

#[tokio::test]
#[ignore = "needs the seedlog binary: .ci/long kit"]
async fn seedlog_processes() {
    let directory = paths::temp_dir();
    let mut trio = Trio::with(
        directory.path(),
        9_000,
        None,
        "group.initial.rebalance.delay.ms=0",
    );
    trio.start(&[1, 2, 3]);
    let addresses: Vec<String> = trio.addresses().iter().map(ToString::to_string).collect();
    run_all(&addresses.join(","), || trio.kill(&[1])).await;
}

#[tokio::test]
#[ignore = "needs Java and Kafka's jars: .ci/long kit"]
async fn apache_kafka() {
    let directory = paths::temp_dir();
    let settings = "group.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=2\ntransaction.state.log.num.partitions=2";
    let site = Site::new(directory.path(), None, settings);
    let _kafka = site.start_kafka(Path::new(
        &env::var("SEEDLOG_KAFKA").expect("the directory that .ci/kafka-jars fills"),
    ));
    run_all(&site.address().to_string(), || {}).await;
}
