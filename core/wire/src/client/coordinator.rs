//! A channel to a group or transaction coordinator: discovery, failover and backoff, with one request in flight.

use crate::{
    client::{
        ApiError, ClientConfig, RequestError,
        channel::BrokerChannel,
        group_requests::{self, KeyType},
        hedge::Hedge,
        network::{Loss, Network, Peer},
        refresh::STALL_MS,
        request::Response,
    },
    protocol::{ClientRequest, messages::FindCoordinatorRequestData},
    time::Instant,
};

#[derive(Debug)]
pub(super) enum Tag<T> {
    FindCoordinator(Peer),
    Member(T),
}

#[derive(Debug)]
pub(super) struct Coordinator<T> {
    pub(super) network: Network<Tag<T>>,
    key: String,
    key_type: KeyType,
    lookup: Hedge,
    looked_up_at: Instant,
    /// The last request failed in a way that suggests another coordinator.
    is_suspect: bool,
    is_busy: bool,
    failures: u32,
    not_before: Instant,
    /// The last retriable error, until the coordinator serves a request.
    last_error: Option<ApiError>,
}

impl<T> Coordinator<T> {
    pub(super) fn new(client: ClientConfig, group_id: &str) -> Self {
        Self {
            network: Network::new(client),
            key: group_id.to_owned(),
            key_type: KeyType::Group,
            lookup: Hedge::default(),
            looked_up_at: Instant::ORIGIN,
            is_suspect: true,
            is_busy: false,
            failures: 0,
            not_before: Instant::ORIGIN,
            last_error: None,
        }
    }

    pub(super) fn for_transactions(client: ClientConfig, transactional_id: &str) -> Self {
        Self {
            key_type: KeyType::Transaction,
            ..Self::new(client, transactional_id)
        }
    }

    /// Switches to the coordinator of another key.
    pub(super) fn set_key(&mut self, key: &str) {
        if self.key != key {
            key.clone_into(&mut self.key);
            self.is_suspect = true;
        }
    }

    /// Looks up the coordinator and connects as needed. Returns whether a request may be sent.
    pub(super) fn ensure(&mut self, now: Instant) -> Result<bool, RequestError> {
        if self.lookup_at().is_some_and(|at| at <= now)
            && let Some(peer) = self.lookup.next(now, &mut self.network)
        {
            group_requests::find_coordinator_of(
                &mut self.network,
                now,
                peer,
                Tag::FindCoordinator(peer),
                (self.key_type, &self.key),
            )?;
        }
        Ok(!self.is_suspect
            && self.network.ensure(now, Peer::Coordinator)
            && !self.is_busy
            && now >= self.not_before)
    }

    fn lookup_at(&self) -> Option<Instant> {
        let channel = self.network.channels.get(&Peer::Coordinator);
        let Some(channel) = channel.filter(|channel| !self.is_suspect && channel.failures() == 0)
        else {
            return Some(Instant::ORIGIN);
        };
        // Only another broker can reveal whether the coordinator is frozen or just holding a JoinGroup.
        Some(
            channel
                .pending_since()?
                .max(self.looked_up_at)
                .plus_millis(STALL_MS),
        )
    }

    /// Sends a request that the coordinator may hold for `held_ms`.
    pub(super) fn send<R: ClientRequest>(
        &mut self,
        now: Instant,
        tag: T,
        held_ms: u64,
        build: impl FnOnce(i16) -> R,
    ) -> Result<(), RequestError> {
        self.network
            .request(now, Peer::Coordinator, Tag::Member(tag), build)?;
        self.network.allow_hold(Peer::Coordinator, held_ms);
        self.is_busy = true;
        Ok(())
    }

    pub(super) fn send_up_to<R: ClientRequest>(
        &mut self,
        now: Instant,
        tag: T,
        version_max: i16,
        body: R,
    ) -> Result<(), RequestError> {
        self.network.request_up_to(
            now,
            Peer::Coordinator,
            Tag::Member(tag),
            version_max,
            |_| body,
        )?;
        self.is_busy = true;
        Ok(())
    }

    /// Abandons the request in flight.
    pub(super) fn interrupt(&mut self, now: Instant) {
        if self.is_busy {
            self.network
                .close(now, Peer::Coordinator, Loss::Disconnected);
        }
    }

    /// Returns the member's request if it has ended. Fails if the coordinator can never be found.
    pub(super) fn poll_response(
        &mut self,
        now: Instant,
    ) -> Result<Option<(T, Option<Response>)>, ApiError> {
        while let Some((tag, response)) = self.network.poll_response() {
            match tag {
                Tag::FindCoordinator(peer) => self.on_lookup(now, peer, response.as_ref())?,
                Tag::Member(tag) => {
                    self.is_busy = false;
                    return Ok(Some((tag, response)));
                }
            }
        }
        Ok(None)
    }

    fn on_lookup(
        &mut self,
        now: Instant,
        peer: Peer,
        response: Option<&Response>,
    ) -> Result<(), ApiError> {
        self.lookup.complete(now, peer, &mut self.network);
        self.looked_up_at = now;
        let response = self
            .network
            .read::<FindCoordinatorRequestData>(now, response);
        match response.and_then(|response| group_requests::coordinator(&response)) {
            Ok((_, address)) => {
                self.is_suspect = false;
                if self
                    .network
                    .channels
                    .get(&Peer::Coordinator)
                    .is_none_or(|channel| channel.address != address)
                {
                    self.network
                        .close(now, Peer::Coordinator, Loss::Disconnected);
                    self.network
                        .channels
                        .insert(Peer::Coordinator, BrokerChannel::new(address));
                }
            }
            Err(error) if error.code.is_retriable() => self.last_error = Some(error),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(super) fn on_success(&mut self) {
        self.failures = 0;
        self.last_error = None;
        self.lookup.reset_backoff();
    }

    /// Delays the next request after an error.
    pub(super) fn back_off(&mut self, now: Instant, error: ApiError) {
        self.is_suspect |= group_requests::is_coordinator_lost(error.code);
        self.failures = self.failures.saturating_add(1);
        self.not_before = now.plus_millis(self.network.quick_backoff_ms(self.failures));
        self.last_error = error.code.is_retriable().then_some(error);
    }

    /// Returns whether the coordinator is connected, and has served the last request or is holding one.
    pub(super) fn is_available(&self) -> bool {
        let is_connected = self
            .network
            .channels
            .get(&Peer::Coordinator)
            .is_some_and(BrokerChannel::is_ready);
        is_connected && !self.is_suspect && (self.is_busy || self.last_error.is_none())
    }

    pub(super) const fn last_error(&self) -> Option<&ApiError> {
        self.last_error.as_ref()
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let timers = [
            self.lookup_at(),
            self.lookup.deadline(now),
            Some(self.not_before),
        ];
        timers
            .into_iter()
            .flatten()
            .filter(|at| *at > now)
            .chain(self.network.deadline(now))
            .min()
    }
}
