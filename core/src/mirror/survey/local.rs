//! The questions of a survey to the brokers of this cluster.

use std::collections::BTreeSet;

use crate::{
    controller::{decide::OFFSETS_TOPIC, image::MetadataImage},
    ids::{Epoch, NodeId, Uuid},
    mirror::Host,
    protocol::{
        RequestBody, ResponseBody,
        messages::ListGroupsRequestData,
        private::{Carrier, linking::GroupsOfLink},
    },
    registry::Command,
};

/// The first version with tagged fields.
const LIST_GROUPS_VERSION: i16 = 3;

/// The leader of each partition of the offsets topic, and its epoch.
type Coordinators = Vec<(NodeId, Epoch)>;

#[derive(Debug, Default)]
pub(super) struct LocalCalls {
    listings: BTreeSet<u64>,
    /// The groups whose offsets the link has stored; `None` unless every broker was asked, and none has failed.
    groups: Option<Vec<String>>,
    /// The coordinators when the brokers were asked.
    coordinators: Option<Coordinators>,
    vacating: Option<u64>,
    registry_rejection: Option<String>,
}

impl LocalCalls {
    pub(super) fn list_groups(&mut self, host: &mut Host<'_, '_>, link: Uuid) {
        self.groups = Some(Vec::new());
        self.coordinators = coordinators(host.image());
        for broker in host.image().brokers().values() {
            if broker.is_active() {
                let request = RequestBody::ListGroups(
                    ListGroupsRequestData::default().with_payload(&GroupsOfLink(link)),
                );
                let call = host.shared.call(broker.id, LIST_GROUPS_VERSION, request);
                self.listings.insert(call);
            }
        }
    }

    /// The registry decides in one step that it is unused and takes no more schemas, so the mirror replaces none.
    pub(super) fn vacate_registry(&mut self, host: &mut Host<'_, '_>, is_dry_run: bool) {
        let request = RequestBody::ReadShareGroupState(Command::Vacate { is_dry_run }.to_request());
        self.vacating = Some(host.shared.call(host.node_id(), 0, request));
    }

    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        if self.listings.remove(&call) {
            match (response, &mut self.groups) {
                (Some(ResponseBody::ListGroups(body)), Some(groups)) if body.error_code == 0 => {
                    groups.extend(body.groups.iter().map(|group| group.group_id.to_string()));
                }
                _ => self.groups = None,
            }
        } else if self.vacating.take_if(|own| *own == call).is_some() {
            let outcome = match response {
                Some(ResponseBody::ReadShareGroupState(body)) => Command::outcome(body),
                _ => None,
            };
            self.registry_rejection = match outcome {
                Some(outcome) => outcome.err().map(|error| error.message),
                None => Some("The registry here does not respond.".to_owned()),
            };
        }
    }

    /// No broker lists the groups of a partition that has no leader, or that moves meanwhile, and none reports an error for it.
    pub(super) fn take_groups(&mut self, image: &MetadataImage) -> Option<Vec<String>> {
        let is_complete = self.coordinators.is_some() && self.coordinators == coordinators(image);
        self.groups.take().filter(|_| is_complete)
    }

    pub(super) const fn take_registry_rejection(&mut self) -> Option<String> {
        self.registry_rejection.take()
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.listings.is_empty() || self.vacating.is_some()
    }
}

/// Returns `None` if a partition has no active leader.
fn coordinators(image: &MetadataImage) -> Option<Coordinators> {
    let mut coordinators = Vec::new();
    let Some(topic) = image.topic(OFFSETS_TOPIC) else {
        return Some(coordinators);
    };
    for index in 0..topic.partition_count() {
        let partition = topic.partition(index)?;
        image
            .brokers()
            .get(&partition.leader)
            .filter(|leader| leader.is_active())?;
        coordinators.push((partition.leader, partition.leader_epoch));
    }
    Some(coordinators)
}
