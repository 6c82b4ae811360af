//! Decides whether this node may stop now, for `/may-stop`.
//!
//! A stop must wait only if waiting can help. A quorum of two voters, or a partition with one replica, never survives it.

use std::{collections::BTreeMap, fmt, time::Duration};

use seedlog_core::{broker::Status, controller::image::PartitionImage, ids::NodeId};
use tokio::{task::JoinSet, time::timeout};

use super::access::View;
use crate::resolver;

/// An address that has vanished refuses no connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// What a partition can no longer do after a stop, from bad to worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Halt {
    Writes,
    Everything,
}

impl Halt {
    /// `staying` in-sync replicas are left, and a write with `acks=all` needs `min_isr`.
    pub const fn of(staying: usize, min_isr: usize) -> Option<Self> {
        match staying {
            0 => Some(Self::Everything),
            _ if staying < min_isr => Some(Self::Writes),
            _ => None,
        }
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::Writes => "writes with acks=all",
            Self::Everything => "reads and writes",
        }
    }
}

/// The cluster without this node.
pub(super) struct StopCheck<'a> {
    status: &'a Status,
    /// The other brokers that are unfenced, are not about to stop, and accept connections at their advertised names.
    staying: Vec<NodeId>,
}

impl<'a> StopCheck<'a> {
    /// `leaving` are the nodes that the caller stops too.
    pub(super) async fn probe(status: &'a Status, leaving: &[NodeId]) -> Self {
        let others = status.brokers.iter().filter(|broker| {
            broker.id != status.node_id && broker.is_active() && !leaving.contains(&broker.id)
        });
        // The metadata learns late of a silent failure, and never of a name that still leads to an old address.
        let mut probes = JoinSet::new();
        for broker in others {
            let listener = status.inter_broker_listener.as_ref();
            let mut endpoints = broker.endpoints.iter();
            let Some(endpoint) = endpoints.find(|it| listener.is_none_or(|name| it.name == *name))
            else {
                continue;
            };
            let (id, host, port) = (broker.id, endpoint.host.clone(), endpoint.port);
            probes.spawn_local(async move {
                let connected = timeout(CONNECT_TIMEOUT, resolver::connect(&host, port)).await;
                matches!(connected, Ok(Ok(_))).then_some(id)
            });
        }
        let staying = probes.join_all().await.into_iter().flatten().collect();
        Self { status, staying }
    }

    /// Returns why the node should keep running, if it should.
    pub(super) fn objection(&self, view: View) -> Option<String> {
        if self.status.brokers.is_empty() {
            return None;
        }
        if self.status.quorum.leader.is_none() {
            return Some("no quorum leader is known, so the metadata may be stale".to_owned());
        }
        self.quorum_objection()
            .or_else(|| self.partition_objection(view))
    }

    /// Returns a further line for each way in which the stop halts topics, whether or not waiting can help.
    pub(super) fn halts(&self, view: View) -> String {
        let mut topics = BTreeMap::<Halt, Vec<&str>>::new();
        for (topic, min_isr) in &self.status.topics {
            let own =
                (topic.partitions().iter()).filter(|it| it.isr.contains(&self.status.node_id));
            let halts = own.filter_map(|it| {
                let replicas = it.replicas.len().saturating_sub(it.adding_replicas.len());
                Halt::of(self.count_staying(&it.isr), replicas.min(*min_isr))
            });
            if let Some(worst) = halts.max() {
                topics.entry(worst).or_default().push(topic.name().as_str());
            }
        }

        let lines = topics.into_iter().rev().map(|(halt, topics)| match view {
            View::Names => format!("\nhalts {}: {}", halt.name(), topics.join(",")),
            View::Figures => format!("\nhalts {}: {} topic(s)", halt.name(), topics.len()),
        });
        lines.collect()
    }

    /// Returns the registered brokers.
    pub(super) fn brokers(&self) -> Ids {
        Ids(self.status.brokers.iter().map(|it| it.id).collect())
    }

    fn quorum_objection(&self) -> Option<String> {
        let voters: Vec<NodeId> = self.status.voters.iter().map(|(id, _)| *id).collect();
        let majority = voters.len() / 2 + 1;
        let is_needed = voters.contains(&self.status.node_id)
            && voters.len() > majority
            && self.count_staying(&voters) < majority;
        is_needed.then(|| {
            format!(
                "the quorum would lose its majority; voters that are down, unreachable or stopping: {}",
                self.missing(&voters, &voters)
            )
        })
    }

    fn partition_objection(&self, view: View) -> Option<String> {
        let mut at_risk = self.status.topics.iter().flat_map(|(topic, min_isr)| {
            let partitions = topic.partitions().iter().enumerate();
            partitions
                .filter(|(_, partition)| self.is_needed_by(partition, *min_isr))
                .map(|(index, partition)| (topic.name(), index, partition))
        });
        let (topic, index, first) = at_risk.next()?;
        let example = match view {
            View::Names => format!(", such as {topic}-{index}; its"),
            View::Figures => "; the first one's".to_owned(),
        };
        Some(format!(
            "{} partition(s) would have too few in-sync replicas{example} replicas that are down, unreachable, \
             behind or stopping: {}",
            at_risk.count() + 1,
            self.missing(&first.replicas, &first.isr)
        ))
    }

    fn is_needed_by(&self, partition: &PartitionImage, min_isr: usize) -> bool {
        // A throttled reassignment can take days, and does not make a stop worse than it was before.
        let replicas = (partition.replicas.len()).saturating_sub(partition.adding_replicas.len());
        partition.isr.contains(&self.status.node_id)
            && self.count_staying(&partition.isr) < min_isr.min(replicas.saturating_sub(1))
    }

    fn count_staying(&self, nodes: &[NodeId]) -> usize {
        nodes.iter().filter(|id| self.staying.contains(id)).count()
    }

    /// Returns the other `members` that are not both `current` and staying.
    fn missing(&self, members: &[NodeId], current: &[NodeId]) -> Ids {
        let mut ids = members.to_vec();
        ids.retain(|id| {
            *id != self.status.node_id && !(current.contains(id) && self.staying.contains(id))
        });
        ids.sort();
        Ids(ids)
    }
}

/// Node ids, separated by commas.
pub(super) struct Ids(Vec<NodeId>);

impl fmt::Display for Ids {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.0.iter().map(ToString::to_string).collect();
        out.write_str(&ids.join(","))
    }
}

/// Parses the query `without=ID,...`.
pub(super) fn leaving(query: &str) -> Option<Vec<NodeId>> {
    if query.is_empty() {
        return Some(Vec::new());
    }
    let ids = query.strip_prefix("without=")?.split_terminator(',');
    ids.map(|id| id.parse().ok().map(NodeId)).collect()
}
