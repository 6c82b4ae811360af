//! The bytes that released nodes send and expect. Never change them: add a case.

use std::collections::BTreeMap;

use super::*;
use crate::{
    ids::{Epoch, NodeId, TopicIdPartition, TopicPartition, Uuid},
    protocol::{
        FetchPartitionResponse, SnapshotId,
        balancing::{BalanceCommand, BalanceReport, PlannedMove},
        health::{Condition, ConditionKind},
    },
};

const TAG: u32 = 21_324;

pub(super) fn fetch(pinned: &mut Pinned) {
    let release = Some(Release {
        version: [0, 2, 0],
        level_max: 6,
    });
    let clock = ClockReading { wall: 1, steady: 2 };
    for (clock, text) in [
        (Some(clock), "clock 1 2 release 0.2.0 6"),
        (None, " release 0.2.0 6"),
    ] {
        let (report, mut request) = (NodeReport { clock, release }, Default::default());
        report.write(&mut request);
        assert_eq!(request.rack_id.as_str(), text);
        assert_eq!(node_report(&format!("{text} later")), report);
    }
    pinned.note::<NodeReport>("RackId");

    let time = MajorityTime {
        reached: 1,
        low: 2,
        high: 3,
    };
    pinned.hex(
        TAG,
        &LeaderTime(Some(time)),
        "0000000000000001 0000000000000002 0000000000000003",
    );
    pinned.hex(TAG, &LeaderTime(None), "");

    let mut received = m::wire::fetch_response::PartitionData::default();
    assert_eq!(RemovalOffset::read(&received), None);
    assert_eq!(HighWatermarkBound::read(&received), None);
    (received.snapshot_id.end_offset, received.snapshot_id.epoch) = (7, 2);
    let field = |end_offset, epoch| SnapshotId { end_offset, epoch };

    let removal = Some(RemovalOffset { end: 7, swaps: 2 });
    let mut sent = FetchPartitionResponse::default();
    assert!(RemovalOffset::write(removal, &mut sent));
    assert_eq!(sent.snapshot_id, field(7, 2));
    assert_eq!(RemovalOffset::read(&received), removal);
    pinned.note::<RemovalOffset>("SnapshotId");

    let (bound, mut sent) = (HighWatermarkBound(7), FetchPartitionResponse::default());
    bound.write(&mut sent);
    assert_eq!(sent.snapshot_id, field(7, -1));
    assert_eq!(HighWatermarkBound::read(&received), Some(bound));
    pinned.note::<HighWatermarkBound>("SnapshotId");
}

pub(super) fn health(pinned: &mut Pinned) {
    let defaults = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
    let conditions = vec![Condition::new(ConditionKind::Clock, "x".to_owned())];
    let broker = BrokerHealth {
        is_disk_stalled: false,
        report: Some(BrokerReport {
            defaults: defaults.clone(),
            conditions: conditions.clone(),
        }),
    };
    let cluster = HealthReport {
        stalled_disks: vec![NodeId(3)],
        internal_partitions_to_grow: 4,
        conditions,
        disks: vec![(NodeId(1), DiskUse::new(5, 6, 7))],
        cordoned: vec![NodeId(2)],
        releases: None,
    };
    pinned.hex(TAG, &ReplacedEpoch(5), "0000000000000005");
    let stale = CurrentEpoch(5).to_response();
    assert_eq!((stale.error_code, stale.broker_epoch), (77, 5));
    assert_eq!(CurrentEpoch::read(&stale), CurrentEpoch(5));
    pinned.note::<CurrentEpoch>("BrokerEpoch");
    pinned.hex(21_325, &HandoverSupport, "");
    pinned.hex(
        21_325,
        &HandoverRequests(vec![(TopicIdPartition::new(Uuid([1; 16]), 2), Epoch(3))]),
        "00000001 01010101010101010101010101010101 00000002 00000003",
    );
    pinned.hex(TAG, &BrokerHealth::STALLED_DISK, "01");
    pinned.hex(
        TAG,
        &broker,
        "00  00000001 0000000161 0000000162  00000001 00000005636c6f636b 0000000178",
    );
    pinned.hex(
        TAG,
        &RelayedDefaults([(NodeId(2), defaults)].into()),
        "00000001 00000002  00000001 0000000161 0000000162",
    );
    pinned.hex(
        TAG,
        &cluster,
        "00000001 00000003  00000004  00000001 00000005636c6f636b 0000000178 \
         00000001 00000001 0000000000000005 0000000000000006 0000000000000007  00000001 00000002",
    );
    load(pinned);
    pinned.hex(21_324, &UsageQuery, "");
    let usage = r#"{"now_ms":9,
        "clients":{"named":[[CLIENT,TRAFFIC]],"other":TRAFFIC},
        "topics":{"named":[["t",TRAFFIC]],"other":TRAFFIC},
        "partitions":{"named":[[["t",0],TRAFFIC]],"other":TRAFFIC},
        "problems":[[CLIENT,{"host":"127.0.0.1",
            "error":{"api":"Produce","error":"INVALID_RECORD","topic":"t","message":"m","at_ms":8},"throttled_until_ms":7}]]}"#;
    let traffic = r#"{"requests":1,"errors":2,"throttle_ms":3,"bytes_in":4,"bytes_out":5,"records_in":6,"records_out":7,"replication_bytes_out":8}"#;
    let usage = usage.replace("CLIENT", r#"{"user":"u","client_id":"c"}"#);
    pinned.json::<UsageReport>(21_324, &usage.replace("TRAFFIC", traffic));
    pinned.hex(21_326, &ReleaseQuery, "");
    pinned.json::<ReleaseReport>(
        21_326,
        r#"{"level":5,"nodes":{"1":{"version":[0,2,0],"level_max":6}}}"#,
    );
}

fn load(pinned: &mut Pinned) {
    let load = PartitionLoad {
        bytes: 3,
        bytes_per_second: 4,
    };
    let report = LoadReport {
        disk: DiskUse::new(5, 6, 7),
        replicas: 9,
        surveyed: 8,
        partitions: vec![(TopicIdPartition::new(Uuid([1; 16]), 2), load)],
    };
    pinned.hex(
        21_326,
        &report,
        "0000000000000005 0000000000000006 0000000000000007  00000009 00000008 \
         00000001 01010101010101010101010101010101 00000002 0000000000000003 0000000000000004",
    );
}

pub(super) fn balancing(pinned: &mut Pinned) {
    let (broker, dry_run) = (NodeId(7), true);
    let rebalance = BalanceCommand::Rebalance {
        include_manual: true,
        dry_run: false,
    };
    for (command, bytes) in [
        (BalanceCommand::Status, "00 00 00000000"),
        (rebalance, "01 00 00000001"),
        (
            BalanceCommand::Decommission { broker, dry_run },
            "02 01 00000007",
        ),
        (BalanceCommand::CancelRebalance, "03 00 00000000"),
        (
            BalanceCommand::CancelDecommission { broker },
            "04 00 00000007",
        ),
    ] {
        pinned.hex(TAG, &command, bytes);
    }
    let planned = PlannedMove::new(TopicPartition::new("t", 5), vec![broker], vec![NodeId(8)]);
    let report = BalanceReport {
        is_done: true,
        queued: 2,
        in_progress: 3,
        manual: 4,
        registered: vec![broker],
        draining: Vec::new(),
        obstacle: Some("x".to_owned()),
        moves: vec![planned],
        disks_before: Vec::new(),
        disks_after: vec![(broker, DiskUse::new(5, 6, 7))],
    };
    pinned.hex(
        TAG,
        &report,
        "01 00000002 00000003 00000004  00000001 00000007  00000000  0000000178 \
         00000001 0000000174 00000005  00000001 00000007  00000001 00000008 \
         00000000  00000001 00000007 0000000000000005 0000000000000006 0000000000000007",
    );
}

pub(super) fn logs(pinned: &mut Pinned) {
    let log = LogReport {
        leader_epoch: Epoch(9),
        start: 2,
        end: 4,
        high_watermark: 3,
        is_durable: true,
        epochs: vec![(Epoch(1), 2)],
    };
    pinned.hex(
        TAG,
        &log,
        "00000009 0000000000000002 0000000000000004 0000000000000003 01 00000001 0000000000000002",
    );

    let directory = Uuid([0x0f; 16]);
    let marker = u128::from_be_bytes(IoErrorMarker { directory }.encode().0);
    assert_eq!(marker, 0xf0f0_f0f0_f0f0_f0f0_f0f0_f0f0_f0f0_f0f1);
    pinned.note::<IoErrorMarker>("Id");

    let change = RemoteLogChange {
        leader_epoch: Epoch(3),
        record: b"ab",
    };
    let mut changes = RemoteLogChanges::default();
    changes.push(change);
    changes.push(change);
    pinned.hex(TAG, &changes, "00000003 0002 6162  00000003 0002 6162");
    let truncated = RemoteLogChanges::decode(changes.encode().slice(..15)).unwrap();
    assert_eq!(Vec::from_iter(changes.iter()), [change, change]);
    assert_eq!(Vec::from_iter(truncated.iter()), [change]);

    let status = RemoteLogStatus {
        local_start: 1,
        bytes: 2,
        lag_records: 3,
        lag_bytes: 4,
    };
    pinned.hex(
        TAG,
        &status,
        "0000000000000001 0000000000000002 0000000000000003 0000000000000004",
    );
    pinned.bytes(TAG, &ProducerState("snapshot".into()), b"snapshot");
}

pub(super) fn coordinators(pinned: &mut Pinned) {
    let epochs = LeaderEpochs(vec![(Epoch(1), 2), (Epoch(3), 4)]);
    pinned.hex(
        TAG,
        &epochs,
        "00000001 0000000000000002  00000003 0000000000000004",
    );
    let position = JobPosition::new(TopicIdPartition::new(Uuid([8; 16]), 1), Epoch(2), 3);
    pinned.hex(
        TAG,
        &position,
        "08080808080808080808080808080808 00000001 00000002 0000000000000003",
    );
    assert_eq!(ShareStateReset::START_OFFSET, -2);
    pinned.note::<ShareStateReset>("StartOffset");
    assert_eq!(CoordinatorClientId(NodeId(3)).encode(), "broker-3-txn");
    assert!(CoordinatorClientId::matches(b"broker-3-txn"));
    assert!(!CoordinatorClientId::matches(b"broker-3"));
    pinned.note::<CoordinatorClientId>("ClientId");
    // The core's tests pin the JSON inside these two.
    for (hop, bytes) in [
        (Hop::Forward, b"\0{}"),
        (Hop::Execute, b"\x01{}"),
        (Hop::Peek, b"\x02{}"),
    ] {
        let command = "{}".into();
        pinned.bytes(TAG, &RegistryRequest { hop, command }, bytes);
    }
    pinned.bytes(TAG, &RegistryResponse("{}".into()), b"{}");
}
