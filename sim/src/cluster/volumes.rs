//! Volumes of unequal size, which the nodes report to the balancer.
//!
//! Each volume is a fixed share of the records that the clients have written, so only a move can fill one. The size is no limit to
//! writes: it is checked.

use std::collections::BTreeMap;

use seedlog_core::broker::Call;

use super::Cluster;
use crate::time::SimTime;

const REPORT_MS: u64 = 1_000;
/// Below this, chance decides which partitions are the large ones.
const DATA_BYTES_MIN: u64 = 200_000;

#[derive(Debug, Default)]
pub(super) struct Volumes {
    /// Each node's size, in percent of `data_bytes`. Without any, no node reports a volume.
    percents: Vec<u64>,
    /// The most that one copy of all partitions has taken.
    data_bytes: u64,
    next_report: SimTime,
}

impl Cluster {
    pub(crate) fn size_volumes(&mut self, percents: &[u64]) {
        self.volumes.percents = percents.to_vec();
    }

    /// Gives every node room for all partitions, many times over.
    pub(crate) fn enlarge_volumes(&mut self) {
        self.volumes.percents.fill(1_000);
    }

    pub(super) fn report_volumes(&mut self) {
        let now = self.engine.now();
        if self.volumes.percents.is_empty() || now < self.volumes.next_report {
            return;
        }
        self.volumes.next_report = now.plus_millis(REPORT_MS);

        let sizes = Vec::from_iter((0..self.hosts.len()).map(|node| self.directory_sizes(node)));
        let mut largest: BTreeMap<&str, u64> = BTreeMap::new();
        for (dir, bytes) in sizes.iter().flatten().filter(|(dir, _)| !dir.contains('.')) {
            let most = largest.entry(dir).or_default();
            *most = (*most).max(*bytes);
        }
        self.volumes.data_bytes = self.volumes.data_bytes.max(largest.values().sum());
        if self.volumes.data_bytes < DATA_BYTES_MIN {
            return;
        }

        for (node, dirs) in sizes.iter().enumerate() {
            let total_bytes = self.volumes.data_bytes * self.volumes.percents[node] / 100;
            let used_bytes: u64 = dirs.values().sum();
            self.check_moves_fit(node, used_bytes, total_bytes);
            let usable_bytes = total_bytes.saturating_sub(used_bytes);
            self.feed(
                node,
                Call::Volume {
                    total_bytes,
                    usable_bytes,
                },
            );
        }
    }

    /// Returns the bytes of segments in each partition directory. That of a removed replica has a dot in its name.
    fn directory_sizes(&self, node: usize) -> BTreeMap<String, u64> {
        let (disk, mut sizes) = (&self.hosts[node].device.disk, BTreeMap::new());
        for (path, inode) in disk.files() {
            if let Some((dir, file)) = path.rsplit_once('/')
                && file.contains(".log")
                && !dir.contains("__cluster_metadata")
                && let Some((bytes, _)) = disk.content(inode)
            {
                *sizes.entry(dir.to_owned()).or_default() += bytes.len() as u64;
            }
        }
        sizes
    }

    fn check_moves_fit(&mut self, node: usize, used_bytes: u64, total_bytes: u64) {
        let (image, id) = (
            self.checkers.model().committed_image(),
            self.hosts[node].seat.id,
        );
        let incoming = (image.topics().flat_map(|topic| topic.partitions()))
            .find(|it| it.adding_replicas.contains(&id) && !it.removing_replicas.contains(&id));
        let Some(incoming) = incoming.cloned() else {
            return;
        };

        *self.tally.events.entry("move-to-sized-volume").or_default() += 1;
        if used_bytes > total_bytes && self.checkers.is_checking("ReplicaMoves") {
            let seen = format!(
                "broker {id} holds {used_bytes} bytes on a volume of {total_bytes}, and copies {incoming:?}"
            );
            self.fail("ReplicaMoves", "no move fills a disk", seen);
        }
    }
}
