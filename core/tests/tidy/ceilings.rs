//! The exceptions to the limits in `ratchets.rs`. Ceilings only go down; a failing test prints its current table.

pub(crate) const WIDE_STRUCTS: &[(&str, usize)] = &[
    ("core/src/broker::Broker", 19),
    ("core/src/broker::PartitionProbe", 19),
    ("core/wire/src/client::Producer", 17),
    ("core/src/cluster::Cluster", 22),
    ("core/src/cluster::Registration", 16),
    ("core/src/config::BrokerSettings", 35),
    ("core/src/config::LogConfig", 28),
    ("core/src/frontend::Frontend", 23),
    ("core/src/log::Durability", 20),
    ("core/src/log::Recovery", 21),
    ("core/src/raft::RaftConfig", 19),
    ("core/src/replica_manager::LogManager", 20),
    ("core/src/replication::Effects", 16),
    ("node::Shard", 32),
    ("sim::Cluster", 27),
    ("sim::ReferenceModel", 18),
    ("sim::Host", 28),
    ("sim::PartitionModel", 21),
    ("sim::PartitionProbe", 19),
    ("sim::Report", 19),
    ("sim::Scenario", 23),
];

pub(crate) const LARGE_IMPLS: &[(&str, usize)] = &[
    ("core/src/broker::Broker", 1400),
    ("core/src/cluster::Cluster", 1550),
    ("core/src/log::Log", 1300),
    ("core/src/raft::Raft", 2950),
    ("core/src/replication::Partition", 1600),
    ("sim::Cluster", 2400),
    ("sim::ReferenceModel", 1300),
];
