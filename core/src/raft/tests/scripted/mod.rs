//! Tests one replica against peers that the test plays, with exact times and a disk that it controls.

mod elections;
mod following;
mod leadership;
mod replica;
mod serving;
mod snapshots;
mod startup;
mod stored;
mod voting;

use bytes::Bytes;

use super::host::{self, CLUSTER};
use crate::{
    ids::{Epoch, NodeId, Offset, Uuid},
    raft::{
        LogPosition, RaftConfig, ReplicaKey, SnapshotId, VoteRequest, Voter, VoterSet,
        control::{ControlRecord, LeaderChange},
        entry::{Content, Entry},
        snapshot::Snapshot,
    },
    time::Timestamp,
};
use replica::Replica;

const NODE: i32 = 1;

type Make = fn() -> Replica;

const fn key(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid([id as u8 + 1; 16]),
    }
}

/// Returns the key of a node that has lost its disk.
const fn wiped(id: i32) -> ReplicaKey {
    ReplicaKey {
        id: NodeId(id),
        directory: Uuid([99; 16]),
    }
}

pub(super) fn voters(ids: &[i32]) -> VoterSet {
    let voter = |id: &i32| Voter::without_endpoints(NodeId(*id), Some(key(*id).directory));
    VoterSet::new(ids.iter().map(voter))
}

fn config(ids: &[i32]) -> RaftConfig {
    let voter = |id: &i32| Voter::without_endpoints(NodeId(*id), None);
    RaftConfig {
        voters: VoterSet::new(ids.iter().map(voter)),
        ..host::config()
    }
}

const fn position(epoch: i32, end: Offset) -> LogPosition {
    LogPosition {
        epoch: Epoch(epoch),
        end,
    }
}

pub(super) const fn snapshot_id(epoch: i32, end_offset: Offset) -> SnapshotId {
    SnapshotId {
        end_offset,
        epoch: Epoch(epoch),
    }
}

fn vote(candidate: i32, epoch: i32, last: LogPosition) -> VoteRequest {
    VoteRequest {
        cluster_id: Some(CLUSTER.into()),
        voter: None,
        candidate: key(candidate),
        epoch: Epoch(epoch),
        last,
        is_pre_vote: false,
    }
}

fn pre_vote(candidate: i32, epoch: i32, last: LogPosition) -> VoteRequest {
    VoteRequest {
        is_pre_vote: true,
        ..vote(candidate, epoch, last)
    }
}

fn records(texts: &[&str]) -> Vec<Bytes> {
    let record = |text: &&str| Bytes::copy_from_slice(text.as_bytes());
    texts.iter().map(record).collect()
}

fn data(texts: &[&str]) -> Content {
    Content::Data(records(texts))
}

fn voter_change(ids: &[i32]) -> Content {
    Content::Control(vec![ControlRecord::Voters(voters(ids))])
}

fn batch(offset: Offset, epoch: i32, content: Content) -> Bytes {
    let built = Entry::build(offset, Epoch(epoch), Timestamp::from_millis(1_000), content);
    built.unwrap().1.to_bytes()
}

/// Returns the offsets 0 to 3 of a cluster that node 2 has bootstrapped.
fn first_entries(ids: &[i32]) -> [Bytes; 2] {
    let change = LeaderChange {
        leader: NodeId(2),
        voters: Vec::new(),
        granting_voters: Vec::new(),
    };
    let control = Content::Control(vec![
        ControlRecord::LeaderChange(change),
        ControlRecord::current_kraft_version(),
        ControlRecord::Voters(voters(ids)),
    ]);
    [batch(0, 1, control), batch(3, 1, data(&["first"]))]
}

pub(super) fn snapshot_file(id: SnapshotId, ids: &[i32], texts: &[&str]) -> Bytes {
    let snapshot = Snapshot {
        last_timestamp: Timestamp::from_millis(1_000),
        voters: voters(ids),
        records: records(texts),
    };
    snapshot.encode(id, snapshot.last_timestamp).unwrap()
}
