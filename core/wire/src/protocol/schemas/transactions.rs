//! Request schemas of the transaction APIs.

use crate::protocol::{
    messages::{
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
    schema::{Field, Kind, Schema, field, structs},
};

const ID: Field = field("TransactionalId", Kind::String);
const PRODUCER_ID: Field = field("ProducerId", Kind::Int64);
const PRODUCER_EPOCH: Field = field("ProducerEpoch", Kind::Int16);
const TOPIC: &[Field] = &[
    field("Name", Kind::String),
    field("Partitions", Kind::Int32s),
];

pub(crate) const ADD_PARTITIONS_TO_TXN: Schema = Schema {
    fields: &[
        structs::<AddPartitionsToTxnTransaction>(
            "Transactions",
            &[
                ID,
                PRODUCER_ID,
                PRODUCER_EPOCH,
                field("VerifyOnly", Kind::Int8),
                structs::<AddPartitionsToTxnTopic>("Topics", TOPIC),
            ],
        )
        .from(4),
        field("V3AndBelowTransactionalId", Kind::String).until(3),
        field("V3AndBelowProducerId", Kind::Int64).until(3),
        field("V3AndBelowProducerEpoch", Kind::Int16).until(3),
        structs::<AddPartitionsToTxnTopic>("V3AndBelowTopics", TOPIC).until(3),
    ],
};

pub(crate) const ADD_OFFSETS_TO_TXN: Schema = Schema {
    fields: &[
        ID,
        PRODUCER_ID,
        PRODUCER_EPOCH,
        field("GroupId", Kind::String),
    ],
};

pub(crate) const END_TXN: Schema = Schema {
    fields: &[
        ID,
        PRODUCER_ID,
        PRODUCER_EPOCH,
        field("Committed", Kind::Int8),
    ],
};

pub(crate) const WRITE_TXN_MARKERS: Schema = Schema {
    fields: &[structs::<WritableTxnMarker>(
        "Markers",
        &[
            PRODUCER_ID,
            PRODUCER_EPOCH,
            field("TransactionResult", Kind::Int8),
            structs::<WritableTxnMarkerTopic>(
                "Topics",
                &[
                    field("Name", Kind::String),
                    field("PartitionIndexes", Kind::Int32s),
                ],
            ),
            field("CoordinatorEpoch", Kind::Int32),
            field("TransactionVersion", Kind::Int8).from(2),
        ],
    )],
};

pub(crate) const TXN_OFFSET_COMMIT: Schema = Schema {
    fields: &[
        ID,
        field("GroupId", Kind::String),
        PRODUCER_ID,
        PRODUCER_EPOCH,
        field("GenerationId", Kind::Int32).from(3),
        field("MemberId", Kind::String).from(3),
        field("GroupInstanceId", Kind::String)
            .from(3)
            .nullable_from(3),
        // The id takes a tagged field in memory.
        structs::<(
            TxnOffsetCommitRequestTopic,
            kacrab_protocol::RawTaggedField,
            [u8; 16],
        )>(
            "Topics",
            &[
                field("Name", Kind::String).until(5),
                field("TopicId", Kind::Uuid).from(6),
                structs::<TxnOffsetCommitRequestPartition>(
                    "Partitions",
                    &[
                        field("PartitionIndex", Kind::Int32),
                        field("CommittedOffset", Kind::Int64),
                        field("CommittedLeaderEpoch", Kind::Int32).from(2),
                        field("CommittedMetadata", Kind::String).nullable_from(0),
                    ],
                ),
            ],
        ),
    ],
};

pub(crate) const DESCRIBE_TRANSACTIONS: Schema = Schema {
    fields: &[field("TransactionalIds", Kind::Strings)],
};

pub(crate) const LIST_TRANSACTIONS: Schema = Schema {
    fields: &[
        field("StateFilters", Kind::Strings),
        field("ProducerIdFilters", Kind::Int64s),
        field("DurationFilter", Kind::Int64).from(1),
        field("TransactionalIdPattern", Kind::String)
            .from(2)
            .nullable_from(2),
    ],
};
