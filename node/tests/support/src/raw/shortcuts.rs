//! Common steps on partition 0 of a topic. Each panics on a Kafka error code.

use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    thread,
    time::{Duration, Instant},
};

use super::{Batch, Connection, Input, Output};
use crate::data::now_ms;

const TIMEOUT: Duration = Duration::from_secs(60);

impl Connection {
    /// Connects to a broker that is ready.
    pub fn to(address: SocketAddr) -> Self {
        Self::open(address).expect("a ready broker accepts connections")
    }

    /// Auto-creates a topic and waits until it has a leader.
    pub fn await_topic(&mut self, topic: &str) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let metadata = self.metadata(topic, TIMEOUT).expect("a Metadata response");
            if metadata
                .partitions
                .get(&0)
                .is_some_and(|partition| partition.leader.is_some())
            {
                return;
            }
            assert!(Instant::now() < deadline, "{topic} has no leader");
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Sets a cluster-wide broker config with IncrementalAlterConfigs.
    pub fn configure_brokers(&mut self, key: &str, value: &str) {
        const BROKER: u8 = 4;
        self.configure(BROKER, "", key, value);
    }

    /// Sets a topic config with IncrementalAlterConfigs.
    pub fn configure_topic(&mut self, topic: &str, key: &str, value: &str) {
        const TOPIC: u8 = 2;
        self.configure(TOPIC, topic, key, value);
    }

    /// Sets a group config with IncrementalAlterConfigs.
    pub fn configure_group(&mut self, group: &str, key: &str, value: &str) {
        const GROUP: u8 = 32;
        self.configure(GROUP, group, key, value);
    }

    fn configure(&mut self, resource_type: u8, name: &str, key: &str, value: &str) {
        const SET: u8 = 0;
        let mut body = Output::default();
        body.i32(1).bytes.push(resource_type);
        body.text(name).i32(1).text(key).bytes.push(SET);
        body.text(value).bytes.push(0);
        let response = self.request(44, 0, &body).expect("a response");
        let mut input = Input::of(&response);
        let (_throttle, _resources) = (input.i32(), input.i32());
        assert_eq!(input.i16(), 0, "{key}={value}");
    }

    /// Produces one record with acks=1 and returns its offset.
    pub fn append(&mut self, topic: &str, value: &[u8]) -> io::Result<i64> {
        let batch = Batch::of(&[value.to_vec()], now_ms());
        let produced = self.produce(topic, 1, &[(0, batch.bytes)])?[0];
        assert_eq!(produced.error, 0, "the batch was rejected");
        Ok(produced.base_offset)
    }

    /// Reads every record's value by offset from a single broker, which may have just started, and verifies the CRCs.
    pub fn values(&mut self, topic: &str) -> BTreeMap<i64, Vec<u8>> {
        let batches = self.read_after_start(topic, 0, 0).expect("Fetch responses");
        let records = |batch: &Batch| (batch.base_offset()..).zip(batch.values());
        batches.iter().flat_map(records).collect()
    }
}
