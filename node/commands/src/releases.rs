//! Shows releases and feature levels, in `--version` and in `cluster status`.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::LazyLock,
};

use seedlog_core::{
    client::{BrokersStatus, QuorumStatus},
    controller::records::METADATA_VERSION_MAX,
    ids::NodeId,
    protocol::private::{Release, ReleaseReport},
};
use serde_json::{Value, json};

pub static VERSION: LazyLock<String> = LazyLock::new(|| {
    format!(
        "{} (feature level {METADATA_VERSION_MAX})",
        env!("CARGO_PKG_VERSION")
    )
});

pub(crate) struct Releases {
    level: u16,
    nodes: BTreeMap<NodeId, Option<Release>>,
}

impl Releases {
    pub(crate) fn new(
        report: &ReleaseReport,
        brokers: &BrokersStatus,
        quorum: &QuorumStatus,
    ) -> Self {
        let replicas = quorum
            .voters
            .iter()
            .chain(&quorum.observers)
            .map(|it| it.id);
        let ids = replicas.chain(brokers.brokers.iter().map(|it| it.id));
        Self {
            level: report.level,
            nodes: ids.map(|id| (id, report.nodes.get(&id).copied())).collect(),
        }
    }

    pub(crate) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        writeln!(out, "Feature level: {}", self.level)?;
        let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (id, release) in &self.nodes {
            groups.entry(release).or_default().push(id.to_string());
        }
        for (release, ids) in groups {
            let name = release.map_or_else(
                || "not reported".to_owned(),
                |it| format!("{it} (feature level {})", it.level_max),
            );
            let noun = if ids.len() == 1 { "node" } else { "nodes" };
            writeln!(out, "Release {name}: {noun} {}", ids.join(","))?;
        }
        Ok(())
    }

    pub(crate) fn document(&self) -> Value {
        let nodes = self.nodes.iter().map(|(id, release)| {
            json!({
                "id": id.0,
                "version": release.map(|it| it.to_string()),
                "feature_level_supported": release.map(|it| it.level_max),
            })
        });
        json!({ "feature_level": self.level, "nodes": nodes.collect::<Value>() })
    }
}
