//! Batches the requests of one link's [`Feed`]s, with one in flight per source broker.

use std::collections::BTreeMap;

use super::{
    Host,
    feed::{Feed, Need, Route, Stage},
    requests::{self, EARLIEST, LATEST},
};
use crate::{
    client::source::{Reach, SourceClient, SourceResponse},
    controller::decide::mirrors::Proposal,
    ids::{NodeId, Uuid},
    protocol::{
        ApiKey,
        source_fetch::{SourceFetch, TOPIC_ID_SINCE},
    },
    replication::SlotId,
    time::Instant,
};

const LONG_POLL_MS: i32 = 500;
const SHORT_POLL_MS: i32 = 10;
const RESPONSE_BYTES_MAX: usize = 8 << 20;
const THROTTLE_MS_MAX: i32 = 60_000;

#[derive(Debug)]
struct InFlight {
    ticket: u64,
    stage: Stage,
    slots: Vec<SlotId>,
}

#[derive(Debug, Default)]
pub(super) struct Fetcher {
    pub(super) feeds: BTreeMap<SlotId, Feed>,
    in_flight: BTreeMap<NodeId, InFlight>,
    throttled: BTreeMap<NodeId, Instant>,
    last_stages: BTreeMap<NodeId, Stage>,
}

impl Fetcher {
    /// Keeps one feed for each partition of the link that this broker is assigned to lead.
    pub(super) fn reconcile(
        &mut self,
        host: &Host<'_, '_>,
        link: Uuid,
        mut client: Option<&mut SourceClient>,
    ) {
        let (mut old, partitions) = (std::mem::take(&mut self.feeds), host.replicas.partitions());
        for topic in host.image().links.topics_of(link) {
            let Some(name) = partitions.topic_name(topic.topic_id) else {
                continue;
            };
            let retention_ms = host
                .env
                .cluster()
                .topic_config(name.as_str())
                .delete_retention_ms;
            for slot in topic
                .partitions()
                .filter_map(|(_, index)| partitions.slot(name.as_str(), index))
            {
                if let Some(partition) = partitions
                    .get(slot)
                    .filter(|it| it.assignment().leader == Some(it.assignment().local))
                {
                    let mut feed = old
                        .remove(&slot)
                        .unwrap_or_else(|| Feed::new(slot, partition, topic.source_id));
                    feed.progress.delete_retention_ms = retention_ms;
                    self.feeds.insert(slot, feed);
                }
            }
        }
        for feed in old.values() {
            client
                .iter_mut()
                .for_each(|it| it.untrack(&feed.name.topic));
        }
    }

    pub(super) fn disconnect(&mut self) {
        self.in_flight.clear();
        self.feeds.values_mut().for_each(Feed::disconnect);
    }

    /// Returns when a throttled fetch may be sent.
    pub(super) fn run(
        &mut self,
        host: &mut Host<'_, '_>,
        client: Option<&mut SourceClient>,
    ) -> Option<Instant> {
        let now = host.now();
        let Some(client) = client else {
            self.feeds
                .values_mut()
                .for_each(|feed| _ = feed.review(host));
            return None;
        };
        while let Some((ticket, response)) = client.poll_response(now) {
            let ended = self
                .in_flight
                .extract_if(.., |_, it| it.ticket == ticket)
                .next();
            if let Some((node, request)) = ended {
                self.on_response(host, client, (node, &request), response.as_ref());
            }
        }
        self.throttled.retain(|_, until| *until > now);
        let (mut needs, mut unwritten) = (BTreeMap::<NodeId, Vec<(SlotId, Need)>>::new(), 0);
        for (slot, feed) in &mut self.feeds {
            if feed.review(host)
                && let Some((node, epoch)) = feed.locate(host, client)
            {
                unwritten += feed.unwritten_bytes(host);
                match client.reach(now, node) {
                    Reach::Ready(connection) => needs
                        .entry(node)
                        .or_default()
                        .push((*slot, feed.need(host, Route { epoch, connection }))),
                    Reach::Connecting => feed.disconnect(),
                    Reach::Down => {
                        feed.back_off(host, format!("source broker {node}: {}", client.error()))
                    }
                }
            }
        }
        // Half of the memory is for responses on their way, and half for those that wait for the disk.
        let share = host.shared.memory_bytes / 2;
        let bytes_max = if unwritten > share {
            0
        } else {
            (share / needs.len().max(1)).clamp(1, RESPONSE_BYTES_MAX)
        };
        // Under a rate limit, the broker that has waited longest goes first.
        let mut needs = Vec::from_iter(needs);
        needs.sort_by_cached_key(|(_, it)| {
            it.iter()
                .map(|(slot, _)| self.feeds[slot].progress.served_at)
                .max()
        });
        for (node, needs) in needs {
            if !self.in_flight.contains_key(&node) && !self.throttled.contains_key(&node) {
                self.send(host, client, node, &needs, bytes_max);
            }
        }
        self.throttled.values().copied().min()
    }

    pub(super) fn proposals(&mut self, now: Instant) -> impl Iterator<Item = Proposal> {
        self.feeds
            .values_mut()
            .filter_map(move |it| it.poll_proposal(now))
    }

    /// Returns the kind of the next request to a broker, and its partitions.
    fn choose(&self, node: NodeId, needs: &[(SlotId, Need)]) -> Option<(Stage, Vec<SlotId>)> {
        let ready = needs.iter().filter_map(|(slot, need)| match need {
            Need::Request(stage) => Some((*slot, Stage::Comparing.min(*stage))),
            Need::Soon | Need::Nothing => None,
        });
        // The stages take turns, so partitions that keep starting over hold up no other.
        let last = self.last_stages.get(&node).copied();
        let stage = ready
            .clone()
            .map(|(_, it)| it)
            .min_by_key(|it| (Some(*it) <= last, *it))?;
        let mut slots = Vec::from_iter(ready.filter(|(_, it)| *it == stage).map(|(slot, _)| slot));
        // A broker fills its response in the order of the request.
        slots.sort_by_key(|slot| self.feeds[slot].progress.served_at);
        Some((stage, slots))
    }

    fn send(
        &mut self,
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        node: NodeId,
        needs: &[(SlotId, Need)],
        bytes_max: usize,
    ) {
        let Some((stage, slots)) = self.choose(node, needs) else {
            return;
        };
        let (feeds, now) = (
            Vec::from_iter(slots.iter().map(|slot| &self.feeds[slot])),
            host.now(),
        );
        let named = feeds.iter().map(|it| (&it.name, it.source_epoch()));
        let ticket = match stage {
            Stage::Start => client.send(now, node, i16::MAX, |_| {
                requests::list_offsets(named, EARLIEST)
            }),
            Stage::End => client.send(now, node, i16::MAX, |_| {
                requests::list_offsets(named, LATEST)
            }),
            Stage::Epoch => {
                client.send(now, node, i16::MAX, |_| requests::epoch_ends(host, &feeds))
            }
            _ if bytes_max == 0 => return,
            _ => {
                let bytes = match host.shared.credit(now) {
                    Ok(credit) => credit.clamp(1, bytes_max),
                    Err(until) => {
                        self.throttled.insert(node, until);
                        return;
                    }
                };
                let is_partial =
                    needs.iter().filter(|(_, it)| *it != Need::Nothing).count() > slots.len();
                let wait_ms = if is_partial {
                    SHORT_POLL_MS
                } else {
                    LONG_POLL_MS
                };
                let has_ids = feeds.iter().all(|it| it.source_id != Uuid::ZERO);
                let version_max = if has_ids {
                    i16::MAX
                } else {
                    TOPIC_ID_SINCE - 1
                };
                client.send(now, node, version_max, |_| {
                    requests::fetch(host, &feeds, wait_ms, bytes)
                })
            }
        };
        for slot in &slots {
            let feed = self.feeds.get_mut(slot).expect("it has a need");
            match ticket {
                Some(ticket) => feed.on_sent(host, ticket),
                None => feed.back_off(host, client.error().to_owned()),
            }
        }
        self.last_stages
            .retain(|node, _| client.cluster().brokers.contains_key(node));
        self.last_stages.insert(node, stage);
        self.in_flight.extend(ticket.map(|ticket| {
            (
                node,
                InFlight {
                    ticket,
                    stage,
                    slots,
                },
            )
        }));
    }

    fn on_response(
        &mut self,
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        (node, request): (NodeId, &InFlight),
        response: Option<&SourceResponse>,
    ) {
        let (offsets, fetch) = match request.stage {
            Stage::Start | Stage::End => (response.and_then(requests::listed_offsets), None),
            Stage::Epoch => (response.and_then(requests::ended_epochs), None),
            _ => (
                None,
                response.and_then(|it| SourceFetch::decode(it.version, &it.frame)),
            ),
        };
        let partitions = || {
            fetch
                .iter()
                .flat_map(|it| &it.partitions)
                .filter(|it| it.topic.0.len() <= requests::NAME_BYTES_MAX)
        };
        let bytes: usize = partitions().map(|it| it.records.len()).sum();
        host.shared.charge(host.env.io.now.instant, bytes);
        let throttle_ms = fetch
            .as_ref()
            .map_or(0, |it| it.throttle_ms.clamp(0, THROTTLE_MS_MAX));
        self.throttled.insert(
            node,
            host.now().plus_millis(throttle_ms.unsigned_abs().into()),
        );
        let records = BTreeMap::from_iter(
            partitions().map(|it| ((it.topic.0.as_str(), it.topic.1, it.index), it)),
        );
        let by_id = response.is_some_and(|it| it.version >= TOPIC_ID_SINCE);
        for slot in &request.slots {
            let Some((sent_ms, feed)) = self
                .feeds
                .get_mut(slot)
                .and_then(|it| Some((it.accept(host, request.ticket)?, it)))
            else {
                continue;
            };
            let name = feed.name.clone();
            let key = if by_id {
                ("", feed.source_id, name.partition)
            } else {
                (name.topic.as_str(), Uuid::ZERO, name.partition)
            };
            match (
                records.get(&key),
                offsets.as_ref().and_then(|it| it.get(&name)),
            ) {
                (Some(fetched), _) if fetched.error == 0 => {
                    feed.on_fetched(host, fetched, sent_ms, bytes == 0 && throttle_ms == 0)
                }
                (Some(fetched), _) => feed.on_error(host, fetched.error),
                (_, Some(Ok(offset))) => feed.on_offset(
                    host,
                    *offset,
                    client.supports(node, ApiKey::OffsetForLeaderEpoch),
                ),
                (_, Some(Err(code))) => feed.on_error(host, *code),
                // A throttled response has no partitions.
                (None, None) if throttle_ms > 0 => {}
                (None, None) => {
                    feed.back_off(host, format!("source broker {node}: no valid response"))
                }
            }
            if feed.is_new() {
                client.forget_leader(&name);
            }
        }
    }
}
