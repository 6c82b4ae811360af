//! The clients that have lately had an error or been throttled. They are often too small to rank by their traffic.

use std::{collections::BTreeMap, net::IpAddr};

use crate::protocol::{
    ErrorCode,
    private::{ClientName, ClientProblem},
};

const CLIENTS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Problems {
    /// Each with the number of its last update.
    clients: BTreeMap<ClientName, (u64, ClientProblem)>,
    updates: u64,
}

impl Problems {
    /// Returns a client's entry. A new one may replace the entry that has been unchanged longest.
    pub(super) fn update(&mut self, client: &ClientName, host: IpAddr) -> &mut ClientProblem {
        if !self.clients.contains_key(client) {
            if self.clients.len() == CLIENTS_MAX {
                let oldest = self.clients.values().map(|(update, _)| *update).min();
                (self.clients).retain(|_, (update, _)| Some(*update) != oldest);
            }
            let problem = ClientProblem {
                host,
                error: None,
                throttled_until_ms: None,
            };
            self.clients.insert(client.clone(), (0, problem));
        }

        self.updates += 1;
        let (update, problem) = self.clients.get_mut(client).expect("it was inserted");
        (*update, problem.host) = (self.updates, host);
        problem
    }

    pub(super) fn report(&self) -> Vec<(ClientName, ClientProblem)> {
        let all = self.clients.iter();
        all.map(|(name, (_, it))| (name.clone(), it.clone()))
            .collect()
    }
}

/// Returns whether an error is a step of the protocol, or only sends the client to another broker.
pub(super) const fn is_routine(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::MemberIdRequired
            | ErrorCode::RebalanceInProgress
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
    )
}
