//! The stored format of `share.version` 1, and the comparison of logs.

use super::{
    epochs::EpochTail,
    records::{Snapshot, decode_key, encode_key},
};
use crate::{
    ids::{Epoch, TopicIdPartition, Uuid},
    protocol::private::JobPosition,
    share::{Progress, ShareKey, StateBatch},
};

const KEY: &[u8] =
    b"\0\0\0\x04jobs\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\0\0\0\x02";
const VALUE: &[u8] = b"\0\0\
    \0\0\0\x09\0\0\0\x03\0\0\0\x05\0\0\0\0\0\0\0\x64\
    \0\0\0\0\0\0\x03\xe8\0\0\0\0\0\0\x03\xe8\
    \x03\
    \0\0\0\0\0\0\0\x64\0\0\0\0\0\0\0\x65\0\0\x02\0\
    \0\0\0\0\0\0\0\x66\0\0\0\0\0\0\0\x6d\x02\0\x01\0\
    \x02\0\x04\0\0\0\x08\
    \x90\x4e\x0c\0\0\0\x05\0\0\0\0\0\0\0\x40";

#[test]
fn snapshot_keeps_its_format() {
    let key = ShareKey {
        group: "jobs".into(),
        partition: TopicIdPartition::new(Uuid([7; 16]), 2),
    };
    let batches = [
        StateBatch::new(100, 101, 0, 2),
        StateBatch::new(102, 109, 2, 1),
    ];
    let progress = Progress::new(100, batches.into_iter().flatten().collect()).unwrap();
    let snapshot = Snapshot {
        number: 9,
        state_epoch: 3,
        leader_epoch: 5,
        epochs: EpochTail::new(&[(Epoch(5), 64)]),
        position: None,
        progress,
    };
    assert_eq!(
        (&encode_key(&key)[..], &snapshot.encode(1_000)[..]),
        (KEY, VALUE)
    );
    assert_eq!(
        (decode_key(KEY).unwrap(), Snapshot::decode(VALUE).unwrap()),
        (key, snapshot.clone())
    );

    let snapshot = Snapshot {
        position: Some(JobPosition::new(
            TopicIdPartition::new(Uuid([8; 16]), 1),
            Epoch(2),
            3,
        )),
        ..snapshot
    };
    // The count of tagged fields is followed by 21 bytes.
    let (fields, tags) = VALUE.split_at(VALUE.len() - 22);
    let position = b"\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x03";
    let value = [
        fields,
        b"\x03",
        &tags[1..],
        b"\x91\x4e\x20",
        &[8; 16],
        position,
    ]
    .concat();
    assert_eq!(snapshot.encode(1_000), value);
    assert_eq!(Snapshot::decode(&value).unwrap(), snapshot);
}

#[test]
fn later_job_sets_the_start_offset_although_the_group_has_lost_its_epoch() {
    let job = |epoch| {
        Some(JobPosition::new(
            TopicIdPartition::new(Uuid([8; 16]), 1),
            Epoch(epoch),
            40,
        ))
    };
    let stored = Snapshot {
        position: job(1),
        ..Snapshot::decode(VALUE).unwrap()
    };
    let start = |state_epoch, position| {
        let next = super::shard::initialized(Some(&stored), state_epoch, 298, position);
        next.ok().map(|it| it.progress.start())
    };
    assert_eq!([start(3, job(2)), start(2, job(2))], [Some(298); 2]);
    assert_eq!([start(3, job(1)), start(3, None)], [Some(100); 2]);
    assert_eq!(start(2, job(1)), None);
}

#[test]
fn truncated_record_is_corrupt() {
    assert!((0..KEY.len()).all(|len| decode_key(&KEY[..len]).is_err()));
    assert!((0..VALUE.len()).all(|len| Snapshot::decode(&VALUE[..len]).is_err()));
}

#[test]
fn state_ends_where_the_logs_of_two_leaders_diverge() {
    let divergence = |old: &[(i32, i64)], new: &[(i32, i64)]| {
        let [old, new] = [old, new].map(|log| {
            log.iter()
                .map(|(epoch, start)| (Epoch(*epoch), *start))
                .collect::<Vec<_>>()
        });
        EpochTail::new(&old).divergence(&new)
    };
    // The same leader, and a successor that has all its records.
    assert_eq!(divergence(&[(5, 0), (6, 100)], &[(5, 0), (6, 100)]), None);
    assert_eq!(
        divergence(&[(5, 0), (6, 100)], &[(5, 40), (6, 100), (7, 200)]),
        Some(200)
    );
    // The successor never saw epoch 6, and has a longer or a shorter epoch 5.
    assert_eq!(
        divergence(&[(5, 0), (6, 100)], &[(5, 0), (7, 200)]),
        Some(100)
    );
    assert_eq!(
        divergence(&[(5, 0), (6, 100)], &[(5, 0), (7, 60)]),
        Some(60)
    );
    // Retention has removed the common epochs from one log.
    assert_eq!(divergence(&[(5, 200)], &[(4, 150), (6, 200)]), Some(200));
    assert_eq!(divergence(&[(4, 100)], &[(6, 300), (7, 400)]), Some(300));
    assert_eq!(divergence(&[], &[(6, 300)]), None);
}

/// The fixture of `share.version` 2.
#[test]
fn archiving_is_stored_as_state_3() {
    let mut value = VALUE.to_vec();
    // The last offset of the second batch precedes its state.
    let state = 1 + value.windows(2).position(|it| it == [109, 2]).unwrap();
    value[state] = 3;
    let snapshot = Snapshot::decode(&value).unwrap();
    assert_eq!(
        snapshot.progress.batches()[1].state,
        crate::share::DeliveryState::Archiving
    );
    assert_eq!(snapshot.progress.complete_count(), 0);
    assert_eq!(snapshot.encode(1_000)[state], 3);
}
