//! Request schemas of the APIs that change replicas, brokers and voters.

use crate::protocol::{
    messages::{
        add_raft_voter_request, alter_partition_reassignments_request,
        assign_replicas_to_dirs_request, list_partition_reassignments_request,
        update_raft_voter_request,
    },
    schema::{Kind, Schema, field, structs},
};

pub(crate) const ALTER_PARTITION_REASSIGNMENTS: Schema = Schema {
    fields: &[
        field("TimeoutMs", Kind::Int32),
        field("AllowReplicationFactorChange", Kind::Int8).from(1),
        structs::<alter_partition_reassignments_request::ReassignableTopic>(
            "Topics",
            &[
                field("Name", Kind::String),
                structs::<alter_partition_reassignments_request::ReassignablePartition>(
                    "Partitions",
                    &[
                        field("PartitionIndex", Kind::Int32),
                        field("Replicas", Kind::Int32s).nullable_from(0),
                    ],
                ),
            ],
        ),
    ],
};

pub(crate) const LIST_PARTITION_REASSIGNMENTS: Schema = Schema {
    fields: &[
        field("TimeoutMs", Kind::Int32),
        structs::<list_partition_reassignments_request::ListPartitionReassignmentsTopics>(
            "Topics",
            &[
                field("Name", Kind::String),
                field("PartitionIndexes", Kind::Int32s),
            ],
        )
        .nullable_from(0),
    ],
};

pub(crate) const UNREGISTER_BROKER: Schema = Schema {
    fields: &[field("BrokerId", Kind::Int32)],
};

pub(crate) const ADD_RAFT_VOTER: Schema = Schema {
    fields: &[
        field("ClusterId", Kind::String).nullable_from(0),
        field("TimeoutMs", Kind::Int32),
        field("VoterId", Kind::Int32),
        field("VoterDirectoryId", Kind::Uuid),
        structs::<add_raft_voter_request::Listener>(
            "Listeners",
            &[
                field("Name", Kind::String),
                field("Host", Kind::String),
                field("Port", Kind::Int16),
            ],
        ),
        field("AckWhenCommitted", Kind::Int8).from(1),
    ],
};

pub(crate) const REMOVE_RAFT_VOTER: Schema = Schema {
    fields: &[
        field("ClusterId", Kind::String).nullable_from(0),
        field("VoterId", Kind::Int32),
        field("VoterDirectoryId", Kind::Uuid),
    ],
};

pub(crate) const UPDATE_RAFT_VOTER: Schema = Schema {
    fields: &[
        field("ClusterId", Kind::String).nullable_from(0),
        field("CurrentLeaderEpoch", Kind::Int32),
        field("VoterId", Kind::Int32),
        field("VoterDirectoryId", Kind::Uuid),
        structs::<update_raft_voter_request::Listener>(
            "Listeners",
            &[
                field("Name", Kind::String),
                field("Host", Kind::String),
                field("Port", Kind::Int16),
            ],
        ),
        field(
            "KRaftVersionFeature",
            Kind::Struct(&[
                field("MinSupportedVersion", Kind::Int16),
                field("MaxSupportedVersion", Kind::Int16),
            ]),
        ),
    ],
};

pub(crate) const ASSIGN_REPLICAS_TO_DIRS: Schema = Schema {
    fields: &[
        field("BrokerId", Kind::Int32),
        field("BrokerEpoch", Kind::Int64),
        structs::<assign_replicas_to_dirs_request::DirectoryData>(
            "Directories",
            &[
                field("Id", Kind::Uuid),
                structs::<assign_replicas_to_dirs_request::TopicData>(
                    "Topics",
                    &[
                        field("TopicId", Kind::Uuid),
                        structs::<assign_replicas_to_dirs_request::PartitionData>(
                            "Partitions",
                            &[field("PartitionIndex", Kind::Int32)],
                        ),
                    ],
                ),
            ],
        ),
    ],
};

pub(crate) const UNREGISTER_CONTROLLER: Schema = Schema {
    fields: &[field("ControllerId", Kind::Int32)],
};
