//! Takes this broker's registry commands to the leader of `_schemas`, and retries them through a failover.

use std::collections::{BTreeMap, VecDeque};

use crate::{
    controller::image::{MetadataImage, NO_LEADER},
    coordinator::{BrokerCall, BrokerCaller},
    ids::{ConnectionId, NodeId},
    protocol::{RequestBody, ResponseBody, private::Hop},
    registry::{Code, Command, Outcome, Reply, TOPIC, carry, to_response},
    request::Call,
    time::Instant,
};

/// Longer than a failover with the default session timeout.
const TIMEOUT_MS: u64 = 20_000;
const BACKOFF_MS: u64 = 50;
const COMMANDS_MAX: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Sender {
    /// The driver, with its own id for the command.
    Driver(u64),
    Connection(Call),
}

#[derive(Debug)]
struct Pending {
    sender: Sender,
    command: Command,
    hop: Hop,
    expires: Instant,
    /// The receiver of the attempt in flight.
    sent_to: Option<NodeId>,
    retry_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Router {
    /// By attempt, so that the response to an abandoned one is ignored.
    pending: BTreeMap<u64, Pending>,
    last_attempt: u64,
    outcomes: VecDeque<(u64, Outcome)>,
    responses: VecDeque<(Call, ResponseBody)>,
}

impl Router {
    pub(super) fn push(&mut self, now: Instant, sender: Sender, command: Command) {
        if self.pending.len() >= COMMANDS_MAX {
            return self.reject(
                sender,
                format!("The limit of {COMMANDS_MAX} requests in progress is reached."),
            );
        }
        self.insert(Pending {
            sender,
            hop: if command.is_lookup() {
                Hop::Peek
            } else {
                Hop::Execute
            },
            command,
            expires: now.plus_millis(TIMEOUT_MS),
            sent_to: None,
            retry_at: None,
        });
    }

    pub(crate) fn reject(&mut self, sender: Sender, reason: String) {
        self.finish(sender, Err(Code::Store.because(reason)));
    }

    pub(crate) fn poll_call(&mut self, local: NodeId, image: &MetadataImage) -> Option<BrokerCall> {
        self.pending.first_key_value()?;
        // Any broker that gets a command creates the missing topic.
        let node = match image.topic(TOPIC) {
            Some(topic) => Some(topic.partition(0)?.leader).filter(|it| *it != NO_LEADER)?,
            None => local,
        };
        let is_due = |it: &Pending| {
            it.sent_to.map_or_else(
                || it.retry_at.is_none(),
                |to| to != node && it.command.is_repeatable(),
            )
        };
        let (_, pending) = self.pending.extract_if(.., |_, it| is_due(it)).next()?;
        let request = RequestBody::ReadShareGroupState(carry(pending.hop, &pending.command));
        let attempt = self.insert(Pending {
            sent_to: Some(node),
            ..pending
        });
        Some(BrokerCall {
            id: (BrokerCaller::Schemas, attempt),
            node,
            version: 0,
            request,
        })
    }

    pub(crate) fn on_response(
        &mut self,
        now: Instant,
        attempt: u64,
        response: Option<&ResponseBody>,
    ) {
        let Some(pending) = self.pending.remove(&attempt) else {
            return;
        };
        if let Some(ResponseBody::ReadShareGroupState(response)) = response
            && let Some(outcome) = Command::outcome(response)
        {
            if pending.hop == Hop::Peek && outcome == Ok(Reply::Stale) {
                self.insert(Pending {
                    hop: Hop::Execute,
                    sent_to: None,
                    ..pending
                });
            } else {
                self.finish(pending.sender, outcome);
            }
        } else if pending.command.is_repeatable() {
            self.insert(Pending {
                sent_to: None,
                retry_at: Some(now.plus_millis(BACKOFF_MS)),
                ..pending
            });
        } else {
            self.time_out(pending.sender);
        }
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.expire(|it| it.expires <= now);
        for pending in self.pending.values_mut() {
            pending.retry_at.take_if(|at| *at <= now);
        }
    }

    pub(super) fn stop(&mut self) {
        self.expire(|_| true);
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.pending.retain(|_, it| !matches!(it.sender, Sender::Connection(call) if call.token.connection == connection));
    }

    pub(crate) fn poll_outcome(&mut self) -> Option<(u64, Outcome)> {
        self.outcomes.pop_front()
    }

    pub(super) fn poll_response(&mut self) -> Option<(Call, ResponseBody)> {
        self.responses.pop_front()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending
            .values()
            .map(|it| it.retry_at.unwrap_or(it.expires))
            .min()
    }

    fn insert(&mut self, pending: Pending) -> u64 {
        self.last_attempt += 1;
        self.pending.insert(self.last_attempt, pending);
        self.last_attempt
    }

    fn expire(&mut self, is_expired: impl Fn(&Pending) -> bool) {
        let expired: Vec<_> = self
            .pending
            .extract_if(.., |_, it| is_expired(it))
            .collect();
        for (_, pending) in expired {
            self.time_out(pending.sender);
        }
    }

    fn time_out(&mut self, sender: Sender) {
        let message = format!(
            "{TOPIC} is unavailable: it has no reachable leader, too few in-sync replicas, or a full disk. A change may still take effect."
        );
        self.finish(sender, Err(Code::Timeout.because(message)));
    }

    fn finish(&mut self, sender: Sender, outcome: Outcome) {
        match sender {
            Sender::Driver(id) => self.outcomes.push_back((id, outcome)),
            Sender::Connection(call) => self
                .responses
                .push_back((call, to_response(Some(&outcome)))),
        }
    }
}
