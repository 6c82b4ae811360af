//! Request schemas of the admin APIs for configs, log directories, partitions and features.

use crate::protocol::{
    messages::{
        alter_configs_request, alter_replica_log_dirs_request, describe_log_dirs_request,
        describe_topic_partitions_request, update_features_request,
    },
    schema::{Kind, Schema, field, structs},
};

pub(crate) const ALTER_CONFIGS: Schema = Schema {
    fields: &[
        structs::<alter_configs_request::AlterConfigsResource>(
            "Resources",
            &[
                field("ResourceType", Kind::Int8),
                field("ResourceName", Kind::String),
                structs::<alter_configs_request::AlterableConfig>(
                    "Configs",
                    &[
                        field("Name", Kind::String),
                        field("Value", Kind::String).nullable_from(0),
                    ],
                ),
            ],
        ),
        field("ValidateOnly", Kind::Int8),
    ],
};

pub(crate) const ALTER_REPLICA_LOG_DIRS: Schema = Schema {
    fields: &[
        structs::<alter_replica_log_dirs_request::AlterReplicaLogDir>(
            "Dirs",
            &[
                field("Path", Kind::String),
                structs::<alter_replica_log_dirs_request::AlterReplicaLogDirTopic>(
                    "Topics",
                    &[
                        field("Name", Kind::String),
                        field("Partitions", Kind::Int32s),
                    ],
                ),
            ],
        ),
    ],
};

pub(crate) const DESCRIBE_LOG_DIRS: Schema = Schema {
    fields: &[
        structs::<describe_log_dirs_request::DescribableLogDirTopic>(
            "Topics",
            &[
                field("Topic", Kind::String),
                field("Partitions", Kind::Int32s),
            ],
        )
        .nullable_from(0),
    ],
};

pub(crate) const DESCRIBE_TOPIC_PARTITIONS: Schema = Schema {
    fields: &[
        structs::<describe_topic_partitions_request::TopicRequest>(
            "Topics",
            &[field("Name", Kind::String)],
        ),
        field("ResponsePartitionLimit", Kind::Int32),
        field(
            "Cursor",
            Kind::Struct(&[
                field("TopicName", Kind::String),
                field("PartitionIndex", Kind::Int32),
            ]),
        )
        .nullable_from(0),
    ],
};

pub(crate) const UPDATE_FEATURES: Schema = Schema {
    fields: &[
        field("timeoutMs", Kind::Int32),
        structs::<update_features_request::FeatureUpdateKey>(
            "FeatureUpdates",
            &[
                field("Feature", Kind::String),
                field("MaxVersionLevel", Kind::Int16),
                field("AllowDowngrade", Kind::Int8).until(0),
                field("UpgradeType", Kind::Int8).from(1),
            ],
        ),
        field("ValidateOnly", Kind::Int8).from(1),
    ],
};

pub(crate) const LIST_CONFIG_RESOURCES: Schema = Schema {
    fields: &[field("ResourceTypes", Kind::Int8s).from(1)],
};
