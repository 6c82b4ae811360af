//! When packets leave and arrive: latency and bandwidth.

use super::{LinkId, Network, Side};
use crate::time::SimTime;

impl Network {
    /// Sets the bandwidth of one connection, in bytes per millisecond.
    pub(crate) fn limit(&mut self, link: LinkId, bandwidth: Option<u64>) {
        if let Some(link) = self.links.get_mut(&link) {
            link.bandwidth = bandwidth;
        }
    }

    /// Returns when the last packet sent to an end so far arrives.
    pub(crate) fn last_arrival(&self, link: LinkId, to: Side) -> SimTime {
        self.links
            .get(&link)
            .map_or(SimTime::START, |link| link.lanes[to.index()].last_arrival)
    }

    /// Returns whether bytes that arrive at an end now are read.
    pub(crate) fn is_reading(&self, link: LinkId, to: Side) -> bool {
        self.links.get(&link).is_some_and(|link| {
            !link.broken && !link.gone[to.index()] && !link.lanes[to.index()].paused
        })
    }

    /// Returns when the last byte sent to an end so far leaves.
    #[must_use]
    pub(crate) fn busy_until(&self, link: LinkId, to: Side) -> SimTime {
        self.links
            .get(&link)
            .map_or(SimTime::START, |link| link.lanes[to.index()].free_at)
    }

    /// Draws a packet's arrival time, respecting order and bandwidth.
    pub(super) fn travel(&mut self, now: SimTime, link: LinkId, to: Side, size: usize) -> SimTime {
        let (low, high) = self.profile.delay;
        let mut delay = self.stream.within(low..=high);
        if self.stream.permille(self.profile.slow_permille) {
            delay += self.stream.magnitude(1..=self.profile.slow_nanos.max(1));
        }
        let Some(known) = self.links.get_mut(&link) else {
            return now;
        };
        for end in known.ends {
            if let Some((until, by)) = self.slow_until.get(&end)
                && *until > now
            {
                delay += by;
            }
        }
        let mut bandwidth = known.bandwidth.unwrap_or(self.profile.bandwidth);
        let way = (known.ends[to.other().index()], known.ends[to.index()]);
        for jam in self.jams.on_way(now, way, known.listener) {
            delay += jam.by_ms.saturating_mul(1_000_000);
            bandwidth = bandwidth.min(jam.bandwidth);
        }
        let lane = &mut known.lanes[to.index()];
        let size = u64::try_from(size).unwrap_or(u64::MAX);
        let busy = size.saturating_mul(1_000_000) / bandwidth.max(1);
        lane.free_at = lane.free_at.max(now).plus_nanos(busy);
        lane.last_arrival = lane.last_arrival.max(lane.free_at.plus_nanos(delay));
        lane.last_arrival
    }
}
