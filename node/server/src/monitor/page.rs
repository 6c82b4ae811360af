//! The status page: static HTML without scripts. Every value passes through [`Text`].

use std::{
    cmp::Reverse,
    fmt::{self, Display, Formatter, Write as _},
};

use seedlog_core::{
    broker::Status,
    client::Address,
    controller::{decide::is_internal_topic, image::NO_LEADER},
    ids::NodeId,
    protocol::{
        health::{Condition, ConditionKind},
        private::linking::{LinkStatus, MirrorState},
    },
    remote::StoreStatus,
};

use super::{
    access::View,
    health::{self, Health},
    lag::Lags,
};
use crate::logging::{escaped, ids};

const ROWS_MAX: usize = 1_000;
const CELL_CHARS_MAX: usize = 300;

/// A CSS class and the cells.
type Row<const N: usize> = (&'static str, [String; N]);

pub(super) struct Page {
    pub(super) view: View,
    pub(super) status: Status,
    pub(super) store: Option<StoreStatus>,
    pub(super) links: Vec<LinkStatus>,
    pub(super) conditions: Vec<Condition>,
    pub(super) lags: Lags,
}

impl Display for Page {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let status = &self.status;
        let voters: Vec<NodeId> = status.voters.iter().map(|(voter, _)| *voter).collect();
        write!(
            f,
            r#"<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<link rel="icon" href="data:,"><title>Seedlog node {node}</title><style>{style}</style><h1>Seedlog node {node}</h1>
<p>{ready} · cluster {cluster} · voters {voters} · version {version} · <a href="metrics">metrics</a></p>"#,
            node = status.node_id,
            style = include_str!("page.css"),
            ready = if status.is_ready {
                "Ready"
            } else {
                "Not ready"
            },
            cluster = Text(status.cluster_id.as_deref().unwrap_or_default()),
            voters = Text(&ids(&voters)),
            version = env!("CARGO_PKG_VERSION"),
        )?;
        for (is_shown, warning) in [
            (status.is_disk_stalled, "The disk of this node is stalled."),
            (
                status.quorum.leader.is_none(),
                "This node knows no quorum leader, so the state below may be stale.",
            ),
            (
                status.internal_partitions_to_grow > 0,
                "Internal topics have fewer replicas than their configured replication factor.",
            ),
        ] {
            if is_shown {
                write!(f, "<p class=bad><span>{warning}</span></p>")?;
            }
        }
        match self.view {
            View::Figures => self.figures(f),
            View::Names => self.details(f),
        }
    }
}

impl Page {
    /// Even the message of a condition can have names.
    fn figures(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let holds = |kind: &&ConditionKind| self.conditions.iter().any(|it| it.kind == **kind);
        for kind in ConditionKind::ALL.iter().filter(holds) {
            write!(f, "<p class=bad><span>Warning: {}</span></p>", kind.name())?;
        }
        self.summary(f)?;
        f.write_str(r#"<p><a href="login">Log in</a> to see brokers, groups and partitions.</p>"#)
    }

    fn details(&self, f: &mut Formatter<'_>) -> fmt::Result {
        // The condition has the remedy too, but may come a task interval later.
        let has_condition =
            (self.conditions.iter()).any(|it| it.kind == ConditionKind::StoreFailed);
        let error = self.store.as_ref().and_then(|it| it.error.as_deref());
        if let Some(error) = error.filter(|_| !has_condition) {
            let error = Text(error);
            write!(
                f,
                "<p class=bad><span>Tiered storage failed: {error}</span></p>"
            )?;
        }
        for condition in &self.conditions {
            f.write_str("<p class=bad><span>Warning:")?;
            // Word by word, so that the limit on a value does not cut off the remedy.
            for word in condition.message.split_whitespace() {
                write!(f, " {}", Text(word))?;
            }
            f.write_str("</span></p>")?;
        }
        self.summary(f)?;
        self.brokers(f)?;
        self.groups(f)?;
        self.tiers(f)?;
        self.mirrors(f)?;
        self.partitions(f)
    }

    fn summary(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let status = &self.status;
        let (brokers, leader) = (status.brokers.len(), status.quorum.leader);
        let up = status
            .brokers
            .iter()
            .filter(|broker| !broker.fenced)
            .count();
        let partitions = |name, level| {
            let count = health::count(status, level);
            (
                name,
                count.to_string(),
                count == 0 || level == Health::Healthy,
            )
        };
        f.write_str("<dl>")?;
        for (name, value, is_fine) in [
            ("Brokers up", format!("{up} of {brokers}"), up == brokers),
            (
                "Quorum leader",
                node_name(leader.unwrap_or(NO_LEADER)),
                leader.is_some(),
            ),
            partitions("Partitions", Health::Healthy),
            partitions("Under-replicated", Health::UnderReplicated),
            partitions("Under min ISR", Health::UnderMinIsr),
            partitions("Offline", Health::Offline),
        ] {
            let class = if is_fine { "" } else { "bad" };
            write!(
                f,
                r#"<div class="{class}"><dt>{name}</dt><dd>{}</dd></div>"#,
                Text(&value)
            )?;
        }
        f.write_str("</dl>")
    }

    fn brokers(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rows = self.status.brokers.iter().map(|broker| {
            let listeners: Vec<String> = broker
                .endpoints
                .iter()
                .map(|at| format!("{}://{}", at.name, Address::new(&at.host, at.port)))
                .collect();
            let partitions = || health::partitions(&self.status).map(|partition| partition.image);
            let leaders = partitions()
                .filter(|image| image.leader == broker.id)
                .count();
            let replicas = partitions()
                .filter(|image| image.replicas.contains(&broker.id))
                .count();
            let (class, state) = match (broker.fenced, broker.in_controlled_shutdown) {
                (true, _) => ("bad", "fenced"),
                (false, true) => ("warn", "shutting down"),
                (false, false) => ("ok", "up"),
            };
            let rack = broker.rack.clone().unwrap_or_default();
            (
                class,
                [
                    broker.id.to_string(),
                    listeners.join(", "),
                    rack,
                    leaders.to_string(),
                    replicas.to_string(),
                    state.to_owned(),
                ],
            )
        });
        table(
            f,
            "Brokers",
            "",
            ["Id", "Listeners", "Rack", "Leaders", "Replicas", "State"],
            rows,
        )
    }

    fn groups(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut rows = Vec::new();
        for (id, group) in &self.lags.groups {
            if group.offsets.is_empty() {
                rows.push((Some(0), id, group, &[][..]));
            }
            for offsets in group.offsets.chunk_by(|a, b| a.0.topic == b.0.topic) {
                let lags = offsets.iter().map(|(partition, offset)| {
                    let reported = group.share_lags.get(partition).copied();
                    reported
                        .or_else(|| self.lags.lag(partition, *offset))
                        .map(i128::from)
                });
                rows.push((lags.sum(), id, group, offsets));
            }
        }
        rows.sort_by_key(|(lag, ..)| -lag.unwrap_or(i128::MAX));
        let rows = rows.into_iter().map(|(lag, id, group, offsets)| {
            let (class, topic, lag) = match (offsets.first(), lag) {
                (None, _) => ("", "", String::new()),
                (Some((first, _)), None) => ("warn", first.topic.as_str(), "unknown".to_owned()),
                (Some((first, _)), Some(lag)) => ("", first.topic.as_str(), lag.to_string()),
            };
            (
                class,
                [
                    id.to_string(),
                    group.state.clone(),
                    topic.to_owned(),
                    offsets.len().to_string(),
                    lag,
                ],
            )
        });
        let note = match self.lags.is_complete {
            true => "",
            false => "Groups may be missing here; see <code>seedlog group list --long</code>.",
        };
        table(
            f,
            "Groups",
            note,
            ["Group", "State", "Topic", "Partitions", "Lag"],
            rows,
        )
    }

    fn tiers(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut tiered = health::tiered_replicas(&self.status);
        if tiered.is_empty() {
            return Ok(());
        }
        tiered.sort_by_key(|&(replica, remote)| (Reverse(remote.lag_records), &replica.name));
        let rows = tiered.iter().map(|(replica, remote)| {
            let cells = [
                replica.name.to_string(),
                replica.bytes.to_string(),
                remote.bytes.to_string(),
                remote.local_start.to_string(),
                remote.lag_bytes.to_string(),
                remote.lag_records.to_string(),
            ];
            ("", cells)
        });
        let header = [
            "Partition",
            "Local bytes",
            "Remote bytes",
            "Local start",
            "Lag in bytes",
            "Lag in records",
        ];
        let note = "The tiered replicas on this broker. The largest upload lag comes first.";
        table(f, "Tiers", note, header, rows)
    }

    fn mirrors(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.links.is_empty() {
            return Ok(());
        }
        let mut all = Vec::from_iter(
            self.links
                .iter()
                .flat_map(|link| link.partitions.iter().map(move |it| (link, it))),
        );
        all.sort_by_key(|(_, it)| {
            (
                it.state != MirrorState::Failed,
                Reverse(it.lag().unwrap_or(i64::MAX)),
            )
        });
        let rows = all.into_iter().map(|(link, it)| {
            let number = |value: Option<i64>| {
                value.map_or_else(|| "unknown".to_owned(), |it| it.to_string())
            };
            let (class, state) = match it.failure.filter(|_| it.state == MirrorState::Failed) {
                Some(failure) => (
                    "bad",
                    format!("failed: {failure}; {}", failure.kind.remedy()),
                ),
                None => ("", it.state.name().to_owned()),
            };
            let leader = it.leader.as_ref();
            (
                class,
                [
                    link.name.clone(),
                    format!("{}-{}", it.topic, it.partition),
                    number(leader.map(|it| it.end)),
                    number(it.source_end),
                    number(leader.and_then(|it| Some(it.behind_ms? / 1_000))),
                    state,
                ],
            )
        });
        let header = [
            "Link",
            "Partition",
            "End",
            "Source end",
            "Seconds behind",
            "State",
        ];
        table(
            f,
            "Mirrors",
            "The mirror partitions that this broker leads.",
            header,
            rows,
        )
    }

    fn partitions(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_internal =
            |partition: &health::Partition<'_>| is_internal_topic(partition.topic.as_str());
        let mut partitions: Vec<_> = health::partitions(&self.status)
            .filter(|partition| partition.health != Health::Healthy || !is_internal(partition))
            .collect();
        partitions.sort_by_key(|partition| (partition.health, is_internal(partition)));
        let rows = partitions.iter().map(|partition| {
            let (class, state) = match partition.health {
                Health::Offline => ("bad", "offline"),
                Health::UnderMinIsr => ("bad", "under min ISR"),
                Health::UnderReplicated => ("warn", "under-replicated"),
                Health::Healthy => ("ok", "healthy"),
            };
            let image = partition.image;
            (
                class,
                [
                    partition.topic.to_string(),
                    partition.index.to_string(),
                    node_name(image.leader),
                    ids(&image.replicas),
                    ids(&image.isr),
                    state.to_owned(),
                ],
            )
        });
        let note = "Unhealthy partitions come first. Those of internal topics are listed only if unhealthy.";
        table(
            f,
            "Partitions",
            note,
            ["Topic", "Partition", "Leader", "Replicas", "ISR", "State"],
            rows,
        )
    }
}

fn node_name(node: NodeId) -> String {
    if node == NO_LEADER {
        "none".to_owned()
    } else {
        node.to_string()
    }
}

fn table<const N: usize>(
    f: &mut Formatter<'_>,
    title: &'static str,
    note: &'static str,
    header: [&'static str; N],
    rows: impl ExactSizeIterator<Item = Row<N>>,
) -> fmt::Result {
    let total = rows.len();
    write!(
        f,
        r#"<section id="{}"><h2>{title}</h2><p>{note}</p>"#,
        title.to_lowercase()
    )?;
    if total == 0 {
        return f.write_str("<p>None.</p></section>");
    }
    if total > ROWS_MAX {
        write!(f, "<p>The first {ROWS_MAX} of {total} rows.</p>")?;
    }
    write!(
        f,
        "<table><thead><tr><th>{}</thead><tbody>",
        header.join("<th>")
    )?;
    for (class, cells) in rows.take(ROWS_MAX) {
        write!(f, r#"<tr class="{class}">"#)?;
        cells
            .iter()
            .try_for_each(|cell| write!(f, "<td>{}</td>", Text(cell)))?;
        f.write_str("</tr>\n")?;
    }
    f.write_str("</tbody></table></section>")
}

/// Untrusted text as element content.
struct Text<'a>(&'a str);

impl Display for Text<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_char('–');
        }
        for (at, character) in escaped(self.0).chars().enumerate() {
            match character {
                _ if at == CELL_CHARS_MAX => return f.write_char('…'),
                '<' | '>' | '&' | '"' | '\'' => write!(f, "&#{};", u32::from(character))?,
                _ => f.write_char(character)?,
            }
        }
        Ok(())
    }
}
