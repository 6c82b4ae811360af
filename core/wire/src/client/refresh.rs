//! Schedules metadata refreshes and applies their responses.
//!
//! One refresh runs at a time. If the broker is slow, the request is hedged to another one and the first response wins.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    backoff::Backoff,
    channel::BrokerChannel,
    network::{Loss, Network, Peer, Tag},
};
use crate::{
    ids::TopicName,
    protocol::{
        ApiKey, KafkaString,
        messages::{MetadataRequestData, MetadataRequestTopic},
    },
    time::Instant,
};

/// A frozen or partitioned broker closes no connection. While one is this late, metadata is refreshed at this interval.
pub(super) const STALL_MS: u64 = 2_000;

/// After this many refreshes in quick succession the next goes to another broker: one that is partitioned from the controller
/// returns the same stale leaders forever.
const ROTATE_AFTER: u32 = 5;

/// The tracked topics and the refresh schedule.
#[derive(Clone, Debug)]
pub(super) struct Refresh {
    topics: BTreeSet<TopicName>,
    needed: bool,
    /// The brokers with a request of the current refresh in flight.
    in_flight: BTreeSet<Peer>,
    /// The id of the current refresh; responses with other ids are stale.
    refresh_id: u64,
    /// When to send a hedged request to another broker.
    hedge_at: Instant,
    failures: u32,
    /// Rate-limits refreshes.
    not_before: Instant,
    /// When the cached metadata expires.
    stale_at: Instant,
    /// When the last response arrived.
    pub(super) updated_at: Instant,
    /// Responses in quick succession, and the brokers that sent them.
    streak: u32,
    responders: BTreeSet<Peer>,
}

impl Refresh {
    pub(super) const fn new() -> Self {
        Self {
            topics: BTreeSet::new(),
            needed: false,
            in_flight: BTreeSet::new(),
            refresh_id: 0,
            hedge_at: Instant::ORIGIN,
            failures: 0,
            not_before: Instant::ORIGIN,
            stale_at: Instant::NEVER,
            updated_at: Instant::ORIGIN,
            streak: 0,
            responders: BTreeSet::new(),
        }
    }

    /// Schedules a refresh.
    pub(super) const fn request(&mut self) {
        self.needed = true;
    }

    /// Starts tracking a topic.
    pub(super) fn want(&mut self, topic: &TopicName) {
        if !self.topics.contains(topic) {
            self.topics.insert(topic.clone());
            self.needed = true;
        }
    }

    pub(super) fn forget(&mut self, topic: &TopicName) {
        self.topics.remove(topic);
    }

    /// Returns whether no refresh is requested or in flight.
    pub(super) fn is_settled(&self) -> bool {
        !self.needed && self.in_flight.is_empty()
    }

    fn record_response(&mut self, now: Instant, peer: Peer) {
        if now > self.updated_at.plus_millis(2 * STALL_MS) {
            self.streak = 0;
        }
        self.updated_at = now;
        self.streak = self.streak.saturating_add(1);
        if self.streak == 1 || self.responders.contains(&peer) {
            self.responders.clear();
        }
        self.responders.insert(peer);
    }

    pub(super) fn due(&self) -> Option<Instant> {
        if !self.in_flight.is_empty() {
            Some(self.hedge_at)
        } else if self.needed {
            Some(self.not_before)
        } else {
            Some(self.stale_at.max(self.not_before)).filter(|at| *at != Instant::NEVER)
        }
    }
}

impl<T> Network<T> {
    /// Returns when to check whether another broker has taken over from one that does not respond.
    pub(super) fn stall_check_at(&self) -> Option<Instant> {
        if self.cluster.brokers.len() < 2 || !self.refresh.is_settled() {
            return None;
        }
        let since = self
            .channels
            .values()
            .filter_map(BrokerChannel::expected_from)
            .min()?;
        Some(since.max(self.refresh.updated_at).plus_millis(STALL_MS))
    }

    /// Sends a Metadata request if one is due and a broker is ready.
    pub(super) fn refresh_metadata(&mut self, now: Instant) {
        if self.stall_check_at().is_some_and(|at| at <= now) {
            self.refresh.request();
        }
        if self.refresh.due().is_none_or(|at| at > now) {
            return;
        }
        let in_flight = self.refresh.in_flight.clone();
        let rotates = in_flight.is_empty() && self.refresh.streak >= ROTATE_AFTER;
        let avoided = if rotates {
            &self.refresh.responders
        } else {
            &in_flight
        }
        .clone();
        let peer = self.any_peer(now, &avoided);
        let Some(peer) = peer.filter(|peer| !in_flight.contains(peer)) else {
            return;
        };
        let Some(version) = self.version(peer, ApiKey::Metadata, i16::MAX) else {
            self.close(now, peer, Loss::Malformed);
            return;
        };
        let topic = |name: &TopicName| MetadataRequestTopic {
            name: Some(KafkaString::from(name.as_str().to_owned())),
            ..Default::default()
        };
        let request = MetadataRequestData {
            topics: Some(self.refresh.topics.iter().map(topic).collect()),
            allow_auto_topic_creation: self.config.allow_auto_create_topics,
            ..Default::default()
        };
        let refresh = &mut self.refresh;
        if in_flight.is_empty() {
            refresh.refresh_id += 1;
            // A hedged request must not clear this: the original may win, and it predates later refresh requests.
            refresh.needed = false;
        }
        refresh.in_flight.insert(peer);
        refresh.hedge_at = now.plus_millis(self.config.broker_patience_ms);
        let tag = Tag::Metadata(refresh.refresh_id);
        if self.transmit(now, peer, version, &request, tag).is_err() {
            self.metadata_failed(now);
        }
    }

    /// Handles one lost request; hedged ones may still succeed.
    pub(super) fn metadata_lost(&mut self, now: Instant, peer: Peer, refresh_id: u64) {
        let refresh = &mut self.refresh;
        let was_in_flight = refresh.refresh_id == refresh_id && refresh.in_flight.remove(&peer);
        if was_in_flight && refresh.in_flight.is_empty() {
            self.metadata_failed(now);
        }
    }

    fn metadata_failed(&mut self, now: Instant) {
        let backoff = self.retry_backoff();
        let refresh = &mut self.refresh;
        refresh.in_flight.clear();
        refresh.needed = true;
        refresh.failures = refresh.failures.saturating_add(1);
        let wait = backoff.wait_ms(refresh.failures, &mut self.rng);
        refresh.not_before = now.plus_millis(wait);
    }

    pub(super) fn on_metadata(
        &mut self,
        now: Instant,
        peer: Peer,
        refresh_id: u64,
        version: i16,
        frame: &Bytes,
    ) {
        // Another broker was faster.
        if refresh_id != self.refresh.refresh_id || !self.refresh.in_flight.contains(&peer) {
            return;
        }
        let response = self.decode::<MetadataRequestData>(now, peer, version, frame);
        // A broker that has just started may list no brokers, which is unusable.
        let Some(mut response) = response.filter(|response| !response.brokers.is_empty()) else {
            self.metadata_lost(now, peer, refresh_id);
            return;
        };
        let wanted = &self.refresh.topics;
        response.topics.retain(|topic| {
            let name = topic.name.as_ref();
            name.is_some_and(|name| wanted.contains(name.as_str()))
        });
        self.cluster.update(response);
        self.cluster.topics.retain(|name, _| wanted.contains(name));
        self.refresh.in_flight.clear();
        self.refresh.failures = 0;
        self.refresh.record_response(now, peer);
        let wait = self.retry_backoff().wait_ms(1, &mut self.rng);
        self.refresh.not_before = now.plus_millis(wait);
        self.refresh.stale_at = now.plus_millis(self.config.metadata_max_age_ms);
        self.follow_brokers(now);
    }

    pub(super) const fn retry_backoff(&self) -> Backoff {
        Backoff {
            first_ms: self.config.retry_backoff_ms,
            max_ms: self.config.retry_backoff_max_ms,
        }
    }

    /// Updates the connections to match the brokers in the metadata.
    fn follow_brokers(&mut self, now: Instant) {
        let brokers = self.cluster.brokers.clone();
        for (id, address) in &brokers {
            let peer = Peer::Broker(*id);
            if self.channels.get(&peer).map(|channel| &channel.address) == Some(address) {
                continue;
            }
            self.close(now, peer, Loss::Disconnected);
            let same = |(peer, channel): (&Peer, &BrokerChannel<Tag<T>>)| {
                let bootstrap = matches!(peer, Peer::Bootstrap(_));
                (bootstrap && channel.is_ready() && channel.address == *address).then_some(*peer)
            };
            match self.channels.iter().find_map(same) {
                Some(bootstrap) => self.rename(bootstrap, peer),
                None => {
                    self.channels
                        .insert(peer, BrokerChannel::new(address.clone()));
                }
            }
        }
        let stays = |peer: &Peer, channel: &BrokerChannel<Tag<T>>| match peer {
            Peer::Broker(id) => brokers.contains_key(id),
            Peer::Coordinator => true,
            // The bootstrap list is for when no broker can be reached.
            Peer::Bootstrap(_) => {
                channel.connection().is_none() || (channel.is_ready() && channel.in_flight() > 0)
            }
        };
        let go: Vec<Peer> = self
            .channels
            .iter()
            .filter(|(peer, channel)| !stays(peer, channel))
            .map(|(peer, _)| *peer)
            .collect();
        for peer in go {
            self.close(now, peer, Loss::Disconnected);
            if matches!(peer, Peer::Broker(_)) {
                self.channels.remove(&peer);
            }
        }
    }
}
