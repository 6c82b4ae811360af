//! Every fault that applies to an application: each of its calls with each outcome, brief or long, idle or under a backlog.

mod cell;
mod incident;
mod priority;
mod profile;
mod selector;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use self::{
    cell::{Call, Cell, Outcome, ProxyStep, REGISTRY, Role, STEPS_MAX},
    incident::Incident,
    priority::Priority,
    profile::Profile,
    selector::{Selector, names},
};
use super::TestArgs;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Cell(Cell),
    Incident(Incident),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    /// Its name in reports.
    pub(crate) name: Selector,
    pub(crate) priority: Priority,
    /// The run cannot pass if it is tried and does not fire.
    pub(crate) is_required: bool,
}

impl Entry {
    pub(crate) const fn of_incident(incident: Incident) -> Self {
        Self {
            kind: Kind::Incident(incident),
            name: Selector::new(incident.name()),
            priority: priority::of_incident(incident),
            is_required: matches!(incident, Incident::KillUnderBacklog),
        }
    }

    fn of_cell(cell: Cell, app: &Profile, args: &TestArgs) -> Self {
        let own = own_name(&cell, app);
        let priority = priority::of_cell(&cell, own.is_some(), app, args);
        let is_required = match (own.as_ref().map(|it| it.0), &cell.call) {
            (Some("kill-before-output" | "kill-before-commit"), _) => true,
            (Some("hold-one-produce"), _) => app.writes_regularly,
            (Some("hold-topic"), Call::Produce(Some(topic))) => app.regular_topics.contains(topic),
            (Some("proxy-kill"), Call::Step(step)) => step.is_main,
            _ => false,
        };
        let general = general_name(&cell);
        let name = match own {
            Some((kind, target)) => Selector {
                kind,
                target,
                ..general
            },
            None => general,
        };
        Self {
            kind: Kind::Cell(cell),
            name,
            priority,
            is_required,
        }
    }

    pub(crate) const fn cell(&self) -> Option<&Cell> {
        match &self.kind {
            Kind::Cell(cell) => Some(cell),
            Kind::Incident(_) => None,
        }
    }

    pub(crate) fn is(&self, incident: Incident) -> bool {
        self.kind == Kind::Incident(incident)
    }

    pub(crate) fn has_own_name(&self) -> bool {
        self.names().any(|it| it != self.name)
    }

    pub(crate) fn is_skipped_by(&self, selector: &Selector) -> bool {
        // Whoever skips a lost response does not want it at a similar call either.
        let family = match self.cell().map(|it| (it.outcome, &it.call)) {
            Some((Outcome::LoseResponse, Call::Produce(_))) => Some("drop-produce-response"),
            Some((Outcome::LoseResponse, Call::Api(_, Role::Commit))) => {
                Some("drop-commit-response")
            }
            _ => None,
        };
        let family = family.map(|kind| Selector {
            kind,
            ..self.name.clone()
        });
        self.names()
            .chain(family)
            .any(|name| selector.covers(&name))
    }

    /// Returns each name that --only and --skip know it by.
    pub(crate) fn names(&self) -> impl Iterator<Item = Selector> {
        [self.name.clone()]
            .into_iter()
            .chain(self.cell().map(general_name))
    }
}

pub(crate) fn build(app: &Profile, args: &TestArgs) -> Vec<Entry> {
    let incidents = Incident::ALL.into_iter().filter(|it| it.applies(app, args));
    let mut entries = Vec::from_iter(incidents.map(Entry::of_incident));
    // A correct worker pool has no early commit at which the kill could fire.
    if let Some(kill) = entries
        .iter_mut()
        .find(|it| it.is(Incident::KillAtEarlyCommit))
    {
        kill.is_required = app.commits_early;
    }

    for call in app.calls() {
        for outcome in Outcome::ALL {
            for (is_long, has_backlog) in
                [(false, false), (false, true), (true, false), (true, true)]
            {
                let cell = Cell {
                    call: call.clone(),
                    outcome,
                    is_long,
                    has_backlog,
                };
                if exists(&cell, app, args) {
                    entries.push(Entry::of_cell(cell, app, args));
                }
            }
        }
    }
    entries
}

/// Leaves out the cells that cannot happen, and those that would repeat another.
fn exists(cell: &Cell, app: &Profile, args: &TestArgs) -> bool {
    let Cell { call, outcome, .. } = cell;
    let fits_call = match (call, outcome) {
        (Call::Produce(None), _) => !outcome.is_rejection(),
        (_, Outcome::HoldOne | Outcome::Failover) => false,
        // With one topic, the other outcomes are those of any Produce.
        (Call::Produce(Some(_)), _) => {
            outcome.is_rejection()
                || app.topics.len() > 1
                || !app.writes_regularly
                || !args.faults.only.is_empty()
        }
        (Call::Step(step), Outcome::Reject) => step.is_http,
        (Call::Api(..), Outcome::Reject) | (Call::Api(_, Role::Fetch), Outcome::KillBefore) => {
            false
        }
        (Call::Api(_, Role::Heartbeat), _) => outcome.spares_processes(),
        (_, Outcome::Rebalance | Outcome::Zombie | Outcome::Restart) => !call.is_at_start(),
        _ => true,
    };
    let fits_run = match outcome {
        Outcome::HoldOne => app.commit.is_some() && !app.commits_in_transactions(),
        // A single instance can only be evicted itself, which needs the classic protocol.
        Outcome::Rebalance => {
            app.uses_groups && (args.instances > 1 || app.apis.contains("JoinGroup"))
        }
        Outcome::Zombie => app.uses_groups && args.instances > 1,
        Outcome::Failover => args.brokers > 1,
        _ => true,
    };
    // A start and a fault after a fetch have their backlog anyway.
    let depends_on_load = args.workload.is_fed()
        && !call.is_at_start()
        && !cell.follows_fetch()
        && !matches!(call, Call::Api(_, Role::Heartbeat));
    fits_call
        && fits_run
        && (!cell.is_long || outcome.can_be_long())
        && (!cell.has_backlog || depends_on_load)
}

fn general_name(cell: &Cell) -> Selector {
    Selector {
        kind: cell.outcome.name(),
        target: Some(cell.call.to_string()),
        is_long: cell.is_long,
        has_backlog: cell.has_backlog,
    }
}

/// Returns the name and the target of a cell that the manual singles out.
fn own_name(cell: &Cell, app: &Profile) -> Option<(&'static str, Option<String>)> {
    let Cell { call, outcome, .. } = cell;
    let is_step = matches!(call, Call::Step(_)) && !call.is_at_start();
    Some(match (call, outcome) {
        (Call::Produce(Some(topic)), Outcome::Reject) => ("reject-produce", Some(topic.clone())),
        (Call::Produce(Some(topic)), Outcome::KillBefore) => ("hold-topic", Some(topic.clone())),
        (Call::Produce(None), Outcome::LoseResponse) => ("drop-produce-response", None),
        (Call::Produce(None), Outcome::KillBefore) | (Call::Api(..), Outcome::KillAfter)
            if app.hands_over_with(call) =>
        {
            ("kill-before-output", None)
        }
        (_, Outcome::LoseResponse) if app.finishes_with(call) => ("drop-commit-response", None),
        (_, Outcome::KillBefore) if app.finishes_with(call) && !app.is_transactional => {
            ("kill-before-commit", None)
        }
        (_, Outcome::KillAfter) if app.finishes_with(call) && app.is_transactional => {
            ("kill-before-commit", None)
        }
        (_, Outcome::DelayResponse) if is_step => ("proxy-delay", Some(call.to_string())),
        (_, Outcome::LoseResponse) if is_step => ("proxy-drop-response", Some(call.to_string())),
        (_, Outcome::KillAfter) if is_step => ("proxy-kill", Some(call.to_string())),
        (_, Outcome::Zombie) if app.is_fenced_at(call) => (outcome.name(), None),
        (_, Outcome::Restart) if app.is_busy_at(call) => (outcome.name(), None),
        (_, Outcome::HoldOne | Outcome::Failover) => (outcome.name(), None),
        _ => return None,
    })
}
