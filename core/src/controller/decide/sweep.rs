//! Updates ISRs and leaders after a broker is fenced or unfenced, a bounded slice of partitions at a time.
//!
//! The broker's own record comes first, so every later decision sees its new state. Each partition change is self-contained, and
//! the remaining work is derived from the image. A new controller therefore resumes a sweep, and a broker that returns midway
//! keeps the partitions that the sweep has not reached.

use super::{
    DecisionContext,
    election::{Election, Proposal},
    election_config::{ElectionConfigReader, may_lead},
    log_election::LogReports,
};
use crate::{
    capacity::Capacity,
    controller::{
        image::{MetadataImage, NO_LEADER, PartitionImage},
        records::{PartitionChangeV1, Record},
    },
    ids::{NodeId, TopicIdPartition},
    planted::Planted,
};

/// A pass over partitions that updates their ISRs or leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sweep {
    /// Remove a broker from the ISRs in which it is inactive or its replica is offline.
    Unfit(NodeId),
    /// Elect leaders for leaderless partitions.
    Leaderless,
    /// Move leadership back to preferred replicas.
    Preferred,
}

/// A part of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) struct Slice {
    /// Changes of partitions.
    pub(crate) records: Vec<Record>,
    /// How many partitions were looked at.
    pub(crate) seen: usize,
    /// The partition after which the next slice resumes; `None` when the sweep is complete.
    pub(crate) after: Option<TopicIdPartition>,
}

/// Processes the next partitions of a sweep, at most `limit`.
pub(in crate::controller) fn sweep_slice(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    reports: Option<&LogReports>,
    (sweep, after): (Sweep, Option<TopicIdPartition>),
    limit: usize,
) -> Slice {
    let limit = limit.max(1);
    let keys: Vec<TopicIdPartition> = match sweep {
        Sweep::Unfit(broker) => image
            .partitions_in_sync_after(broker, after)
            .take(limit)
            .collect(),
        Sweep::Leaderless => image
            .partitions_in_sync_after(NO_LEADER, after)
            .take(limit)
            .collect(),
        Sweep::Preferred => image.partitions_led_elsewhere(after).take(limit).collect(),
    };
    let after = keys.last().copied().filter(|_| keys.len() == limit);
    let seen = keys.len();
    let records = decide_each(
        image,
        context,
        reports,
        keys,
        |proposal, partition| match sweep {
            Sweep::Unfit(broker) => {
                let is_fit = image.broker(broker).is_some_and(|registered| {
                    let directory = partition.directory(broker);
                    registered.is_active() && directory.is_none_or(|id| registered.is_online(id))
                });
                (!is_fit).then(|| proposal.without(broker))
            }
            Sweep::Leaderless => Some(proposal),
            Sweep::Preferred => Some(Proposal {
                election: Election::Preferred,
                ..proposal
            }),
        },
    );
    Slice {
        records,
        seen,
        after,
    }
}

/// Removes a broker from the next ISRs before its new incarnation registers. After an unclean shutdown it may have lost records,
/// so it also leaves the ELRs.
pub(super) fn restart_slice(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    broker: NodeId,
    is_clean: bool,
) -> Vec<Record> {
    let limit = Capacity::ControllerSlice.size(context.planted);
    let in_sync = image.partitions_in_sync_with(broker);
    let mut keys: Vec<TopicIdPartition> = in_sync.take(limit).collect();
    if !is_clean && keys.is_empty() {
        let eligible = image.partitions_eligible_for(broker);
        keys = eligible.take(limit).collect();
    }
    decide_each(image, context, None, keys, |proposal, _| {
        Some(Proposal {
            restarted_uncleanly: (!is_clean
                && !context.planted.has(Planted::UNCLEAN_BROKER_IN_ELR))
            .then_some(broker),
            ..proposal.without(broker)
        })
    })
}

/// Evaluates the proposal that `propose` makes for each partition.
fn decide_each(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    reports: Option<&LogReports>,
    keys: Vec<TopicIdPartition>,
    propose: impl for<'p> Fn(Proposal<'p>, &PartitionImage) -> Option<Proposal<'p>>,
) -> Vec<Record> {
    let mut election_config = ElectionConfigReader::new(image, context);
    let mut decide = |key: TopicIdPartition| {
        let (topic_id, partition_id) = (key.topic_id, key.partition);
        let topic = image.topic_by_id(topic_id)?;
        let partition = topic.partition(partition_id)?;
        let may_lead = |id| may_lead(image, context, partition, id);
        let proposal = Proposal {
            reports,
            ..Proposal::new(
                (image, context),
                partition,
                election_config.of(topic),
                &may_lead,
            )
        };
        let change: PartitionChangeV1 =
            propose(proposal, partition)?.decide(topic_id, partition_id)?;
        Some(Record::from(change))
    };
    keys.into_iter().filter_map(&mut decide).collect()
}
