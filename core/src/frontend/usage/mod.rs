//! Counts who uses this broker, and how: by client, topic and partition. Only the balancer acts on these counts.
//!
//! Clients choose their names, so every table here has a fixed size.

mod errors;
mod problems;
mod ranking;
mod topics;

use std::{collections::BTreeMap, sync::Arc};

pub(super) use self::{
    errors::Failure,
    topics::{Flow, TopicUsage},
};
use self::{
    problems::Problems,
    ranking::{Handle, Ranking},
};
use super::{Call, Frontend, RequestContext, authorize::is_login};
use crate::{
    forwarding::Principal,
    ids::ConnectionId,
    protocol::{
        ApiKey, ErrorCode, FRAME_PREFIX_BYTES,
        private::{ClientName, Traffic, UsageReport},
    },
    replication::SlotId,
    time::Instant,
};

/// Longer names and messages are cut.
const TEXT_BYTES_MAX: usize = 256;

/// A request costs the broker about as much as this many bytes.
const REQUEST_WEIGHT: usize = 4_096;

/// The half-life of a place among the largest.
const DECAY_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(crate) struct Usage {
    clients: Ranking<ClientName>,
    pub(super) topics: TopicUsage,
    problems: Problems,
    errors: BTreeMap<(ApiKey, ErrorCode), u64>,
    next_decay: Instant,
}

/// The sender of a connection's last request.
#[derive(Debug)]
pub(super) struct Client {
    principal: Arc<Principal>,
    name: ClientName,
    handle: Handle,
}

impl Usage {
    pub(super) fn on_timeout(&mut self, now: Instant) {
        if self.next_decay <= now {
            self.next_decay = now.plus_millis(DECAY_MS);
            self.clients.decay();
            self.topics.decay();
        }
    }

    pub(crate) fn report(&self, now: Instant) -> UsageReport {
        UsageReport {
            now_ms: millis(now),
            clients: self.clients.report(ClientName::clone),
            topics: self.topics.topics(),
            partitions: self.topics.partitions(),
            problems: self.problems.report(),
        }
    }

    pub(crate) fn errors(&self) -> Vec<(ApiKey, ErrorCode, u64)> {
        let all = self.errors.iter();
        all.map(|(&(api, error), &count)| (api, error, count))
            .collect()
    }
}

impl Client {
    #[cold]
    fn of(context: &RequestContext) -> Box<Self> {
        Box::new(Self {
            principal: Arc::clone(&context.principal),
            name: ClientName {
                user: cut(&context.principal.name),
                client_id: String::from_utf8_lossy(cut_id(context)).into_owned(),
            },
            handle: Handle::default(),
        })
    }

    fn has_sent(&self, context: &RequestContext) -> bool {
        Arc::ptr_eq(&self.principal, &context.principal)
            && self.name.client_id.as_bytes() == cut_id(context)
    }

    #[inline]
    fn count<'a>(&mut self, usage: &'a mut Usage, weight: usize) -> &'a mut Traffic {
        (usage.clients).count(&mut self.handle, &self.name, weight as u64)
    }
}

impl Frontend {
    /// Returns the bytes that clients have written to a replica and read from it since the last call.
    pub(crate) fn take_client_bytes(&mut self, slot: SlotId) -> u64 {
        self.usage.topics.take_client_bytes(slot)
    }

    /// Leaves out logins, so that nobody without a password gets a name into the tables.
    #[inline]
    pub(super) fn count_request(
        &mut self,
        call: Call,
        context: &RequestContext,
        api: ApiKey,
        frame_bytes: usize,
    ) {
        let client = self.connections.client_entry(call.token.connection);
        let Some(client) = client.filter(|_| !is_login(api)) else {
            return;
        };
        client.take_if(|it| !it.has_sent(context));
        let client = client.get_or_insert_with(|| Client::of(context));

        let traffic = client.count(&mut self.usage, REQUEST_WEIGHT + frame_bytes);
        traffic.requests += 1;
        traffic.bytes_in += (FRAME_PREFIX_BYTES + frame_bytes) as u64;
    }

    #[inline]
    pub(super) fn count_response(&mut self, connection: ConnectionId, bytes: usize) {
        if let Some(client) = self.connections.client(connection) {
            client.count(&mut self.usage, bytes).bytes_out += bytes as u64;
        }
    }

    /// Counts the time from `from` to `until`, in which a quota keeps the broker from reading the connection.
    #[cold]
    pub(super) fn count_throttle(&mut self, call: Call, from: Instant, until: Instant) {
        if let Some(client) = self.connections.client(call.token.connection) {
            let throttle_ms = millis(until).saturating_sub(millis(from));
            client.count(&mut self.usage, 0).throttle_ms += throttle_ms;

            let problem = self.usage.problems.update(&client.name, call.client);
            problem.throttled_until_ms = problem.throttled_until_ms.max(Some(millis(until)));
        }
    }
}

const fn millis(instant: Instant) -> u64 {
    instant.as_nanos() / 1_000_000
}

pub(super) fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

fn cut_id(context: &RequestContext) -> &[u8] {
    let id = context.client_id.as_bytes();
    &id[..id.len().min(TEXT_BYTES_MAX)]
}
