//! Turns two samples into the rates of the whole cluster.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use seedlog_core::{
    ids::{NodeId, TopicName},
    protocol::private::{ClientError, ClientName, ClientProblem, Ranked, Traffic, UsageReport},
};
use serde_json::{Value, json};

use super::sample::Sample;
use crate::group::{GroupLag, Lags};

/// A problem is shown for this long. A client that fails may try only now and then.
const PROBLEM_MS: u64 = 300_000;

/// A request costs a broker about as much as this many bytes.
const REQUEST_BYTES: u64 = 4_096;

/// Rates have three decimal places, so that a request in a long sample does not vanish.
pub(super) const PER_SECOND: f64 = 1e3;

/// Rows, busiest first. The key `None` is the sum of those that the brokers do not name.
pub(super) type Rates<K> = Vec<(Option<K>, Traffic)>;

pub(super) struct View<'a> {
    pub(super) brokers: Vec<BrokerRow>,
    pub(super) clients: Rates<ClientName>,
    pub(super) topics: Rates<TopicName>,
    pub(super) partitions: Rates<(TopicName, i32)>,
    /// Newest first, as are the throttled clients.
    pub(super) errors: Vec<Problem<ClientError>>,
    pub(super) throttled: Vec<Problem<()>>,
    pub(super) groups: &'a [GroupLag],
    pub(super) gaps: Vec<String>,
}

pub(super) struct BrokerRow {
    pub(super) id: NodeId,
    /// Of all its clients.
    pub(super) rates: Traffic,
    pub(super) disk_bytes: Option<(u64, u64)>,
}

pub(super) struct Problem<T> {
    pub(super) client: ClientName,
    pub(super) host: String,
    pub(super) seconds_ago: u64,
    pub(super) what: T,
}

impl<'a> View<'a> {
    pub(super) fn between(before: &Sample, after: &Sample, lags: &'a Result<Lags, String>) -> Self {
        let (mut pairs, mut brokers) = (Vec::new(), Vec::new());
        for (id, new) in &after.brokers {
            let Some(old) = before.brokers.get(id).map(|it| &it.usage) else {
                continue;
            };
            // A broker that has restarted meanwhile has counted from zero.
            let pair = (
                Some(old).filter(|it| it.now_ms < new.usage.now_ms),
                &new.usage,
            );
            pairs.push(pair);

            let clients = rates(&[pair], |it| &it.clients).into_iter();
            brokers.push(BrokerRow {
                id: *id,
                rates: clients.fold(Traffic::default(), |sum, (_, it)| {
                    sum.zip(it, u64::saturating_add)
                }),
                disk_bytes: new.disk_bytes,
            });
        }

        let mut gaps = BTreeSet::from_iter(before.gaps.iter().chain(&after.gaps).cloned());
        gaps.extend(match lags {
            Ok(lags) => {
                (!lags.is_complete).then(|| "the lag lacks some groups or partitions".to_owned())
            }
            Err(error) => Some(error.clone()),
        });
        Self {
            brokers,
            clients: rates(&pairs, |it| &it.clients),
            topics: rates(&pairs, |it| &it.topics),
            partitions: rates(&pairs, |it| &it.partitions),
            errors: problems(after, |it| it.error.clone().map(|it| (it.at_ms, it))),
            throttled: problems(after, |it| Some((it.throttled_until_ms?, ()))),
            groups: lags.as_ref().map_or(&[], |it| &it.groups),
            gaps: gaps.into_iter().collect(),
        }
    }

    pub(super) fn document(&self, rows: usize) -> Value {
        let first = |all: &mut dyn Iterator<Item = Value>| Value::from_iter(all.take(rows));
        let brokers = self.brokers.iter().map(|it| {
            let (total, usable) = it.disk_bytes.unzip();
            let head =
                json!({ "id": it.id.0, "disk_total_bytes": total, "disk_usable_bytes": usable });
            with_client_rates(head, &it.rates)
        });
        let mut clients = self.clients.iter().map(|(name, it)| {
            let (user, id) = name.as_ref().map(|it| (&it.user, &it.client_id)).unzip();
            with_client_rates(json!({ "user": user, "client_id": id }), it)
        });
        let mut topics = (self.topics.iter()).map(|(name, it)| {
            with_topic_rates(json!({ "topic": name.as_ref().map(TopicName::as_str) }), it)
        });
        let mut partitions = self.partitions.iter().map(|(name, it)| {
            let (topic, partition) = name.as_ref().map(|it| (it.0.as_str(), it.1)).unzip();
            with_topic_rates(json!({ "topic": topic, "partition": partition }), it)
        });
        let mut errors = self.errors.iter().map(|it| {
            let (mut row, error) = (it.document(), &it.what);
            (row["api"], row["error"]) = (json!(error.api), json!(error.error));
            (row["topic"], row["message"]) = (json!(error.topic), json!(error.message));
            row
        });
        let mut groups = self.groups.iter().map(|it| {
            json!({ "group": it.group, "lag": it.lag, "lost": it.lost, "expiring": it.expiring })
        });
        json!({
            "brokers": Value::from_iter(brokers),
            "clients": first(&mut clients),
            "topics": first(&mut topics),
            "partitions": first(&mut partitions),
            "errors": first(&mut errors),
            "throttled": first(&mut self.throttled.iter().map(Problem::document)),
            "groups": first(&mut groups),
            "incomplete": self.gaps,
        })
    }
}

impl<T> Problem<T> {
    fn document(&self) -> Value {
        json!({ "user": self.client.user, "client_id": self.client.client_id, "host": self.host, "seconds_ago": self.seconds_ago })
    }
}

/// Adds up the rates on each broker, by its own clock. Leaves out the idle rows.
fn rates<K: Clone + Ord>(
    pairs: &[(Option<&UsageReport>, &UsageReport)],
    table: fn(&UsageReport) -> &Ranked<K>,
) -> Rates<K> {
    let rows = |report: &UsageReport| {
        let named = table(report)
            .named
            .iter()
            .map(|(key, it)| (Some(key.clone()), *it));
        BTreeMap::from_iter(named.chain([(None, table(report).other)]))
    };

    let mut sums = BTreeMap::<Option<K>, Traffic>::new();
    for (old, new) in pairs {
        let elapsed_ms = (new.now_ms - old.map_or(0, |it| it.now_ms)).max(1);
        let before = old.map(rows).unwrap_or_default();
        for (key, after) in rows(new) {
            // A row that has lost its place and got it back has started from zero too.
            let before = before.get(&key).copied().unwrap_or_default();
            let rate = after.zip(before, |after, before| {
                let count = after.checked_sub(before).unwrap_or(after);
                (count as f64 * 1e3 * PER_SECOND / elapsed_ms as f64) as u64
            });
            let sum = sums.entry(key).or_default();
            *sum = sum.zip(rate, u64::saturating_add);
        }
    }

    let mut rates = Vec::from_iter(sums.into_iter().filter(|(_, it)| *it != Traffic::default()));
    rates.sort_by_key(|(_, it)| {
        let parts = [
            it.bytes_in,
            it.bytes_out,
            it.requests.saturating_mul(REQUEST_BYTES),
        ];
        Reverse(parts.into_iter().fold(0, u64::saturating_add))
    });
    rates
}

/// Returns the newest problem of each client. `find` gives its time on its broker's clock.
fn problems<T>(
    sample: &Sample,
    find: impl Fn(&ClientProblem) -> Option<(u64, T)>,
) -> Vec<Problem<T>> {
    let mut all = Vec::new();
    for usage in sample.brokers.values().map(|it| &it.usage) {
        for (client, problem) in &usage.problems {
            let found =
                find(problem).map(|(at_ms, what)| (usage.now_ms.saturating_sub(at_ms), what));
            all.extend(
                found
                    .filter(|(age_ms, _)| *age_ms < PROBLEM_MS)
                    .map(|(age_ms, what)| Problem {
                        client: client.clone(),
                        host: problem.host.to_string(),
                        seconds_ago: age_ms / 1_000,
                        what,
                    }),
            );
        }
    }

    all.sort_by(|one, other| {
        (&one.client, one.seconds_ago).cmp(&(&other.client, other.seconds_ago))
    });
    all.dedup_by(|later, first| later.client == first.client);
    all.sort_by_key(|it| it.seconds_ago);
    all
}

fn with_client_rates(row: Value, it: &Traffic) -> Value {
    let names = ["requests", "errors", "throttle_ms", "bytes_in", "bytes_out"];
    with_rates(
        row,
        names,
        [
            it.requests,
            it.errors,
            it.throttle_ms,
            it.bytes_in,
            it.bytes_out,
        ],
    )
}

fn with_topic_rates(row: Value, it: &Traffic) -> Value {
    let names = [
        "bytes_in",
        "records_in",
        "bytes_out",
        "records_out",
        "replication_bytes_out",
    ];
    with_rates(
        row,
        names,
        [
            it.bytes_in,
            it.records_in,
            it.bytes_out,
            it.records_out,
            it.replication_bytes_out,
        ],
    )
}

fn with_rates(mut row: Value, names: [&str; 5], rates: [u64; 5]) -> Value {
    for (name, rate) in names.into_iter().zip(rates) {
        row[format!("{name}_per_second")] = json!(rate as f64 / PER_SECOND);
    }
    row
}
