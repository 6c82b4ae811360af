//! Outages that can be foreseen: a certificate that expires, and a disk that fills.

use std::collections::VecDeque;

use seedlog_wire::security::CertificateValidity;

use super::Broker;
use crate::{
    cluster::Source,
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
    time::Instant,
};

const CHECK_MS: u64 = 1_000;

const HOUR_S: i64 = 3_600;
const DAY_S: i64 = 24 * HOUR_S;

/// Automatic renewal comes before the last fifth of a certificate's life, so only that part is worth a warning.
const LIFETIME_DIVISOR: i64 = 5;
const NOTICE_MIN_S: i64 = 600;
const NOTICE_MAX_S: i64 = 30 * DAY_S;

const SAMPLE_MS: u64 = 30_000;

/// A short decline predicts less than a long one: the number of sample intervals, and how far ahead they count.
const DISK_HORIZONS: [(usize, u64, &str); 2] = [(4, 3_600, "an hour"), (30, 21_600, "six hours")];

#[derive(Debug, Default)]
pub(super) struct Forecasts {
    pub(super) certificates: Vec<CertificateValidity>,
    disk: FreeSpace,
    next_check: Instant,
}

/// Samples of the usable bytes, newest first.
#[derive(Debug, Default)]
struct FreeSpace(VecDeque<(Instant, u64)>);

impl Broker {
    pub(super) fn report_forecasts(&mut self) {
        let (node, now, forecasts) = (self.config.node_id, self.now, &mut self.forecasts);
        let Some(cluster) = (self.cluster.as_mut()).filter(|_| forecasts.next_check <= now.instant)
        else {
            return;
        };
        forecasts.next_check = now.instant.plus_millis(CHECK_MS);
        if let Some(volume) = self.frontend.volume {
            forecasts.disk.sample(now.instant, volume.usable_bytes);
        }

        let now_s = now.wall.as_millis() / 1_000;
        let expiring = forecasts.certificates.iter();
        let expiring = expiring.filter_map(|it| expiry(node, it, now_s));
        let conditions = expiring.chain(forecasts.disk.condition(node)).collect();
        cluster.conditions.set(Source::Forecasts, conditions);
    }
}

impl Forecasts {
    /// Returns the earliest forecast that is within its horizon.
    pub(super) fn disk_full_in_seconds(&self) -> Option<u64> {
        self.disk.forecast().map(|(seconds, _)| seconds)
    }
}

/// Each change of the message is logged, so it counts whole days, and then whole hours.
fn expiry(node: NodeId, certificate: &CertificateValidity, now_s: i64) -> Option<Condition> {
    let lifetime_s = (certificate.not_after_s).saturating_sub(certificate.not_before_s);
    let notice_s = (lifetime_s / LIFETIME_DIVISOR).clamp(NOTICE_MIN_S, NOTICE_MAX_S);
    let when = match certificate.not_after_s.saturating_sub(now_s) {
        left if left > notice_s => return None,
        ..0 => "has expired".to_owned(),
        left @ ..DAY_S => format!("expires within {} h", left / HOUR_S + 1),
        left => format!("expires within {} days", left / DAY_S + 1),
    };

    let (store, remedy) = match certificate.is_trusted {
        true => ("trust store", "replace it, or remove it if nobody uses it"),
        false => ("key store", "replace the store, which needs no restart"),
    };
    let subject = &certificate.subject;
    let message =
        format!("the certificate {subject:.200} in a {store} of node {node} {when}; {remedy}");
    Some(Condition::new(ConditionKind::CertificateExpiring, message))
}

impl FreeSpace {
    fn sample(&mut self, now: Instant, usable_bytes: u64) {
        if (self.0.front()).is_none_or(|(at, _)| at.plus_millis(SAMPLE_MS) <= now) {
            self.0.push_front((now, usable_bytes));
            self.0.truncate(DISK_HORIZONS[1].0 + 1);
        }
    }

    fn forecast(&self) -> Option<(u64, &'static str)> {
        DISK_HORIZONS
            .into_iter()
            .find_map(|(intervals, horizon_s, name)| {
                // Both halves must decline, so that neither one large file nor a segment between two deletions counts as a trend.
                let half = intervals / 2;
                let rate = self.decline(0, half)?.min(self.decline(half, intervals)?);
                let seconds = self.0[0].1.checked_div(rate)?;
                (seconds < horizon_s).then_some((seconds, name))
            })
    }

    /// Returns the bytes per second that were lost between two samples.
    fn decline(&self, newer: usize, older: usize) -> Option<u64> {
        let ((now, left), (then, had)) = (self.0.get(newer)?, self.0.get(older)?);
        had.checked_sub(*left)?
            .checked_div(now.since(*then).as_secs())
    }

    fn condition(&self, node: NodeId) -> Option<Condition> {
        let (_, horizon) = self.forecast()?;
        let message = format!(
            "at the present rate, the disk of node {node} is full within {horizon}; find the busiest topics with `seedlog top`, \
             then add space, shorten retention or set a quota"
        );
        Some(Condition::new(ConditionKind::DiskFilling, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `usable_mb` takes the seconds since the start.
    fn forecast(minutes: u64, usable_mb: impl Fn(u64) -> u64) -> Option<&'static str> {
        let mut disk = FreeSpace::default();
        for second in 0..=minutes * 60 {
            let now = Instant::ORIGIN.plus_millis(second * 1_000);
            disk.sample(now, usable_mb(second) * 1_000_000);
        }
        disk.forecast().map(|(_, horizon)| horizon)
    }

    #[test]
    fn steady_decline_is_foreseen_as_far_as_it_has_lasted() {
        assert_eq!(forecast(1, |s| 3_000 - s), None);
        assert_eq!(forecast(2, |s| 3_000 - s), Some("an hour"));
        assert_eq!(forecast(14, |s| 20_000 - s), None);
        assert_eq!(forecast(15, |s| 20_000 - s), Some("six hours"));
        assert_eq!(forecast(60, |s| 100_000 - s), None);
    }

    #[test]
    fn one_large_file_and_a_log_at_its_retention_are_no_trend() {
        for minutes in 1..40 {
            assert_eq!(
                forecast(minutes, |s| if s < 600 { 9_000 } else { 1_000 }),
                None
            );
            assert_eq!(forecast(minutes, |s| 20_000 - s % 300), None);
        }
    }

    #[test]
    fn notice_of_an_expiry_suits_the_lifetime() {
        let message = |lifetime_s: i64, left_s: i64| {
            let certificate = CertificateValidity {
                subject: "CN=a".to_owned(),
                is_trusted: false,
                not_before_s: 0,
                not_after_s: lifetime_s,
            };
            expiry(NodeId(1), &certificate, lifetime_s - left_s).map(|it| it.message)
        };
        assert_eq!(message(365 * DAY_S, 31 * DAY_S), None);
        assert!(
            message(365 * DAY_S, 29 * DAY_S + 1)
                .unwrap()
                .contains("within 30 days")
        );
        assert_eq!(message(DAY_S, 8 * HOUR_S), None);
        assert!(message(60, 14).unwrap().contains("within 1 h"));
        assert!(message(DAY_S, -1).unwrap().contains("has expired"));
    }
}
