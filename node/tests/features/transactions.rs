//! The transactional producer, and `seedlog consume --isolation-level`.

use std::time::Duration;

use seedlog_core::{
    client::{
        ClientConfig, Failure, GroupMetadata, ProduceRecord, ProducerConfig, TransactionConfig,
        TransactionError, TransactionEvent, TransactionalProducer,
    },
    ids::{TopicName, TopicPartition},
    protocol::ErrorCode,
};
use seedlog_server::client::{Driver, DriverEvent};
use seedlog_test_support::shell::{Broker, column};

struct Session(Driver<TransactionalProducer>);

impl Session {
    fn new(broker: &Broker, allow_v2: bool) -> Self {
        let client = ClientConfig::new(vec![broker.address.parse().unwrap()], "test", 1);
        let mut config = TransactionConfig::new("id");
        config.allow_v2 = allow_v2;
        let producer = TransactionalProducer::new(client, ProducerConfig::default(), config);
        Self(Driver::new(producer.unwrap(), 1 << 20))
    }

    fn producer(&mut self) -> &mut TransactionalProducer {
        self.0.machine_now().0
    }

    async fn next(&mut self) -> TransactionEvent {
        match tokio::time::timeout(Duration::from_secs(60), self.0.next()).await {
            Ok(DriverEvent::Event(event)) => event,
            _ => panic!("no event: {:?}", self.producer().last_error()),
        }
    }

    /// Begins a transaction with one record, and with `offset` for two groups.
    async fn write(&mut self, value: &str, offset: i64) {
        assert_eq!(self.next().await, TransactionEvent::Ready);
        let (producer, now) = self.0.machine_now();
        let topic = TopicName::new("t");
        producer.begin().unwrap();
        producer
            .send(
                now,
                ProduceRecord::new(topic.clone(), value.to_owned().into(), 0),
            )
            .unwrap();
        let partition = TopicPartition {
            topic,
            partition: 0,
        };
        for group in ["a", "b"] {
            producer
                .send_offsets(
                    GroupMetadata::standalone(group),
                    [(partition.clone(), offset)].into(),
                )
                .unwrap();
        }
        assert!(matches!(self.next().await, TransactionEvent::Delivery(_)));
    }

    async fn commit(&mut self) -> TransactionEvent {
        self.producer().commit().unwrap();
        self.next().await
    }
}

async fn only_committed_transactions_are_visible(allow_v2: bool) {
    let broker = Broker::start();
    broker.ok(
        "topic create t --partitions 1 --config max.message.bytes=500",
        b"",
    );
    let read = |options: &str| broker.ok(&format!("consume -t t --from-beginning {options}"), b"");
    let mut old = Session::new(&broker, allow_v2);
    assert_eq!(old.producer().begin(), Err(TransactionError::NotReady));
    assert_eq!(old.producer().commit(), Err(TransactionError::NotOpen));
    old.write("aborted", 1).await;
    old.producer().abort().unwrap();
    assert_eq!(old.next().await, TransactionEvent::Aborted(None));
    old.write("first", 2).await;
    assert_eq!(old.commit().await, TransactionEvent::Committed);
    old.write(&"x".repeat(1_000), 3).await;
    let cause = TransactionError::Delivery(Failure::Rejected(ErrorCode::MessageTooLarge));
    assert_eq!(old.commit().await, TransactionEvent::Aborted(Some(cause)));
    old.write("open", 4).await;
    broker.ok("produce -t t", b"plain\n");

    assert_eq!(read("-e"), "aborted\nfirst\nopen\nplain\n");
    assert_eq!(read("-e --isolation-level read_committed"), "first\n");
    // A group that starts at the end starts at the last stable offset.
    assert_eq!(
        broker.ok("consume -t t -e -g g --isolation-level read_committed", b""),
        ""
    );

    let mut new = Session::new(&broker, allow_v2);
    new.write("second", 5).await;
    let fenced = old.commit().await;
    assert!(matches!(fenced, TransactionEvent::Failed(_)), "{fenced:?}");
    for group in ["a", "b"] {
        let described = broker.ok(&format!("group describe {group}"), b"");
        assert_eq!(column(&described, "CURRENT-OFFSET"), ["2"]);
    }
    assert_eq!(new.commit().await, TransactionEvent::Committed);
    assert_eq!(
        read("-n 2 -g g --isolation-level read_committed"),
        "plain\nsecond\n"
    );

    let (status, text) = broker.fails("consume -t t --isolation-level serializable", b"");
    assert!(
        status == 2 && text.contains("expected read_committed"),
        "{text}"
    );
}

#[tokio::test]
async fn only_committed_v1_transactions_are_visible() {
    only_committed_transactions_are_visible(false).await;
}

#[tokio::test]
async fn only_committed_v2_transactions_are_visible() {
    only_committed_transactions_are_visible(true).await;
}
