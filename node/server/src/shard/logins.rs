//! Limits the time of a login, TLS and SASL, by its progress.
//!
//! The Java consumer advances a login only inside `poll`, so each step may take as long as the application works between polls.

use std::{net::SocketAddr, time::Duration};

use seedlog_core::{ids::ConnectionId, time::Instant};

use super::{LogLimiter, Shard};

/// For the first message, and for each further one while connections are scarce.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The default `max.poll.interval.ms`.
const POLL_TIMEOUT: Duration = Duration::from_secs(300);
/// More than any mechanism needs. Further requests gain no time.
const STEPS_MAX: u8 = 16;
/// With more logins in progress, connections count as scarce.
const LOGINS_MAX: usize = 1_000;

/// The progress of one connection's SASL exchange.
#[derive(Clone, Copy, Debug)]
pub(super) struct Login {
    since: Instant,
    steps: u8,
}

impl Login {
    pub(super) fn new(now: Instant, has_tls: bool) -> Self {
        Self {
            since: now,
            steps: has_tls.into(),
        }
    }

    pub(super) const fn on_request(&mut self, now: Instant) {
        if self.steps < STEPS_MAX {
            (self.since, self.steps) = (now, self.steps + 1);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Logins {
    /// Accepted sockets that are still in their TLS handshake.
    pub(super) handshakes: usize,
    is_crowded: bool,
    log: LogLimiter,
}

impl Logins {
    /// Returns whether a peer has been silent for too long, and logs that. Health checks, which send nothing, are not logged.
    pub(super) fn expires(
        &mut self,
        peer: SocketAddr,
        (silence, has_begun): (Duration, bool),
        now: Instant,
    ) -> bool {
        let is_patient = has_begun && !self.is_crowded;
        let limit = if is_patient {
            POLL_TIMEOUT
        } else {
            STEP_TIMEOUT
        };
        if silence <= limit {
            return false;
        }
        if !has_begun {
            tracing::debug!(%peer, ?limit, "closed connection: it began no login");
        } else if let Some(more) = self.log.admit(now) {
            tracing::warn!(%peer, more, ?limit, "closed connection: its login made no progress");
        }
        true
    }
}

/// Runs once a second.
pub(super) fn drop_stalled(shard: &mut Shard) {
    let pending = shard.connections.iter().filter_map(|(id, connection)| {
        let login = connection
            .login
            .filter(|_| !shard.machine.is_authenticated(*id));
        Some((*id, connection.peer(), login?))
    });
    let mut pending: Vec<(ConnectionId, SocketAddr, Login)> = pending.collect();
    pending.sort_by_key(|(id, ..)| *id);
    let room = shard.room_for_clients().min(shard.limits.connections_max);
    shard.logins.is_crowded = pending.len() + shard.logins.handshakes > LOGINS_MAX.min(room / 4);
    let now = shard.now.instant;
    for (id, peer, login) in pending {
        if (shard.logins).expires(peer, (now.since(login.since), login.steps > 0), now) {
            shard.drop_connection(id);
        }
    }
}
