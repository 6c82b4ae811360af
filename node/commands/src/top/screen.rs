//! The tables of `seedlog top`.

use seedlog_core::{
    protocol::private::{ClientName, Traffic},
    size::size,
};

use super::view::{PER_SECOND, Problem, View};
use crate::output::{cell, escaped, table};

const ROWS: usize = 10;

/// A client chooses its names, and a long one must not push the figures off the screen.
const NAME_CHARS_MAX: usize = 32;

const OTHERS: &str = "(all others)";

/// `terminal` has the columns and lines that the text must fit.
pub(super) fn render(
    view: &View<'_>,
    rows: Option<usize>,
    terminal: Option<(usize, usize)>,
) -> String {
    let Some((columns, height)) = terminal else {
        let rows = rows.unwrap_or(ROWS);
        let mut shown = lines(view, rows);
        if shown.len() < lines(view, rows.saturating_add(1)).len() {
            shown.push(format!("\nSome tables have over {rows} rows; see --rows."));
        }
        return shown.join("\n") + "\n";
    };

    // The cursor takes the last line.
    let fitting = (1..=rows.unwrap_or(height))
        .rev()
        .map(|rows| lines(view, rows));
    let fitting = fitting.into_iter().find(|lines| lines.len() < height);
    let fitting = fitting.unwrap_or_else(|| lines(view, 1));
    let clipped = fitting.iter().take(height - 1);
    clipped.map(|line| format!("{line:.columns$}\n")).collect()
}

fn lines(view: &View<'_>, rows: usize) -> Vec<String> {
    let gaps = view
        .gaps
        .iter()
        .map(|it| format!("Incomplete: {}", escaped(it)));
    let topic = |name: Option<String>, it: &Traffic| {
        [
            name.unwrap_or_else(|| OTHERS.to_owned()),
            bytes(it.bytes_in),
            count(it.records_in),
            bytes(it.bytes_out),
            count(it.records_out),
            bytes(it.replication_bytes_out),
        ]
    };
    let topic_header = |name| {
        [
            name,
            "IN/S",
            "RECORDS-IN/S",
            "OUT/S",
            "RECORDS-OUT/S",
            "FOLLOWERS/S",
        ]
    };
    let topics = view.topics.iter().take(rows);
    let topics = topics.map(|(name, it)| topic(name.as_ref().map(ToString::to_string), it));
    let partitions = view.partitions.iter().take(rows);
    let partitions = partitions.map(|(name, it)| {
        topic(
            name.as_ref()
                .map(|(topic, index)| format!("{topic}-{index}")),
            it,
        )
    });
    let groups = view.groups.iter().filter(|it| it.lag != 0).take(rows);
    let groups = groups.map(|it| {
        [
            short(&it.group),
            it.lag.to_string(),
            it.lost.to_string(),
            it.expiring.to_string(),
        ]
    });

    let sections = [
        gaps.collect(),
        brokers(view),
        clients(view, rows),
        errors(view, rows),
        throttled(view, rows),
        section(topic_header("TOPIC"), topics),
        section(topic_header("PARTITION"), partitions),
        section(["GROUP", "LAG", "LOST", "EXPIRING"], groups),
    ];
    let sections = Vec::from_iter(sections.into_iter().filter(|it| !it.is_empty()));
    sections.join(&String::new())
}

fn brokers(view: &View<'_>) -> Vec<String> {
    let rows = view.brokers.iter().map(|it| {
        let disk = it.disk_bytes.filter(|(total, _)| *total > 0);
        let used = |(total, usable): (u64, u64)| {
            format!("{:.0} %", 100.0 - 100.0 * usable as f64 / total as f64)
        };
        [
            it.id.to_string(),
            count(it.rates.requests),
            bytes(it.rates.bytes_in),
            bytes(it.rates.bytes_out),
            count(it.rates.errors),
            cell(disk.map(used)),
            cell(disk.map(|(_, usable)| size(usable))),
        ]
    });
    section(
        [
            "BROKER",
            "REQUESTS/S",
            "IN/S",
            "OUT/S",
            "ERRORS/S",
            "DISK-USED",
            "DISK-FREE",
        ],
        rows,
    )
}

fn clients(view: &View<'_>, rows: usize) -> Vec<String> {
    let rows = view.clients.iter().take(rows).map(|(name, it)| {
        let [user, id] = name
            .as_ref()
            .map_or_else(|| [OTHERS.to_owned(), String::new()], names);
        [
            user,
            id,
            count(it.requests),
            bytes(it.bytes_in),
            bytes(it.bytes_out),
            count(it.errors),
        ]
    });
    section(
        [
            "USER",
            "CLIENT-ID",
            "REQUESTS/S",
            "IN/S",
            "OUT/S",
            "ERRORS/S",
        ],
        rows,
    )
}

fn errors(view: &View<'_>, rows: usize) -> Vec<String> {
    let rows = view.errors.iter().take(rows).map(|it| {
        let ([user, id], error) = (names(&it.client), &it.what);
        let (topic, message) = (
            cell(error.topic.as_deref().map(short)),
            cell(error.message.as_ref()),
        );
        [
            user,
            id,
            age(it),
            error.error.clone(),
            topic,
            error.api.clone(),
            message,
        ]
    });
    section(
        [
            "FAILING-USER",
            "CLIENT-ID",
            "WHEN",
            "ERROR",
            "TOPIC",
            "API",
            "REASON",
        ],
        rows,
    )
}

fn throttled(view: &View<'_>, rows: usize) -> Vec<String> {
    let rows = view.throttled.iter().take(rows).map(|it| {
        let [user, id] = names(&it.client);
        [user, id, age(it), it.host.clone()]
    });
    section(["THROTTLED-USER", "CLIENT-ID", "WHEN", "HOST"], rows)
}

/// A table without rows is left out.
fn section<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    Some(table(header, rows))
        .filter(|lines| lines.len() > 1)
        .unwrap_or_default()
}

fn names(client: &ClientName) -> [String; 2] {
    [short(&client.user), short(&client.client_id)]
}

/// Keeps both ends, because generated names differ in their last part.
fn short(name: &str) -> String {
    let (count, half) = (name.chars().count(), NAME_CHARS_MAX / 2);
    if count <= NAME_CHARS_MAX {
        return name.to_owned();
    }
    format!(
        "{name:.half$}~{}",
        String::from_iter(name.chars().skip(count + 1 - half))
    )
}

fn age<T>(problem: &Problem<T>) -> String {
    match problem.seconds_ago {
        0 => "now".to_owned(),
        seconds => format!("{seconds} s ago"),
    }
}

fn bytes(rate: u64) -> String {
    match (rate as f64 / PER_SECOND).ceil() as u64 {
        0 => "0".to_owned(),
        bytes => size(bytes),
    }
}

fn count(rate: u64) -> String {
    match rate as f64 / PER_SECOND {
        0.0 => "0".to_owned(),
        rate @ ..10.0 => format!("{rate:.1}"),
        rate => format!("{rate:.0}"),
    }
}
