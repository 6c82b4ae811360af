//! No turn grows with what the broker holds, unless [`GROWING`] gives the reason.
//!
//! Every API, every metadata record type and the timers run on a small broker, and again on one that is large in one dimension. The
//! [counted work](crate::work) of the longest turn must stay the same.

mod audit;
mod crowd;
mod growing;
mod records;
mod requests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use self::{crowd::Crowd, growing::GROWING};
use super::cluster::Net;
use crate::{
    capacity::Capacity,
    planted::PlantedSet,
    protocol::ApiKey,
    test_requests::{creatable_topic, create_topics_request},
};

/// More than any slice holds.
const FEW: usize = 12;
const MANY: usize = 300;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dimension {
    /// Those that no request names.
    Topics,
    /// Those of the topic that most requests name.
    Partitions,
    /// Groups with offsets, and share groups.
    Groups,
    /// Those of the groups that requests name.
    Members,
    /// Those of the group that requests name.
    Offsets,
    /// Open transactions, and the idempotent producers of the partition that requests name.
    Producers,
    /// Each with an ACL, a quota and a credential.
    Users,
}

/// The work of the longest turn of each case.
type Turns = BTreeMap<String, usize>;

static SMALL: LazyLock<Turns> = LazyLock::new(|| run(None));

fn small_slices() -> PlantedSet {
    let slices = [
        Capacity::PartitionSlice,
        Capacity::GroupWork,
        Capacity::TransactionTimers,
        Capacity::ControllerSlice,
        Capacity::BalancerSlice,
        Capacity::AlteredPartitions,
        Capacity::CleanerChecks,
        Capacity::ScrubLogs,
        Capacity::FlushLogs,
    ];
    (slices.into_iter()).fold(
        Capacity::RegexSteps.shrunk(PlantedSet::NONE, 1),
        |planted, it| it.shrunk(planted, 3),
    )
}

fn run(large: Option<Dimension>) -> Turns {
    let (mut crowd, mut turns) = (Crowd::of(large), Turns::new());
    let records = records::of_each_type(crowd.image());
    let mut case = |label: &str, act: &mut dyn FnMut(&mut Crowd)| {
        crowd.host.longest_turn = 0;
        act(&mut crowd);
        crowd.settle();
        let earlier = turns.insert(label.to_owned(), crowd.host.longest_turn);
        assert!(earlier.is_none(), "{label} is listed twice");
    };

    case("Produce", &mut |it| it.produce_idempotently(999_999));
    case("Fetch", &mut |it| drop(it.host.fetch("doomed", 0).unwrap()));
    let (mut untried, mut failures) = (BTreeSet::from_iter(&ApiKey::ALL[2..]), Vec::new());
    for line in include_str!("requests.txt").lines() {
        let Some(api) = line.split(' ').next().filter(|it| !["", "#"].contains(it)) else {
            continue;
        };
        let (label, request) = line.split_once(": ").unwrap_or((api, line));
        case(label, &mut |crowd| {
            let sent = crowd.send(request);
            untried.remove(&sent.api);
            crowd.settle();
            let expected = requests::values(request).remove("error");
            let found = crowd.errors(&sent).first().map(i16::to_string);
            failures.extend((found != expected).then(|| format!("{label}: {found:?}")));
        });
    }
    assert!(failures.is_empty(), "unexpected error codes: {failures:#?}");
    assert!(untried.is_empty(), "requests.txt lacks {untried:?}");

    for (label, record) in records {
        case(&label, &mut |crowd| {
            let cluster = crowd.host.broker.cluster.as_mut().unwrap();
            let end = cluster.committed_end();
            cluster.append_records(vec![record.clone()]);
            crowd.host.handle(super::Call::Timeout);
            assert!(crowd.host.broker.cluster.as_ref().unwrap().committed_end() > end);
        });
    }

    case("expiry", &mut |it| it.run_until_ms(15 * 60_000));
    case("checkpoints", &mut |it| it.run_until_ms(17 * 60_000));
    case("snapshot", &mut |it| it.run_until_ms(19 * 60_000));
    turns
}

/// Half a visit for each added entry is growth.
const fn has_grown(small: usize, large: usize) -> bool {
    large > small + (MANY - FEW) / 2
}

fn check(dimension: Dimension) {
    let mut wrong = Vec::new();
    for (label, large) in run(Some(dimension)) {
        let mut listed = GROWING
            .iter()
            .filter(|(_, dimensions, _)| dimensions.contains(&dimension));
        let is_listed = listed.any(|(labels, ..)| labels.split(", ").any(|it| it == label));
        let small = SMALL[&label];
        if has_grown(small, large) != is_listed {
            wrong.push(format!("{label}: {small} to {large}, listed: {is_listed}"));
        }
    }
    assert!(
        wrong.is_empty(),
        "index, skip or slice the work that grows with {dimension:?}, or correct GROWING: {wrong:#?}"
    );
}

#[test]
fn turns_do_not_grow_with_topics() {
    check(Dimension::Topics);
}

#[test]
fn turns_do_not_grow_with_partitions() {
    check(Dimension::Partitions);
}

#[test]
fn turns_do_not_grow_with_groups() {
    check(Dimension::Groups);
}

#[test]
fn turns_do_not_grow_with_members() {
    check(Dimension::Members);
}

#[test]
fn turns_do_not_grow_with_offsets() {
    check(Dimension::Offsets);
}

#[test]
fn turns_do_not_grow_with_producers() {
    check(Dimension::Producers);
}

#[test]
fn turns_do_not_grow_with_users() {
    check(Dimension::Users);
}

#[test]
fn turns_of_a_replicated_cluster_do_not_grow_with_idle_partitions() {
    // The smaller size must fill the slices of all three brokers at once.
    let turns = [FEW + 100, MANY + 100].map(|partitions| {
        let rarely = [("replica.high.watermark.checkpoint.interval.ms", "1000000")];
        let mut net = Net::unstarted(3, &rarely);
        net.planted = small_slices();
        (0..3).for_each(|at| net.start(at));
        net.await_ready();
        let topic = creatable_topic("idle", partitions as i32, 3);
        net.round_trip(0, 7, &create_topics_request(vec![topic], 10_000));
        net.create(0, "orders");
        net.produce(0, "orders", "first");
        net.run(5_000, |_| false);

        net.longest_turn = 0;
        net.produce(0, "orders", "second");
        net.run(40_000, |_| false);
        let serving = std::mem::take(&mut net.longest_turn);
        net.kill(2);
        net.run(12_000, |_| false);
        [serving, net.longest_turn]
    });
    for (small, large) in turns[0].into_iter().zip(turns[1]) {
        assert!(!has_grown(small, large), "{turns:?}");
    }
}
