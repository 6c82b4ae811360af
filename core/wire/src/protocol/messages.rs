//! The message structs of the wire crate that this crate uses.
//!
//! They are re-exported here and named nowhere else, so that the wire crate can be replaced.
//! Each API has its `…RequestData` and `…ResponseData`, and one module per message for the nested structs.

use super::table::from_table;

#[expect(unreachable_pub, reason = "`reexport` needs these to be public")]
mod all {
    pub use kacrab_protocol::generated::*;

    pub use crate::protocol::extended::new_apis::*;
}

macro_rules! reexport {
    ($($module:ident::$data:ident;)*) => {
        pub use self::all::{$($module::{self, $data},)*};
    };
}

from_table!(modules => reexport);

pub use kacrab_protocol::generated::{
    api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey},
    broker_registration_request::{Feature as BrokerFeature, Listener as BrokerListener},
    create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
    create_partitions_response::CreatePartitionsTopicResult,
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
    create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
    default_principal_data::DefaultPrincipalDataData as DefaultPrincipalData,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult},
    delete_topics_request::DeleteTopicState,
    delete_topics_response::DeletableTopicResult,
    describe_cluster_response::DescribeClusterBroker,
    describe_configs_request::DescribeConfigsResource,
    describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
    },
    elect_leaders_response::{PartitionResult as PartitionElectionResult, ReplicaElectionResult},
    find_coordinator_response::Coordinator,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    incremental_alter_configs_response::AlterConfigsResourceResponse,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    metadata_request::MetadataRequestTopic,
    metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
    offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    offset_for_leader_epoch_response::{EpochEndOffset as EpochEnd, OffsetForLeaderTopicResult},
};

/// The parts of the wire crate's Fetch and Produce messages, for the client's side.
///
/// The broker's side has structs of its own in [`crate::protocol`].
pub mod wire {
    pub use kacrab_protocol::generated::{
        fetch_request, fetch_response, produce_request, produce_response,
    };
}

/// The messages between replicas of the controller quorum.
pub mod quorum {
    pub use kacrab_protocol::generated::{
        begin_quorum_epoch_request, begin_quorum_epoch_response, describe_quorum_request,
        describe_quorum_response, end_quorum_epoch_request, end_quorum_epoch_response,
        fetch_snapshot_request, fetch_snapshot_response, vote_request, vote_response,
    };
}

/// The parts of a broker's registration.
pub mod registration {
    pub use kacrab_protocol::generated::broker_registration_request::{Feature, Listener};
}
