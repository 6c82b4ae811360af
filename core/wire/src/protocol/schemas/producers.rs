//! Request schemas of the producer id APIs.

use crate::protocol::{
    messages::describe_producers_request,
    schema::{Kind, Schema, field, structs},
};

pub(crate) const INIT_PRODUCER_ID: Schema = Schema {
    fields: &[
        field("TransactionalId", Kind::String).nullable_from(0),
        field("TransactionTimeoutMs", Kind::Int32),
        field("ProducerId", Kind::Int64).from(3),
        field("ProducerEpoch", Kind::Int16).from(3),
    ],
};

pub(crate) const ALLOCATE_PRODUCER_IDS: Schema = Schema {
    fields: &[
        field("BrokerId", Kind::Int32),
        field("BrokerEpoch", Kind::Int64),
    ],
};

pub(crate) const DESCRIBE_PRODUCERS: Schema = Schema {
    fields: &[structs::<describe_producers_request::TopicRequest>(
        "Topics",
        &[
            field("Name", Kind::String),
            field("PartitionIndexes", Kind::Int32s),
        ],
    )],
};
