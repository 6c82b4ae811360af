//! Attaches the model source of a cluster link to the network, where it counts as a client.

use super::{Cluster, inject::Effect};
use crate::{
    client::{ClientInput, ClientLink},
    linking::SourceFault,
    network::{End, LinkId, Packet, Side},
    source::{Server, SharedSource, broker_at},
};

impl Cluster {
    pub(crate) fn attach_source(&mut self, source: &SharedSource) {
        self.applications.source = Some((self.visitors.len(), source.clone()));
        self.add_application(Box::new(Server::new(source.clone())));
    }

    pub(crate) fn source(&self) -> Option<SharedSource> {
        Some(self.applications.source.as_ref()?.1.clone())
    }

    /// Returns the source's end and listener, if it has this address.
    pub(super) fn source_listener(&self, host: &str, port: u16) -> Option<(End, u16)> {
        Some((
            End::Client(self.applications.source.as_ref()?.0),
            broker_at(host, port)?,
        ))
    }

    pub(super) fn accept_at_source(&mut self, client: usize, link: LinkId, listener: u16) {
        let own = ClientLink::accepted(link, listener);
        self.links_of_clients.insert(link, (client, own));
        self.visitors[client].links.insert(own, link);
        if let Some((_, Some((at, arrival)))) =
            self.network
                .send(self.now(), link, Side::Dialer, Packet::Opened)
        {
            self.schedule_arrival(at, arrival);
        }
        self.feed_client(client, ClientInput::Opened(own));
    }

    pub(super) fn inject_source_fault(&mut self, fault: SourceFault) -> Effect {
        match self.applications.source.clone() {
            Some((client, source)) if source.borrow_mut().inject(self.now(), fault) => {
                self.feed_client(client, ClientInput::Timeout);
                Effect::Now
            }
            _ => Effect::None,
        }
    }
}
