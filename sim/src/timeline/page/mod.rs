//! Renders a timeline as one self-contained HTML page. `page.js` documents the data.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    Timeline, entry::Kind, focus::without_incarnation, names::METADATA, replicas::History,
};
use crate::report::Report;

/// Client traffic is most of a trace, so the page includes it only among this many final entries.
const DETAIL_ENTRIES: usize = 3_000;

impl Timeline {
    pub(crate) fn page(&self, report: &Report) -> String {
        let names = &report.names;
        let first_detail = self.entries.len().saturating_sub(DETAIL_ENTRIES);
        let entries = self
            .entries
            .iter()
            .enumerate()
            .filter(|(index, entry)| entry.kind != Kind::Detail || *index >= first_detail);
        let partitions = self.replicas.0.iter().map(|(partition_ref, history)| {
            let name = partition_ref.map_or_else(
                || METADATA.to_owned(),
                |partition_ref| names.partition(partition_ref),
            );
            partition(&name, history)
        });
        let failure = report.findings.failed.first().map(|finding| {
            json!({
                "checker": finding.checker,
                "at": finding.at,
                "guarantee": names.translate(&finding.guarantee),
                "observed": names.translate(&finding.seen),
                "partition": self.focus.partition(names),
                "offset": self.focus.offset,
            })
        });
        let brokers = (0..names.brokers.len()).map(|node| names.broker(node));
        let data = json!({
            "scenario": report.scenario,
            "replay": report.replay(),
            "end": report.simulated.as_nanos(),
            "failure": failure,
            "brokers": brokers.collect::<Vec<_>>(),
            "partitions": partitions.collect::<Vec<_>>(),
            "entries": entries.map(|(_, entry)| entry).collect::<Vec<_>>(),
        });
        // The data goes in last, and without a `<` that could end its script element.
        include_str!("page.html")
            .replace("/*STYLE*/", include_str!("page.css"))
            .replace("/*SCRIPT*/", include_str!("page.js"))
            .replace("/*DATA*/", &data.to_string().replace('<', "\\u003c"))
    }
}

fn partition(name: &str, history: &History) -> Value {
    let mut replicas = BTreeMap::new();
    for (node, states) in &history.replicas {
        let samples = states.iter().map(|(moment, state)| {
            (
                moment.at,
                state.role,
                state.epoch,
                state.start,
                state.end,
                state.flushed,
                state.high_watermark,
            )
        });
        replicas.insert(node, samples.collect::<Vec<_>>());
    }
    json!({ "name": name, "alias": without_incarnation(name), "isr": history.isr, "replicas": replicas })
}
