//! Request schemas of the share group APIs.

use crate::protocol::{
    messages::{
        alter_share_group_offsets_request as alter,
        delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
        delete_share_group_state_request as delete,
        describe_share_group_offsets_request as describe,
        initialize_share_group_state_request as initialize, read_share_group_state_request as read,
        read_share_group_state_summary_request as summary,
        share_acknowledge_request as acknowledge, share_fetch_request as fetch,
        write_share_group_state_request as write,
    },
    schema::{Field, Kind, Schema, field, structs},
};

const GROUP_ID: Field = field("GroupId", Kind::String);
const MEMBER_ID: Field = field("MemberId", Kind::String);
const TOPIC_ID: Field = field("TopicId", Kind::Uuid);
const TOPIC_NAME: Field = field("TopicName", Kind::String);
const PARTITION: Field = field("Partition", Kind::Int32);
const PARTITION_INDEX: Field = field("PartitionIndex", Kind::Int32);
const PARTITIONS: Field = field("Partitions", Kind::Int32s);
const SESSION_EPOCH: Field = field("ShareSessionEpoch", Kind::Int32);
const STATE_EPOCH: Field = field("StateEpoch", Kind::Int32);
const LEADER_EPOCH: Field = field("LeaderEpoch", Kind::Int32);
const START_OFFSET: Field = field("StartOffset", Kind::Int64);
const FIRST_OFFSET: Field = field("FirstOffset", Kind::Int64);
const LAST_OFFSET: Field = field("LastOffset", Kind::Int64);
const IS_RENEW_ACK: Field = field("IsRenewAck", Kind::Int8).from(2);
const ACKNOWLEDGEMENTS: Field = structs::<fetch::AcknowledgementBatch>(
    "AcknowledgementBatches",
    &[
        FIRST_OFFSET,
        LAST_OFFSET,
        field("AcknowledgeTypes", Kind::Int8s),
    ],
);

pub(crate) const HEARTBEAT: Schema = Schema {
    fields: &[
        GROUP_ID,
        MEMBER_ID,
        field("MemberEpoch", Kind::Int32),
        field("RackId", Kind::String).nullable_from(0),
        field("SubscribedTopicNames", Kind::Strings).nullable_from(0),
    ],
};

pub(crate) const DESCRIBE: Schema = Schema {
    fields: &[
        field("GroupIds", Kind::Strings),
        field("IncludeAuthorizedOperations", Kind::Int8),
    ],
};

pub(crate) const FETCH: Schema = Schema {
    fields: &[
        GROUP_ID.nullable_from(0),
        MEMBER_ID.nullable_from(0),
        SESSION_EPOCH,
        field("MaxWaitMs", Kind::Int32),
        field("MinBytes", Kind::Int32),
        field("MaxBytes", Kind::Int32),
        field("MaxRecords", Kind::Int32),
        field("BatchSize", Kind::Int32),
        field("ShareAcquireMode", Kind::Int8).from(2),
        IS_RENEW_ACK,
        structs::<fetch::FetchTopic>(
            "Topics",
            &[
                TOPIC_ID,
                structs::<fetch::FetchPartition>(
                    "Partitions",
                    &[PARTITION_INDEX, ACKNOWLEDGEMENTS],
                ),
            ],
        ),
        structs::<fetch::ForgottenTopic>("ForgottenTopicsData", &[TOPIC_ID, PARTITIONS]),
    ],
};

pub(crate) const ACKNOWLEDGE: Schema = Schema {
    fields: &[
        GROUP_ID.nullable_from(0),
        MEMBER_ID.nullable_from(0),
        SESSION_EPOCH,
        IS_RENEW_ACK,
        structs::<acknowledge::AcknowledgeTopic>(
            "Topics",
            &[
                TOPIC_ID,
                structs::<acknowledge::AcknowledgePartition>(
                    "Partitions",
                    &[PARTITION_INDEX, ACKNOWLEDGEMENTS],
                ),
            ],
        ),
    ],
};

/// The schema of a request to the share coordinator.
macro_rules! state_request {
    ($module:ident::$topic:ident, $partition:expr) => {
        Schema {
            fields: &[
                GROUP_ID,
                structs::<$module::$topic>(
                    "Topics",
                    &[
                        TOPIC_ID,
                        structs::<$module::PartitionData>("Partitions", $partition),
                    ],
                ),
            ],
        }
    };
}

pub(crate) const INITIALIZE_STATE: Schema = state_request!(
    initialize::InitializeStateData,
    &[PARTITION, STATE_EPOCH, START_OFFSET]
);
pub(crate) const READ_STATE: Schema =
    state_request!(read::ReadStateData, &[PARTITION, LEADER_EPOCH]);
pub(crate) const READ_STATE_SUMMARY: Schema =
    state_request!(summary::ReadStateSummaryData, &[PARTITION, LEADER_EPOCH]);
pub(crate) const DELETE_STATE: Schema = state_request!(delete::DeleteStateData, &[PARTITION]);
pub(crate) const WRITE_STATE: Schema = state_request!(write::WriteStateData, WRITTEN_PARTITION);

const WRITTEN_PARTITION: &[Field] = &[
    PARTITION,
    STATE_EPOCH,
    LEADER_EPOCH,
    START_OFFSET,
    field("DeliveryCompleteCount", Kind::Int32).from(1),
    structs::<write::StateBatch>(
        "StateBatches",
        &[
            FIRST_OFFSET,
            LAST_OFFSET,
            field("DeliveryState", Kind::Int8),
            field("DeliveryCount", Kind::Int16),
        ],
    ),
];

pub(crate) const DESCRIBE_OFFSETS: Schema = Schema {
    fields: &[structs::<describe::DescribeShareGroupOffsetsRequestGroup>(
        "Groups",
        &[
            GROUP_ID,
            structs::<describe::DescribeShareGroupOffsetsRequestTopic>(
                "Topics",
                &[TOPIC_NAME, PARTITIONS],
            )
            .nullable_from(0),
        ],
    )],
};

pub(crate) const ALTER_OFFSETS: Schema = Schema {
    fields: &[
        GROUP_ID,
        structs::<alter::AlterShareGroupOffsetsRequestTopic>(
            "Topics",
            &[
                TOPIC_NAME,
                structs::<alter::AlterShareGroupOffsetsRequestPartition>(
                    "Partitions",
                    &[PARTITION_INDEX, START_OFFSET],
                ),
            ],
        ),
    ],
};

pub(crate) const DELETE_OFFSETS: Schema = Schema {
    fields: &[
        GROUP_ID,
        structs::<DeleteShareGroupOffsetsRequestTopic>("Topics", &[TOPIC_NAME]),
    ],
};
