//! What a broker publishes besides its defaults, and its check of `min.insync.replicas` against the published history.

use super::{Cluster, Source};
use crate::{
    config::{OverrideMap, broker_keys, topic_keys},
    controller::{
        NEARLY_FULL_PERCENT, RELIEVED_PERCENT,
        image::published::{
            CORDONED, DISK_NEARLY_FULL, FOLLOWER_DISK_FULL, IGNORES_CASE, REPORTS_LOAD,
            highest_min_isr,
        },
    },
    protocol::{
        health::{Condition, ConditionKind},
        private::LoadReport,
    },
    time::Instant,
};

const MIN_ISR: &str = topic_keys::MIN_INSYNC_REPLICAS.name();

impl Cluster {
    /// Returns whether the log directory's file system ignores case.
    pub(crate) fn ignores_case(&self) -> bool {
        self.layers().get(broker_keys::SEEDLOG_LOG_DIR_IGNORES_CASE) == Some(true)
    }

    /// Tells the leaders at once, before they take this broker for a slow follower.
    pub(crate) fn set_follower_disk_full(&mut self, now: Instant, is_full: bool) {
        if std::mem::replace(&mut self.conditions.is_follower_disk_full, is_full) != is_full
            && let Some(registration) = &mut self.registration
        {
            registration.heartbeat_at(now);
        }
    }

    pub(crate) const fn file_delete_delay_ms(&self) -> u64 {
        self.log_defaults.file_delete_delay_ms
    }

    /// Returns whether a report on some of the replicas still waits for a heartbeat. The next would replace it.
    pub(crate) fn has_partial_load_report(&self) -> bool {
        (self.load_report.as_ref()).is_some_and(|it| it.surveyed < it.replicas)
    }

    /// Keeps a report for the next heartbeat.
    pub(crate) fn report_load(&mut self, report: LoadReport) {
        // The two thresholds keep a disk near one of them from filling the metadata log.
        let percent = match self.conditions.is_disk_nearly_full {
            true => RELIEVED_PERCENT,
            false => NEARLY_FULL_PERCENT,
        };
        self.conditions.is_disk_nearly_full = report.disk.percent() > percent;
        (self.reports_load, self.load_report) = (true, Some(report));
    }

    /// Adds this broker's facts to the `defaults` of a heartbeat.
    pub(super) fn with_facts(&self, mut defaults: OverrideMap) -> OverrideMap {
        for (name, is_true) in [
            (IGNORES_CASE, self.ignores_case()),
            (FOLLOWER_DISK_FULL, self.conditions.is_follower_disk_full),
            (REPORTS_LOAD, self.reports_load),
            (DISK_NEARLY_FULL, self.conditions.is_disk_nearly_full),
            (
                CORDONED,
                self.fixed
                    .text(CORDONED)
                    .is_some_and(|it| !it.trim().is_empty()),
            ),
        ] {
            if is_true {
                defaults.insert(name.to_owned(), "true".to_owned());
            }
        }
        if let Some(min_isr) = self.fixed.text(MIN_ISR) {
            defaults.insert(MIN_ISR.to_owned(), min_isr.to_owned());
        }
        defaults
    }

    /// Reports a `min.insync.replicas` in this broker's file that has never applied, because another broker's file lacks it.
    ///
    /// A value that applied once was lowered by an operator, which is no mistake.
    pub(super) fn review_min_isr(&mut self) {
        // The controller decides when it publishes the value.
        let published = self.image().broker_defaults(self.node_id);
        let in_file = (self.fixed.text(MIN_ISR)).filter(|text| {
            published
                .and_then(|it| it.get(MIN_ISR))
                .is_some_and(|it| it == text)
        });
        let unapplied = in_file
            .and_then(|text| text.trim().parse::<i64>().ok())
            .filter(|wanted| *wanted > highest_min_isr(self.image()));

        // It names no broker, so that status shows one line for all of them.
        let applied = self.image().cluster_min_isr();
        let condition = unapplied.map(|wanted| {
            let message = format!(
                "{MIN_ISR} is {wanted} in a broker's file, but {applied} applies until every broker's file has that value; \
                 give all brokers the same, or run `seedlog config set {MIN_ISR}={wanted}`"
            );
            Condition::new(ConditionKind::DefaultsDiffer, message)
        });
        (self.conditions).set(Source::MinIsr, condition.into_iter().collect());
    }
}
