//! The embedded cluster.

use std::net::TcpStream;

use seedlog::{
    client::{Record, connect},
    embedded::Cluster,
};

#[tokio::test]
async fn records_survive_the_kill_of_every_broker_and_drop_cleans_up() {
    for brokers in [1, 3] {
        let mut cluster = Cluster::start(brokers).unwrap();
        let (ids, bootstrap) = (1..=i32::from(brokers), cluster.bootstrap());
        let client = connect(&bootstrap).unwrap();
        let producer = client.producer().unwrap();
        producer.send(Record::new("t", "a")).await.unwrap();

        ids.clone().for_each(|id| cluster.kill(id).unwrap());
        assert!(
            bootstrap
                .split(',')
                .all(|address| TcpStream::connect(address).is_err())
        );
        assert!(
            !cluster
                .directory()
                .join("broker-1/.kafka_cleanshutdown")
                .exists()
        );
        let admin = client.with("default.api.timeout.ms", 500).admin().unwrap();
        let error = admin.topics().await.unwrap_err().to_string();
        assert!(error.contains("cannot connect to 127.0.0.1:"), "{error}");

        ids.for_each(|id| cluster.restart(id).unwrap());
        producer.send(Record::new("t", "b")).await.unwrap();
        let read = client.read_to_end("t").await.unwrap();
        assert!(read.iter().map(|message| message.text()).eq(["a", "b"]));

        let directory = cluster.directory().to_owned();
        assert!(directory.join("broker-1/t-0").exists());
        drop(cluster);
        assert!(!directory.exists());
    }
}
