//! Attaches the model source of a cluster link to the network, where it counts as a client.

use super::{Cluster, inject::Effect};
use crate::{
    client::{ClientInput, ClientLink},
    linking::SourceFault,
    network::{End, LinkId, Packet, Side},
    source::{Server, SharedSource, broker_at},
};

pub(crate) fn attach(cluster: &mut Cluster, source: &SharedSource) {
    cluster.applications.source = Some((cluster.visitors.len(), source.clone()));
    cluster.add_application(Box::new(Server::new(source.clone())));
}

pub(crate) fn source(cluster: &Cluster) -> Option<SharedSource> {
    Some(cluster.applications.source.as_ref()?.1.clone())
}

/// Returns the source's end and listener, if it has this address.
pub(super) fn listener(cluster: &Cluster, host: &str, port: u16) -> Option<(End, u16)> {
    Some((
        End::Client(cluster.applications.source.as_ref()?.0),
        broker_at(host, port)?,
    ))
}

pub(super) fn accept(cluster: &mut Cluster, client: usize, link: LinkId, listener: u16) {
    let own = ClientLink::accepted(link, listener);
    cluster.links_of_clients.insert(link, (client, own));
    cluster.visitors[client].links.insert(own, link);
    if let Some((_, Some((at, arrival)))) =
        cluster
            .network
            .send(cluster.now(), link, Side::Dialer, Packet::Opened)
    {
        cluster.schedule_arrival(at, arrival);
    }
    cluster.feed_client(client, ClientInput::Opened(own));
}

pub(super) fn inject(cluster: &mut Cluster, fault: SourceFault) -> Effect {
    match cluster.applications.source.clone() {
        Some((client, source)) if source.borrow_mut().inject(cluster.now(), fault) => {
            cluster.feed_client(client, ClientInput::Timeout);
            Effect::Now
        }
        _ => Effect::None,
    }
}
