//! Transactions against whole brokers.

mod failover;
mod offsets;
mod producing;
mod simultaneous;

use super::{
    cluster::Net,
    single::{Disk, Host, produce_request},
};
use crate::{
    batch::{BatchBuilder, BatchIter, Compression, NewRecord, ProducerState},
    protocol::{
        ClientRequest, ErrorCode,
        messages::{
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
            fetch_request::{FetchPartition, FetchTopic},
            *,
        },
        text,
    },
};

const TIMEOUT_MS: u64 = 60_000;
/// Produce versions.
const V1: i16 = 10;
const V2: i16 = 12;
const PROPERTIES: [(&str, &str); 7] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.state.log.min.isr", "1"),
    ("transactional.id.expiration.ms", "200000"),
];

fn result(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code).unwrap() {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Producer {
    name: &'static str,
    id: i64,
    epoch: i16,
}

/// The offsets of the batches, the last stable offset, and the starts of aborted transactions.
type Read = (Vec<i64>, i64, Vec<i64>);

/// Requests for partition 0 of `orders`.
trait Client {
    fn call<R: ClientRequest>(&mut self, version: i16, request: &R) -> R::Response;

    fn find(&mut self, key_type: i8, key: &str) -> usize {
        let response = self.call(
            3,
            &FindCoordinatorRequestData::default()
                .with_key_type(key_type)
                .with_key(text(key)),
        );
        assert_eq!(response.error_code, 0, "{response:?}");
        usize::try_from(response.node_id - 1).unwrap()
    }

    fn init(&mut self, name: &'static str) -> Producer {
        self.recover(Producer {
            name,
            id: -1,
            epoch: -1,
        })
        .unwrap()
    }

    fn recover(&mut self, producer: Producer) -> Result<Producer, ErrorCode> {
        let request = InitProducerIdRequestData::default()
            .with_transactional_id(Some(text(producer.name)))
            .with_transaction_timeout_ms(TIMEOUT_MS.try_into().unwrap())
            .with_producer_id(producer.id)
            .with_producer_epoch(producer.epoch);
        let response = self.call(4, &request);
        result(response.error_code).map(|()| Producer {
            id: response.producer_id,
            epoch: response.producer_epoch,
            ..producer
        })
    }

    fn add(&mut self, producer: Producer) -> Result<(), ErrorCode> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text("orders"))
            .with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequestData {
            v3_and_below_transactional_id: text(producer.name),
            v3_and_below_producer_id: producer.id,
            v3_and_below_producer_epoch: producer.epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        result(
            self.call(3, &request).results_by_topic_v3_and_below[0].results_by_partition[0]
                .partition_error_code,
        )
    }

    fn write(
        &mut self,
        version: i16,
        producer: Producer,
        base_sequence: i32,
    ) -> Result<i64, ErrorCode> {
        let state = ProducerState {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence,
        };
        let mut batch = BatchBuilder::new(Compression::None)
            .producer(state)
            .transactional(true);
        batch
            .append(&NewRecord {
                timestamp: 1_700_000_000_000,
                ..NewRecord::default()
            })
            .unwrap();
        let mut request =
            produce_request("orders", -1, &[""]).with_transactional_id(Some(text(producer.name)));
        request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap());
        let response = &self.call(version, &request).responses[0].partition_responses[0];
        result(response.error_code).map(|()| response.base_offset)
    }

    /// Returns the producer of the next transaction.
    fn end(
        &mut self,
        version: i16,
        producer: Producer,
        committed: bool,
    ) -> Result<Producer, ErrorCode> {
        let request = EndTxnRequestData::default()
            .with_transactional_id(text(producer.name))
            .with_producer_id(producer.id)
            .with_producer_epoch(producer.epoch)
            .with_committed(committed);
        let response = self.call(if version == V2 { 5 } else { 3 }, &request);
        result(response.error_code).map(|()| Producer {
            epoch: producer.epoch.max(response.producer_epoch),
            ..producer
        })
    }

    fn read(&mut self, offset: i64) -> Read {
        let partition = FetchPartition::default()
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic(text("orders"))
            .with_partitions(vec![partition]);
        let request = FetchRequestData::default()
            .with_isolation_level(1)
            .with_topics(vec![topic]);
        let response = &self.call(12, &request).responses[0].partitions[0];
        assert_eq!(response.error_code, 0);
        let batches = BatchIter::new(response.records.as_deref().unwrap(), 0)
            .map(|batch| batch.unwrap().header().base_offset());
        let aborted = response
            .aborted_transactions
            .iter()
            .flatten()
            .map(|txn| txn.first_offset);
        (
            batches.collect(),
            response.last_stable_offset,
            aborted.collect(),
        )
    }

    fn state(&mut self, name: &str) -> Result<String, ErrorCode> {
        let request =
            DescribeTransactionsRequestData::default().with_transactional_ids(vec![text(name)]);
        let state = &self.call(0, &request).transaction_states[0];
        result(state.error_code).map(|()| state.transaction_state.as_str().to_owned())
    }
}

impl Client for Host {
    fn call<R: ClientRequest>(&mut self, version: i16, request: &R) -> R::Response {
        self.round_trip(version, request)
    }
}

impl Client for (&mut Net, usize) {
    fn call<R: ClientRequest>(&mut self, version: i16, request: &R) -> R::Response {
        self.0.round_trip(self.1, version, request)
    }
}

fn broker() -> Host {
    let mut host = Host::start(Disk::default(), 1, &PROPERTIES);
    host.create("orders");
    host.find(0, "g");
    host.find(1, "a");
    host
}

fn start(disk: Disk) -> Host {
    Host::start(disk, 2, &PROPERTIES)
}

#[test]
fn oldest_idle_ids_make_room_for_new_ones() {
    let limit = [("seedlog.transaction.state.max.bytes", "1048576")];
    let mut host = Host::start(Disk::default(), 1, &[&PROPERTIES[..], &limit].concat());
    host.create("orders");
    host.find(1, "a");
    host.init("idle");
    let open = host.init("open");
    host.add(open).unwrap();
    for checkpoint in 0..300 {
        host.wait(1);
        host.init(format!("{checkpoint:010000}").leak());
    }
    assert_eq!(host.state("idle"), Err(ErrorCode::TransactionalIdNotFound));
    assert_eq!(host.state("open").unwrap(), "Ongoing");
    assert_eq!(host.state(&format!("{:010000}", 250)).unwrap(), "Empty");
    let usage = &host.broker.limit_usage()[2];
    assert!(usage.used.abs_diff(usage.limit) < 30_000, "{usage:?}");
}

#[test]
fn only_the_last_holder_resumes_an_expired_id() {
    let mut host = broker();
    let (fenced, live) = (host.init("a"), host.init("a"));
    host.wait(200_000);
    assert_eq!(host.recover(fenced), Err(ErrorCode::ProducerFenced));
    assert_eq!(host.state("a"), Err(ErrorCode::TransactionalIdNotFound));
    let resumed = host.recover(live).unwrap();
    assert_eq!(host.recover(live), Ok(resumed), "a retry");
    assert_eq!(host.recover(fenced), Err(ErrorCode::ProducerFenced));

    // A successor of an expired id fences the last holder, also after its own expiry.
    host.wait(200_000);
    let successor = host.init("a");
    host.wait(200_000);
    assert_eq!(host.recover(resumed), Err(ErrorCode::ProducerFenced));
    host.recover(successor).unwrap();
}

#[test]
fn zero_values_start_a_new_producer_and_never_name_a_real_one() {
    let mut host = broker();
    let unset = Producer {
        name: "a",
        id: 0,
        epoch: 0,
    };
    for _ in 0..2 {
        assert_ne!(host.recover(unset).unwrap().id, 0);
        host.wait(200_000);
    }
}

#[test]
fn zero_values_do_not_take_an_id_that_is_in_use() {
    let mut host = broker();
    let (id, epoch) = (0, 0);
    let unset = Producer {
        id,
        epoch,
        ..host.init("a")
    };
    assert_eq!(host.recover(unset), Err(ErrorCode::ProducerFenced));
}

#[test]
fn producer_of_an_id_that_nobody_remembers_is_fenced_with_a_warning() {
    let mut host = broker();
    let forgotten = Producer {
        name: "b",
        ..host.init("a")
    };
    assert_eq!(host.recover(forgotten), Err(ErrorCode::ProducerFenced));
    let mut events = host.events.iter();
    assert!(events.any(|it| matches!(it, crate::event::Event::TransactionRejected { .. })));
}
