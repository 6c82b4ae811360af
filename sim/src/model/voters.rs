//! The history of the voter set, decoded from the disks, and the disk behind each voter.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    batch::Records,
    ids::{Epoch, NodeId, Uuid},
};

use super::{METADATA_DIRECTORY, ReferenceModel, safe_ends};
use crate::{batch::BatchHeader, checker::NodeChange, disk::Disk, node::Probe};

/// Node ids with their directory ids.
pub(crate) type Voters = BTreeSet<(NodeId, Uuid)>;

/// The key of a VotersRecord: version 0, type 6.
const VOTERS_KEY: [u8; 4] = [0, 0, 0, 6];

/// A node's disk, or what it was when it was wiped.
#[derive(Debug, Default)]
struct Replica {
    directory: Option<Uuid>,
    /// The voter set that the node last reported. ConfigSafety compares it with the log.
    reported: Option<Voters>,
    log_end: i64,
    epoch: Epoch,
    /// As of the end of the last process.
    durable_end: i64,
}

#[derive(Debug, Default)]
pub(super) struct VoterHistory {
    committed: BTreeMap<i64, Voters>,
    committed_end: i64,
    replicas: BTreeMap<usize, Replica>,
    wiped: BTreeMap<Uuid, Replica>,
    /// An operator may have removed voters.
    pub(super) has_operator: bool,
    /// Voters that never return, or that were restored and have not started since.
    away: BTreeSet<usize>,
    has_lost_majority: bool,
}

impl VoterHistory {
    pub(super) fn see_probe(&mut self, node: usize, probe: &Probe, disk: &Disk) {
        let replica = self.replicas.entry(node).or_default();
        // Epoch 0 is a node that is still loading.
        if probe.quorum.epoch.0 > 0
            && (replica.epoch, replica.log_end) != (probe.quorum.epoch, probe.quorum.log_end)
        {
            (replica.epoch, replica.log_end) = (probe.quorum.epoch, probe.quorum.log_end);
            replica.directory = directory_id(disk);
        }
        let (from, until) = (self.committed_end, probe.committed_metadata);
        if until <= from {
            return;
        }
        self.committed_end = until;
        for segment in disk.segments(METADATA_DIRECTORY) {
            let batches = disk.batches(segment);
            let batches = &batches[batches.partition_point(|batch| batch.last < from)..];
            for batch in batches.iter().take_while(|batch| batch.last < until) {
                let voters = disk
                    .content(segment)
                    .and_then(|(bytes, _)| voters_in(&bytes[batch.at..batch.end]));
                self.committed
                    .extend(voters.map(|voters| (batch.base, voters)));
            }
        }
    }

    pub(super) fn see_report(&mut self, node: usize, voters: &[(NodeId, Uuid)]) {
        self.replicas.entry(node).or_default().reported = Some(voters.iter().copied().collect());
    }

    pub(super) fn see_change(&mut self, node: usize, change: &NodeChange<'_>, disk: &Disk) {
        if matches!(change, NodeChange::LeftBehind | NodeChange::Restored { .. }) {
            self.away.insert(node);
        } else if matches!(change, NodeChange::Started) {
            self.away.remove(&node);
        }
        let replica = self.replicas.entry(node).or_default();
        if change.resets_voter() {
            let old = std::mem::take(replica);
            self.wiped
                .extend(old.directory.map(|directory| (directory, old)));
        } else if change.ends_process() {
            replica.durable_end = safe_ends(disk, METADATA_DIRECTORY).durable;
        }
    }
}

impl ReferenceModel {
    /// Returns the committed voter sets below an offset, the latest first.
    pub(crate) fn voter_sets(&self, end: i64) -> impl Iterator<Item = &Voters> {
        self.quorum
            .committed
            .range(..end)
            .rev()
            .map(|(_, voters)| voters)
    }

    pub(crate) const fn metadata_committed_end(&self) -> i64 {
        self.quorum.committed_end
    }

    pub(crate) fn reported_voters(&self, node: usize) -> Option<&Voters> {
        self.quorum.replicas.get(&node)?.reported.as_ref()
    }

    pub(crate) fn directory_id(&self, node: usize) -> Option<Uuid> {
        self.quorum.replicas.get(&node)?.directory
    }

    pub(crate) fn is_wiped_directory(&self, directory: Uuid) -> bool {
        self.quorum.wiped.contains_key(&directory)
    }

    /// Whether a node's metadata log is exempt: its disk lied, or it was the only voter and lost its cluster with its disk.
    pub(crate) fn is_quorum_exempt(&self, node: usize) -> bool {
        self.has_lied(node) || self.voters.len() == 1 && self.is_voter(node) && self.is_beyond(node)
    }

    /// Returns the last quorum epoch that a node was seen in.
    pub(crate) fn quorum_epoch(&self, node: usize) -> Epoch {
        self.quorum
            .replicas
            .get(&node)
            .map(|replica| replica.epoch)
            .unwrap_or_default()
    }

    pub(crate) const fn lose_majority(&mut self) {
        self.quorum.has_lost_majority = true;
    }

    /// Whether only an operator can restore the quorum.
    pub(crate) const fn has_lost_majority(&self) -> bool {
        self.quorum.has_lost_majority
    }

    pub(crate) const fn expect_voter_removals(&mut self) {
        self.quorum.has_operator = true;
    }

    pub(crate) const fn expects_voter_removals(&self) -> bool {
        self.quorum.has_operator
    }

    /// Whether the cluster starts with one voter, which the others find through bootstrap servers.
    pub(crate) fn starts_with_one_voter(&self) -> bool {
        self.health
            .of(0)
            .properties
            .contains_key(crate::scenario::BOOTSTRAP_SERVERS)
    }

    /// Whether a majority of the voter set that governs a commit up to `end` holds it. A wiped disk counts for what it had.
    pub(crate) fn is_held_by_majority(&self, end: i64, holds: impl Fn(usize) -> bool) -> bool {
        self.is_majority(self.voter_sets(end).next(), holds, |wiped| {
            wiped.durable_end >= end
        })
    }

    /// Whether a majority voted in an epoch. A wiped disk counts if it got to that epoch.
    pub(crate) fn is_elected_by(
        &self,
        voters: Option<&Voters>,
        epoch: Epoch,
        voted: impl Fn(usize) -> bool,
    ) -> bool {
        self.is_majority(voters, voted, |wiped| wiped.epoch >= epoch)
    }

    /// Whether every voter set that is or may come into effect keeps a majority without a node.
    pub(crate) fn has_quorum_without(&self, node: usize) -> bool {
        self.is_quorum(|other| {
            other != node && !self.quorum.away.contains(&other) && !self.is_left_behind(other)
        })
    }

    /// Whether some nodes are a majority of every voter set that is or may come into effect.
    pub(crate) fn is_quorum(&self, counts: impl Fn(usize) -> bool) -> bool {
        let ahead = self
            .quorum
            .replicas
            .values()
            .filter(|replica| replica.log_end > self.quorum.committed_end);
        let mut sets = ahead
            .map(|replica| replica.reported.as_ref())
            .chain([self.voter_sets(i64::MAX).next()]);
        sets.all(|voters| self.is_majority(voters, &counts, |_| false))
    }

    /// Without a voter set, the initial voters count.
    fn is_majority(
        &self,
        voters: Option<&Voters>,
        counts: impl Fn(usize) -> bool,
        counted: impl Fn(&Replica) -> bool,
    ) -> bool {
        let Some(voters) = voters else {
            let initial = if self.starts_with_one_voter() {
                0..1
            } else {
                self.voters.clone()
            };
            return initial.len() < 2 * initial.filter(|node| counts(*node)).count();
        };
        let is_counted = |(id, directory): &&(NodeId, Uuid)| match self.quorum.wiped.get(directory)
        {
            Some(wiped) => counted(wiped),
            None => {
                let owner =
                    (0..self.nodes()).find(|node| self.directory_id(*node) == Some(*directory));
                owner.or_else(|| self.node(*id)).is_some_and(&counts)
            }
        };
        2 * voters.iter().filter(is_counted).count() > voters.len()
    }
}

fn directory_id(disk: &Disk) -> Option<Uuid> {
    let text = std::str::from_utf8(disk.read_file("meta.properties")?).ok()?;
    Uuid::from_base64(
        text.lines()
            .find_map(|line| line.strip_prefix("directory.id="))?,
    )
}

/// Decodes a batch's VotersRecord without the broker's decoder. In a simulation every length fits into one byte.
pub(crate) fn voters_in(batch: &[u8]) -> Option<Voters> {
    BatchHeader::read(batch).filter(|header| header.is_control())?;
    let records = Records::open(batch, batch.len()).ok()?;
    let record = records
        .iter()
        .flatten()
        .find(|record| record.key == Some(&VOTERS_KEY[..]))?;
    let mut rest = record.value?.get(2..)?;
    let length = |rest: &mut &[u8]| usize::from(*rest.split_off_first()?).checked_sub(1);
    let mut voters = Voters::new();
    for _ in 0..length(&mut rest)? {
        let id = i32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
        voters.insert((NodeId(id), Uuid(rest.split_off(..16)?.try_into().ok()?)));
        for _ in 0..length(&mut rest)? {
            // The name; then the host with its port and tags.
            for trailer in [0, 3] {
                let bytes = length(&mut rest)? + trailer;
                rest = rest.get(bytes..)?;
            }
        }
        // The version range and two tag counts.
        rest = rest.get(6..)?;
    }
    Some(voters)
}
