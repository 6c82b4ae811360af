//! Performs one fault of the table.

mod brokers;
mod calls;
mod early_commit;
mod input;
mod long_backlog;
mod processes;
mod trap;

use std::{collections::BTreeSet, time::Duration};

use seedlog_server::faults::{Action, Fault, FaultId};

use super::{
    brokers::listener,
    history::{History, Id},
    plan::Choices,
    report::{Aftermath, FaultReport},
    run::{Result, Run, SHORT_TIMEOUT},
    table::{Entry, Incident, Kind},
};

/// Enough for an application that acts on each batch.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// Just above the brokers' session timeout.
const FENCING_TIME: Duration = Duration::from_millis(2500);

/// Describes a fault's effect; `None` if it was never triggered.
type Detail = Option<String>;

struct Scenario<'r, 'a> {
    run: &'r mut Run<'a>,
    choices: Choices,
    victim: u16,
    /// When the trigger came.
    start: Duration,
    /// How long the fault's own backlog may delay the next commit.
    backlog_time: Duration,
    /// It has missed once.
    is_retry: bool,
    is_required: bool,
    /// The application no longer works.
    is_stuck: bool,
    victims: BTreeSet<u16>,
    aftermath: Aftermath,
    /// Why the trigger did not come.
    miss: String,
    kills: usize,
    duplicates: Vec<Id>,
    refused: BTreeSet<Id>,
}

/// Injects a fault and heals it. Also returns whether the application is stuck.
pub(crate) async fn perform(
    run: &mut Run<'_>,
    entry: &Entry,
    choices: Choices,
    is_retry: bool,
) -> Result<(FaultReport, bool)> {
    let (instances, start) = (run.args.instances, run.now());
    let victim = run
        .recorder
        .read(|history| active_instance(history, choices.instance, instances));
    let mut it = Scenario {
        run,
        choices,
        victim,
        start,
        backlog_time: Duration::ZERO,
        is_retry,
        is_required: entry.is_required,
        is_stuck: false,
        victims: BTreeSet::new(),
        aftermath: Aftermath::default(),
        miss: "its trigger did not come".to_owned(),
        kills: 0,
        duplicates: Vec::new(),
        refused: BTreeSet::new(),
    };
    let detail = match &entry.kind {
        Kind::Cell(cell) => it.at_call(cell).await?,
        Kind::Incident(incident) => it.cause(*incident).await?,
    };
    it.run.cluster.heal_all();
    let report = FaultReport {
        entry: entry.clone(),
        has_fired: detail.is_some(),
        is_required: it.is_required,
        detail: detail.unwrap_or_else(|| format!("did not fire: {}", it.miss)),
        time: it.start..it.run.now(),
        kills: it.kills,
        duplicates: it.duplicates,
        refused: it.refused,
        victims: it.victims,
        aftermath: it.aftermath,
    };
    Ok((report, it.is_stuck))
}

/// Returns the preferred instance, unless it is idle and another is not.
fn active_instance(history: &History, preferred: u16, instances: u16) -> u16 {
    let last = |number| history.last_activity(|instance| instance == number);
    let busiest = (1..=instances)
        .max_by_key(|number| last(*number))
        .unwrap_or(preferred);
    let is_idle = last(preferred).map(|at| at + REACTION_TIME) < last(busiest);
    if is_idle { busiest } else { preferred }
}

impl Scenario<'_, '_> {
    async fn cause(&mut self, incident: Incident) -> Result<Detail> {
        match incident {
            Incident::KillBeforeFirstCommit => self.kill_before_first_commit().await,
            Incident::KillUnderBacklog => self.kill_under_backlog().await,
            Incident::KillAtEarlyCommit => self.kill_at_early_commit().await,
            Incident::LongBacklog => self.long_backlog().await,
            Incident::AbortedInput => self.aborted_input().await,
            Incident::BadInput(kind) => self.bad_input(kind).await,
            Incident::BrokerKill => self.on_broker(Action::Kill, "killed", REACTION_TIME).await,
            Incident::BrokerPause => self.on_broker(Action::Pause, "paused", FENCING_TIME).await,
            Incident::BrokerPartition => {
                self.on_broker(Action::Partition, "isolated", FENCING_TIME)
                    .await
            }
            Incident::BrokerOutage => self.outage().await,
        }
    }

    fn inject(&self, fault: Fault) -> FaultId {
        self.run
            .cluster
            .inject(fault)
            .expect("the table has only valid faults")
    }

    /// Waits between two rounds of one fault.
    async fn await_recovery(&mut self) -> Result<bool> {
        self.is_stuck = !self.run.await_recovery(false).await?;
        Ok(!self.is_stuck)
    }

    fn kill(&mut self) {
        self.kills += usize::from(self.run.instance(self.victim).is_running());
        self.run.kill(self.victim);
    }
}
