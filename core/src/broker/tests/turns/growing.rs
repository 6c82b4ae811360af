//! The turns that grow, and why they may.

use super::Dimension::{self, Groups, Members, Offsets, Partitions, Producers, Topics, Users};

const LISTS_ALL: &str = "the response lists them all, and is encoded in one piece";
const CHECKPOINTS: &str =
    "Kafka's checkpoint files have a line per partition, and are replaced whole";

/// The labels of cases, what their longest turn grows with, and why.
pub(super) const GROWING: &[(&str, &[Dimension], &str)] = &[
    (
        "all metadata, all log dirs",
        &[Topics, Partitions],
        LISTS_ALL,
    ),
    ("ListConfigResources", &[Topics, Groups], LISTS_ALL),
    ("all elections", &[Topics], LISTS_ALL),
    ("Metadata", &[Partitions], LISTS_ALL),
    ("ListGroups", &[Groups], LISTS_ALL),
    (
        "ConsumerGroupDescribe, ShareGroupDescribe",
        &[Members, Partitions],
        LISTS_ALL,
    ),
    ("DescribeGroups", &[Members], LISTS_ALL),
    ("all offsets", &[Offsets], LISTS_ALL),
    (
        "DescribeProducers, ListTransactions",
        &[Producers],
        LISTS_ALL,
    ),
    ("all ACLs", &[Users], LISTS_ALL),
    (
        "DescribeClientQuotas",
        &[Users],
        "a filter may match any part of an entity, so it is compared with each",
    ),
    (
        "checkpoints, DeleteRecords, DeleteTopics, record RemoveTopic",
        &[Topics, Partitions],
        CHECKPOINTS,
    ),
    (
        "JoinGroup, SyncGroup, LeaveGroup",
        &[Members],
        "a classic group rebalances as a whole, and is stored as one record",
    ),
    (
        "consumer joins, share member joins",
        &[Members, Partitions],
        "an assignment balances one group's partitions over all its members, at most once per assignment interval",
    ),
    (
        "consumer leaves",
        &[Partitions],
        "the member releases its own partitions",
    ),
    (
        "IncrementalAlterConfigs",
        &[Partitions],
        "the next record may change an ISR, which must be judged by the topic's new configs",
    ),
    (
        "topic default",
        &[Topics, Partitions],
        "the same, for every topic",
    ),
    (
        "record FeatureLevel",
        &[Topics, Partitions],
        "once per upgrade; the next record may need the new level's rules",
    ),
    (
        "record Balancing",
        &[Topics, Partitions],
        "the balancer copies all assignments for a plan, when its goals change and when a round of moves has ended",
    ),
    (
        "expiry",
        &[Offsets, Producers],
        "the unit of a slice is one group, or the producers of one partition",
    ),
    (
        "snapshot",
        &[Topics, Partitions, Groups, Users],
        "it is the image at one offset; by default it is taken once per hour or per 20 MiB of records",
    ),
];
