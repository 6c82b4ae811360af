//! Which features have run together. A bug between two features needs a run that has both.

use std::{collections::BTreeSet, fmt};

use seedlog_sim::report::Report;

/// Each feature, with the activities, events or faults that show that it ran.
#[rustfmt::skip] // one row a line
const FEATURES: &[(&str, &[&str])] = &[
    ("groups", &["commit", "shipped-commit"]),
    ("transactions", &["txn-v1-commit", "txn-v2-commit", "shipped-txn-commit"]),
    ("share-groups", &["share-delivery"]),
    ("registry", &["schema-registration"]),
    ("links", &["mirror-read"]),
    ("tiering", &["remote-upload"]),
    ("compaction", &["log-compacted"]),
    ("retention", &["retention-by-time", "retention-by-size"]),
    ("delete-records", &["audit-delete-records"]),
    ("offset-expiry", &["offset-expiry"]),
    ("producer-expiry", &["audit-producer-expiry"]),
    ("recreation", &["recreation", "audit-recreation"]),
    ("growth", &["join"]),
    ("reassignment", &["audit-reassignment"]),
    ("voter-changes", &["audit-voters"]),
    ("dedicated-controllers", &["dedicated-controllers"]),
    ("acls", &["audit-tenant"]),
    ("settings", &["audit-settings"]),
    ("min-isr-changes", &["audit-min-isr"]),
    ("flush-changes", &["audit-flush-policy"]),
    ("retention-changes", &["audit-retention-time"]),
    ("admin-operations", &["audit-admin"]),
    ("unclean-elections", &["leader-elected-uncleanly"]),
    ("lasting-faults", &["lasting-fault-endured"]),
];

/// The pairs of features that shared a run. A feature that ran at all is paired with itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pairs {
    seen: BTreeSet<(&'static str, &'static str)>,
}

impl Pairs {
    pub(crate) fn add(&mut self, report: &Report) {
        self.add_run(|name| {
            let fault = report.tally.faults.get(name);
            report.activity.contains_key(name)
                || report.tally.events.contains_key(name)
                || fault.is_some_and(|fault| fault.effective > 0)
        });
    }

    fn add_run(&mut self, has_happened: impl Fn(&str) -> bool) {
        let ran = FEATURES
            .iter()
            .filter(|(_, signs)| signs.iter().any(|it| has_happened(it)));
        let ran: Vec<&str> = ran.map(|(name, _)| *name).collect();
        for one in &ran {
            self.seen.extend(ran.iter().map(|other| (*one, *other)));
        }
    }

    /// Returns each feature that ran, with the later ones that ran only without it.
    fn apart(&self) -> Vec<(&'static str, Vec<&'static str>)> {
        let names = FEATURES.iter().map(|(name, _)| *name);
        let ran: Vec<&str> = names.filter(|it| self.seen.contains(&(it, it))).collect();
        let apart = ran.iter().enumerate().map(|(at, one)| {
            let later = ran[at..].iter().copied();
            let others = later.filter(|other| !self.seen.contains(&(one, other)));
            (*one, others.collect::<Vec<_>>())
        });
        apart.filter(|(_, others)| !others.is_empty()).collect()
    }
}

/// Starts a new line for each feature that some others never met.
impl fmt::Display for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (feature, others) in self.apart() {
            write!(f, "\nnever together with {feature}: {}", others.join(", "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_that_ran_only_in_different_runs_are_apart() {
        let mut pairs = Pairs::default();
        for run in [["commit", "remote-upload"], ["recreation", "remote-upload"]] {
            pairs.add_run(|name| run.contains(&name));
        }
        assert_eq!(pairs.apart(), [("groups", vec!["recreation"])]);
        pairs.add_run(|name| ["shipped-commit", "recreation"].contains(&name));
        assert_eq!(pairs.apart(), []);
    }
}
