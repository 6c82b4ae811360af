//! How likely each fault is to do harm, and how long it takes.

use std::time::Duration;

use super::{
    super::args::{Guarantee, TestArgs},
    Call, Cell, Entry, Incident, Kind, Outcome, Profile, ProxyStep, Role,
};

/// The likeliest harm comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    Highest,
    High,
    /// The last that --quick considers.
    Medium,
    /// The last that every default run has.
    Usual,
    Low,
    Lowest,
}

pub(super) const fn of_incident(incident: Incident) -> Priority {
    match incident {
        Incident::AbortedInput | Incident::BadInput(_) | Incident::KillAtEarlyCommit => {
            Priority::Highest
        }
        _ => Priority::Usual,
    }
}

pub(super) fn of_cell(cell: &Cell, has_own_name: bool, app: &Profile, args: &TestArgs) -> Priority {
    let telling = match &cell.call {
        Call::Produce(None) => of_produce(cell, app, args),
        Call::Produce(Some(topic)) => of_topic(cell, topic, app, args),
        Call::Api(_, role) => of_api(cell, *role, app, args),
        Call::Step(step) if cell.call.is_at_start() => of_registry(cell, step),
        Call::Step(step) => of_step(cell, step),
    };
    let is_plain = !cell.is_long && !cell.has_backlog;
    telling.unwrap_or_else(|| match cell.outcome {
        Outcome::Restart if has_own_name && is_plain => Priority::Medium,
        // It takes 5 s at each step, and the main one has had it.
        Outcome::DelayResponse if has_own_name => Priority::Low,
        _ if has_own_name && is_plain => Priority::Usual,
        _ if cell.has_backlog && (cell.call.is_output() || app.finishes_with(&cell.call)) => {
            Priority::Low
        }
        _ => Priority::Lowest,
    })
}

/// A check may count duplicates even if --expect is absent.
fn minds_duplicates(args: &TestArgs) -> bool {
    args.workload.expect != Some(Guarantee::AtLeastOnce)
}

fn of_produce(cell: &Cell, app: &Profile, args: &TestArgs) -> Option<Priority> {
    Some(match (cell.outcome, cell.is_long, cell.has_backlog) {
        (Outcome::Failover, _, false) if app.has_weak_acks => Priority::Highest,
        (Outcome::LoseResponse, false, false)
            if app.has_plain_producer && minds_duplicates(args) =>
        {
            Priority::Highest
        }
        // It finds what the brief form does, and also a wait for the output that ends in a timeout.
        (Outcome::KillBefore, true, false) if app.hands_over_with(&cell.call) => Priority::Highest,
        (Outcome::Rebalance, _, true) if app.writes_regularly => Priority::Medium,
        _ => return None,
    })
}

fn of_topic(cell: &Cell, topic: &str, app: &Profile, args: &TestArgs) -> Option<Priority> {
    let is_regular = app.regular_topics.contains(topic);
    let is_first = app
        .topics
        .iter()
        .find(|it| app.regular_topics.contains(*it))
        .is_some_and(|it| it == topic);
    Some(match (cell.outcome, cell.is_long, cell.has_backlog) {
        (Outcome::Reject, false, true) if is_regular => Priority::Highest,
        (Outcome::Reject, false, false) if !is_regular => Priority::Medium,
        (Outcome::KillBefore, false, false) => Priority::High,
        // A retry may overtake the requests behind it.
        (Outcome::Refuse, false, true) if args.workload.ordered => Priority::Highest,
        (Outcome::Refuse, true, true) if is_first => Priority::Usual,
        _ => return None,
    })
}

fn of_api(cell: &Cell, role: Role, app: &Profile, args: &TestArgs) -> Option<Priority> {
    let call = &cell.call;
    let is_final_kill =
        app.finishes_with(call) && (cell.outcome == Outcome::KillAfter) == app.is_transactional;
    Some(match (cell.outcome, cell.is_long, cell.has_backlog) {
        (Outcome::KillAfter, _, false) if app.hands_over_with(call) => Priority::Highest,
        (Outcome::KillBefore | Outcome::KillAfter, false, false)
            if is_final_kill && minds_duplicates(args) =>
        {
            Priority::Highest
        }
        (Outcome::Zombie, _, false) if app.is_fenced_at(call) && minds_duplicates(args) => {
            Priority::Medium
        }
        // The commit then fails.
        (Outcome::Zombie, _, true) if role == Role::Commit => Priority::Usual,
        // The instance is then amid a batch, which at a held call it has finished.
        (Outcome::Restart, ..) if cell.follows_fetch() => Priority::Medium,
        (Outcome::Rebalance, ..) if cell.follows_fetch() && !app.writes_regularly => {
            Priority::Medium
        }
        _ => return None,
    })
}

fn of_step(cell: &Cell, step: &ProxyStep) -> Option<Priority> {
    Some(match (cell.outcome, cell.is_long, cell.has_backlog) {
        (Outcome::Reject | Outcome::Refuse, false, true)
        | (Outcome::LoseResponse, false, false)
            if step.has_ids || step.is_main =>
        {
            Priority::Highest
        }
        (Outcome::Refuse | Outcome::Delay, false, true) | (Outcome::KillAfter, _, false) => {
            Priority::High
        }
        (Outcome::Refuse, true, false) if step.is_main => Priority::High,
        (Outcome::Reject, false, true) | (Outcome::LoseResponse, false, false) => Priority::Medium,
        (Outcome::KillBefore, true, false) if step.is_main => Priority::Medium,
        (Outcome::DelayResponse, false, false)
        | (Outcome::Restart | Outcome::Rebalance, _, true)
            if step.is_main =>
        {
            Priority::Usual
        }
        (Outcome::KillBefore, false, true) if step.has_ids || step.is_main => Priority::Usual,
        _ => return None,
    })
}

/// Registry clients retry, so only a long refusal reaches the application.
fn of_registry(cell: &Cell, step: &ProxyStep) -> Option<Priority> {
    let priority = if step.is_main {
        Priority::High
    } else {
        Priority::Medium
    };
    (cell.outcome == Outcome::Refuse && cell.is_long).then_some(priority)
}

impl Entry {
    /// Returns about how long it takes with a fast application on a quiet machine, the recovery included.
    pub(crate) fn cost(&self, patience: Duration) -> Duration {
        let cell = match &self.kind {
            Kind::Cell(cell) => cell,
            Kind::Incident(incident) => {
                return Duration::from_secs(match incident {
                    Incident::KillUnderBacklog | Incident::LongBacklog => 18,
                    Incident::AbortedInput | Incident::BadInput(_) => 3,
                    _ => 6,
                });
            }
        };
        let outcome = match cell.outcome {
            Outcome::Reject | Outcome::Refuse | Outcome::LoseResponse => 2,
            Outcome::Delay | Outcome::KillAfter => 4,
            Outcome::KillBefore | Outcome::Rebalance => 5,
            Outcome::DelayResponse | Outcome::Failover | Outcome::Zombie => 6,
            Outcome::HoldOne | Outcome::Restart => 8,
        };
        let backlog = u64::from(cell.has_backlog) * (1 + 3 * u64::from(cell.has_two_rounds()));
        let start = 4 * u64::from(cell.call.is_at_start());
        Duration::from_secs(outcome + backlog + start) + patience * u32::from(cell.is_long)
    }
}
