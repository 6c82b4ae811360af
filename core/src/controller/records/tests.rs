use super::*;
use crate::{
    ids::{Epoch, NodeId, Uuid},
    protocol::private::linking::SourceEpochV1,
};

/// One record per line: type, version and bytes in hexadecimal. Released builds have written these encodings to disk.
const GOLDEN: &str = include_str!("golden.txt");

fn endpoint() -> EndpointV1 {
    EndpointV1 {
        name: "PLAINTEXT".into(),
        host: "h".into(),
        port: 9092,
        security_protocol: 0,
    }
}

pub(crate) fn samples() -> Vec<Record> {
    [
        cluster_samples(),
        topic_samples(),
        credential_samples(),
        balancing_samples(),
        access_samples(),
        link_samples(),
        link_copy_samples(),
    ]
    .concat()
}

fn link_samples() -> Vec<Record> {
    use crate::protocol::private::linking::{
        Cutover, Failure, FailureKind, LinkSpec, Phase, Skipped,
    };
    let (id, topic_id) = (Uuid([0xbb; 16]), Uuid([0xaa; 16]));
    let spec = LinkSpec {
        source: "s".into(),
        topics: "t".into(),
        groups: "g".into(),
        ..LinkSpec::default()
    };
    let link = LinkV1 {
        version: 1,
        cluster_id: Some("c".into()),
        is_paused: true,
        ..LinkV1::new(id, "n", spec)
    };
    let topic = MirrorTopicV1 {
        topic_id,
        link_id: id,
        source_id: Uuid([0xcc; 16]),
        phase: Phase::FailedOver,
        first_epochs: vec![Epoch(1)],
        cutover_epochs: vec![Epoch(2)],
    };
    let partition = MirrorPartitionV1 {
        topic_id,
        partition_id: 1,
        version: 2,
        epochs: vec![SourceEpochV1 {
            epoch: Epoch(3),
            from: 4,
            base: 5,
        }],
        start: 6,
        skipped: Some(Skipped {
            from: 7,
            to: 8,
            total: 9,
        }),
        complete: (10, 11).into(),
        failure: Some(Failure {
            kind: FailureKind::Compacted,
            offset: 12,
        }),
        cutover: Some(Cutover {
            offset: 13,
            aborted: 14,
            source_end: Some(15),
            time_ms: 16,
        }),
    };
    vec![
        link.into(),
        RemoveLinkV1 { id }.into(),
        topic.into(),
        partition.into(),
    ]
}

fn link_copy_samples() -> Vec<Record> {
    use crate::protocol::private::linking::{CopyState, OffsetPair};
    let (id, topic_id) = (Uuid([0xbb; 16]), Uuid([0xaa; 16]));
    let exclusions = LinkExclusionsV1 {
        link_id: id,
        topics: "t".into(),
        groups: "g".into(),
    };
    let checkpoint = LinkCheckpointV1 {
        link_id: id,
        topic_id,
        partition_id: 1,
        state: CopyState::Returned,
        pairs: vec![OffsetPair { here: 2, source: 3 }],
    };
    let acl = AclV1 {
        resource_type: 2,
        pattern_type: 3,
        name: "t".into(),
        principal: "p".into(),
        host: "*".into(),
        operation: 4,
        permission_type: 3,
        is_present: true,
    };
    let consent = LinkConsentV1 {
        link_id: id,
        to_weaker_mirrors: true,
        to_weaker_promotion: false,
    };
    vec![
        exclusions.into(),
        checkpoint.into(),
        LinkAclV1 { link_id: id, acl }.into(),
        consent.into(),
        MirrorHoldV1 {
            topic_id,
            is_held: true,
        }
        .into(),
    ]
}

fn balancing_samples() -> Vec<Record> {
    let manual = ManualAssignmentV1 {
        topic_id: Uuid([0xaa; 16]),
        partitions: vec![2],
        is_manual: true,
    };
    let goals = BalancingV1 {
        is_automatic: true,
        is_rebalancing: false,
        joining: vec![NodeId(4)],
        draining: vec![NodeId(5)],
    };
    vec![manual.into(), goals.into()]
}

fn access_samples() -> Vec<Record> {
    vec![
        AclV1 {
            resource_type: 2,
            pattern_type: 3,
            name: "t".into(),
            principal: "U:a".into(),
            host: "*".into(),
            operation: 4,
            permission_type: 3,
            is_present: true,
        }
        .into(),
        ClientQuotaV1 {
            user: Some("a".into()),
            client_id: None,
            key: "k".into(),
            value: Some(5),
        }
        .into(),
        LeaderRecoveryV1 {
            topic_id: Uuid([0xaa; 16]),
            partition_id: 1,
            epoch: Epoch(3),
            unclean_epoch: Epoch(2),
        }
        .into(),
        crate::remote::tests::index(10..20, 3, 7).record().into(),
        RemoteTombstoneV1 {
            topic_id: Uuid([0xaa; 16]),
        }
        .into(),
        BrokerDefaultsV1 {
            broker_id: NodeId(1),
            values: vec![("k".into(), "v".into())],
        }
        .into(),
        StoreClaimV1 {
            sequence: 2,
            token: 3,
        }
        .into(),
        RemoteSegmentsV1 {
            topic_id: Uuid([0xaa; 16]),
            partition_id: 1,
            packed: vec![2, 20].into(),
        }
        .into(),
        RateQuotaV1 {
            ip: Some("a".into()),
            quota: ClientQuotaV1 {
                user: None,
                client_id: None,
                key: "k".into(),
                value: Some(0.5_f64.to_bits()),
            },
        }
        .into(),
    ]
}

fn credential_samples() -> Vec<Record> {
    let credential = crate::security::Credential {
        salt: vec![0xaa],
        stored_key: vec![0xbb],
        server_key: vec![0xcc],
        iterations: 4096,
    };
    vec![
        ScramCredentialV1::new("u".into(), 2, credential).into(),
        RemoveScramCredentialV1 {
            user: "u".into(),
            mechanism: 2,
        }
        .into(),
    ]
}

fn cluster_samples() -> Vec<Record> {
    let (one, dir) = (NodeId(1), Uuid([0xbb; 16]));
    vec![
        NoOpV1 {}.into(),
        FeatureLevelV1 {
            name: "f".into(),
            level: 0x0102,
        }
        .into(),
        ClusterIdV1 {
            cluster_id: "c".into(),
        }
        .into(),
        VotersV1 {
            voters: vec![VoterV1 {
                node_id: one,
                directory_id: dir,
                endpoints: vec![endpoint()],
            }],
        }
        .into(),
        RegisterBrokerV1 {
            broker_id: one,
            broker_epoch: 7,
            incarnation_id: Uuid([0xcc; 16]),
            endpoints: vec![endpoint()],
            rack: Some("r".into()),
            log_dirs: vec![dir],
            features: vec![FeatureRangeV1 {
                name: "f".into(),
                min: 1,
                max: 2,
            }],
            fenced: true,
            in_controlled_shutdown: false,
        }
        .into(),
        BrokerRegistrationChangeV1 {
            broker_id: one,
            broker_epoch: 7,
            fenced: Some(false),
            in_controlled_shutdown: None,
            log_dirs: Some(vec![dir]),
        }
        .into(),
        UnregisterBrokerV1 {
            broker_id: one,
            broker_epoch: 7,
        }
        .into(),
    ]
}

fn topic_samples() -> Vec<Record> {
    let (topic_id, dir) = (Uuid([0xaa; 16]), Uuid([0xbb; 16]));
    let (one, two) = (NodeId(1), NodeId(2));
    vec![
        TopicV1 {
            topic_id,
            name: "t".into(),
        }
        .into(),
        PartitionV1 {
            topic_id,
            partition_id: 3,
            replicas: vec![one, two],
            directories: vec![dir, Uuid::ZERO],
            isr: vec![one],
            elr: vec![two],
            last_known_elr: vec![],
            removing_replicas: vec![],
            adding_replicas: vec![],
            leader: one,
            leader_recovering: false,
            leader_epoch: Epoch(4),
            partition_epoch: 5,
        }
        .into(),
        PartitionChangeV1 {
            isr: Some(vec![]),
            leader: Some(NodeId(-1)),
            elr: Some(vec![one]),
            leader_recovering: Some(true),
            ..PartitionChangeV1::none(topic_id, 3)
        }
        .into(),
        RemoveTopicV1 { topic_id }.into(),
        ConfigV1 {
            resource_type: 2,
            resource_name: "t".into(),
            name: "retention.ms".into(),
            value: Some("5".into()),
        }
        .into(),
        ClearElrV1 { topic_name: None }.into(),
        ProducerIdsV1 {
            next_producer_id: 1000,
        }
        .into(),
        GroupConfigV1 {
            group_id: "g".into(),
            name: "n".into(),
            value: Some("5".into()),
        }
        .into(),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn encodings_are_the_golden_ones() {
    let lines: Vec<String> = samples()
        .iter()
        .map(|record| {
            format!(
                "{} {} {}",
                record.kind(),
                record.version(),
                hex(&record.encode().unwrap())
            )
        })
        .collect();
    let golden: Vec<&str> = GOLDEN
        .lines()
        .filter(|line| !line.starts_with('#'))
        .collect();
    assert_eq!(lines, golden, "\n{}", lines.join("\n"));
}

#[test]
fn every_record_reads_back() {
    for record in samples() {
        assert_eq!(Record::decode(&record.encode().unwrap()), Ok(record));
    }
}

#[test]
fn truncated_or_corrupt_records_never_panic() {
    for record in samples() {
        let bytes = record.encode().unwrap();
        for length in 0..bytes.len() {
            assert!(Record::decode(&bytes[..length]).is_err());
        }
        for at in 0..bytes.len() {
            for flip in [1, 0x80, 0xff] {
                let mut changed = bytes.clone();
                changed[at] ^= flip;
                if let Ok(other) = Record::decode(&changed) {
                    assert_ne!(other, record);
                }
            }
        }
        let mut longer = bytes;
        longer.push(0);
        assert!(Record::decode(&longer).is_err());
    }
}

#[test]
fn huge_counts_in_a_small_body_claim_no_memory() {
    // A cluster id that claims 2^63 bytes, and a voter list that claims 2^40 entries.
    for (kind, count) in [(3, 1_u64 << 63), (4, 1 << 40), (4, u64::MAX)] {
        let mut bytes = vec![0, kind, 1, 0, 0, 0, 8];
        bytes.extend_from_slice(&count.to_be_bytes());
        assert_eq!(
            Record::decode(&bytes),
            Err(RecordError::Malformed {
                kind: u16::from(kind),
                version: 1
            })
        );
    }
}

#[test]
fn unknown_types_and_versions_are_rejected_by_name() {
    let unknown = |kind, version| Err(RecordError::Unknown { kind, version });
    assert_eq!(
        Record::decode(&[0xff, 0, 1, 0, 0, 0, 0]),
        unknown(0xff00, 1)
    );
    assert_eq!(Record::decode(&[0, 1, 2, 0, 0, 0, 0]), unknown(1, 2));
    let error = Record::decode(&[0, 8, 9, 0, 0, 0, 0]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "metadata record of type 8, version 9 is not known to this release"
    );
}

#[test]
fn body_beyond_the_limit_is_not_written() {
    let record = Record::from(ClusterIdV1 {
        cluster_id: "x".repeat(codec::BODY_BYTES_MAX),
    });
    assert!(matches!(
        record.encode(),
        Err(RecordError::TooLarge { kind: 3, .. })
    ));
}
