//! Downloads the producer state for new leaders whose logs start at the end of the remote log.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Env;
use crate::{
    remote::cache::{Miss, RETRY_MS},
    replication::{Partitions, SlotId, Tiers},
    time::Instant,
};

/// An unclean election prefers availability, so the leader then starts without the state.
const WAIT_MS: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct ProducerDownloads {
    deadlines: BTreeMap<SlotId, Instant>,
    retry_at: Option<Instant>,
}

impl ProducerDownloads {
    pub(super) fn add(&mut self, now: Instant, slot: SlotId) {
        let deadline = now.plus_millis(WAIT_MS);
        self.deadlines.entry(slot).or_insert(deadline);
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    pub(super) fn run(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        self.deadlines.retain(|slot, deadline| {
            let waiting = partitions.get(*slot).filter(|it| Tiers::of(it).awaits_producers());
            let Some(name) = waiting.map(|it| it.name().clone()) else {
                return false;
            };
            let producers = match partitions.remote_producers(now, *slot) {
                Ok(producers) => producers,
                Err(Miss::Later) if now < *deadline => return true,
                Err(_) => {
                    let message = format!("cannot read the producer state of {name}, so a retry of an uploaded batch may be stored twice");
                    partitions.store().fail(now, crate::remote::PRODUCERS_LOST, message);
                    Bytes::new()
                }
            };
            partitions.with(&mut env.io, *slot, |partition, log, effects| {
                partition.on_remote_producers(log, &producers, effects)
            });
            false
        });
        self.retry_at = (!self.deadlines.is_empty()).then(|| now.plus_millis(RETRY_MS));
    }
}
