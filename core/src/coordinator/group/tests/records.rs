//! The record formats, against bytes that Kafka wrote.

use std::fmt::Debug;

use super::*;
use crate::{coordinator::group::records::*, ids::TopicIdPartition};

fn kafka(name: &str) -> [Vec<u8>; 2] {
    let mut lines = include_str!("kafka-4.3.1.txt").lines();
    let line = lines
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
        .unwrap();
    <[_; 2]>::from(line.split_once(' ').unwrap()).map(|hex| {
        (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    })
}

fn reads<V: Value + PartialEq + Debug>(name: &str, expected: &V) {
    let [_, value] = kafka(name);
    assert_eq!(V::decode(&value).as_ref(), Ok(expected), "{name}");
    for length in 0..value.len() {
        assert!(
            V::decode(&value[..length]).is_err(),
            "{name} truncated to {length}"
        );
    }
}

fn same<V: Value + PartialEq + Debug>(name: &str, key: Key<'_>, value: &V) {
    assert_eq!([key.encode("g"), value.encode()], kafka(name), "{name}");
    assert_eq!(Key::decode(&kafka(name)[0]), Ok(Some(("g", key))));
    reads(name, value);
}

fn protocols() -> Protocols {
    Protocols::from_iter([("range".into(), "sub".into())])
}

#[test]
fn offset_records_are_kafkas() {
    let mut offset = CommittedOffset {
        mirrored: None,
        offset: 42,
        leader_epoch: 5,
        metadata: "meta".into(),
        commit_timestamp: 1_000,
        expire_timestamp: -1,
        topic_id: T,
    };
    same("offset-v4", Key::Offset("t", 3), &offset);
    offset.topic_id = Uuid::ZERO;
    reads("offset-v3", &offset);
    offset.leader_epoch = -1;
    reads("offset-v2", &offset);
    reads("offset-v0", &offset);
    offset.expire_timestamp = 2_000;
    same("offset-v1", Key::Offset("t", 3), &offset);
}

#[test]
fn classic_group_records_are_kafkas() {
    let group = |version| {
        let member = ClassicMember {
            instance_id: (version >= 3).then(|| "i".into()),
            client_id: "c".into(),
            client_host: "/h".into(),
            rebalance_timeout_ms: if version >= 1 { 30 } else { 10 },
            session_timeout_ms: 10,
            protocols: protocols(),
            assignment: "own".into(),
        };
        GroupMetadata {
            protocol_type: "consumer".into(),
            generation: 4,
            protocol: Some("range".into()),
            leader: Some("m".into()),
            state_timestamp: if version >= 2 { 1_000 } else { -1 },
            members: [("m".into(), member)].into(),
        }
    };
    (0..=4).for_each(|version| reads(&format!("classic-v{version}"), &group(version)));
    same("classic-v3", Key::GroupMetadata, &group(3));
    same(
        "classic-empty",
        Key::GroupMetadata,
        &GroupMetadata::default(),
    );
}

#[test]
fn consumer_group_records_are_kafkas() {
    same(
        "group-epoch",
        Key::GroupEpoch,
        &GroupEpoch {
            epoch: 4,
            metadata_hash: 99,
        },
    );
    same(
        "target-epoch",
        Key::TargetEpoch,
        &TargetEpoch {
            epoch: 4,
            timestamp: 1_000,
        },
    );
    same(
        "target-epoch-initial",
        Key::TargetEpoch,
        &TargetEpoch::default(),
    );
    same(
        "target",
        Key::TargetAssignment("m"),
        &Partitions::from([TopicIdPartition::new(T, 0), TopicIdPartition::new(T, 1)]),
    );
    same(
        "regex",
        Key::Regex("t.*"),
        &ResolvedRegex {
            topics: ["t".into()].into(),
            version: 8,
            timestamp: 1_000,
        },
    );
    let current = CurrentAssignment {
        epoch: 4,
        previous_epoch: 3,
        state: MemberState::Unrevoked,
        assigned: [
            (TopicIdPartition::new(T, 0), 2),
            (TopicIdPartition::new(T, 1), 4),
        ]
        .into(),
        revoking: [(TopicIdPartition::new(T, 2), 3)].into(),
    };
    same("current", Key::CurrentAssignment("m"), &current);
    let mut member = MemberMetadata {
        instance_id: None,
        rack_id: Some("r".into()),
        client_id: "c".into(),
        client_host: "/h".into(),
        topics: ["t".into(), "u".repeat(130).into()].into(),
        regex: "t.*".into(),
        rebalance_timeout_ms: 30,
        assignor: Some("range".into()),
        classic: None,
    };
    same("member", Key::MemberMetadata("m"), &member);
    member.topics.clear();
    member.classic = Some(ClassicSession {
        timeout_ms: 10,
        protocols: protocols(),
    });
    same("member-classic", Key::MemberMetadata("m"), &member);
}

#[test]
fn unknown_record_type_is_skipped_but_unknown_version_fails_the_load() {
    let mut shard = World::new(&[]).shard;
    assert_eq!(shard.replay(&[0, 99], Some(b"later")), Ok(()));
    let [key, mut value] = kafka("offset-v4");
    value[1] = 5;
    assert!(shard.replay(&key, Some(&value)).is_err());
}

#[test]
fn assignment_prints_as_pairs() {
    let target = Partitions::from([TopicIdPartition::new(T, 3)]);
    assert_eq!(format!("{target:?}"), format!("{{({T:?}, 3)}}"));
}

/// These bytes are never regenerated: level 6 added the first of the two tagged fields, and level 8 the second.
#[test]
fn mirrored_offset_keeps_its_stamp_and_its_sighting() {
    use crate::{
        coordinator::group::records::Mirrored,
        protocol::private::linking::{Sighting, SyncStamp},
    };
    let numbers = |pair: [i64; 2]| pair.map(i64::to_be_bytes).concat();
    let seen = |interval_ms| Sighting { interval_ms };
    for (sighting, stored) in [
        (None, None),
        (Some(seen(None)), Some(-1_i64)),
        (Some(seen(Some(15))), Some(15)),
    ] {
        let stamp = SyncStamp {
            generation: 1,
            round: 2,
        };
        let offset = CommittedOffset {
            offset: 0,
            leader_epoch: 0,
            metadata: "".into(),
            commit_timestamp: 0,
            expire_timestamp: -1,
            topic_id: T,
            mirrored: Some(Box::new(Mirrored { stamp, sighting })),
        };
        let tags = 2 + u8::from(stored.is_some());
        let mut bytes = [&[0, 4][..], &[0; 12], &[1], &[0; 8], &[tags, 0, 16], &T.0].concat();
        bytes.extend([&[0xcd, 0xa6, 1, 16][..], &numbers([1, 2])].concat());
        if let Some(interval) = stored {
            bytes.extend([&[0xce, 0xa6, 1, 8][..], &interval.to_be_bytes()].concat());
        }
        assert_eq!(offset.encode(), bytes);
        assert_eq!(CommittedOffset::decode(&bytes), Ok(offset));
    }
}
