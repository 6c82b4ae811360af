//! The faults of the embedded cluster.

use std::{net::TcpStream, time::Duration};

use seedlog::{
    client::{Client, ErrorCode, Record, Topic, connect},
    embedded::Cluster,
    faults::{Action, Fault},
};

const MOMENT: Duration = Duration::from_millis(300);

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), poll)
        .await
        .expect(what);
}

async fn values(client: &Client) -> Vec<String> {
    let messages = client.read_to_end("t").await.unwrap();
    messages
        .iter()
        .map(|message| message.text().into_owned())
        .collect()
}

async fn start(brokers: u8) -> (Cluster, Client, i32) {
    let cluster = Cluster::start(brokers).unwrap();
    let client = connect(&cluster.bootstrap()).unwrap();
    let admin = client.admin().unwrap();
    admin.create_topic(Topic::new("t", 1)).await.unwrap();
    client
        .producer()
        .unwrap()
        .send(Record::new("t", "first"))
        .await
        .unwrap();
    let leader = admin.partitions("t").await.unwrap()[&0].leader.unwrap().0;
    (cluster, client, leader)
}

#[tokio::test]
async fn a_drop_hits_the_nth_request_of_its_client_before_or_after_the_append() {
    for (action, idempotence, expected) in [
        (Action::DropRequest, false, &["first", "a", "b", "c"][..]),
        (Action::DropResponse, false, &["first", "a", "b", "b", "c"]),
        (Action::DropResponse, true, &["first", "a", "b", "c"]),
    ] {
        let (cluster, client, _) = start(1).await;
        let fault = cluster
            .inject(Fault::new(action).api("Produce").client_id("shop").nth(2))
            .unwrap();
        let other = cluster
            .inject(Fault::new(action).client_id("other"))
            .unwrap();
        let producer = client
            .with("client.id", "shop")
            .with("enable.idempotence", idempotence)
            .producer()
            .unwrap();
        for value in ["a", "b", "c"] {
            producer.send(Record::new("t", value)).await.unwrap();
        }
        assert_eq!(values(&client).await, expected, "{action:?}");
        assert_eq!((cluster.hits(fault), cluster.hits(other)), (1, 0));
    }
}

#[tokio::test]
async fn a_hold_delivers_when_it_is_healed() {
    for (action, stored_meanwhile) in [(Action::HoldRequest, 1), (Action::HoldResponse, 2)] {
        let (cluster, client, _) = start(1).await;
        let fault = cluster.inject(Fault::new(action).api("Produce")).unwrap();
        let producer = client.producer().unwrap();
        let send = tokio::spawn(async move { producer.send(Record::new("t", "a")).await });
        until("the hit", async || cluster.hits(fault) == 1).await;
        client.sleep(MOMENT).await;
        assert!(!send.is_finished());
        assert_eq!(values(&client).await.len(), stored_meanwhile, "{action:?}");
        cluster.heal(fault);
        assert_eq!(send.await.unwrap().unwrap().offset, Some(1));
    }
}

#[tokio::test]
async fn held_replication_and_a_kill_lose_a_write_with_acks_1() {
    let (cluster, client, leader) = start(3).await;
    let producer = client.with("acks", 1).producer().unwrap();
    cluster
        .inject(Fault::new(Action::HoldReplication).api("Produce"))
        .unwrap();
    assert_eq!(
        producer
            .send(Record::new("t", "lost"))
            .await
            .unwrap()
            .offset,
        Some(1)
    );
    cluster
        .inject(Fault::new(Action::Kill).broker(leader))
        .unwrap();
    let admin = client.admin().unwrap();
    until("the failover", async || {
        admin.partitions("t").await.unwrap()[&0]
            .leader
            .is_some_and(|id| id.0 != leader)
    })
    .await;
    cluster.heal_all();
    until("the restart", async || {
        admin.partitions("t").await.unwrap()[&0].isr.len() == 3
    })
    .await;
    assert_eq!(values(&client).await, ["first"]);
}

#[tokio::test]
async fn a_paused_or_partitioned_leader_acknowledges_nothing() {
    for action in [Action::Pause, Action::Partition] {
        let (cluster, client, leader) = start(3).await;
        let fault = cluster
            .inject(Fault::new(action).api("Produce").broker(leader))
            .unwrap();
        let producer = client.producer().unwrap();
        let send = tokio::spawn(async move { producer.send(Record::new("t", "a")).await });
        until("the hit", async || cluster.hits(fault) == 1).await;
        client.sleep(MOMENT).await;
        assert!(!send.is_finished(), "{action:?}");
        cluster.heal(fault);
        send.await.unwrap().unwrap();
        // The drop must not wait for a paused broker.
        cluster.inject(Fault::new(action).broker(leader)).unwrap();
    }
}

#[tokio::test]
async fn a_killed_broker_returns_on_its_port() {
    let (mut cluster, client, _) = start(1).await;
    cluster
        .inject(Fault::new(Action::Kill).broker(1).duration(MOMENT))
        .unwrap();
    assert_eq!(values(&client).await, ["first"]);
    cluster.inject(Fault::new(Action::Kill).broker(1)).unwrap();
    until("the kill", async || {
        TcpStream::connect(cluster.bootstrap()).is_err()
    })
    .await;
    cluster.restart(1).unwrap();
    assert_eq!(values(&client).await, ["first"]);
}

#[test]
fn an_invalid_fault_is_named() {
    let cluster = Cluster::start(1).unwrap();
    for (fault, expected) in [
        (
            Fault::new(Action::Kill),
            "needs an api as its trigger, or else a broker",
        ),
        (
            Fault::new(Action::Kill).broker(2),
            "unknown broker 2: the ids are 1 to 1",
        ),
        (Fault::new(Action::Kill).broker(1).times(2), "fires once"),
        (Fault::new(Action::DropRequest).nth(0), "at least 1"),
        (
            Fault::new(Action::DropRequest).api("Commit"),
            "unknown api \"Commit\"",
        ),
    ] {
        let error = cluster.inject(fault).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let idle = || cluster.inject(Fault::new(Action::DropRequest).client_id("nobody"));
    let faults: Vec<_> = (0..1024).map(|_| idle().unwrap()).collect();
    assert!(idle().unwrap_err().to_string().contains("limit of 1024"));
    cluster.heal(faults[7]);
    idle().unwrap();
}

#[tokio::test]
async fn a_rejected_record_is_not_appended_and_its_producer_goes_on() {
    let (cluster, client, _) = start(1).await;
    let fault = Fault::new(Action::RejectProduce);
    assert!(cluster.inject(fault.clone().api("Fetch")).is_err());
    cluster.inject(fault.nth(2)).unwrap();
    let producer = client.producer().unwrap();
    for (value, expected) in [
        ("a", None),
        ("b", Some(ErrorCode::InvalidRecord)),
        ("c", None),
    ] {
        let result = producer.send(Record::new("t", value)).await;
        assert_eq!(result.err().and_then(|error| error.code()), expected);
    }
    assert_eq!(values(&client).await, ["first", "a", "c"]);
}

#[tokio::test]
async fn a_rejection_gives_its_error_to_its_topic_alone() {
    let (cluster, client, _) = start(1).await;
    // Both topics then share a request.
    let producer = client.with("linger.ms", 200).producer().unwrap();
    let send = |topic| producer.send(Record::new(topic, "next"));
    send("dead").await.unwrap();
    let fault = Fault::new(Action::RejectProduce).topic("dead");
    let id = cluster
        .inject(fault.clone().error_code("TOPIC_AUTHORIZATION_FAILED"))
        .unwrap();
    send("t").await.unwrap();
    assert_eq!(cluster.hits(id), 0);
    let (spared, rejected) = tokio::join!(send("t"), send("dead"));
    assert_eq!(spared.unwrap().offset, Some(2));
    assert_eq!(
        rejected.unwrap_err().code(),
        Some(ErrorCode::TopicAuthorizationFailed)
    );
    assert_eq!(client.read_to_end("dead").await.unwrap().len(), 1);

    let drop = Fault::new(Action::DropResponse).topic("t");
    let id = cluster.inject(drop.clone()).unwrap();
    for (topic, hits) in [("dead", 0), ("t", 1)] {
        send(topic).await.unwrap();
        assert_eq!(cluster.hits(id), hits);
    }
    for invalid in [
        fault.error_code("NONE"),
        drop.clone().api("Fetch"),
        drop.error_code("INVALID_RECORD"),
    ] {
        assert!(cluster.inject(invalid).is_err());
    }
}
