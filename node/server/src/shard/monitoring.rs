//! The event loop's part in monitoring.

use std::{cell::RefCell, rc::Rc};

use rustix::time::ClockId;
use seedlog_core::broker::{Call, LimitUsage, mirroring};

use super::{Shard, schemas, tasks::spawn};
use crate::monitor::{Query, Snapshot, cpu_time};

/// Responds to the HTTP thread, if there is one.
pub(super) async fn serve_queries(shard: Rc<RefCell<Shard>>) {
    let Some(mut queries) = shard.borrow_mut().monitor.queries.take() else {
        return;
    };
    let logins = shard.borrow_mut().monitor.logins.take();
    if let Some(logins) = logins {
        spawn(schemas::run(Rc::clone(&shard), logins));
    }

    while let Some(query) = queries.recv().await {
        // A send fails if the HTTP client has left.
        shard.borrow_mut().turn(|shard| match query {
            Query::Ready(response) => {
                let _ = response.send(
                    shard
                        .machine
                        .broker()
                        .is_some_and(|broker| broker.is_ready()),
                );
            }
            Query::InSync(response) => {
                let _ = response.send(shard.machine.broker().is_some_and(|it| it.is_in_sync()));
            }
            Query::Snapshot(response) => {
                shard.work.monitoring_queries += 1;
                if let Some(snapshot) = shard.snapshot() {
                    let _ = response.send(snapshot);
                }
            }
        });
    }
}

impl Shard {
    pub(super) fn start_monitoring(&mut self) {
        if let Some(recorder) = &self.monitor.recorder {
            self.files.time_fsyncs(recorder.fsyncs());
        }
        if let Some(levels) = crate::logging::initial_levels() {
            self.machine.call(self.now, Call::LogLevels(levels));
        }
        self.tick_monitoring();
    }

    pub(super) fn tick_monitoring(&mut self) {
        self.monitor.tick(self.clock.instant(), |id| {
            self.connections.contains_key(&id)
        });
        let usage = self.limit_usage();
        self.monitor.check_usage(self.clock.instant(), &usage);
        if let Some(volume) = self.files.volume() {
            let call = Call::Volume {
                total_bytes: volume.size,
                usable_bytes: volume.free,
            };
            self.machine.call(self.now, call);
        }
    }

    /// Runs the machine's timers, including the disk stall check.
    pub(super) fn on_timeout(&mut self) {
        if let Some(oldest_seq) = self.files.take_fsync_progress() {
            self.machine
                .call(self.now, Call::FsyncProgress { oldest_seq });
        }
        self.feed(Call::Timeout);
    }

    fn limit_usage(&mut self) -> Vec<LimitUsage> {
        let broker = self.machine.broker();
        let mut usage = broker.map_or_else(Vec::new, |it| it.limit_usage());
        usage.push(LimitUsage {
            resource: "connections",
            setting: "max.connections, or the limit of open files",
            used: self.connections.len(),
            limit: self.limits.connections_max.min(self.room_for_clients()),
        });
        usage
    }

    fn snapshot(&mut self) -> Option<Snapshot> {
        let broker = self.machine.broker()?;
        Some(Snapshot {
            status: broker.status()?,
            store: broker.store_status(),
            links: mirroring::status(broker, self.now),
            conditions: broker.conditions(),
            feature_level: broker.feature_level(),
            slow_followers: broker.slow_followers(),
            connections: self.connections.len(),
            usage: self.limit_usage(),
            longest_turn: self.monitor.recorder.as_ref()?.longest_turn(),
            event_loop_cpu: cpu_time(ClockId::ThreadCPUTime),
            volume: self.files.volume(),
        })
    }
}
