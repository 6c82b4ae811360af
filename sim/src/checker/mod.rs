//! Checkers: what must hold, told by ghost state that the system under test never sees.
//!
//! Each streams over what happens and keeps its own small state; [`Ghost`] is what several of them share. An outcome is ok,
//! failed, or unknown, which fails the run too. Exemptions are counted in [`Findings::allowed`].

use std::{collections::BTreeMap, fmt};

use seedlog_core::event::Event;

pub use self::jury::Jury;
pub(crate) use self::{
    application::ApplicationCheckers,
    convergence::check_converged,
    exemptions::is_rebuilt,
    violation::{Check, Violation},
};
use crate::{
    disk::{DamageDone, Disk, Loss},
    ghost::{Ghost, LogView},
    history::Note,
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
mod duplicate;
mod durability;
mod exemptions;
mod failed_disk;
mod fencing;
mod healing;
mod identity_rule;
mod inconsistent_offsets;
mod jury;
mod log_bounds;
mod log_start;
mod lost_write;
mod metadata_log;
mod no_panic;
mod poll_order;
mod probe_diff;
mod produce_answered;
mod raft;
mod recovery_oracle;
mod rejoin;
mod replicas;
mod snapshot_content;
mod snapshot_log;
#[cfg(test)]
mod tests;
mod vote_once;

/// A stretch of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Nodes start, topics are made; nothing goes wrong.
    SetUp,
    /// Clients work and faults happen.
    Safety,
    /// No more faults; everything must recover within a bound.
    Settle,
    /// Fresh readers read everything.
    Drain,
}

/// Something a checker may look at.
#[derive(Clone, Copy, Debug)]
pub enum Seen<'a> {
    /// A new phase begins.
    Phase(Phase),
    /// A client wrote a line of the history.
    Note {
        /// The client.
        client: usize,
        /// The line.
        note: &'a Note,
        /// The frame that made it write, if one did.
        cause: Option<Cause<'a>>,
    },
    /// A broker said what happens inside it.
    Event {
        /// The node.
        node: usize,
        /// What.
        event: &'a Event,
    },
    /// A broker took a step.
    Probe {
        /// The node.
        node: usize,
        /// Its state after it.
        probe: &'a Probe,
        /// The truth about its disk.
        disk: &'a Disk,
    },
    /// A node's process changed its state.
    Node {
        /// The node.
        node: usize,
        /// How.
        change: NodeChange<'a>,
        /// The truth about its disk, after it.
        disk: &'a Disk,
    },
}

/// The frame of a broker that a client acts on.
#[derive(Clone, Copy, Debug)]
pub struct Cause<'a> {
    /// The node that sent it.
    pub node: usize,
    /// When it left the node.
    pub left: SimTime,
    /// The step of the node's disk when it left.
    pub step: u64,
    /// The truth about the node's disk.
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
        /// What its logs held before, by place.
        before: &'a LogView,
        /// What it lost.
        loss: Loss,
    },
    /// It was asked to stop in good order.
    StopAsked,
    /// A sync failed, and the cache fell back to what the disk holds.
    LostDirty {
        /// What its logs held before, by place.
        before: &'a LogView,
    },
    /// It stopped as it was asked to.
    Stopped,
    /// It did not stop though it was asked to, and was killed.
    StopOverdue,
    /// It stopped by itself.
    GaveUp(&'a str),
    /// It panicked, or spun without an end.
    Panicked(&'a str),
    /// A file went bad while it was down.
    Damaged(&'a DamageDone),
    /// Its disk was replaced by an empty one.
    Wiped,
    /// Its disk acknowledged something that it did not do.
    Lied,
    /// All faults are over but one of this node: it is dead, or cut off one way, to the end of the run.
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
            || matches!(self, Self::Damaged(done) if done.path == crate::ghost::METADATA_FOLDER)
    }

    const fn destroys_data(&self) -> bool {
        matches!(
            self,
            Self::LostPower { .. }
                | Self::LostDirty { .. }
                | Self::Damaged(_)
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
            | Self::StopAsked
            | Self::LostDirty { .. }
            | Self::Damaged(_)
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
    /// The event of the run.
    pub step: u64,
}

/// Watches a run for one kind of broken promise.
pub trait Checker: fmt::Debug {
    /// Returns its name in the catalogue.
    fn name(&self) -> &'static str;

    /// Whether a [`Seen::Probe`] may omit the replicas that have not changed, and be skipped if nothing has.
    fn is_incremental(&self) -> bool {
        false
    }
    /// Looks at one thing that happened; the ghost knows of it already.
    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>);
    /// Looks at the disks of all nodes: after each [`Seen::Node`], after new metadata, and once per second.
    fn see_disks(&mut self, ghost: &Ghost, disks: &[&Disk], verdict: &mut Verdict<'_>) {
        let _ = (ghost, disks, verdict);
    }
    /// Judges the whole run, after the drain.
    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        let _ = (ghost, verdict);
    }
}

/// A broken promise, or one about which nothing can be said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The checker.
    pub checker: &'static str,
    /// When it was found.
    pub at: SimTime,
    /// The event of the run.
    pub step: u64,
    /// What was promised.
    pub promised: String,
    /// What was seen.
    pub seen: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} at {} (event {})", self.checker, self.at, self.step)?;
        writeln!(f, "  promised: {}", self.promised)?;
        write!(f, "  seen:     {}", self.seen)
    }
}

/// All that the checkers found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Broken promises, in the order in which they were found.
    pub failed: Vec<Finding>,
    /// Guarantees that could not be checked. Each is in `failed` too.
    pub unknown: Vec<Finding>,
    /// Things that the promises allow, by what they are.
    pub allowed: BTreeMap<&'static str, u64>,
}

/// Where one checker puts what it finds.
#[derive(Debug)]
pub struct Verdict<'a> {
    checker: &'static str,
    moment: Moment,
    findings: &'a mut Findings,
}

impl<'a> Verdict<'a> {
    /// Makes a place for the findings of a checker at a moment.
    pub const fn new(checker: &'static str, moment: Moment, findings: &'a mut Findings) -> Self {
        Self {
            checker,
            moment,
            findings,
        }
    }

    /// A promise was broken.
    pub fn fail(&mut self, promised: impl Into<String>, seen: impl Into<String>) {
        let finding = self.finding(promised.into(), seen.into());
        self.findings.failed.push(finding);
    }

    pub(crate) fn check(&mut self, result: Check) {
        if let Err(it) = result {
            self.named(it.checker).fail(it.guarantee, it.seen);
        }
    }

    /// Reports under another name than the checker's own.
    const fn named(&mut self, checker: &'static str) -> Verdict<'_> {
        Verdict::new(checker, self.moment, self.findings)
    }

    /// The guarantee could not be checked and no fault explains why. This fails the run.
    pub fn unknown(&mut self, promised: impl Into<String>, seen: impl Into<String>) {
        let finding = self.finding(promised.into(), seen.into());
        if self.findings.unknown.len() < UNKNOWN_KEPT
            && self.findings.unknown.last() != Some(&finding)
        {
            self.findings.failed.push(Finding {
                seen: format!("unknown: {}", finding.seen),
                ..finding.clone()
            });
            self.findings.unknown.push(finding);
        }
    }

    /// Something happened that the promises allow; it is counted.
    pub fn allow(&mut self, what: &'static str) {
        *self.findings.allowed.entry(what).or_default() += 1;
    }

    /// Returns when.
    #[must_use]
    pub const fn at(&self) -> SimTime {
        self.moment.at
    }

    fn finding(&self, promised: String, seen: String) -> Finding {
        Finding {
            checker: self.checker,
            at: self.moment.at,
            step: self.moment.step,
            promised,
            seen,
        }
    }
}

/// Makes all checkers.
#[must_use]
pub fn all() -> Vec<Box<dyn Checker>> {
    vec![
        Box::new(no_panic::NoPanic),
        // Whose data it is decides what all others say of it.
        Box::<identity_rule::IdentityRule>::default(),
        Box::<commit_durable::CommitDurable>::default(),
        Box::<recovery_oracle::RecoveryOracle>::default(),
        Box::new(log_start::LogStart),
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
        // A node that is not there answers nothing: the cause is told first.
        Box::<rejoin::Rejoin>::default(),
        Box::<convergence::Convergence>::default(),
        Box::<produce_answered::ProduceAnswered>::default(),
        Box::new(lost_write::LostWrite),
        Box::new(duplicate::Duplicate),
    ]
}

const UNKNOWN_KEPT: usize = 20;
