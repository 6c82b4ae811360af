//! Assigns the replicas of new partitions, round robin across and within racks.
//!
//! It follows Kafka's `StripedReplicaPlacer`: at most one replica per broker; the first replica on an unfenced broker; racks in
//! turn, starting one further with each partition; within a rack, unfenced brokers first. A broker in controlled shutdown gets no
//! replicas until it has stopped and is fenced. The starting point is random per request. Unlike in Kafka, leaders stay even when
//! the number of racks divides the number of brokers in a rack, and a broker whose disk is nearly full comes after the other
//! unfenced brokers of its rack.

use rand::Rng;

use super::{ApiError, ErrorCode};
use crate::{
    controller::image::{
        MetadataImage,
        published::{is_cordoned, is_disk_nearly_full},
    },
    ids::NodeId,
};

/// A round robin that yields each broker at most once per round.
#[derive(Debug, Default)]
struct Ring {
    brokers: Vec<NodeId>,
    /// The start of the next round that picks a leader. A separate cursor keeps leaders even for any number of racks and brokers.
    leading: usize,
    /// The start of the next round that picks only followers.
    following: usize,
    start: usize,
    index: usize,
    round: Option<usize>,
}

impl Ring {
    fn next(&mut self, round: usize, leads: bool) -> Option<NodeId> {
        if self.round != Some(round) {
            self.round = Some(round);
            self.index = 0;
            let turn = if leads {
                &mut self.leading
            } else {
                &mut self.following
            };
            self.start = *turn;
            *turn += 1;
        }
        if self.index >= self.brokers.len() {
            return None;
        }
        let at = (self.index + self.start) % self.brokers.len();
        self.index += 1;
        self.brokers.get(at).copied()
    }
}

#[derive(Debug, Default)]
struct Rack {
    name: Option<String>,
    live: Ring,
    /// Live, but short of disk space.
    full: Ring,
    fenced: Ring,
}

/// Places the replicas of one request's partitions.
#[derive(Debug)]
pub(super) struct Placer {
    racks: Vec<Rack>,
    brokers: usize,
    live: usize,
    offset: usize,
    round: usize,
}

impl Placer {
    /// Collects the usable brokers and picks a random starting point.
    pub(super) fn new(image: &MetadataImage, rng: &mut dyn Rng) -> Self {
        let mut racks: Vec<Rack> = Vec::new();
        let (mut brokers, mut live) = (0, 0);
        let usable = image
            .brokers()
            .values()
            .filter(|broker| broker.fenced || !broker.in_controlled_shutdown)
            .filter(|broker| !image.is_draining(broker.id) && !is_cordoned(image, broker.id));
        // If every disk is nearly full, none is the worse choice.
        let has_room = (usable.clone()).any(|it| !it.fenced && !is_disk_nearly_full(image, it.id));
        for broker in usable {
            let at = racks
                .iter()
                .position(|rack| rack.name == broker.rack)
                .unwrap_or_else(|| {
                    racks.push(Rack {
                        name: broker.rack.clone(),
                        ..Rack::default()
                    });
                    racks.len() - 1
                });
            let Some(rack) = racks.get_mut(at) else {
                continue;
            };
            brokers += 1;
            if broker.fenced {
                rack.fenced.brokers.push(broker.id);
            } else if has_room && is_disk_nearly_full(image, broker.id) {
                rack.full.brokers.push(broker.id);
            } else {
                live += 1;
                rack.live.brokers.push(broker.id);
            }
        }
        racks.sort_by(|a, b| a.name.cmp(&b.name));
        for ring in racks
            .iter_mut()
            .flat_map(|rack| [&mut rack.fenced, &mut rack.live])
        {
            ring.leading = below(rng, ring.brokers.len());
            ring.following = below(rng, ring.brokers.len());
        }
        let offset = below(rng, racks.len());
        Self {
            racks,
            brokers,
            live,
            offset,
            round: 0,
        }
    }

    /// Checks that the replication factor can be satisfied.
    pub(super) fn check(&self, replication_factor: i16) -> Result<usize, ApiError> {
        let reject =
            |message: String| Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
        let wanted = usize::try_from(replication_factor).unwrap_or(0);
        if wanted == 0 {
            return reject(format!(
                "Invalid replication factor {replication_factor}: the replication factor must be positive."
            ));
        }
        if self.live == 0 {
            return reject(
                "All brokers are currently fenced, or have all their log directories cordoned."
                    .to_owned(),
            );
        }
        if wanted > self.brokers {
            return reject(format!(
                "The target replication factor of {replication_factor} cannot be reached because only {} broker(s) \
                 are registered or some brokers have all their log directories cordoned.",
                self.brokers
            ));
        }
        Ok(wanted)
    }

    /// Places the next partition; `replicas` has passed [`Self::check`].
    pub(super) fn place(&mut self, replicas: usize, rng: &mut dyn Rng) -> Vec<NodeId> {
        // Every live broker has led once. Reshuffle, so that the same replica sets do not repeat.
        if self.live > 1 && self.round > 0 && self.round.is_multiple_of(self.live) {
            self.shuffle(rng);
        }
        let racks = self.racks.len();
        self.offset %= racks.max(1);
        let mut placed = Vec::with_capacity(replicas);
        let order = (0..racks).map(|step| (self.offset + step) % racks);
        let mut first_rack = None;
        for at in order {
            let leader = self
                .racks
                .get_mut(at)
                .and_then(|rack| rack.live.next(self.round, true));
            if let Some(leader) = leader {
                placed.push(leader);
                first_rack = Some(at);
                break;
            }
        }
        // The leader's rack is skipped once. Each pass over the racks adds a replica, unless no broker is left.
        let mut at = self.offset;
        let mut misses = 0;
        while placed.len() < replicas && misses <= racks {
            let broker = if first_rack == Some(at) {
                first_rack = None;
                None
            } else {
                self.racks.get_mut(at).and_then(|rack| {
                    rack.live
                        .next(self.round, false)
                        .or_else(|| rack.full.next(self.round, false))
                        .or_else(|| rack.fenced.next(self.round, false))
                })
            };
            match broker {
                Some(broker) => {
                    placed.push(broker);
                    misses = 0;
                }
                None => misses += 1,
            }
            at = (at + 1) % racks.max(1);
        }
        self.round += 1;
        self.offset += 1;
        placed
    }

    fn shuffle(&mut self, rng: &mut dyn Rng) {
        shuffle(&mut self.racks, rng);
        for ring in self
            .racks
            .iter_mut()
            .flat_map(|rack| [&mut rack.fenced, &mut rack.live])
        {
            shuffle(&mut ring.brokers, rng);
        }
    }
}

/// Draws a number below `bound`; 0 if there is none.
///
/// Not the generator library's own sampling, whose stream may change between releases.
pub(super) fn below(rng: &mut dyn Rng, bound: usize) -> usize {
    let wide = u128::from(rng.next_u64()) * u128::try_from(bound).unwrap_or(0);
    usize::try_from(wide >> 64).unwrap_or(0)
}

fn shuffle<T>(items: &mut [T], rng: &mut dyn Rng) {
    for last in (1..items.len()).rev() {
        items.swap(last, below(rng, last + 1));
    }
}
