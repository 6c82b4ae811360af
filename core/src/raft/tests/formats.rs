//! Tests that batches, control records and snapshots which no quorum writes are rejected.

use bytes::Bytes;

use super::scripted::{snapshot_file, snapshot_id, voters};
use crate::{
    batch::{BatchBuilder, BatchIter, Compression, NewRecord, control::ControlRecordType},
    ids::{Epoch, NodeId, Uuid},
    raft::{
        SnapshotId, Voter, VoterSet,
        control::{ControlFault, ControlRecord, builder},
        encoding::{Reader, Writer},
        entry::{Content, Entry, EntryFault},
        quorum_state::{ElectionState, StateFault},
        snapshot::{Snapshot, SnapshotFault},
    },
    time::Timestamp,
};

fn read(batch: &BatchBuilder) -> Result<Content, EntryFault> {
    let bytes = batch.build().unwrap();
    let view = BatchIter::new(&bytes, 0).next().unwrap()?;
    Entry::read(&view, &bytes).map(|entry| entry.content)
}

fn read_control(kind: ControlRecordType, value: &[u8]) -> Result<Content, EntryFault> {
    let mut batch = builder(0, Epoch(1)).control(true);
    batch
        .append(&NewRecord::new(0, Some(&kind.key()), Some(value)))
        .unwrap();
    read(&batch)
}

#[test]
fn batch_that_is_compressed_sparse_or_below_offset_zero_is_rejected() {
    let with_record = |mut batch: BatchBuilder| {
        batch
            .append(&NewRecord::new(0, None, Some(&b"value"[..])))
            .unwrap();
        batch
    };
    let mut sparse = with_record(builder(0, Epoch(1)));
    assert!(read(&sparse).is_ok());
    sparse.extend_to(1).unwrap();
    let compressed = with_record(BatchBuilder::new(Compression::Gzip { level: 1 }));
    for batch in [sparse, compressed, with_record(builder(-1, Epoch(1)))] {
        assert!(read(&batch).is_err());
    }
}

#[test]
fn control_record_may_have_unknown_tags_but_no_other_version_or_length() {
    let tags = [1, 5, 2, 0xaa, 0xbb];
    for (kind, fields) in [
        (ControlRecordType::LeaderChange, &[0, 0, 0, 1, 1, 1][..]),
        (ControlRecordType::SnapshotHeader, &[0; 8][..]),
        (ControlRecordType::SnapshotFooter, &[][..]),
        (ControlRecordType::KraftVersion, &[0, 1][..]),
    ] {
        let value = |version: u8, rest: &[u8]| [&[0, version][..], fields, rest].concat();
        let plain = read_control(kind, &value(0, &[0]));
        assert!(plain.is_ok(), "{plain:?}");
        assert_eq!(read_control(kind, &value(0, &tags)), plain);
        let newer = ControlFault::Version { version: 1 };
        assert_eq!(read_control(kind, &value(1, &[0])), Err(newer.into()));
        let length = ControlFault::Length;
        assert_eq!(read_control(kind, &value(0, &[0, 0])), Err(length.into()));
    }
    let newer = ControlFault::Version { version: 2 };
    let read = read_control(ControlRecordType::KraftVersion, &[0, 0, 0, 2, 0]);
    assert_eq!(read, Err(newer.into()));
}

#[test]
fn count_is_a_varint_that_the_remaining_bytes_must_cover() {
    for (count, width) in [(0, 1), (126, 1), (127, 2), (20_000, 3)] {
        let mut out = Writer::default();
        out.count(count);
        let mut bytes = out.finish();
        assert_eq!(bytes.len(), width);
        bytes.resize(width + count, 0);
        assert_eq!(Reader::new(&bytes).count(), Ok(count));
        bytes.pop();
        assert_eq!(Reader::new(&bytes).count(), Err(ControlFault::Length));
    }
}

#[test]
fn voter_needs_an_id_and_a_directory_of_its_own_and_this_kraft_version() {
    let zero = VoterSet::new([Voter::without_endpoints(NodeId(0), Some(Uuid([1; 16])))]);
    assert_eq!(VoterSet::decode(&zero.encode()), Ok(zero));
    let changes: [fn(&mut [u8]); 5] = [
        |bytes| bytes[1] = 1,
        |bytes| bytes[3] = 0xff,
        |bytes| bytes[6] = 2,
        |bytes| bytes[7..23].fill(0),
        |bytes| bytes[27] = 0,
    ];
    for change in changes {
        let mut bytes = voters(&[1, 2]).encode();
        change(&mut bytes);
        assert!(VoterSet::decode(&bytes).is_err(), "{bytes:?}");
    }
}

#[test]
fn snapshot_needs_its_header_first_and_its_footer_last() {
    let id = snapshot_id(1, 20);
    let file = snapshot_file(id, &[1], &["state"]);
    let contents = BatchIter::new(&file, 0).map(|view| Entry::read(&view.unwrap(), &file));
    let parts = Vec::from_iter(contents.map(|entry| entry.unwrap().content));
    assert_eq!(
        parts[2],
        Content::Control(vec![ControlRecord::SnapshotFooter])
    );
    for (order, fault) in [
        (&[0_usize, 1, 0][..], SnapshotFault::Footer),
        (&[1, 2][..], SnapshotFault::Header),
        (&[0, 2, 2][..], SnapshotFault::Sequence),
    ] {
        let (mut bytes, mut offset) = (Vec::new(), 0);
        for at in order {
            let content = Content::clone(&parts[*at]);
            let built = Entry::build(offset, id.epoch, Timestamp::from_millis(0), content);
            let (entry, batch) = built.unwrap();
            bytes.extend_from_slice(&batch.to_bytes());
            offset = entry.next_offset;
        }
        assert_eq!(Snapshot::decode(id, &Bytes::from(bytes)), Err(fault));
    }
}

#[test]
fn bootstrap_checkpoint_of_kafka_is_no_snapshot() {
    let name = snapshot_id(0, 0).file_name();
    assert_eq!(SnapshotId::from_file_name(&name), None);
}

#[test]
fn corrupt_election_state_is_not_taken_for_kafkas() {
    let own = ElectionState::default().encode();
    for text in [
        own.replace(",\"crc32c", ";\"crc32c"),
        own.replace("crc32c", "crc32d"),
        format!("{own},\"data_version\":1}}"),
        own[..own.rfind(',').unwrap()].to_owned(),
    ] {
        let fault = ElectionState::decode(text.as_bytes()).unwrap_err();
        assert_ne!(fault, StateFault::Foreign, "{text}");
    }
}

#[test]
fn election_state_names_only_valid_node_ids() {
    for (id, is_valid) in [(0, true), (-2, false)] {
        let state = ElectionState {
            leader: Some(NodeId(id)),
            ..ElectionState::default()
        };
        let decoded = ElectionState::decode(state.encode().as_bytes());
        assert_eq!(decoded.ok(), is_valid.then_some(state));
    }
}
