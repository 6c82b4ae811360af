//! The request schemas of streams groups.

use crate::protocol::{
    messages::streams_group_heartbeat_request::{
        CopartitionGroup, KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo,
    },
    messages::topology_update_request as update,
    schema::{Field, Kind, Schema, field, structs},
};

const SUBTOPOLOGY_ID: Field = field("SubtopologyId", Kind::String);
const KEY_VALUE: &[Field] = &[field("Key", Kind::String), field("Value", Kind::String)];
const ENDPOINT: &[Field] = &[field("Host", Kind::String), field("Port", Kind::Int16)];
const TASKS: &[Field] = &[SUBTOPOLOGY_ID, field("Partitions", Kind::Int32s)];
const TASK_OFFSET: &[Field] = &[
    SUBTOPOLOGY_ID,
    field("Partition", Kind::Int32),
    field("Offset", Kind::Int64),
];
const TOPIC: &[Field] = &[
    field("Name", Kind::String),
    field("Partitions", Kind::Int32),
    field("ReplicationFactor", Kind::Int16),
    structs::<KeyValue>("TopicConfigs", KEY_VALUE),
];
const COPARTITION_GROUP: &[Field] = &[
    field("SourceTopics", Kind::Int16s),
    field("SourceTopicRegex", Kind::Int16s),
    field("RepartitionSourceTopics", Kind::Int16s),
];
const SUBTOPOLOGY: &[Field] = &[
    SUBTOPOLOGY_ID,
    field("SourceTopics", Kind::Strings),
    field("SourceTopicRegex", Kind::Strings),
    structs::<TopicInfo>("StateChangelogTopics", TOPIC),
    field("RepartitionSinkTopics", Kind::Strings),
    structs::<TopicInfo>("RepartitionSourceTopics", TOPIC),
    structs::<CopartitionGroup>("CopartitionGroups", COPARTITION_GROUP),
];
const TOPOLOGY: &[Field] = &[
    field("Epoch", Kind::Int32),
    structs::<Subtopology>("Subtopologies", SUBTOPOLOGY),
];

pub(crate) const HEARTBEAT: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("MemberId", Kind::String),
        field("MemberEpoch", Kind::Int32),
        field("EndpointInformationEpoch", Kind::Int32),
        field("InstanceId", Kind::String).nullable_from(0),
        field("RackId", Kind::String).nullable_from(0),
        field("RebalanceTimeoutMs", Kind::Int32),
        field("Topology", Kind::Struct(TOPOLOGY)).nullable_from(0),
        structs::<TaskIds>("ActiveTasks", TASKS).nullable_from(0),
        structs::<TaskIds>("StandbyTasks", TASKS).nullable_from(0),
        structs::<TaskIds>("WarmupTasks", TASKS).nullable_from(0),
        field("ProcessId", Kind::String).nullable_from(0),
        field("UserEndpoint", Kind::Struct(ENDPOINT)).nullable_from(0),
        structs::<KeyValue>("ClientTags", KEY_VALUE).nullable_from(0),
        structs::<TaskOffset>("TaskOffsets", TASK_OFFSET).nullable_from(0),
        structs::<TaskOffset>("TaskEndOffsets", TASK_OFFSET).nullable_from(0),
        field("ShutdownApplication", Kind::Int8),
    ],
};

pub(crate) const DESCRIBE: Schema = Schema {
    fields: &[
        field("GroupIds", Kind::Strings),
        field("IncludeAuthorizedOperations", Kind::Int8),
        field("IncludeTopologyDescription", Kind::Int8).from(1),
    ],
};

const NODE: &[Field] = &[
    field("Name", Kind::String),
    field("NodeType", Kind::Int8),
    field("SourceTopics", Kind::Strings),
    field("SinkTopic", Kind::String).nullable_from(0),
    field("Stores", Kind::Strings),
    field("Successors", Kind::Strings),
];
const DESCRIPTION: &[Field] = &[
    structs::<update::Subtopology>(
        "Subtopologies",
        &[SUBTOPOLOGY_ID, structs::<update::Node>("Nodes", NODE)],
    ),
    structs::<update::GlobalStore>(
        "GlobalStores",
        &[
            field("Source", Kind::Struct(NODE)),
            field("Processor", Kind::Struct(NODE)),
        ],
    ),
];

pub(crate) const UPDATE_DESCRIPTION: Schema = Schema {
    fields: &[
        field("GroupId", Kind::String),
        field("MemberId", Kind::String),
        field("TopologyEpoch", Kind::Int32),
        field("TopologyDescription", Kind::Struct(DESCRIPTION)),
    ],
};
