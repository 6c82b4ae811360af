//! The APIs and versions of Kafka 4.4, which the wire crate lacks.
//!
//! Its structs are not ours, so they lack the fields. A decoded message therefore holds each new field among its unknown tagged fields,
//! under a reserved tag; on the wire, the field is where Kafka has it.

mod layout;
pub(super) mod new_apis;

use bytes::{Bytes, BytesMut};
use kacrab_protocol::{KafkaString, KafkaUuid, Result, version::UnsupportedFieldVersion};

use self::{
    layout::{Added, Layout, layout, unchanged},
    new_apis::topology_update_request::TopologyDescription,
};
use super::{
    ApiKey,
    messages::{
        self as m,
        delete_groups_response::DeletableGroupResult,
        streams_group_describe_response as describe, streams_group_heartbeat_response as heartbeat,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
        txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
    },
    table::from_table,
};

/// From this version TxnOffsetCommit names topics by id (KIP-1319).
pub const TXN_OFFSETS_BY_ID: i16 = 6;

const CLUSTER_ID: Added<Option<KafkaString>> = Added::new(0, || None);
const NODE_ID: Added<i32> = Added::new(1, || -1);
const TOPIC_ID: Added<KafkaUuid> = Added::new(2, KafkaUuid::default);
const ERROR_MESSAGE: Added<Option<KafkaString>> = Added::new(3, || None);
const RECOVERY_LAG: Added<i64> = Added::new(4, || -1);
const WANTS_DESCRIPTION: Added<bool> = Added::new(5, || false);
const DESCRIPTION: Added<Option<Box<TopologyDescription>>> = Added::new(6, || None);
const DESCRIPTION_STATUS: Added<i8> = Added::new(7, || 0);
const ASSIGNOR: Added<Option<KafkaString>> = Added::new(8, || None);

layout! {
    m::ApiVersionsRequestData { client_software_name, client_software_version, [CLUSTER_ID], [NODE_ID] }
    m::DeleteGroupsResponseData { throttle_time_ms, results }
    DeletableGroupResult { group_id, error_code, [ERROR_MESSAGE] }
    m::TxnOffsetCommitRequestData {
        transactional_id, group_id, producer_id, producer_epoch, generation_id, member_id, group_instance_id, topics
    }
    TxnOffsetCommitRequestTopic { [TOPIC_ID], partitions } => require_topic_id;
    m::TxnOffsetCommitResponseData { throttle_time_ms, topics }
    TxnOffsetCommitResponseTopic { [TOPIC_ID], partitions }
    m::StreamsGroupHeartbeatResponseData {
        throttle_time_ms, error_code, error_message, member_id, member_epoch, heartbeat_interval_ms, task_offset_interval_ms,
        [RECOVERY_LAG], status, active_tasks, standby_tasks, warmup_tasks, [WANTS_DESCRIPTION], endpoint_information_epoch,
        partitions_by_user_endpoint
    }
    m::StreamsGroupDescribeRequestData { group_ids, include_authorized_operations, [WANTS_DESCRIPTION] }
    m::StreamsGroupDescribeResponseData { throttle_time_ms, groups }
    describe::DescribedGroup {
        error_code, error_message, group_id, group_state, group_epoch, assignment_epoch, topology, members, authorized_operations,
        [DESCRIPTION], [DESCRIPTION_STATUS], [ASSIGNOR]
    }
}

unchanged!(4: m::ApiVersionsResponseData);
unchanged!(2: m::DeleteGroupsRequestData);
unchanged!(5: TxnOffsetCommitRequestPartition, TxnOffsetCommitResponsePartition);
unchanged!(0: m::StreamsGroupHeartbeatRequestData, heartbeat::Status, heartbeat::TaskIds, heartbeat::EndpointToPartitions);
unchanged!(0: describe::Topology, describe::Member);

/// Keeps a request with topic names from being sent in a version that would drop them.
fn require_topic_id(topic: &TxnOffsetCommitRequestTopic) -> Result<()> {
    if topic.name.is_empty() || topic.topic_id() != KafkaUuid::default() {
        return Ok(());
    }
    Err(
        UnsupportedFieldVersion::new(ApiKey::TxnOffsetCommit.key(), "name", TXN_OFFSETS_BY_ID)
            .into(),
    )
}

/// Returns the cluster and the node that a client means to reach (KIP-1242).
pub fn intended_node(
    version: i16,
    request: &m::ApiVersionsRequestData,
) -> (Option<KafkaString>, Option<i32>) {
    if version < 5 {
        return (None, None);
    }
    let tags = &request._unknown_tagged_fields;
    (
        CLUSTER_ID.value(tags),
        Some(NODE_ID.value(tags)).filter(|id| *id != -1),
    )
}

/// A topic of TxnOffsetCommit, which has an id instead of a name from version 6.
pub trait HasTopicId {
    /// Returns the id, or zero.
    fn topic_id(&self) -> KafkaUuid;

    /// Sets the id.
    #[must_use]
    fn with_topic_id(self, id: KafkaUuid) -> Self;
}

macro_rules! has_topic_id {
    ($($topic:ty),*) => {$(
        impl HasTopicId for $topic {
            fn topic_id(&self) -> KafkaUuid {
                TOPIC_ID.value(&self._unknown_tagged_fields)
            }

            fn with_topic_id(mut self, id: KafkaUuid) -> Self {
                TOPIC_ID.set(&mut self._unknown_tagged_fields, &id).expect("every id can be encoded");
                self
            }
        }
    )*};
}

has_topic_id!(TxnOffsetCommitRequestTopic, TxnOffsetCommitResponseTopic);

/// The codec of a message in all served versions.
pub(super) trait Codec: Sized {
    fn decode(buffer: &mut Bytes, version: i16) -> Result<Self>;
    fn encode(&self, buffer: &mut BytesMut, version: i16) -> Result<()>;
    fn size(&self, version: i16) -> Result<usize>;
}

/// The version after `@` uses the message's [`Layout`].
macro_rules! codec {
    (ApiVersions $message:ident) => { codec!(@5 $message); };
    (TxnOffsetCommit $message:ident) => { codec!(@6 $message); };
    (DeleteGroups $message:ident) => { codec!(@3 $message); };
    (StreamsGroupHeartbeat $message:ident) => { codec!(@1 $message); };
    (StreamsGroupDescribe $message:ident) => { codec!(@1 $message); };
    (StreamsGroupTopologyDescriptionUpdate $message:ident) => {};
    (UnregisterController $message:ident) => {};
    ($api:ident $message:ident) => { codec!(@ $message); };
    (@ $($new:literal)? $message:ident) => {
        impl Codec for m::$message {
            fn decode(buffer: &mut Bytes, version: i16) -> Result<Self> {
                $(if version == $new { return Self::get(buffer); })?
                Self::read(buffer, version)
            }

            fn encode(&self, buffer: &mut BytesMut, version: i16) -> Result<()> {
                $(if version == $new { return self.put(buffer); })?
                self.write(buffer, version)
            }

            fn size(&self, version: i16) -> Result<usize> {
                $(if version == $new { return Ok(self.to_bytes()?.len()); })?
                self.encoded_len(version)
            }
        }
    };
}

macro_rules! codecs {
    ($($api:ident($request:ident, $response:ident);)*) => {$(
        codec!($api $request);
        codec!($api $response);
    )*};
}

from_table!(messages => codecs);
