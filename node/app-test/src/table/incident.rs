//! The faults that are aimed at no call.

use super::{
    super::args::{BadInput, Guarantee, TestArgs},
    Profile,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    KillBeforeFirstCommit,
    KillUnderBacklog,
    KillAtEarlyCommit,
    LongBacklog,
    AbortedInput,
    BadInput(BadInput),
    BrokerKill,
    BrokerPause,
    BrokerPartition,
    BrokerOutage,
}

impl Incident {
    pub(super) const ALL: [Self; 12] = [
        Self::KillBeforeFirstCommit,
        Self::KillUnderBacklog,
        Self::KillAtEarlyCommit,
        Self::LongBacklog,
        Self::AbortedInput,
        Self::BadInput(BadInput::Tombstone),
        Self::BadInput(BadInput::Undecodable),
        Self::BadInput(BadInput::Duplicate),
        Self::BrokerKill,
        Self::BrokerPause,
        Self::BrokerPartition,
        Self::BrokerOutage,
    ];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::KillBeforeFirstCommit => "kill-before-first-commit",
            Self::KillUnderBacklog => "kill-under-backlog",
            Self::KillAtEarlyCommit => "kill-at-early-commit",
            Self::LongBacklog => "long-backlog",
            Self::AbortedInput => "aborted-input",
            Self::BadInput(BadInput::Tombstone) => "tombstone-input",
            Self::BadInput(BadInput::Undecodable) => "undecodable-input",
            Self::BadInput(BadInput::Duplicate) => "duplicate-input",
            Self::BrokerKill => "broker-kill",
            Self::BrokerPause => "broker-pause",
            Self::BrokerPartition => "broker-partition",
            Self::BrokerOutage => "broker-outage",
        }
    }

    /// Whether it can follow the start of a run with these options.
    pub(super) fn applies(self, app: &Profile, args: &TestArgs) -> bool {
        let workload = &args.workload;
        match self {
            Self::KillBeforeFirstCommit => false,
            Self::KillUnderBacklog => workload.is_fed(),
            Self::KillAtEarlyCommit => {
                app.commits_early
                    || app.has_parallel_workers
                    || !args.faults.only.is_empty() && !workload.inputs.is_empty()
            }
            // Without a write or a commit, nothing shows when the application has caught up.
            Self::LongBacklog => {
                !workload.inputs.is_empty() && (app.shows_progress || args.faults.backlog.is_some())
            }
            Self::AbortedInput => {
                workload.expect == Some(Guarantee::ExactlyOnce)
                    && !workload.inputs.is_empty()
                    && workload.feed.is_none()
            }
            Self::BadInput(kind) => workload.bad_input.contains(&kind),
            Self::BrokerKill | Self::BrokerPause => true,
            Self::BrokerPartition | Self::BrokerOutage => args.brokers > 1,
        }
    }
}
