//! A topic that the test writes to itself, to see which member receives which partition.

use std::{collections::BTreeSet, net::SocketAddr, thread, time::Duration};

use seedlog_test_support::application::{Running, wait_until};

use super::Target;
use crate::{
    raw::{Batch, Connection},
    suite::now_ms,
    trio::metadata_of,
};

pub(super) const PARTITIONS: i32 = 4;

/// A topic, and a group of the same name.
pub(super) struct Topic<'a> {
    target: &'a Target,
    name: &'a str,
    rounds: usize,
}

impl<'a> Topic<'a> {
    pub(super) fn create(target: &'a Target, name: &'a str) -> Self {
        let mut connection = Connection::to(target.brokers[0]);
        let brokers = connection
            .brokers()
            .expect("a response")
            .try_into()
            .expect("the broker count fits");
        let error = connection.create_replicated(name, (PARTITIONS, brokers), &[]);
        assert_eq!(error.expect("a response"), 0, "creating {name}");
        let topic = Self {
            target,
            name,
            rounds: 0,
        };
        let served = |partition| {
            let end = topic
                .leader(partition)
                .and_then(|mut leader| leader.offset_at(name, partition, -1).ok());
            matches!(end, Some((0, ..)))
        };
        wait_until("leaders", || (0..PARTITIONS).all(served));
        topic
    }

    fn leader(&self, partition: i32) -> Option<Connection> {
        let metadata = metadata_of(self.name, self.target.brokers[0]).ok()?;
        let port = metadata
            .brokers
            .get(&metadata.partitions.get(&partition)?.leader?)?;
        Connection::open(SocketAddr::new(self.target.brokers[0].ip(), *port)).ok()
    }

    /// Starts a member of the group.
    pub(super) fn member(&self, application: &str) -> Running {
        self.target
            .applications
            .start(application, "consume", &[self.name, self.name])
    }

    /// Writes one new value to each partition.
    pub(super) fn write_round(&mut self) -> Vec<String> {
        self.rounds += 1;
        let write = |partition| {
            let value = format!("round-{}-{partition}", self.rounds);
            let batch = Batch::of(&[value.clone().into_bytes()], now_ms());
            let mut leader = None;
            wait_until("a leader", || {
                leader = self.leader(partition);
                leader.is_some()
            });
            let stored =
                leader
                    .expect("found above")
                    .produce(self.name, -1, &[(partition, batch.bytes)]);
            assert_eq!(stored.expect("a response")[0].error, 0, "producing {value}");
            value
        };
        (0..PARTITIONS).map(write).collect()
    }

    /// Writes rounds until the members split one evenly. Every record of every round must arrive.
    pub(super) fn await_balance(&mut self, members: &mut [Running]) {
        wait_until("an even split of the partitions", || {
            thread::sleep(Duration::from_millis(400));
            let round = self.write_round();
            await_values(members, &round);
            let share = round.len() / members.len();
            members
                .iter_mut()
                .all(|member| count(member, &round) == share)
        });
    }
}

/// How many of a member's records have one of the values.
pub(super) fn count(member: &mut Running, values: &[String]) -> usize {
    member
        .deliveries()
        .iter()
        .filter(|record| values.contains(&record.value))
        .count()
}

/// Waits until each value has reached some member.
#[track_caller]
pub(super) fn await_values(members: &mut [Running], values: &[String]) {
    wait_until(&format!("{} and the records after it", values[0]), || {
        let seen: BTreeSet<String> = members
            .iter_mut()
            .flat_map(Running::deliveries)
            .map(|record| record.value)
            .collect();
        values.iter().all(|value| seen.contains(value))
    });
}
