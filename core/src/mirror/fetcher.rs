//! Batches the requests of one link's [`Feed`]s, with one in flight per source broker.
//!
//! | a source broker is | until |
//! | --- | --- |
//! | idle | a feed that it leads needs a request, and the rate limit and the memory allow it |
//! | busy | its response arrives, or its connection ends |
//! | throttled | the time that its response or the link's rate limit has named |

use std::collections::BTreeMap;

use super::{
    Host,
    feed::{Feed, Fetched, Need, Retention, Route, Stage},
    offsets_poll::OffsetsPoll,
    requests::{self, EARLIEST, LATEST, ListedOffsets},
};
use crate::{
    capacity::Capacity,
    client::source::{Reach, SourceClient, SourceResponse},
    controller::records::LinkV1,
    ids::{NodeId, TopicIdPartition, Uuid},
    protocol::{
        ApiKey, RequestBody, ResponseBody,
        private::{
            Carrier,
            linking::{LinkQuery, LinkReport, Proposal},
        },
        source_fetch::{SourceFetch, TOPIC_ID_SINCE},
    },
    replication::SlotId,
    time::Instant,
};

const LONG_POLL_MS: i32 = 500;
const SHORT_POLL_MS: i32 = 10;
const THROTTLE_MS_MAX: i32 = 60_000;
/// How often to ask the syncer about the group offsets, while a feed holds a deletion back.
const OFFSETS_POLL_MS: u64 = 1_000;

#[derive(Debug)]
struct InFlight {
    node: NodeId,
    ticket: u64,
    stage: Stage,
    slots: Vec<SlotId>,
}

#[derive(Clone, Copy, Debug)]
struct FeedNeed {
    slot: SlotId,
    need: Need,
}

#[derive(Debug, Default)]
pub(super) struct Fetcher {
    feeds: BTreeMap<SlotId, Feed>,
    in_flight: BTreeMap<NodeId, InFlight>,
    throttled: BTreeMap<NodeId, Instant>,
    last_stages: BTreeMap<NodeId, Stage>,
    offsets_poll: OffsetsPoll,
}

impl Fetcher {
    /// Keeps one feed for each partition of the link that this broker is assigned to lead.
    pub(super) fn reconcile(
        &mut self,
        host: &Host<'_, '_>,
        link: Uuid,
        client: Option<&mut SourceClient>,
    ) {
        let (mut old, partitions) = (std::mem::take(&mut self.feeds), host.replicas.partitions());
        for topic in host.image().links.topics_of(link) {
            let Some(name) = partitions.topic_name(topic.topic_id) else {
                continue;
            };
            let retention = Retention::of(host, name.as_str());
            for TopicIdPartition {
                partition: index, ..
            } in topic.partitions()
            {
                if let Some(slot) = partitions.slot(name.as_str(), index)
                    && let Some(partition) = partitions.get(slot)
                    && partition.assignment().leader == Some(partition.assignment().local)
                {
                    let mut feed = old
                        .remove(&slot)
                        .unwrap_or_else(|| Feed::new(slot, partition, topic.source_id));
                    feed.set_retention(retention);
                    self.feeds.insert(slot, feed);
                }
            }
        }
        if let Some(client) = client {
            for feed in old.values() {
                client.untrack(&feed.name().topic);
            }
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
        link: &LinkV1,
        client: Option<&mut SourceClient>,
    ) -> Option<Instant> {
        let now = host.now();
        let Some(client) = client else {
            for feed in self.feeds.values_mut() {
                feed.review(host);
            }
            return None;
        };
        while let Some((ticket, response)) = client.poll_response(now) {
            let mut requests = self.in_flight.values();
            let node = requests
                .find(|request| request.ticket == ticket)
                .map(|request| request.node);
            if let Some(request) = node.and_then(|node| self.in_flight.remove(&node)) {
                self.on_response(host, client, &request, response.as_ref());
            }
        }
        self.throttled.retain(|_, until| *until > now);
        let (needs, unwritten) = self.gather_needs(host, client);
        // Half of the memory is for responses on their way, and half for those that wait for the disk.
        let share = host.shared.memory_bytes / 2;
        let bytes_max = if unwritten > share {
            0
        } else {
            let response_bytes = Capacity::MirrorResponseBytes.size(host.env.io.planted);
            (share / needs.len().max(1)).clamp(1, response_bytes)
        };
        // Under a rate limit, the broker that has waited longest goes first.
        let mut needs = Vec::from_iter(needs);
        needs.sort_by_key(|(_, needs)| {
            let feeds = needs.iter().map(|need| &self.feeds[&need.slot]);
            feeds.map(Feed::served_at).max()
        });
        for (node, needs) in needs {
            if !self.in_flight.contains_key(&node) && !self.throttled.contains_key(&node) {
                self.send(host, client, node, &needs, bytes_max);
            }
        }
        self.maybe_request_offsets(host, link);
        self.throttled.values().copied().min()
    }

    /// Takes the syncer's response. Returns whether the call was this fetcher's.
    pub(super) fn on_call(
        &mut self,
        link: &LinkV1,
        call: u64,
        response: Option<&ResponseBody>,
    ) -> bool {
        let Some(request) = self.offsets_poll.take_request(call) else {
            return false;
        };
        if let Some(ResponseBody::ListPartitionReassignments(response)) = response
            && let Some(report) = response.payload::<LinkReport>()
            && let Some(sync) = report.links.first().and_then(|status| status.sync)
            && let Some(readings) = sync.readings
            // A reading from before a command may lack a partition that has resumed since.
            && sync.offsets_version.is_none_or(|version| version == link.version)
            && let Some(time) = self.offsets_poll.on_response(request, readings)
        {
            for feed in self.feeds.values_mut() {
                feed.on_offsets_read_after(time);
            }
        }
        true
    }

    pub(super) fn proposals(&mut self, now: Instant) -> impl Iterator<Item = Proposal> {
        self.feeds
            .values_mut()
            .filter_map(move |feed| feed.poll_proposal(now))
    }

    pub(super) fn feed_mut(&mut self, slot: SlotId) -> Option<&mut Feed> {
        self.feeds.get_mut(&slot)
    }

    pub(super) fn feed(&self, slot: SlotId) -> Option<&Feed> {
        self.feeds.get(&slot)
    }

    pub(super) fn feeds(&self) -> impl ExactSizeIterator<Item = &Feed> {
        self.feeds.values()
    }

    /// Returns what the feeds need from each source broker, and the size of the responses that wait for the disk.
    fn gather_needs(
        &mut self,
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
    ) -> (BTreeMap<NodeId, Vec<FeedNeed>>, usize) {
        let (mut needs, mut unwritten) = (BTreeMap::<NodeId, Vec<FeedNeed>>::new(), 0);
        for (&slot, feed) in &mut self.feeds {
            if feed.review(host)
                && let Some((node, epoch)) = feed.locate(host, client)
            {
                unwritten += feed.unwritten_bytes(host);
                match client.reach(host.now(), node) {
                    Reach::Ready(connection) => {
                        let need = feed.need(host, Route { epoch, connection });
                        needs.entry(node).or_default().push(FeedNeed { slot, need });
                    }
                    Reach::Connecting => feed.disconnect(),
                    Reach::Down => {
                        feed.back_off(host, format!("source broker {node}: {}", client.error()))
                    }
                }
            }
        }
        (needs, unwritten)
    }

    fn maybe_request_offsets(&mut self, host: &mut Host<'_, '_>, link: &LinkV1) {
        let pause_ms = host.shared.sync_interval_ms.min(OFFSETS_POLL_MS);
        if self.offsets_poll.is_due(host.now(), pause_ms)
            && self.feeds().any(Feed::holds_deletion)
            && let Some(syncer) = host.image().link_syncer()
        {
            let query = LinkQuery {
                name: Some(link.name.clone()),
                only_led: true,
                is_brief: true,
                ..LinkQuery::default()
            };
            let request = RequestBody::ListPartitionReassignments(query.to_request());
            let call = host.shared.call(syncer, 0, request);
            self.offsets_poll.on_sent(host.now(), syncer, call);
        }
    }

    /// Returns the kind of the next request to a broker, and its partitions.
    fn choose(&self, node: NodeId, needs: &[FeedNeed]) -> Option<(Stage, Vec<SlotId>)> {
        // One Fetch serves both the feeds that compare and those that copy.
        let ready = needs.iter().filter_map(|feed| match feed.need {
            Need::Request(stage) => Some((feed.slot, Stage::Comparing.min(stage))),
            Need::Soon | Need::Nothing => None,
        });
        // The stages take turns, so partitions that keep starting over hold up no other.
        let last = self.last_stages.get(&node).copied();
        let stages = ready.clone().map(|(_, stage)| stage);
        let chosen = stages.min_by_key(|stage| (Some(*stage) <= last, *stage))?;
        let mut slots =
            Vec::from_iter(ready.filter_map(|(slot, stage)| (stage == chosen).then_some(slot)));
        // A broker fills its response in the order of the request.
        slots.sort_by_key(|slot| self.feeds[slot].served_at());
        Some((chosen, slots))
    }

    fn send(
        &mut self,
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        node: NodeId,
        needs: &[FeedNeed],
        bytes_max: usize,
    ) {
        let Some((stage, slots)) = self.choose(node, needs) else {
            return;
        };

        let now = host.now();
        let feeds = Vec::from_iter(slots.iter().map(|slot| &self.feeds[slot]));
        let ticket = match stage {
            Stage::New | Stage::Reading(_) => unreachable!("these stages need no request"),
            Stage::Start | Stage::End => {
                let named = feeds.iter().map(|feed| (feed.name(), feed.source_epoch()));
                let timestamp = if stage == Stage::End {
                    LATEST
                } else {
                    EARLIEST
                };
                let request = requests::list_offsets(named, timestamp);
                client.send(now, node, i16::MAX, |_| request)
            }
            Stage::Epoch => {
                client.send(now, node, i16::MAX, |_| requests::epoch_ends(host, &feeds))
            }
            Stage::Comparing | Stage::Fetching if bytes_max == 0 => return,
            Stage::Comparing | Stage::Fetching => {
                let bytes = match host.shared.credit(now) {
                    Ok(credit) => credit.clamp(1, bytes_max),
                    Err(until) => {
                        self.throttled.insert(node, until);
                        return;
                    }
                };
                let wait_ms = wait_ms(host, needs, &feeds);
                let has_ids = feeds.iter().all(|feed| feed.source_id() != Uuid::ZERO);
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

        self.last_stages
            .retain(|node, _| client.cluster().brokers.contains_key(node));
        self.last_stages.insert(node, stage);
        self.on_sent(host, client, ticket, &slots);
        if let Some(ticket) = ticket {
            let request = InFlight {
                node,
                ticket,
                stage,
                slots,
            };
            let earlier = self.in_flight.insert(node, request);
            assert!(earlier.is_none(), "one request per source broker");
        }
    }

    fn on_sent(
        &mut self,
        host: &Host<'_, '_>,
        client: &SourceClient,
        ticket: Option<u64>,
        slots: &[SlotId],
    ) {
        for slot in slots {
            let feed = self.feeds.get_mut(slot).expect("it has a need");
            match ticket {
                Some(ticket) => feed.on_sent(host, ticket),
                None => feed.back_off(host, client.error().to_owned()),
            }
        }
    }

    fn on_response(
        &mut self,
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        request: &InFlight,
        response: Option<&SourceResponse>,
    ) {
        let node = request.node;
        let (offsets, fetch) = decode(request.stage, response);

        // The throttle counts what the source has sent, whether or not a feed still wants it.
        let partitions = fetch.iter().flat_map(|fetch| &fetch.partitions);
        let partitions = partitions.filter(|row| row.topic.0.len() <= requests::NAME_BYTES_MAX);
        let bytes: usize = partitions.clone().map(|row| row.records.len()).sum();
        host.shared.charge(host.env.io.now.instant, bytes);
        Capacity::MirrorResponseBytes.mark_if_batches_fill(host.env.io.planted, bytes);
        let throttle_ms = fetch.as_ref().map_or(0, |fetch| fetch.throttle_ms);
        let throttle_ms = throttle_ms.clamp(0, THROTTLE_MS_MAX).unsigned_abs();
        self.throttled
            .insert(node, host.now().plus_millis(throttle_ms.into()));

        let rows = BTreeMap::from_iter(
            partitions.map(|row| ((row.topic.0.as_str(), row.topic.1, row.index), row)),
        );
        let is_by_id = response.is_some_and(|response| response.version >= TOPIC_ID_SINCE);

        for slot in &request.slots {
            let Some(feed) = self.feeds.get_mut(slot) else {
                continue;
            };
            let Some(sent_ms) = feed.accept(host, request.ticket) else {
                continue;
            };
            let name = feed.name().clone();
            let key = if is_by_id {
                ("", feed.source_id(), name.partition)
            } else {
                (name.topic.as_str(), Uuid::ZERO, name.partition)
            };

            match (rows.get(&key), offsets.get(&name)) {
                (Some(row), _) if row.error == 0 => {
                    let fetched = Fetched {
                        row,
                        sent_ms,
                        had_room: bytes == 0 && throttle_ms == 0,
                    };
                    feed.on_fetched(host, &fetched);
                }
                (Some(row), _) => feed.on_error(host, row.error),
                (None, Some(Ok(offset))) => {
                    let serves_epochs = client.supports(node, ApiKey::OffsetForLeaderEpoch);
                    feed.on_offset(host, *offset, serves_epochs);
                }
                (None, Some(Err(code))) => feed.on_error(host, *code),
                // A throttled response has no partitions.
                (None, None) if throttle_ms > 0 => feed.on_throttled(node),
                (None, None) => {
                    feed.back_off(host, format!("source broker {node}: no valid response"))
                }
            }

            // It has started over, perhaps because the leader has moved.
            if feed.is_new() {
                client.forget_leader(&name);
            }
        }
    }
}

/// Returns how long the source may hold a Fetch for some of the feeds that it leads.
fn wait_ms(host: &Host<'_, '_>, needs: &[FeedNeed], feeds: &[&Feed]) -> i32 {
    // A long poll would hold up the feeds that are about to need another request.
    let active = needs.iter().filter(|feed| feed.need != Need::Nothing);
    let is_partial = active.count() > feeds.len();
    let poll_ms = if is_partial {
        SHORT_POLL_MS
    } else {
        LONG_POLL_MS
    };
    let read_ms = |feed: &&Feed| feed.progress().read_wait_ms(feed.fetch_offset(host));
    feeds.iter().map(read_ms).fold(poll_ms, i32::max)
}

/// A lost or malformed response has no offsets and is no fetch.
fn decode(stage: Stage, response: Option<&SourceResponse>) -> (ListedOffsets, Option<SourceFetch>) {
    let offsets = match (stage, response) {
        (_, None) => None,
        (Stage::Start | Stage::End, Some(response)) => requests::listed_offsets(response),
        (Stage::Epoch, Some(response)) => requests::ended_epochs(response),
        (_, Some(response)) => {
            let fetch = SourceFetch::decode(response.version, &response.frame);
            return (ListedOffsets::new(), fetch);
        }
    };
    (offsets.unwrap_or_default(), None)
}
