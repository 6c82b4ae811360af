//! `UnregisterBroker`: removes a registration. The broker's replicas stay assigned, as in Kafka.

use super::{
    ApiError, DecisionContext, ErrorCode,
    election::Proposal,
    election_config::{ElectionConfigReader, may_lead},
};
use crate::{
    controller::{
        image::MetadataImage,
        records::{Record, UnregisterBrokerV1},
    },
    ids::NodeId,
};

/// Removes a broker from every ISR and ELR, then unregisters it. Any prefix of the records is a valid state.
pub(in crate::controller) fn unregister_broker(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    broker_id: NodeId,
) -> Result<Vec<Record>, ApiError> {
    let broker = image.broker(broker_id).ok_or_else(|| {
        ApiError::new(
            ErrorCode::BrokerIdNotRegistered,
            format!("Broker ID {broker_id} is not currently registered"),
        )
    })?;
    let mut election_config = ElectionConfigReader::new(image, context);
    let keys = image
        .partitions_in_sync_with(broker_id)
        .chain(image.partitions_eligible_for(broker_id));
    let changes = keys.filter_map(|key| {
        let (topic_id, index) = (key.topic_id, key.partition);
        let topic = image.topic_by_id(topic_id)?;
        let partition = topic.partition(index)?;
        let may_lead = |id| id != broker_id && may_lead(image, context, partition, id);
        // Without the registration, nothing will show whether its next start is clean.
        let proposal = Proposal {
            restarted_uncleanly: Some(broker_id),
            ..Proposal::new(
                (image, context),
                partition,
                election_config.of(topic),
                &may_lead,
            )
        };
        proposal.decide(topic_id, index).map(Record::from)
    });
    let last = UnregisterBrokerV1 {
        broker_id,
        broker_epoch: broker.epoch,
    };
    Ok(changes.chain([last.into()]).collect())
}
