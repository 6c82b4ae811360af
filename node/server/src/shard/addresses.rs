//! Counts the connections of each client address, and holds `max.connections.per.ip.overrides`.

use std::{cell::RefCell, collections::HashMap, net::IpAddr, rc::Rc, time::Duration};

use tokio::{net::lookup_host, task::JoinSet, time::sleep};

const LOOKUP_RETRY: Duration = Duration::from_secs(5);

type Overrides = Rc<RefCell<HashMap<IpAddr, usize>>>;

#[derive(Debug, Default)]
pub(super) struct Addresses {
    connections: HashMap<IpAddr, usize>,
    configured: Vec<(String, usize)>,
    overrides: Overrides,
    lookups: JoinSet<()>,
}

impl Addresses {
    /// `limit` applies unless the address has an override.
    pub(super) fn has_room(&self, address: IpAddr, limit: usize) -> bool {
        let limit = self
            .overrides
            .borrow()
            .get(&address)
            .copied()
            .unwrap_or(limit);
        self.connections.get(&address).copied().unwrap_or(0) < limit
    }

    /// Returns the address with the most connections, and their number.
    pub(super) fn busiest(&self) -> Option<(IpAddr, usize)> {
        let all = self
            .connections
            .iter()
            .map(|(address, count)| (*address, *count));
        all.max_by_key(|(address, count)| (*count, *address))
    }

    pub(super) fn add(&mut self, address: IpAddr) {
        *self.connections.entry(address).or_default() += 1;
    }

    pub(super) fn remove(&mut self, address: IpAddr) {
        if let Some(count) = self.connections.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.connections.remove(&address);
            }
        }
    }

    /// An address takes effect at once, a host name when it has resolved.
    pub(super) fn set_overrides(&mut self, configured: &[(String, usize)]) {
        if self.configured == configured {
            return;
        }
        self.configured = configured.to_vec();
        (self.overrides, self.lookups) = Default::default();
        for (host, limit) in configured.iter().cloned() {
            if let Ok(address) = host.parse::<IpAddr>() {
                self.overrides
                    .borrow_mut()
                    .insert(address.to_canonical(), limit);
            } else {
                let overrides = Rc::clone(&self.overrides);
                self.lookups.spawn_local(resolve(host, limit, overrides));
            }
        }
    }
}

async fn resolve(host: String, limit: usize, overrides: Overrides) {
    let mut has_warned = false;
    let found = loop {
        match lookup_host((host.as_str(), 0)).await {
            Ok(found) => break found,
            Err(error) if !std::mem::replace(&mut has_warned, true) => {
                tracing::warn!(host, %error, "cannot resolve a host of max.connections.per.ip.overrides; retrying");
            }
            Err(_) => {}
        }
        sleep(LOOKUP_RETRY).await;
    };
    let mut overrides = overrides.borrow_mut();
    for address in found {
        overrides
            .entry(address.ip().to_canonical())
            .or_insert(limit);
    }
}
