//! Checks invariants against a reference model that the system under test never sees.
//!
//! Each checker consumes the event stream and has its own small state; [`ReferenceModel`] holds the shared state. An outcome is ok, failed,
//! or unknown, which also fails the run. Exemptions are counted in [`Findings::allowed`].

use std::{collections::BTreeMap, fmt};

use seedlog_core::event::Event;

pub use self::dispatch::Checkers;
pub use self::exchanges::twin_event;
pub(crate) use self::{
    application::ApplicationCheckers,
    convergence::check_converged,
    exemptions::is_rebuilt,
    violation::{Check, Violation},
};
use crate::{
    disk::{CorruptionSite, Disk, Loss},
    history::Note,
    model::{LogView, ReferenceModel},
    node::Probe,
    time::SimTime,
};

#[macro_use]
mod violation;

mod acknowledgements;
mod application;
mod availability;
#[cfg(test)]
mod bench;
mod bounded_progress;
mod commit_durable;
mod config_safety;
mod convergence;
mod dispatch;
mod duplicate;
mod durability;
pub(crate) mod exchanges;
mod exemptions;
mod expiry;
mod failed_disk;
mod fencing;
mod healing;
mod inconsistent_offsets;
mod log_bounds;
mod log_start;
mod lost_write;
pub(crate) mod markers;
mod metadata_log;
pub(crate) mod no_panic;
mod poll_order;
mod probe_diff;
mod raft;
mod recovery_oracle;
mod rejoin;
pub(crate) mod remote_log;
mod replicas;
mod request_liveness;
mod snapshot_content;
mod snapshot_log;
#[cfg(test)]
mod tests;
mod topic_identity;
mod vote_once;

/// A phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Nodes start and topics are created, without faults.
    SetUp,
    /// Clients work and faults happen.
    Safety,
    /// No more faults; everything must recover within a bound.
    Settle,
    /// Fresh readers read everything.
    Drain,
}

/// An event that checkers observe.
#[derive(Clone, Copy, Debug)]
pub enum Seen<'a> {
    /// A new phase begins.
    Phase(Phase),
    /// A client recorded a history entry.
    Note {
        /// The client.
        client: usize,
        /// The history entry.
        note: &'a Note,
        /// The response that caused the entry, if any.
        cause: Option<Cause<'a>>,
    },
    /// A broker emitted an event.
    Event {
        /// The node.
        node: usize,
        /// The emitted event.
        event: &'a Event,
    },
    /// A broker took a step.
    Probe {
        /// The node.
        node: usize,
        /// Its state after it.
        probe: &'a Probe,
        /// The node's disk.
        disk: &'a Disk,
    },
    /// A node's process changed its state.
    Node {
        /// The node.
        node: usize,
        /// The state change.
        change: NodeChange<'a>,
        /// The node's disk after the change.
        disk: &'a Disk,
    },
}

/// The origin of the response that a client is handling.
#[derive(Clone, Copy, Debug)]
pub struct Cause<'a> {
    /// The node that sent it.
    pub node: usize,
    /// When it left the node.
    pub left: SimTime,
    /// The step of the node's disk when it left.
    pub step: u64,
    /// The sender's disk.
    pub disk: &'a Disk,
}

/// A change of a node's process or machine.
#[derive(Clone, Copy, Debug)]
pub enum NodeChange<'a> {
    /// A new incarnation starts.
    Started,
    /// It is ready for clients.
    Ready,
    /// The process died; the page cache stays.
    Crashed,
    /// The machine died.
    LostPower {
        /// Its logs before the power loss.
        before: &'a LogView,
        /// The files and directory entries lost.
        loss: Loss,
    },
    /// A clean shutdown was requested.
    StopRequested,
    /// An fsync failed, and the page cache reverted to the disk's contents.
    LostDirty {
        /// Its logs before the failure.
        before: &'a LogView,
    },
    /// It shut down cleanly.
    Stopped,
    /// Its clean shutdown timed out, and it was killed.
    StopOverdue,
    /// It exited with a fatal error.
    GaveUp(&'a str),
    /// It panicked or looped forever.
    Panicked(&'a str),
    /// One of its files was corrupted.
    Corrupted(&'a CorruptionSite),
    /// Its disk was replaced by an empty one.
    Wiped,
    /// Its disk acknowledged something that it did not do.
    Lied,
    /// The node stays dead, or partitioned in one direction, after all other faults end.
    LeftBehind,
    /// Its whole disk was restored from a snapshot while it was down.
    Restored {
        /// Its logs before the restore.
        before: &'a LogView,
    },
}

impl NodeChange<'_> {
    /// Whether the node returns with an empty metadata log and a new directory id.
    pub(crate) fn resets_voter(&self) -> bool {
        matches!(self, Self::Wiped)
            || matches!(self, Self::Corrupted(done) if done.path == crate::model::METADATA_DIRECTORY)
    }

    const fn destroys_data(&self) -> bool {
        matches!(
            self,
            Self::LostPower { .. }
                | Self::LostDirty { .. }
                | Self::Corrupted(_)
                | Self::Wiped
                | Self::Restored { .. }
        )
    }

    /// Whether the process is gone after it.
    #[must_use]
    pub const fn ends_process(&self) -> bool {
        match self {
            Self::Crashed
            | Self::LostPower { .. }
            | Self::Stopped
            | Self::StopOverdue
            | Self::GaveUp(_)
            | Self::Panicked(_) => true,
            Self::Started
            | Self::Ready
            | Self::StopRequested
            | Self::LostDirty { .. }
            | Self::Corrupted(_)
            | Self::Wiped
            | Self::Lied
            | Self::Restored { .. }
            | Self::LeftBehind => false,
        }
    }
}

/// When something was seen.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// Simulated time.
    pub at: SimTime,
    /// The event's sequence number in the run.
    pub step: u64,
}

/// Checks one guarantee throughout a run.
pub trait Checker: fmt::Debug {
    /// Returns its name in the catalogue.
    fn name(&self) -> &'static str;

    /// Whether a [`Seen::Probe`] may omit the replicas that have not changed, and be skipped if nothing has.
    fn is_incremental(&self) -> bool {
        false
    }
    /// Observes an event that the reference model has already applied.
    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>);
    /// Looks at the disks of all nodes: after each [`Seen::Node`], after new metadata, and once per second.
    fn see_disks(&mut self, model: &ReferenceModel, disks: &[&Disk], verdict: &mut Verdict<'_>) {
        let _ = (model, disks, verdict);
    }
    /// Judges the whole run, after the final read.
    fn judge(&mut self, model: &ReferenceModel, verdict: &mut Verdict<'_>) {
        let _ = (model, verdict);
    }
}

/// A guarantee that was violated or could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The checker.
    pub checker: &'static str,
    /// When it was found.
    pub at: SimTime,
    /// The event's sequence number in the run.
    pub step: u64,
    /// The expected behaviour.
    pub guarantee: String,
    /// The observed behaviour.
    pub seen: String,
    /// The offset of the record that it concerns, which the timeline then follows.
    pub offset: Option<i64>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} at {} (event {})", self.checker, self.at, self.step)?;
        writeln!(f, "  promised: {}", self.guarantee)?;
        write!(f, "  seen:     {}", self.seen)
    }
}

/// The findings of all checkers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Violations, in the order found.
    pub failed: Vec<Finding>,
    /// Guarantees that could not be checked. Each is in `failed` too.
    pub unknown: Vec<Finding>,
    /// How often each exemption applied.
    pub allowed: BTreeMap<&'static str, u64>,
}

impl Findings {
    const fn verdict(&mut self, checker: &'static str, moment: Moment) -> Verdict<'_> {
        Verdict::new(checker, moment, self)
    }
}

/// Collects one checker's findings.
#[derive(Debug)]
pub struct Verdict<'a> {
    checker: &'static str,
    moment: Moment,
    findings: &'a mut Findings,
}

impl<'a> Verdict<'a> {
    /// Creates a collector that attributes findings to `checker` at `moment`.
    pub const fn new(checker: &'static str, moment: Moment, findings: &'a mut Findings) -> Self {
        Self {
            checker,
            moment,
            findings,
        }
    }

    /// Reports a violation.
    pub fn fail(&mut self, guarantee: impl Into<String>, seen: impl Into<String>) {
        self.fail_at(None, guarantee, seen);
    }

    /// Reports a violation that concerns the record at `offset`.
    pub(crate) fn fail_at(
        &mut self,
        offset: impl Into<Option<i64>>,
        guarantee: impl Into<String>,
        seen: impl Into<String>,
    ) {
        let finding = self.finding(offset.into(), guarantee.into(), seen.into());
        self.findings.failed.push(finding);
    }

    pub(crate) fn check(&mut self, result: Check) {
        if let Err(violation) = result {
            self.named(violation.checker).fail_at(
                violation.offset,
                violation.guarantee,
                violation.seen,
            );
        }
    }

    /// Reports under another name than the checker's own.
    const fn named(&mut self, checker: &'static str) -> Verdict<'_> {
        self.findings.verdict(checker, self.moment)
    }

    /// The guarantee could not be checked and no fault explains why. This fails the run.
    pub(crate) fn unknown(&mut self, guarantee: impl Into<String>, seen: impl Into<String>) {
        self.unknown_at(None, guarantee, seen);
    }

    fn unknown_at(
        &mut self,
        offset: Option<i64>,
        guarantee: impl Into<String>,
        seen: impl Into<String>,
    ) {
        let finding = self.finding(offset, guarantee.into(), seen.into());
        if self.findings.unknown.len() < UNKNOWN_MAX
            && self.findings.unknown.last() != Some(&finding)
        {
            self.findings.failed.push(Finding {
                seen: format!("unknown: {}", finding.seen),
                ..finding.clone()
            });
            self.findings.unknown.push(finding);
        }
    }

    /// Counts a use of an exemption.
    pub(crate) fn allow(&mut self, what: &'static str) {
        *self.findings.allowed.entry(what).or_default() += 1;
    }

    /// Returns the time of the event being checked.
    #[must_use]
    pub const fn at(&self) -> SimTime {
        self.moment.at
    }

    fn finding(&self, offset: Option<i64>, guarantee: String, seen: String) -> Finding {
        Finding {
            checker: self.checker,
            at: self.moment.at,
            step: self.moment.step,
            guarantee,
            seen,
            offset,
        }
    }
}

/// Makes all checkers.
#[must_use]
pub fn all() -> Vec<Box<dyn Checker>> {
    vec![
        Box::new(no_panic::NoPanic),
        // First, because the other checkers depend on which topic the data belongs to.
        Box::<topic_identity::TopicIdentity>::default(),
        Box::<commit_durable::CommitDurable>::default(),
        Box::<recovery_oracle::RecoveryOracle>::default(),
        Box::new(log_start::LogStart),
        Box::new(expiry::Expiry),
        Box::new(remote_log::RemoteLog),
        Box::<durability::Durability>::default(),
        Box::<availability::Availability>::default(),
        Box::new(exemptions::Exemptions),
        Box::new(healing::Healing::default()),
        Box::<acknowledgements::Acknowledgements>::default(),
        Box::<bounded_progress::BoundedProgress>::default(),
        Box::<failed_disk::FailedDisk>::default(),
        Box::<fencing::Fencing>::default(),
        Box::<vote_once::VoteOnce>::default(),
        Box::<raft::RaftSafety>::default(),
        Box::<snapshot_log::SnapshotLog>::default(),
        Box::<snapshot_content::SnapshotContent>::default(),
        Box::<config_safety::ConfigSafety>::default(),
        Box::<replicas::Replicas>::default(),
        Box::<inconsistent_offsets::InconsistentOffsets>::default(),
        Box::<log_bounds::LogBounds>::default(),
        Box::<poll_order::PollOrder>::default(),
        // A node that is down also fails ProduceAnswered, so the root cause is reported first.
        Box::<rejoin::Rejoin>::default(),
        Box::<convergence::Convergence>::default(),
        Box::<request_liveness::RequestLiveness>::default(),
        Box::new(lost_write::LostWrite),
        Box::new(duplicate::Duplicate),
    ]
}

const UNKNOWN_MAX: usize = 20;
