//! Reads and lookups, in whichever tier has the records.

use super::{Context, Partitions};
use crate::{
    log::{LookupOutcome, LookupTarget, ReadId, ReadOutcome, ReadRequest},
    replication::{RemoteRead, SlotId},
};

impl Partitions {
    /// Reads from a partition; `None` if it is gone.
    pub fn read(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        request: ReadRequest,
    ) -> Option<ReadOutcome> {
        self.read_with(context, slot, request, RemoteRead::default())
    }

    /// As [`Self::read`]. `remote` applies to records that are only in the remote tier.
    pub(crate) fn read_with(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        mut request: ReadRequest,
        remote: RemoteRead,
    ) -> Option<ReadOutcome> {
        self.read_remote(context, slot, &mut request, remote)
            .or_else(|| {
                self.with(context, slot, |partition, log, effects| {
                    partition.read(log, request, effects)
                })
            })
    }

    /// Looks an offset up; `None` if the partition is gone.
    pub fn look_up(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        id: ReadId,
        target: LookupTarget,
    ) -> Option<LookupOutcome> {
        let now = context.now.instant;
        let outcome = self.begin_lookup(now, (slot, id), target).or_else(|| {
            self.with(context, slot, |partition, log, effects| {
                partition.look_up(log, id, target, effects)
            })
        })?;
        let goes_on = match outcome {
            LookupOutcome::Ready(found) => self.on_local_lookup(now, (slot, id), Ok(found)),
            LookupOutcome::Failed(error) => self.on_local_lookup(now, (slot, id), Err(error)),
            LookupOutcome::Pending => true,
        };
        Some(if goes_on {
            LookupOutcome::Pending
        } else {
            outcome
        })
    }
}
