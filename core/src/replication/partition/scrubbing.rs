//! Scrubs a replica's log and handles the corruption found.

use super::Partition;
use crate::{
    event::{Event, OfflineReason},
    log::{LogContext, ScrubStep},
    replication::Effects,
};

impl Partition {
    /// Verifies the next chunk of the log. A finding takes the replica offline, and so starts its repair, only if another replica
    /// is in the ISR: the last one goes on serving its intact records.
    pub(crate) fn scrub(
        &mut self,
        log: &mut LogContext<'_>,
        chunk_bytes: u32,
        supports_repair: bool,
        effects: &mut Effects,
    ) -> ScrubStep {
        if self.is_sealed() {
            return ScrubStep::Done;
        }
        let step = self.log.scrub(log, chunk_bytes);
        if let ScrubStep::Found(finding) = &step {
            let (isr, local) = (&self.assignment.isr, self.assignment.local);
            // A replica with an I/O error is never replaced, and the error may pass.
            let is_repairable =
                supports_repair && !matches!(finding.reason, OfflineReason::Fault(_));
            let goes_offline = is_repairable && isr.iter().any(|member| *member != local);
            effects.events.push(Event::ScrubFailed {
                partition: self.name.clone(),
                file: finding.file.clone(),
                at: finding.at,
                reason: finding.reason,
                goes_offline,
            });
            if goes_offline {
                self.log.go_offline_for(log, finding.clone());
                self.settle(log, effects);
            }
        }
        step
    }
}
