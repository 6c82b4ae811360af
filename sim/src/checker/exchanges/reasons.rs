//! The APIs whose responses get neither a claim nor a twin, each with the reason.

use seedlog_core::protocol::ApiKey::{self, *};

use super::{claims, find, twins};

const REASONS: &[(&str, &[ApiKey])] = &[
    (
        "It only describes, and may be stale, as in Kafka. The audits check what it shows.",
        &[
            ApiVersions,
            ConsumerGroupDescribe,
            DescribeAcls,
            DescribeClientQuotas,
            DescribeCluster,
            DescribeConfigs,
            DescribeGroups,
            DescribeLogDirs,
            DescribeProducers,
            DescribeQuorum,
            DescribeShareGroupOffsets,
            DescribeTopicPartitions,
            DescribeTransactions,
            DescribeUserScramCredentials,
            FindCoordinator,
            ListConfigResources,
            ListGroups,
            ListPartitionReassignments,
            ListTransactions,
            Metadata,
            ReadShareGroupStateSummary,
            ShareGroupDescribe,
        ],
    ),
    (
        "A login lasts only as long as its connection.",
        &[SaslAuthenticate, SaslHandshake],
    ),
    (
        "A broker has one log directory, so nothing moves.",
        &[AlterReplicaLogDirs],
    ),
    (
        "The request inside is judged when the forwarding broker responds to its client.",
        &[Envelope],
    ),
    (
        "It always fails.",
        &[
            CreateDelegationToken,
            DescribeDelegationToken,
            ExpireDelegationToken,
            RenewDelegationToken,
            StreamsGroupDescribe,
            StreamsGroupHeartbeat,
            StreamsGroupTopologyDescriptionUpdate,
            UnregisterController,
        ],
    ),
];

#[test]
fn every_api_has_a_claim_or_a_twin_or_else_a_reason() {
    for api in ApiKey::ALL {
        let is_judged = find(claims::ROWS, *api).is_some() || find(twins::ROWS, *api).is_some();
        let reasons = REASONS.iter().filter(|(_, apis)| apis.contains(api));
        assert_eq!(
            reasons.count(),
            usize::from(!is_judged),
            "{api} needs a row in claims.rs or twins.rs, or else one reason"
        );
    }
}
