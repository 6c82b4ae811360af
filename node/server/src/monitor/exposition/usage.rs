//! The metrics of clients, topics and errors, and those that foresee an outage.

use std::{collections::BTreeMap, fmt};

use prometheus_client::metrics::counter::ConstCounter;
use seedlog_core::{
    broker::Status,
    client::Retained,
    ids::Offset,
    protocol::private::{Ranked, Traffic, UsageReport},
};

use super::Writer;
use crate::monitor::lag::Lags;

type Labels<'a> = Vec<(&'static str, &'a str)>;
type Field = (&'static str, &'static str, fn(&Traffic) -> u64);

const OF_CLIENTS: [Field; 4] = [
    ("client_requests", "Requests of a client", |it| it.requests),
    (
        "client_errors",
        "Errors in a client's responses, except routine ones",
        |it| it.errors,
    ),
    ("client_bytes_in", "Bytes of a client's requests", |it| {
        it.bytes_in
    }),
    ("client_bytes_out", "Bytes of a client's responses", |it| {
        it.bytes_out
    }),
];

const OF_TOPICS: [Field; 5] = [
    (
        "topic_bytes_in",
        "Bytes that producers have appended",
        |it| it.bytes_in,
    ),
    (
        "topic_records_in",
        "Records that producers have appended",
        |it| it.records_in,
    ),
    (
        "topic_bytes_out",
        "Bytes that consumers have fetched",
        |it| it.bytes_out,
    ),
    (
        "topic_records_out",
        "Offsets that consumers have fetched",
        |it| it.records_out,
    ),
    (
        "topic_replication_bytes_out",
        "Bytes that followers have fetched",
        |it| it.replication_bytes_out,
    ),
];

impl Writer<'_> {
    pub(super) fn errors(&mut self, status: &Status) -> fmt::Result {
        let errors = status.errors.iter().map(|(api, error, count)| {
            let labels = [("api", api.spec().name), ("error", error.name())];
            (labels, ConstCounter::new(*count))
        });
        self.family(
            "request_errors",
            "Errors in responses, one for each failed entry",
            errors,
        )
    }

    pub(super) fn forecasts(&mut self, status: &Status) -> fmt::Result {
        let stores = [("keystore", false), ("truststore", true)].into_iter();
        let earliest = stores.filter_map(|(store, is_trusted)| {
            let all = (status.certificates.iter()).filter(|it| it.is_trusted == is_trusted);
            Some(([("store", store)], all.map(|it| it.not_after_s).min()?))
        });
        self.gauges(
            "certificate_expiry_timestamp_seconds",
            "When the first certificate of these stores expires",
            earliest,
        )?;

        let help = "When the disk is full at the present rate, if that is within hours";
        (status.disk_full_in_seconds)
            .map_or(Ok(()), |it| self.gauge("disk_full_in_seconds", help, it))
    }

    pub(super) fn usage(&mut self, usage: &UsageReport) -> fmt::Result {
        let clients = rows(&usage.clients, |it| {
            vec![("user", &it.user), ("client_id", &it.client_id)]
        });
        let topics = rows(&usage.topics, |it| vec![("topic", it.as_str())]);
        for (rows, fields) in [(&clients, &OF_CLIENTS[..]), (&topics, &OF_TOPICS[..])] {
            for (name, help, value) in fields {
                let series = rows
                    .iter()
                    .map(|(labels, it)| (labels.clone(), ConstCounter::new(value(it))));
                self.family(name, help, series)?;
            }
        }

        let seconds = |it: &Traffic| ConstCounter::new(it.throttle_ms as f64 / 1e3);
        self.family(
            "client_throttle_seconds",
            "Time for which quotas have paused a client's connections",
            clients
                .into_iter()
                .map(|(labels, it)| (labels, seconds(&it))),
        )
    }

    pub(super) fn group_losses(&mut self, status: &Status, lags: &Lags) -> fmt::Result {
        // Without series for partitions, which would double the size of the groups' metrics.
        let sums = |count: fn(Retained, Offset) -> i64| {
            let mut sums = BTreeMap::<_, i64>::new();
            for group in &status.groups {
                for (partition, offset) in group.offsets.iter().filter(|(_, offset)| *offset >= 0) {
                    let labels = [("group", &*group.id), ("topic", partition.topic.as_str())];
                    let retained = lags.retained.get(partition);
                    *sums.entry(labels).or_default() +=
                        retained.map_or(0, |it| count(*it, *offset));
                }
            }
            sums
        };
        self.gauges(
            "group_lost_records",
            "Offsets that were deleted before the group read them",
            sums(Retained::lost),
        )?;
        self.gauges(
            "group_expiring_records",
            "Unread offsets in the last fifth of their retention time",
            sums(Retained::expiring),
        )
    }
}

/// The rest has a label of its own, because a client could take any name.
fn rows<'a, K>(
    ranked: &'a Ranked<K>,
    labels: fn(&'a K) -> Labels<'a>,
) -> Vec<(Labels<'a>, Traffic)> {
    let named = ranked.named.iter().map(|(key, it)| (labels(key), *it));
    named
        .chain([(vec![("other", "true")], ranked.other)])
        .collect()
}
