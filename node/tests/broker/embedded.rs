//! Tests of the in-process cluster that applications embed in their tests.

use std::time::Duration;

use seedlog::{
    client::{ClientSecurity, Error, Record, connect, connect_with},
    embedded::Cluster,
};

#[test]
fn misuse_is_named() {
    for (error, expected) in [
        (Cluster::start(0).err(), "at least one broker"),
        (
            Cluster::start_with(1, &[("log.dirs", "x")]).err(),
            "log.dirs cannot be set",
        ),
        (
            Cluster::start_with(1, &[("num.partitions", "x")]).err(),
            "num.partitions",
        ),
        (
            Cluster::start(1).unwrap().kill(2).err(),
            "unknown broker 2: the ids are 1 to 1",
        ),
    ] {
        let error = error.expect(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        connect("localhost")
            .unwrap_err()
            .to_string()
            .contains("needs a port")
    );
}

#[tokio::test]
async fn close_flushes_more_unacknowledged_bytes_than_the_buffers_hold() {
    let cluster = Cluster::start(1).unwrap();
    let client = connect(&cluster.bootstrap()).unwrap();
    let (admin, producer) = (
        client.admin().unwrap(),
        client.with("acks", 0).producer().unwrap(),
    );
    client
        .producer()
        .unwrap()
        .send(Record::new("t", "first"))
        .await
        .unwrap();
    producer
        .send_all(vec![Record::new("t", vec![7; 1_000_000]); 80])
        .await
        .unwrap();
    producer.close().await.unwrap();
    let stored = async {
        while admin.end_offsets("t").await.unwrap()[&0] < 81 {
            client.sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(
        client
            .timeout(Duration::from_secs(60), stored)
            .await
            .is_some()
    );
}

#[tokio::test]
async fn wrong_password_closes_the_client() {
    let properties = [
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        (
            "listener.name.plaintext.plain.sasl.jaas.config",
            &jaas("right"),
        ),
    ];
    let cluster = Cluster::start_with(1, &properties).unwrap();
    let send = async |password: &str| {
        let security = ClientSecurity::from_properties([
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &jaas(password)),
        ]);
        connect_with(&cluster.bootstrap(), &security.unwrap())?
            .producer()?
            .send(Record::new("t", "a"))
            .await
    };
    assert_eq!(send("right").await.unwrap().offset, Some(0));
    let result = send("wrong").await;
    assert!(matches!(result, Err(Error::Closed(_))), "{result:?}");
}

fn jaas(password: &str) -> String {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    format!(r#"{module} required username="u" password="{password}" user_u="right";"#)
}
