//! Tests of the whole simulator: replay, reports, and which checker finds a flaw.

use bytes::Buf as _;
use seedlog_core::{
    broker::{Call, Effect},
    ids::{ConnectionId, NodeId},
    protocol::{ApiKey, decode_response, messages::ProduceRequestData},
    storage::Frame,
    time::{Instant, Now},
};

use crate::{
    broker::real_brokers,
    disk::Survival,
    history::Acks,
    node::{Node, NodeFactory, Probe, QuorumProbe},
    plan::{Fault, Glob, Moment, OpKind, Trigger},
    report::Report,
    run::compare,
    scenario::{FlushPolicy, Producers, Scenario},
};

fn scenario() -> Scenario {
    Scenario::new("sim_unit", "tests")
        .topic("d", 2, FlushPolicy::Durable)
        .producers(Producers::new(1, Acks::All))
        .producers(Producers::new(1, Acks::Leader))
        .readers(2)
        .lasting_ms(4_000)
}

fn losing_power(times: u64) -> Scenario {
    (1..=times).fold(scenario(), |scenario, time| {
        scenario.fault_at(time * 700, Fault::power_loss(0, 20, Survival::Mixed))
    })
}

/// The flaws that no planted bug has.
#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    Panics,
    IgnoresFetches,
    AcknowledgesOffsetZero,
    HidesQuorum,
}

struct Flawed {
    node: Box<dyn Node>,
    flaw: Flaw,
    /// The connection, version and correlation id of the last Produce request.
    produce: Option<(ConnectionId, i16, i32)>,
}

fn flawed(flaw: Flaw) -> NodeFactory {
    NodeFactory::new(move |seat, identity, now| {
        Box::new(Flawed {
            node: real_brokers().start(seat, identity, now),
            flaw,
            produce: None,
        })
    })
}

impl Node for Flawed {
    fn call(&mut self, now: Now, input: Call) {
        if let Call::Frame { connection, bytes } = &input {
            let mut header = &bytes[..];
            match (ApiKey::from_i16(header.get_i16()), self.flaw) {
                (Some(ApiKey::Produce), Flaw::Panics) => panic!("a flawed broker's panic"),
                (Some(ApiKey::Fetch), Flaw::IgnoresFetches) => return,
                (Some(ApiKey::Produce), Flaw::AcknowledgesOffsetZero) => {
                    self.produce = Some((*connection, header.get_i16(), header.get_i32()));
                }
                _ => {}
            }
        }
        self.node.call(now, input);
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        let mut output = self.node.poll_effect()?;
        if let Effect::Send { connection, frame } = &mut output
            && let (Frame::Whole(bytes), Some((producer, version, id))) = (frame, self.produce)
            && (*connection, bytes.slice(4..).get_i32()) == (producer, id)
        {
            let decoded = decode_response::<ProduceRequestData>(version, &bytes.slice(4..));
            let result = &decoded.unwrap().1.responses[0].partition_responses[0];
            let fields = [result.base_offset, result.log_append_time_ms].map(i64::to_be_bytes);
            let at = bytes.windows(16).position(|it| it == fields.as_flattened());
            let mut changed = bytes.to_vec();
            changed[at.unwrap()..][..8].fill(0);
            *bytes = changed.into();
        }
        Some(output)
    }

    fn deadline(&self) -> Option<Instant> {
        self.node.deadline()
    }

    fn probe(&self, probe: &mut Probe) {
        self.node.probe(probe);
        if self.flaw == Flaw::HidesQuorum {
            (probe.committed_metadata, probe.quorum) = (0, QuorumProbe::default());
            probe.voter_ends.clear();
        }
    }

    fn state_hash(&self) -> u64 {
        self.node.state_hash()
    }
}

/// Runs seeds until one fails, which it must by `checker`.
#[track_caller]
fn assert_found_by(checker: &str, scenario: &Scenario, factory: &NodeFactory) -> Report {
    let mut reports = (0..30).map(|seed| scenario.run(seed, factory));
    let report = reports.find(|it| !it.is_ok()).expect("a seed fails");
    assert_eq!(report.failed_checker(), Some(checker), "{report}");
    report
}

/// The drill accepts any of several checkers for these bugs.
#[cfg(feature = "planted-bugs")]
mod planted {
    use seedlog_core::planted::{Planted, PlantedSet};

    use super::*;
    use crate::disk::Corruption;

    /// The drill finds this bug in the metadata log, before any partition exists.
    #[test]
    fn early_response_is_found_by_commit_durable() {
        let scenario = losing_power(5).planted(PlantedSet::only(Planted::B33));
        assert_found_by("WriteAhead", &scenario, &flawed(Flaw::HidesQuorum));

        let scenario = scenario.without_check(Some("WriteAhead"));
        let report = assert_found_by("CommitDurable", &scenario, &flawed(Flaw::HidesQuorum));
        assert!(report.to_string().contains("broker 1 d-"), "{report}");
        assert!(report.to_string().contains("SEEDLOG_SEED=0x"), "{report}");
        assert!(report.fault_lane.len() < report.trace.len());
    }

    #[test]
    fn missing_directory_sync_is_found() {
        let scenario = losing_power(5).planted(PlantedSet::only(Planted::B44));
        assert_found_by("CommitDurable", &scenario, &real_brokers());
    }

    #[test]
    fn truncation_at_startup_is_found_by_the_recovery_oracle() {
        let corruption = Fault::CorruptOffline {
            node: NodeId(1),
            corruption: Corruption::FlipBit,
            file: Glob::new("d-*.log"),
            down_ms: 10,
            clean: false,
        };
        let scenario = scenario()
            .property("seedlog.journal.bytes", "0")
            .fault_at(2_000, corruption)
            .beyond_budget()
            .planted(PlantedSet::only(Planted::B47));
        assert_found_by("RecoveryOracle", &scenario, &real_brokers());
    }
}

#[test]
fn panic_is_found_with_its_message() {
    let report = assert_found_by("NoPanic", &scenario(), &flawed(Flaw::Panics)).to_string();
    assert!(report.contains("a flawed broker's panic"), "{report}");
}

#[test]
fn offset_given_twice_is_found() {
    let factory = flawed(Flaw::AcknowledgesOffsetZero);
    let report = scenario().run(0, &factory).to_string();
    assert!(report.contains("FAILED inconsistent-offsets"), "{report}");
}

#[test]
fn unresponsive_broker_is_found() {
    assert_found_by(
        "ProduceAnswered",
        &scenario(),
        &flawed(Flaw::IgnoresFetches),
    );
}

#[test]
fn crash_whose_operation_comes_after_the_faults_takes_no_completion_with_it() {
    let scenario = || scenario().lasting_ms(400);
    let run = |nth, moment| {
        let when = Trigger::Storage {
            node: NodeId(1),
            kind: OpKind::Any,
            file: Glob::any(),
            nth,
            moment,
        };
        scenario()
            .fault(when, Fault::crash(0, 1))
            .run(1, &real_brokers())
    };
    let operations = Vec::from_iter(1..=scenario().run(1, &real_brokers()).tally.storage_ops);
    let crashes = |nth: &u64| run(*nth, Moment::Before).tally.effective_faults() > 0;
    let first_late = operations.partition_point(crashes);
    for nth in &operations[first_late - 10..first_late + 10] {
        for moment in [Moment::Within(500), Moment::After] {
            run(*nth, moment).assert_ok();
        }
    }
}

#[test]
fn run_is_a_function_of_scenario_and_seed() {
    for seed in 0..5 {
        let scenario = losing_power(3).lasting_ms(2_500);
        assert_eq!(compare(&scenario, seed, &real_brokers()), None);
    }
}

#[test]
fn plan_alone_replays_a_run() {
    let scenario = losing_power(3);
    let first = scenario.run(3, &real_brokers());
    let text = first.plan.to_text();
    let again = self::scenario().plan(crate::plan::Plan::from_text(&text).unwrap());
    assert_eq!(again.run(3, &real_brokers()).digest, first.digest);
}

#[test]
fn difference_of_two_runs_is_shown() {
    use std::{cell::Cell, rc::Rc};

    // Every second run starts a broker that acknowledges wrong offsets, so the run is not a function of the seed.
    let runs = Rc::new(Cell::new(0));
    let fickle = NodeFactory::new(move |seat, identity, now| {
        runs.set(runs.get() + 1);
        let factory = if runs.get() % 2 == 0 {
            flawed(Flaw::AcknowledgesOffsetZero)
        } else {
            real_brokers()
        };
        factory.start(seat, identity, now)
    });
    let difference = compare(&scenario(), 1, &fickle).unwrap();
    assert!(difference.step > 0);
    assert!(difference.to_string().contains("at "), "{difference}");
}
