//! Power loss under both flush policies.

use seedlog_chaos_tests::seeds::{allowed, check, effective, events};
use seedlog_core::ids::NodeId;
use seedlog_sim::{
    disk::Survival,
    history::Acks,
    plan::{Decisive, Fault, Trigger},
    scenario::{FlushPolicy, Producers, Scenario},
};

const LOSS: &str = "unsynced record lost by power loss";

fn scenario(name: &str, flush_policy: FlushPolicy) -> Scenario {
    Scenario::new("power_loss", name)
        .topic("orders", 2, flush_policy)
        .config("internal.segment.bytes", "4096")
        .producers(Producers::new(1, Acks::All))
        .producers(Producers::new(1, Acks::Leader))
        .readers(1)
        .lasting_ms(8_000)
}

fn power_loss(survival: Survival) -> Fault {
    Fault::PowerLoss {
        node: NodeId(1),
        down_ms: 100,
        survival,
    }
}

/// Without faults, every write is acknowledged and read back in order.
#[test]
fn healthy_minute_keeps_everything() {
    let scenario =
        scenario("healthy_minute_keeps_everything", FlushPolicy::Durable).lasting_ms(60_000);
    let reports = check(2, &scenario);
    assert!(reports.iter().all(|r| r.tally.acknowledged > 1_000));
    assert!(reports.iter().all(|r| r.findings.allowed.is_empty()));
}

/// With `durable`, records acknowledged with acks=1 or acks=-1 survive any number of power losses.
#[test]
fn durable_loses_nothing() {
    let scenario = [
        Survival::Nothing,
        Survival::Scattered,
        Survival::Mixed,
        Survival::Prefix,
    ]
    .into_iter()
    .zip([1_000, 2_500, 4_000, 6_000])
    .fold(
        scenario("durable_loses_nothing", FlushPolicy::Durable),
        |s, (kind, at)| s.fault_at(at, power_loss(kind)),
    );
    let reports = check(6, &scenario);
    assert!(effective(&reports, "power-loss") >= 4 * reports.len() as u64 / 2);
    assert_eq!(allowed(&reports, LOSS), 0);
}

/// With `replicated` and one replica, a power loss may lose only unflushed records. The test requires a loss: a checker that
/// misses an allowed loss would miss a forbidden one.
#[test]
fn replicated_loses_only_what_was_unsynced() {
    let scenario = scenario(
        "replicated_loses_only_what_was_unsynced",
        FlushPolicy::Replicated,
    )
    .fault_at(3_000, power_loss(Survival::Nothing))
    .fault_at(6_000, power_loss(Survival::Mixed));
    let reports = check(6, &scenario);
    assert!(allowed(&reports, LOSS) > 0, "no loss was seen");
}

/// `flush.messages=N`: a power loss takes fewer than N acknowledged records of a partition. `flush.ms` bounds the loss too.
#[test]
fn flush_intervals_bound_the_loss() {
    let lost = |name: &str, value: &str| {
        let scenario = Scenario::new("power_loss", "flush_intervals_bound_the_loss")
            .topic("orders", 1, FlushPolicy::Replicated)
            .config(name, value)
            .producers(Producers::new(2, Acks::All))
            .producers(Producers::new(2, Acks::Leader))
            .lasting_ms(4_000)
            .fault_at(3_000, power_loss(Survival::Nothing));
        let reports = check(4, &scenario);
        reports
            .chunks(1)
            .map(|report| allowed(report, LOSS))
            .max()
            .unwrap()
    };
    let unbounded = lost("flush.ms", "60000");
    let (by_count, by_time) = (lost("flush.messages", "8"), lost("flush.ms", "50"));
    assert!(unbounded > 100, "{unbounded}");
    assert!(by_count < 8, "{by_count}");
    assert!(by_time < unbounded / 10, "{by_time} of {unbounded}");
}

/// The page cache outlives the process.
#[test]
fn kill_loses_nothing_under_replicated() {
    let kill = Fault::Crash {
        node: NodeId(1),
        down_ms: 50,
    };
    let scenario = scenario(
        "kill_loses_nothing_under_replicated",
        FlushPolicy::Replicated,
    )
    .fault_at(2_000, kill.clone())
    .fault_at(5_000, kill);
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "crash"), 2 * reports.len() as u64);
    assert_eq!(allowed(&reports, LOSS), 0);
}

/// Recovery fsyncs the records that it keeps (B46). Records that a kill left in the page cache, and that were then served, survive
/// a later power loss.
#[test]
fn kill_then_power_loss_keeps_what_recovery_served() {
    let after_recovery = Trigger::Event {
        node: NodeId(1),
        event: Decisive::Ready,
        nth: 1,
        after_ms: 0,
    };
    let scenario = scenario(
        "kill_then_power_loss_keeps_what_recovery_served",
        FlushPolicy::Durable,
    )
    .fault_at(
        3_000,
        Fault::Crash {
            node: NodeId(1),
            down_ms: 20,
        },
    )
    .fault(after_recovery, power_loss(Survival::Nothing));
    let reports = check(6, &scenario);
    assert_eq!(effective(&reports, "power-loss"), reports.len() as u64);
    assert!(events(&reports, "log-opened") > 0);
    assert_eq!(allowed(&reports, LOSS), 0);
}
