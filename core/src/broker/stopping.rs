//! Controlled shutdown: lets followers catch up, moves leaderships, completes requests, closes logs, then writes checkpoints and the
//! clean-shutdown marker. Each step is durable before the next.

use std::collections::BTreeSet;

use super::{Broker, Effect, Stage};
use crate::{
    capacity::Capacity, event::Event, planted::Planted, replication::SlotId, time::Instant,
};

/// How long the controller may take to move leaderships to other brokers.
const HANDOVER_MS_MAX: u64 = 15_000;
/// How much of that time the followers may take to fetch the `acks=1` records. It outlasts the default session of a silent one.
const CATCH_UP_MS_MAX: u64 = 10_000;
/// How long shutdown waits for a controller to be elected. Container runtimes kill after ten seconds; an election takes one or
/// two, and the handover little more.
const LEADERLESS_MS_MAX: u64 = 5_000;
/// How long requests that wait for storage may delay shutdown.
const DRAIN_MS_MAX: u64 = 5_000;
/// The same without a handover: a request that waits for a stopped follower or controller would never complete.
const ABANDONED_DRAIN_MS_MAX: u64 = 1_000;
/// How long a batch of logs may take to close: a full or failing disk must not block shutdown forever.
const CLOSING_MS_MAX: u64 = 10_000;

#[derive(Debug)]
pub(super) enum Stopping {
    /// The controller moves this broker's leaderships to others; requests are served as before, except for `acks=1` writes.
    MovingLeaderships {
        since: Instant,
        /// When the controller is asked although followers are behind; `None` once it has been asked.
        catch_up_until: Option<Instant>,
        /// After this, shutdown continues and the partitions still led here are leaderless for a while.
        until: Instant,
    },
    /// Pending requests complete.
    Draining {
        /// After this, the remaining requests are dropped.
        until: Instant,
    },
    /// Logs write their indexes and flush.
    Closing {
        /// Logs that have not started to close.
        waiting: BTreeSet<SlotId>,
        open: BTreeSet<SlotId>,
        /// Whether the metadata log is not closed yet.
        metadata: bool,
        /// After this, shutdown continues without them and is unclean; `None` once it has passed.
        until: Option<Instant>,
    },
    Checkpointing,
    /// The clean-shutdown marker is written.
    WritingMarker,
    Done,
}

impl Stopping {
    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self {
            Self::MovingLeaderships {
                catch_up_until: Some(until),
                ..
            }
            | Self::MovingLeaderships { until, .. }
            | Self::Draining { until } => Some(*until),
            Self::Closing { until, .. } => *until,
            Self::Checkpointing | Self::WritingMarker | Self::Done => None,
        }
    }
}

impl Broker {
    /// Begins the shutdown. A broker that never served has nothing to clean up.
    pub(super) fn stop(&mut self) {
        match self.stage {
            Stage::Running | Stage::Registered => {}
            Stage::Stopping(_) => return,
            Stage::Reading(_)
            | Stage::Rewriting(_)
            | Stage::Replaying(_)
            | Stage::Repairing(_)
            | Stage::Identifying
            | Stage::Joining
            | Stage::Unmarking { .. }
            | Stage::Failed => {
                self.stage = Stage::Failed;
                return self.outputs.push_back(Effect::Stopped);
            }
        }
        let now = self.now;
        match &mut self.cluster {
            Some(cluster) if self.config.is_broker() && cluster.has_other_brokers() => {
                (self.liveness).watch_voters(now.instant, &self.config, cluster);
                self.replicas.logs().begin_handover();
                self.stage = Stage::Stopping(Stopping::MovingLeaderships {
                    since: now.instant,
                    catch_up_until: Some(now.instant.plus_millis(CATCH_UP_MS_MAX)),
                    until: now.instant.plus_millis(HANDOVER_MS_MAX),
                });
                if !self.config.planted.has(Planted::SHUTDOWN_WITHOUT_CATCH_UP) {
                    let (replicas, mut env) = self.replicas();
                    replicas.begin_catch_up(&mut env);
                }
            }
            _ => self.begin_draining(DRAIN_MS_MAX),
        }
    }

    /// Requests the controlled shutdown once that loses no acknowledged record. Returns whether it did.
    pub(super) fn maybe_request_shutdown(&mut self) -> bool {
        let (Stage::Stopping(Stopping::MovingLeaderships { catch_up_until, .. }), Some(cluster)) =
            (&mut self.stage, &mut self.cluster)
        else {
            return false;
        };
        let is_ready = self.replicas.partitions().is_caught_up()
            || self.config.planted.has(Planted::SHUTDOWN_WITHOUT_CATCH_UP);
        let now = self.now;
        let is_due = catch_up_until
            .take_if(|until| is_ready || *until <= now.instant)
            .is_some();
        if is_due {
            cluster.shut_down(now);
        }
        is_due
    }

    /// The controller has approved the shutdown.
    pub(super) fn on_may_stop(&mut self) {
        if matches!(
            self.stage,
            Stage::Stopping(Stopping::MovingLeaderships { .. })
        ) {
            self.begin_draining(DRAIN_MS_MAX);
        }
    }

    fn begin_draining(&mut self, limit_ms: u64) {
        self.replicas.logs().begin_draining();
        self.coordinators.stop();
        self.settle_coordinator();
        self.with_frontend(|frontend, services| frontend.release(services));
        let until = self.now.instant.plus_millis(limit_ms);
        self.stage = Stage::Stopping(Stopping::Draining { until });
    }

    /// Moves to the next phase of the shutdown if the current one is done.
    pub(super) fn step_stopping(&mut self) {
        while self.close_batch() {}
        let now = self.now.instant;
        let Stage::Stopping(stopping) = &self.stage else {
            return;
        };
        match stopping {
            // These wait for the disk alone. Without the marker, the next start recovers the logs.
            Stopping::Closing { until: None, .. }
            | Stopping::Checkpointing
            | Stopping::WritingMarker
                if self.disk.is_stalled() =>
            {
                self.finish_stop();
            }
            Stopping::MovingLeaderships { since, until, .. } => {
                if *until <= now || self.is_handover_in_vain(*since) {
                    self.begin_draining(ABANDONED_DRAIN_MS_MAX);
                    self.step_stopping();
                }
            }
            Stopping::Draining { until } => {
                // Running brokers always have a fetch parked at a dedicated controller.
                let ignored = if self.config.is_broker() {
                    0
                } else {
                    self.frontend.raft_requests()
                };
                if self.frontend.executing() <= ignored || *until <= now {
                    self.close_logs();
                }
            }
            Stopping::Closing {
                waiting,
                open,
                metadata,
                until,
            } => {
                // A log that went offline meanwhile never closes.
                let is_open = |slot: &SlotId| self.replicas.must_close(*slot);
                let closed = waiting.is_empty()
                    && !open.iter().any(is_open)
                    && !metadata
                    && self.replicas.partitions().is_flushed();
                if closed || until.is_none_or(|until| until <= now) {
                    self.write_last_checkpoints(closed);
                }
            }
            Stopping::Checkpointing => {
                if self.replicas.logs().has_final_checkpoints() {
                    self.mark_clean();
                }
            }
            Stopping::WritingMarker | Stopping::Done => {}
        }
    }

    fn close_logs(&mut self) {
        self.replicas.begin_closing();
        let slots = self.replicas.partitions().iter().map(|(slot, _)| slot);
        let waiting = slots
            .filter(|slot| self.replicas.must_close(*slot))
            .collect();
        let until = self.now.instant.plus_millis(CLOSING_MS_MAX);
        self.stage = Stage::Stopping(Stopping::Closing {
            waiting,
            open: BTreeSet::new(),
            metadata: true,
            until: Some(until),
        });
        // The last checkpoints are written once the logs are closed: no other may begin from now on.
        self.replicas.logs().stop_housekeeping();
        if let Some(cluster) = &mut self.cluster {
            cluster.close(self.now, &mut self.storage);
        }
        while self.close_batch() {}
        self.settle_cluster();
        let (replicas, mut env) = self.replicas();
        replicas.flush(&mut env);
    }

    /// Starts to close more logs, unless a whole batch is still closing. Returns whether it did.
    fn close_batch(&mut self) -> bool {
        let Stage::Stopping(Stopping::Closing {
            waiting,
            open,
            until: Some(until),
            ..
        }) = &mut self.stage
        else {
            return false;
        };
        let planted = self.config.planted;
        if waiting.is_empty() || Capacity::ClosingLogs.is_full(planted, open.len()) {
            return false;
        }
        let batch: Vec<SlotId> = std::iter::from_fn(|| waiting.pop_first())
            .filter(|slot| self.replicas.must_close(*slot))
            .take(Capacity::ClosingLogs.size(planted))
            .collect();
        open.extend(&batch);
        *until = self.now.instant.plus_millis(CLOSING_MS_MAX);
        for slot in batch {
            let (replicas, mut env) = self.replicas();
            replicas.close_log(&mut env, slot);
        }
        self.settle_partitions();
        let (replicas, mut env) = self.replicas();
        replicas.flush(&mut env);
        true
    }

    /// Closes a log that was still opening when shutdown began: a clean shutdown requires every log to be closed.
    pub(super) fn on_opened_late(&mut self, slot: SlotId) {
        let Stage::Stopping(Stopping::Closing { waiting, open, .. }) = &mut self.stage else {
            return;
        };
        waiting.remove(&slot);
        if !self.replicas.must_close(slot) {
            open.remove(&slot);
            return;
        }
        open.insert(slot);
        let (replicas, mut env) = self.replicas();
        replicas.close_log(&mut env, slot);
    }

    pub(super) fn on_metadata_closed(&mut self) {
        if let Stage::Stopping(Stopping::Closing { metadata, .. }) = &mut self.stage {
            *metadata = false;
        }
    }

    pub(super) fn on_log_closed(&mut self, slot: SlotId) {
        if let Stage::Stopping(Stopping::Closing { open, .. }) = &mut self.stage {
            open.remove(&slot);
        }
    }

    fn write_last_checkpoints(&mut self, closed: bool) {
        let (replicas, mut env) = self.replicas();
        if replicas.write_final_checkpoints(&mut env, closed) {
            self.stage = Stage::Stopping(Stopping::Checkpointing);
        } else if let Stage::Stopping(Stopping::Closing { until, .. }) = &mut self.stage {
            // The older write's completion takes the next step; an expired deadline would fire again and again.
            until.take_if(|until| *until <= self.now.instant);
        }
    }

    fn mark_clean(&mut self) {
        let (replicas, mut env) = self.replicas();
        if replicas.mark_clean(&mut env) {
            self.stage = Stage::Stopping(Stopping::WritingMarker);
        } else {
            self.finish_stop();
        }
    }

    pub(super) fn on_marked_clean(&mut self) {
        self.emit(Event::CleanShutdown { found: false });
        self.finish_stop();
    }

    fn finish_stop(&mut self) {
        self.with_frontend(|frontend, services| frontend.close_audit(services));
        self.stage = Stage::Stopping(Stopping::Done);
        self.outputs.push_back(Effect::Stopped);
    }

    /// Returns whether a handover that began at `since` has no broker to go to, or no controller to decide it.
    fn is_handover_in_vain(&self, since: Instant) -> bool {
        let Some(cluster) = self.cluster.as_deref() else {
            return true;
        };
        // A host that has vanished refuses no connection. Elections wake this node often enough to notice.
        let is_leaderless = cluster
            .leaderless_since()
            .is_some_and(|lost| lost.max(since).plus_millis(LEADERLESS_MS_MAX) <= self.now.instant);
        !cluster.has_other_brokers() || self.liveness.is_quorum_down(cluster) || is_leaderless
    }
}
