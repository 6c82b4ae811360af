//! Request schemas of the group and offset APIs.

use crate::protocol::{
    messages::{
        consumer_group_heartbeat_request, join_group_request, leave_group_request,
        offset_commit_request, offset_delete_request, offset_fetch_request, sync_group_request,
    },
    schema::{Kind, Schema, field, structs},
};

pub(crate) const OFFSET_COMMIT: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("GenerationIdOrMemberEpoch", Kind::Int32),
        field("MemberId", Kind::String),
        field("GroupInstanceId", Kind::String)
            .from(7)
            .nullable_from(7),
        field("RetentionTimeMs", Kind::Int64).until(4),
        structs::<offset_commit_request::OffsetCommitRequestTopic>(
            "Topics",
            &[
                field("Name", Kind::String).until(9),
                field("TopicId", Kind::Uuid).from(10),
                structs::<offset_commit_request::OffsetCommitRequestPartition>(
                    "Partitions",
                    &[
                        field("PartitionIndex", Kind::Int32),
                        field("CommittedOffset", Kind::Int64),
                        field("CommittedLeaderEpoch", Kind::Int32).from(6),
                        field("CommittedMetadata", Kind::String).nullable_from(0),
                    ],
                ),
            ],
        ),
    ],
};

pub(crate) const OFFSET_FETCH: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String).until(7),
        structs::<offset_fetch_request::OffsetFetchRequestTopic>(
            "Topics",
            &[
                field("Name", Kind::String),
                field("PartitionIndexes", Kind::Int32s),
            ],
        )
        .until(7)
        .nullable_from(2),
        structs::<offset_fetch_request::OffsetFetchRequestGroup>(
            "Groups",
            &[
                field("GroupId", Kind::String),
                field("MemberId", Kind::String).from(9).nullable_from(9),
                field("MemberEpoch", Kind::Int32).from(9),
                structs::<offset_fetch_request::OffsetFetchRequestTopics>(
                    "Topics",
                    &[
                        field("Name", Kind::String).until(9),
                        field("TopicId", Kind::Uuid).from(10),
                        field("PartitionIndexes", Kind::Int32s),
                    ],
                )
                .nullable_from(8),
            ],
        )
        .from(8),
        field("RequireStable", Kind::Int8).from(7),
    ],
};

pub(crate) const JOIN_GROUP: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("SessionTimeoutMs", Kind::Int32),
        field("RebalanceTimeoutMs", Kind::Int32).from(1),
        field("MemberId", Kind::String),
        field("GroupInstanceId", Kind::String)
            .from(5)
            .nullable_from(5),
        field("ProtocolType", Kind::String),
        structs::<join_group_request::JoinGroupRequestProtocol>(
            "Protocols",
            &[field("Name", Kind::String), field("Metadata", Kind::Bytes)],
        ),
        field("Reason", Kind::String).from(8).nullable_from(8),
    ],
};

pub(crate) const HEARTBEAT: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("GenerationId", Kind::Int32),
        field("MemberId", Kind::String),
        field("GroupInstanceId", Kind::String)
            .from(3)
            .nullable_from(3),
    ],
};

pub(crate) const LEAVE_GROUP: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("MemberId", Kind::String).until(2),
        structs::<leave_group_request::MemberIdentity>(
            "Members",
            &[
                field("MemberId", Kind::String),
                field("GroupInstanceId", Kind::String).nullable_from(3),
                field("Reason", Kind::String).from(5).nullable_from(5),
            ],
        )
        .from(3),
    ],
};

pub(crate) const SYNC_GROUP: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("GenerationId", Kind::Int32),
        field("MemberId", Kind::String),
        field("GroupInstanceId", Kind::String)
            .from(3)
            .nullable_from(3),
        field("ProtocolType", Kind::String).from(5).nullable_from(5),
        field("ProtocolName", Kind::String).from(5).nullable_from(5),
        structs::<sync_group_request::SyncGroupRequestAssignment>(
            "Assignments",
            &[
                field("MemberId", Kind::String),
                field("Assignment", Kind::Bytes),
            ],
        ),
    ],
};

pub(crate) const DESCRIBE_GROUPS: Schema = Schema {
    fields: &[
        field("Groups", Kind::Strings),
        field("IncludeAuthorizedOperations", Kind::Int8).from(3),
    ],
};

pub(crate) const LIST_GROUPS: Schema = Schema {
    fields: &[
        field("StatesFilter", Kind::Strings).from(4),
        field("TypesFilter", Kind::Strings).from(5),
    ],
};

pub(crate) const DELETE_GROUPS: Schema = Schema {
    fields: &[field("GroupsNames", Kind::Strings)],
};

pub(crate) const OFFSET_DELETE: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        structs::<offset_delete_request::OffsetDeleteRequestTopic>(
            "Topics",
            &[
                field("Name", Kind::String),
                structs::<offset_delete_request::OffsetDeleteRequestPartition>(
                    "Partitions",
                    &[field("PartitionIndex", Kind::Int32)],
                ),
            ],
        ),
    ],
};

pub(crate) const CONSUMER_GROUP_HEARTBEAT: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("MemberId", Kind::String),
        field("MemberEpoch", Kind::Int32),
        field("InstanceId", Kind::String).nullable_from(0),
        field("RackId", Kind::String).nullable_from(0),
        field("RebalanceTimeoutMs", Kind::Int32),
        field("SubscribedTopicNames", Kind::Strings).nullable_from(0),
        field("SubscribedTopicRegex", Kind::String)
            .from(1)
            .nullable_from(1),
        field("ServerAssignor", Kind::String).nullable_from(0),
        structs::<consumer_group_heartbeat_request::TopicPartitions>(
            "TopicPartitions",
            &[
                field("TopicId", Kind::Uuid),
                field("Partitions", Kind::Int32s),
            ],
        )
        .nullable_from(0),
    ],
};

pub(crate) const CONSUMER_GROUP_DESCRIBE: Schema = Schema {
    fields: &[
        field("GroupIds", Kind::Strings),
        field("IncludeAuthorizedOperations", Kind::Int8),
    ],
};
