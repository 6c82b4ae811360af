//! A default Java producer, and a group of three for each protocol, while leaders and coordinators are killed.

use std::{
    collections::BTreeSet,
    io::Write as _,
    process::ChildStdin,
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

use seedlog_core::protocol::messages::FindCoordinatorRequestData;
use seedlog_test_support::{
    application::{Applications, Delivery, Running, wait_until},
    tools,
};

use crate::{
    raw::{Connection, Input, Output},
    scenarios::Setting,
    trio::{PARTITIONS, TOPIC, Trio},
    verify,
};

/// The applications, each with a group of its name.
const GROUPS: [&str; 2] = ["java", "java-848"];

struct Group<'a> {
    applications: &'a Applications,
    name: &'static str,
    members: [Running; 3],
    /// The records of members that have left.
    earlier: Vec<Delivery>,
}

impl<'a> Group<'a> {
    fn start(applications: &'a Applications, name: &'static str) -> Self {
        let members = [(); 3].map(|()| applications.start(name, "consume", &[TOPIC, name]));
        Self {
            applications,
            name,
            members,
            earlier: Vec::new(),
        }
    }

    /// Forces a rebalance and a resume from committed offsets.
    fn replace_member(&mut self) {
        let member = &mut self.members[0];
        member.stop();
        self.earlier.extend(member.deliveries());
        *member = self
            .applications
            .start(self.name, "consume", &[TOPIC, self.name]);
        wait_until("the new member's first record", || {
            !member.deliveries().is_empty()
        });
        assert_ne!(member.deliveries()[0].offset, 0, "the commits are lost");
    }

    fn received(&mut self) -> Vec<Delivery> {
        let current = self.members.iter_mut().flat_map(Running::deliveries);
        current.chain(self.earlier.clone()).collect()
    }
}

pub(crate) fn leader_and_coordinator_killed(setting: &Setting) -> String {
    let tools = tools::install("client-tools", "clients");
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    trio.begin();
    let applications = Applications::new(&tools, &trio.addresses(), &setting.dir.join("clients"));
    let mut groups = GROUPS.map(|name| Group::start(&applications, name));
    let mut producer = applications.start("java", "produce", &[TOPIC]);
    let (running, stopped) = mpsc::channel();
    let input = producer.input();
    let feeder = thread::spawn(move || feed(input, &stopped));
    kill_in_turn(&mut trio, &mut producer, &mut groups);
    drop(running);
    let sent = feeder.join().expect("the producer reads its input");
    producer.finish();

    let log = read_log(&trio);
    let mut acknowledged = producer.deliveries();
    acknowledged.sort();
    assert_eq!(acknowledged.len(), sent, "every record is acknowledged");
    assert_eq!(
        log.iter()
            .zip(&acknowledged)
            .find(|(stored, told)| stored != told),
        None
    );
    assert_eq!(log.len(), sent, "every record is in the log once");
    assert!(
        log.is_sorted_by_key(|record| (record.partition, &record.value)),
        "records are in the order of sending"
    );

    let log = BTreeSet::from_iter(log);
    let repeated = groups.each_mut().map(|group| {
        let mut received = Vec::new();
        wait_until("the group to receive exactly the log", || {
            received = group.received();
            BTreeSet::from_iter(&received).into_iter().eq(&log)
        });
        group.members.iter_mut().for_each(Running::stop);
        received.len() - sent
    });
    verify::replicas(&mut trio);
    format!(
        "{sent} records once and in order; the groups {GROUPS:?} skipped none and repeated {repeated:?}"
    )
}

fn kill_in_turn(trio: &mut Trio, producer: &mut Running, groups: &mut [Group<'_>]) {
    await_progress(producer, groups);
    // A frozen follower holds back acknowledgements, so the producer must retry batches that the next leader already has.
    let leader = trio.leader(0);
    let follower = leader % 3 + 1;
    trio.pause(follower);
    thread::sleep(Duration::from_millis(500));
    trio.kill(&[leader]);
    trio.resume(follower);
    println!("  killed node {leader}, the leader");
    await_progress(producer, groups);
    trio.start(&[leader]);
    trio.await_in_sync();

    for (index, group) in GROUPS.into_iter().enumerate() {
        let coordinator = coordinator(trio, group);
        trio.wait_for("a commit", || {
            committed(trio, group).filter(|offset| *offset > 0)
        });
        trio.kill(&[coordinator]);
        println!("  killed node {coordinator}, the coordinator of {group}");
        let offset = trio.wait_for("a new coordinator", || committed(trio, group));
        assert!(
            offset > 0,
            "the new coordinator first returned offset {offset}"
        );
        await_progress(producer, groups);
        groups[index].replace_member();
        trio.start(&[coordinator]);
        trio.await_in_sync();
    }
}

/// The first offset of partition 0 that any broker returns without an error. OffsetFetch v1 has no group-level error, so a
/// broker that is loading or is not the coordinator must fail the partition instead of returning -1.
fn committed(trio: &Trio, group: &str) -> Option<i64> {
    const OFFSET_FETCH: i16 = 9;
    let mut request = Output::default();
    request.text(group).i32(1).text(TOPIC).i32(1).i32(0);
    trio.addresses().into_iter().find_map(|address| {
        let mut connection = Connection::open(address).ok()?;
        connection.send(OFFSET_FETCH, 1, &request.bytes).ok()?;
        let (_, response) = connection.receive().ok()?;
        let mut input = Input::of(&response);
        let (_topics, _name, _partitions, _index) =
            (input.i32(), input.text(), input.i32(), input.i32());
        let (offset, _metadata, error) = (input.i64(), input.text(), input.i16());
        (error == 0).then_some(offset)
    })
}

pub(crate) fn coordinator(trio: &Trio, group: &str) -> usize {
    let request = FindCoordinatorRequestData {
        key: group.to_owned().into(),
        ..Default::default()
    };
    trio.wait_for("a coordinator", || {
        trio.addresses().into_iter().find_map(|address| {
            let response = Connection::open(address).ok()?.call(3, &request).ok()?;
            response.node_id.try_into().ok()
        })
    })
}

/// Waits until every member, and so every partition, has delivered records that were not yet acknowledged at the call.
fn await_progress(producer: &mut Running, groups: &mut [Group<'_>]) {
    let before = producer
        .deliveries()
        .into_iter()
        .map(|record| record.value)
        .max();
    for member in groups.iter_mut().flat_map(|group| &mut group.members) {
        wait_until("every member to receive new records", || {
            member
                .deliveries()
                .iter()
                .filter(|record| Some(&record.value) > before.as_ref())
                .count()
                >= 100
        });
    }
}

/// Writes ascending values until the channel closes, and returns their number.
pub(crate) fn feed(mut input: ChildStdin, stopped: &Receiver<()>) -> usize {
    let mut sent = 0;
    while stopped.recv_timeout(Duration::from_millis(4)) == Err(RecvTimeoutError::Timeout) {
        input
            .write_all(format!("{sent:08}\n").as_bytes())
            .expect("the producer runs");
        sent += 1;
    }
    sent
}

pub(crate) fn read_log(trio: &Trio) -> Vec<Delivery> {
    let mut log = Vec::new();
    for partition in 0..PARTITIONS {
        let mut leader = Connection::to(trio.addresses()[trio.leader(partition) - 1]);
        for batch in leader
            .read_all(TOPIC, partition, 0)
            .expect("the partition is readable")
        {
            log.extend(
                (batch.base_offset()..)
                    .zip(batch.values())
                    .map(|(offset, value)| Delivery {
                        partition,
                        offset,
                        value: String::from_utf8(value).expect("digits"),
                    }),
            );
        }
    }
    log
}
