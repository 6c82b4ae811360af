//! Exemptions: a broker takes a replica offline or exits only because of an injected fault.
//!
//! Other checkers demand less of such replicas and nodes, so each case is traced to its fault and counted here.

use seedlog_core::{
    event::{Event, OfflineReason},
    ids::TopicPartition,
};

use super::{Cause, Checker, NodeChange, Seen, Verdict};
use crate::{
    audit::{Basis, Mismatch},
    group::OFFSETS_TOPIC,
    model::{METADATA_DIRECTORY, ReferenceModel, health::NodeHealth},
    partition_table,
    time::SimTime,
};

#[derive(Debug)]
pub(super) struct Exemptions;

impl Checker for Exemptions {
    fn name(&self) -> &'static str {
        "Exemptions"
    }

    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        for partition_ref in model.partition_table().all() {
            if !model.must_have_leader(partition_ref) {
                verdict.allow("partition without enough intact live replicas to elect a leader");
            }
            if (0..model.nodes()).any(|node| model.is_stranded(node, partition_ref)) {
                verdict.allow("replica keeps records that left the log beyond the fault budget");
            }
        }
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Event {
                node,
                event:
                    Event::PartitionOffline {
                        partition,
                        reason,
                        file,
                        ..
                    },
            } => match offline_cause(model, node, partition, *reason, verdict.at()) {
                Some(cause) => verdict.allow(cause),
                None => verdict.fail(
                    "a replica goes offline only after an injected disk fault",
                    format!("broker {}, {file}: {reason}", node + 1),
                ),
            },
            Seen::Node { node, change, .. } => match change {
                NodeChange::GaveUp(message) if failed_to_replay(model.health.of(node), message) => {
                    verdict.allow("exit after an injected I/O error in the journal's replay")
                }
                NodeChange::GaveUp(message) => match exit_cause(model, node, verdict) {
                    Some(cause) => verdict.allow(cause),
                    None => verdict.fail(
                        "a broker exits only after an injected fault",
                        format!("broker {}: {message:?}", node + 1),
                    ),
                },
                NodeChange::Corrupted(done) if done.path.ends_with(".log") => {
                    verdict.allow("replica exempt while a segment is corrupt")
                }
                NodeChange::Wiped => {
                    verdict.allow("replicas of a wiped node exempt until it serves again")
                }
                NodeChange::Lied => verdict.allow("node exempt after its disk dropped a write"),
                NodeChange::LeftBehind => {
                    verdict.allow("node exempt from liveness under a permanent fault")
                }
                _ => {}
            },

            _ => {}
        }
    }
}

/// Returns the corrupted files of a node that a broker cannot rebuild.
fn corrupted(model: &ReferenceModel, node: usize) -> impl Iterator<Item = &String> {
    let paths = model.health.of(node).corrupted.iter();
    paths.filter(|path| !is_rebuilt(path))
}

/// Returns whether a broker does without a corrupt file, which then excuses nothing.
pub(crate) fn is_rebuilt(path: &str) -> bool {
    let kinds = [
        "index",
        ".snapshot",
        "-offset-checkpoint",
        "write-times",
        "synced-marks",
        "synced-mark",
        "unflushed-topics",
        "journal",
        ".backup",
        ".kafka_cleanshutdown",
    ];
    kinds.iter().any(|kind| path.ends_with(kind))
        || path.ends_with("leader-epoch-checkpoint") && !path.starts_with(METADATA_DIRECTORY)
}

fn offline_cause(
    model: &ReferenceModel,
    node: usize,
    partition: &TopicPartition,
    reason: OfflineReason,
    now: SimTime,
) -> Option<&'static str> {
    let directory = partition_table::directory_name(partition);
    let concerns = |path: &String| path.split('/').next() == Some(&directory);
    if model.has_lied(node) || corrupted(model, node).any(concerns) {
        return Some("replica offline after injected corruption");
    }
    // A failed fsync may take bytes out of the page cache, which then look corrupt.
    let fits = matches!(reason, OfflineReason::Fault(_)) || model.has_lost_dirty_pages(node);
    (fits && model.health.of(node).has_io_error(Some(&directory), now))
        .then_some("replica offline after an injected I/O error")
}

/// Serving without a partition whose acknowledged records could not be written back would lose them.
fn failed_to_replay(health: &NodeHealth, message: &str) -> bool {
    let path = message.strip_prefix("the journal cannot be replayed: ");
    let directory = path.and_then(|path| path.split_once('/'));
    directory.is_some_and(|(directory, _)| health.had_io_error_in(directory))
}

fn exit_cause(model: &ReferenceModel, node: usize, verdict: &Verdict<'_>) -> Option<&'static str> {
    let health = model.health.of(node);
    let timeout = health.millis("initial.broker.registration.timeout.ms", 60_000);
    // A corrupt file of a topic only takes its replica offline, and a metadata log that a quorum can replace is fetched again.
    let is_fatal = |path: &String| {
        path != METADATA_DIRECTORY && (!path.contains('/') || path.starts_with(METADATA_DIRECTORY))
    };
    if health.has_io_error(None, verdict.at()) {
        Some("exit after an injected I/O error")
    } else if model.has_lied(node) || corrupted(model, node).any(is_fatal) {
        Some("exit after injected corruption")
    } else if (0..model.nodes()).any(|node| model.is_double(node)) {
        Some("exit over a duplicate node id")
    } else {
        // Its clock may run 10 % fast.
        let is_overdue = health
            .starting_since
            .is_some_and(|since| since.plus_millis(timeout * 9 / 10) < verdict.at());
        let was_hindered =
            verdict.at() < can_register_since(model, node).plus_millis(REGISTRATION_MS);
        (is_overdue && was_hindered).then_some("exit after the registration timeout")
    }
}

/// Covers an election, the expiry of the previous incarnation's session and the replay of the metadata log.
const REGISTRATION_MS: u64 = 30_000;

/// Returns since when a majority of the voters runs, and no fault has hit a voter or the node.
fn can_register_since(model: &ReferenceModel, node: usize) -> SimTime {
    let health = |node| model.health.of(node);
    let voters = || (0..model.nodes()).filter(|voter| model.is_voter(*voter));
    let running = voters().filter(|voter| {
        (*voter == node || health(*voter).down_since.is_none()) && !model.is_beyond(*voter)
    });
    if running.count() < model.majority() {
        return SimTime::NEVER;
    }
    voters()
        .filter(|voter| *voter != node)
        .map(health)
        .map(|voter| {
            voter
                .undisturbed_since()
                .max(voter.down_since.unwrap_or_default())
        })
        .fold(health(node).undisturbed_since(), SimTime::max)
}

/// Fails the run with an audit's wrong result, unless an injected fault hit the data behind it.
pub(super) fn judge_mismatch(
    model: &ReferenceModel,
    mismatch: &Mismatch,
    cause: Option<&Cause<'_>>,
    verdict: &mut Verdict<'_>,
) {
    let partition_table = model.partition_table();
    let was_hit = |partition_ref| {
        model.is_corrupt_everywhere(partition_ref)
            || !model.is_strict()
                && cause.is_some_and(|cause| model.is_corrupt_on(cause.node, partition_ref))
            || partition_table.is_gone(partition_ref)
            || model.lost_since(partition_ref, mismatch.since).is_some()
    };

    match mismatch.basis {
        Basis::Log(partition_ref) if was_hit(partition_ref) => {
            verdict.allow("audit of a log that lost records meanwhile")
        }

        Basis::OffsetsTopic
            if partition_table.all().any(|partition_ref| {
                partition_table.partition(partition_ref).topic.as_str() == OFFSETS_TOPIC
                    && was_hit(partition_ref)
            }) =>
        {
            verdict.allow("audit of a log that lost records meanwhile")
        }
        Basis::Log(partition_ref) => verdict.fail(
            mismatch.guarantee,
            format!(
                "{}, {}",
                partition_table.partition(partition_ref),
                mismatch.seen
            ),
        ),

        // These topics have min ISR 2, or one replica.
        Basis::Unmodelled if model.has_exceeded_one_disk() => {
            verdict.allow("audit of a log that lost records meanwhile")
        }
        Basis::Nothing | Basis::OffsetsTopic | Basis::Unmodelled => {
            verdict.fail(mismatch.guarantee, &mismatch.seen)
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::NodeId;

    use seedlog_core::storage::{FilePath, LogDirId};

    use super::*;
    use crate::{
        checker::{
            Findings, Moment,
            bench::{Bench, partition},
        },
        disk::CorruptionSite,
        history::PartitionTable,
        plan::{Fault, OpKind},
    };

    #[test]
    fn only_its_own_corrupt_segment_takes_a_replica_offline() {
        for (path, is_ok) in [
            ("t-0/0.log", true),
            ("t-1/0.log", false),
            ("t-0/0.index", false),
        ] {
            let mut bench = Bench::new(Exemptions, true);
            bench.node(NodeChange::Corrupted(&CorruptionSite::new(path, 0)));
            bench.event(Event::PartitionOffline {
                partition: partition(),
                file: FilePath::root(LogDirId(0)),
                at: None,
                reason: OfflineReason::Corrupt,
            });
            assert_eq!(bench.is_ok(), is_ok, "{path}");
        }
    }

    #[test]
    fn a_write_error_excuses_only_its_partition_and_not_for_long() {
        let mut model = ReferenceModel::new(PartitionTable::default(), &[]);
        let health = model.health.of_mut(0);
        health.see_io_error(SimTime::START, OpKind::Write, "t-0/0.log");
        for (directory, millis, expected) in [
            (Some("t-0"), 1, true),
            (Some("t-0"), 6_000, false),
            (Some("t-1"), 1, false),
            (None, 1, false),
        ] {
            assert_eq!(
                health.has_io_error(directory, SimTime::START.plus_millis(millis)),
                expected
            );
        }
    }

    #[test]
    fn a_failed_replay_needs_an_injected_error_in_that_partition() {
        let mut health = NodeHealth::default();
        health.see_io_error(SimTime::START, OpKind::Write, "t-0/0.log");
        for (message, is_excused) in [
            (
                "the journal cannot be replayed: t-0/0.log: no space left",
                true,
            ),
            (
                "the journal cannot be replayed: t-1/0.log: no space left",
                false,
            ),
            ("t-0/0.log: no space left", false),
        ] {
            assert_eq!(failed_to_replay(&health, message), is_excused);
        }
    }

    #[test]
    fn a_registration_timeout_needs_a_recent_fault() {
        for (for_ms, is_excused) in [(1_000, false), (50_000, true)] {
            let mut model = ReferenceModel::new(PartitionTable::default(), &[]);
            model.health.of_mut(0).starting_since = Some(SimTime::START);
            model.health.see_fault(
                SimTime::START,
                &Fault::Pause {
                    node: NodeId(1),
                    for_ms,
                },
            );
            let moment = Moment {
                at: SimTime::START.plus_millis(60_000),
                step: 0,
            };
            let cause = exit_cause(
                &model,
                0,
                &Verdict::new("", moment, &mut Findings::default()),
            );
            assert_eq!(cause.is_some(), is_excused);
        }
    }

    #[test]
    fn an_io_error_excuses_only_the_process_that_got_it() {
        let mut bench = Bench::new(Exemptions, true);
        bench.node(NodeChange::LostDirty {
            before: &bench.view(),
        });
        bench.node(NodeChange::GaveUp("first"));
        assert!(bench.is_ok());
        bench.node(NodeChange::Started);
        bench.node(NodeChange::GaveUp("second"));
        assert!(bench.rejects("second"));
    }
}
