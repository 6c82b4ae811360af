//! Sends leaders the requests to hand over, and holds an ElectLeaders response until they have done so.

use super::Controller;
use crate::{
    controller::{
        decide::{Decision, DecisionContext},
        image::MetadataImage,
        messages::{
            BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, ElectLeadersResponseData,
            ErrorCode, wire_string,
        },
        records::Record,
        request::{ControllerReply, Ticket},
    },
    ids::{NodeId, TopicIdPartition, Uuid},
    protocol::private::{Carrier, HandoverSupport},
    time::Instant,
};

/// How long an ElectLeaders response waits. Other requests that the same broker forwards wait behind it.
const ELECTION_MS_MAX: u64 = 5_000;

const NOT_CAUGHT_UP: &str = "The in-sync replicas have not caught up with the leader yet. The preferred leader takes over when they have.";

/// An ElectLeaders request whose partitions have yet to be handed over.
#[derive(Debug)]
pub(super) struct PendingElection {
    ticket: Ticket,
    reply: ElectLeadersResponseData,
    /// One for each topic of the reply.
    topic_ids: Vec<Uuid>,
    awaited: Vec<TopicIdPartition>,
    until: Instant,
}

impl PendingElection {
    pub(super) const fn ticket(&self) -> Ticket {
        self.ticket
    }

    pub(super) const fn deadline(&self) -> Instant {
        self.until
    }

    /// Reports the partitions whose preferred replica does not lead after all.
    fn into_reply(
        mut self,
        image: &MetadataImage,
        is_pending: impl Fn(TopicIdPartition) -> bool,
    ) -> ControllerReply {
        let results = self.reply.replica_election_results.iter_mut();
        for (of_topic, topic_id) in results.zip(self.topic_ids) {
            let accepted = of_topic.partition_result.iter_mut();
            for result in accepted.filter(|it| it.error_code == 0) {
                let key = TopicIdPartition::new(topic_id, result.partition_id);
                let (code, message) = match image.partition_at(key) {
                    Some(partition) if partition.has_preferred_leader() => continue,
                    Some(_) if is_pending(key) => (ErrorCode::RequestTimedOut, NOT_CAUGHT_UP),
                    Some(_) => (
                        ErrorCode::PreferredLeaderNotAvailable,
                        "The preferred leader was not available.",
                    ),
                    None => (ErrorCode::UnknownTopicOrPartition, "The topic was deleted."),
                };
                result.error_code = code.code();
                result.error_message = Some(wire_string(message));
            }
        }
        ControllerReply::ElectLeaders(self.reply)
    }
}

impl Controller {
    /// Like [`Self::adopt`], for an ElectLeaders request.
    pub(super) fn adopt_elections(
        &mut self,
        now: Instant,
        ticket: Ticket,
        decision: Decision<ControllerReply>,
    ) {
        let key = |record: &Record| match record {
            Record::PartitionChange(it) => {
                Some(TopicIdPartition::new(it.topic_id, it.partition_id))
            }
            _ => None,
        };
        let mut awaited: Vec<TopicIdPartition> = decision.records.iter().filter_map(key).collect();
        self.append_planned(decision.records);

        let leading = self.leading.as_mut().expect("the caller checked the role");
        let handovers = &leading.balancer.handovers;
        awaited.retain(|key| handovers.successor(&leading.speculative, *key).is_some());
        match decision.reply {
            ControllerReply::ElectLeaders(reply) if !awaited.is_empty() => {
                let topics = reply.replica_election_results.iter();
                let topics = topics.map(|it| leading.speculative.topic(it.topic.as_str()));
                let topic_ids = topics
                    .map(|it| it.map_or(Uuid::ZERO, |topic| topic.id()))
                    .collect();
                leading.elections.push(PendingElection {
                    ticket,
                    reply,
                    topic_ids,
                    awaited,
                    until: now.plus_millis(ELECTION_MS_MAX),
                });
            }
            reply => leading.park(ticket, reply),
        }
    }

    /// Appends a decision's records, except for those that must wait for a live leader to resign.
    pub(super) fn append_planned(&mut self, records: Vec<Record>) {
        let context = DecisionContext {
            node_id: self.node_id,
            fixed: &self.fixed,
            planted: self.planted,
        };
        if let Some(leading) = &mut self.leading {
            let records =
                (leading.balancer.handovers).defer(&leading.speculative, &context, records);
            leading.append(records, &mut self.outputs);
        }
    }

    /// Responds to the ElectLeaders requests whose handovers have ended or take too long.
    pub(super) fn finish_elections(&mut self, now: Instant) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        for mut election in std::mem::take(&mut leading.elections) {
            let image = &leading.speculative;
            let is_pending = |key| leading.balancer.handovers.successor(image, key).is_some();
            while election.awaited.pop_if(|key| !is_pending(*key)).is_some() {}
            if election.awaited.is_empty() || election.until <= now {
                let (ticket, reply) = (election.ticket, election.into_reply(image, is_pending));
                leading.park(ticket, reply);
            } else {
                leading.elections.push(election);
            }
        }
    }

    /// Adds a broker's requests to the response to its valid heartbeat.
    pub(super) fn request_handovers(
        &mut self,
        request: &BrokerHeartbeatRequestData,
        response: &mut BrokerHeartbeatResponseData,
    ) {
        let (Some(leading), broker) = (&mut self.leading, NodeId(request.broker_id)) else {
            return;
        };
        let (image, handovers) = (&leading.speculative, &mut leading.balancer.handovers);
        if !request.has_payload::<HandoverSupport>() {
            let records = handovers.elect_without_handover(image, broker);
            leading.append(records, &mut self.outputs);
        } else if let Some(requests) = handovers.next_requests(image, broker, self.planted) {
            response.set_payload(&requests);
        }
    }
}
