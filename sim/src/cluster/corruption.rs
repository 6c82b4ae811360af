//! Corrupts a node's file, and notifies the checkers of the data at risk.

use super::Cluster;
use crate::{
    checker::{NodeChange, is_rebuilt},
    disk::{Corruption, CorruptionSite, Disk},
    glob::Glob,
    model::ReferenceModel,
};

fn is_metadata_log(file: &Glob) -> bool {
    file.to_string().starts_with(METADATA)
        && ["0.log", "quorum-state"]
            .iter()
            .any(|name| file.matches(&format!("{METADATA}/{name}")))
}

/// Without a snapshot, the next start is certain to notice.
fn is_read_in_full(disk: &Disk) -> bool {
    !disk
        .names_in(METADATA)
        .any(|name| name.ends_with(".checkpoint"))
}

/// A node has the checksums of feature level 5 once it has written this file. Before, only plain segments are fully protected.
fn has_identity_backup(disk: &Disk) -> bool {
    let backup = disk
        .files()
        .into_iter()
        .find(|(path, _)| path == "meta.properties.backup");
    backup
        .and_then(|(_, id)| disk.content(id))
        .is_some_and(|(bytes, durable)| bytes[..durable].ends_with(b"\n"))
}

/// The oldest producer snapshot of a tiered replica cannot be rebuilt once its records have left the disk, so its loss is beyond
/// the budget.
fn snapshots_of_remote_records(model: &ReferenceModel, disk: &Disk) -> Vec<String> {
    let partition_table = model.partition_table();
    let tiered = (partition_table.all())
        .filter(|partition_ref| model.local_start(*partition_ref) > model.start(*partition_ref));
    let oldest = |partition_ref| {
        let directory = partition_table.directory_name(partition_ref);
        let names = disk.names_in(&directory);
        let name = names.filter(|name| name.ends_with(".snapshot")).min()?;
        Some(format!("{directory}/{name}"))
    };
    tiered.filter_map(oldest).collect()
}

const METADATA: &str = "__cluster_metadata-0";

impl Cluster {
    /// Returns false if no file matches, or if the fault would exceed the budget.
    pub(super) fn corrupt_file(
        &mut self,
        node: usize,
        corruption: Corruption,
        file: &Glob,
    ) -> bool {
        if !is_rebuilt(&file.to_string()) && !self.may_corrupt(node) {
            return false;
        }
        let model = self.checkers.model();
        let disk = &mut self.hosts[node].device.disk;
        let is_field = corruption == Corruption::FlipField;
        // The node gives up its directory id with its metadata log, so this counts as the loss of a voter's disk.
        let resets_voter = is_field && is_metadata_log(file);
        let is_replaceable = model.is_voter(node)
            && model.has_quorum_without(node)
            && !model.expects_voter_removals()
            && !model.starts_with_one_voter();
        if resets_voter && !(is_replaceable && is_read_in_full(disk))
            || is_field && !has_identity_backup(disk) && !file.matches("t0-0/0.log")
        {
            return false;
        }
        let journaled = disk.journaled();
        let spared = snapshots_of_remote_records(model, disk);
        let Some(done) = disk.corrupt(corruption, file, &spared, &mut self.chance) else {
            return false;
        };
        self.plan.lossy += usize::from(is_field || done.path.ends_with(".log"));
        if done.path == "journal" {
            disk.on_journal_corrupted();
            for (path, _) in &journaled - &disk.journaled() {
                self.node_changed(node, NodeChange::Corrupted(&CorruptionSite { path, at: 0 }));
            }
        }
        if resets_voter {
            self.disasters.drop_snapshot(node);
            let path = METADATA.to_owned();
            self.node_changed(node, NodeChange::Corrupted(&CorruptionSite { path, at: 0 }));
        }
        self.node_changed(node, NodeChange::Corrupted(&done));
        if resets_voter || is_field && !done.path.contains('/') {
            self.checkers
                .model_mut()
                .health
                .expect_repair(node, &done.path);
        }
        true
    }
}
