//! The audit log: who asked for which change, and what became of it.
//!
//! A request is copied before the ACLs remove entries from it. Its lines are written with its response, even if the client has left.

mod acls;
mod changes;
mod results;

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Display,
};

use self::results::{Key, Results};
use super::{Call, Decoded, Frontend, RequestContext, RequestToken, Services, quotas, usage::cut};
use crate::{
    controller::image::MetadataImage,
    effect::Effect,
    event::{AuditEntry, Event, Requester},
    ids::ConnectionId,
    protocol::{
        ErrorCode, RequestBody, ResponseBody,
        messages::{CreateTopicsRequestData, OffsetCommitRequestData},
    },
    time::Instant,
};

/// After this time without a response, a request is logged without its result.
const RESULT_WAIT_MS: u64 = 120_000;

const SWEEP_MS: u64 = 5_000;

/// A connection's successful commits without membership get one line in this time.
const COMMIT_INTERVAL_MS: u64 = 120_000;

/// A request may name a million resources. Of those that it repeats or has not changed, only this many get a line.
const UNCHANGED_LINES_MAX: usize = 1_000;

/// The description of a change that did not happen is cut to this size.
const UNCHANGED_TEXT_BYTES_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Audit {
    pending: BTreeMap<RequestToken, Pending>,
    /// The group and the time of each connection's last logged commit without membership.
    committers: BTreeMap<ConnectionId, (String, Instant)>,
    next_sweep: Instant,
}

#[derive(Debug)]
struct Pending {
    requester: Requester,
    request: RequestBody,
    since: Instant,
    /// The ACLs have rejected some or all of it.
    has_denial: bool,
    /// The results of the denied entries. The response lacks them once the connection has closed.
    removed: Vec<ResponseBody>,
    /// A Metadata request creates these topics. Clients repeat that until it works, so only a success is logged.
    is_automatic: bool,
}

impl Frontend {
    #[inline]
    pub(super) fn begin_audit(&mut self, services: &Services<'_>, request: &Decoded) {
        let Decoded {
            call,
            context,
            body,
            ..
        } = request;
        let now = services.now.instant;
        // Transaction coordinators end every transaction with markers.
        let is_routine = || {
            matches!(body, RequestBody::WriteTxnMarkers(_))
                && quotas::is_from_broker(self, services, *call, context)
        };
        if changes::is_administrative(body) && !is_routine() {
            let pending = Pending::new(self.requester(*call, context), body.clone(), now);
            self.audit.pending.insert(call.token, pending);
        }
    }

    pub(super) fn begin_auto_creation_audit(
        &mut self,
        now: Instant,
        call: Call,
        context: &RequestContext,
        request: &CreateTopicsRequestData,
    ) {
        let request = RequestBody::CreateTopics(request.clone());
        let pending = Pending {
            is_automatic: true,
            ..Pending::new(self.requester(call, context), request, now)
        };
        self.audit.pending.insert(call.token, pending);
    }

    /// Logs the requests that a shutdown leaves without a response.
    pub(crate) fn close_audit(&mut self, services: &mut Services<'_>) {
        self.audit.give_up(services, |_| true);
    }

    #[cold]
    pub(super) fn requester(&self, call: Call, context: &RequestContext) -> Requester {
        let principal = &context.principal;
        Requester {
            principal: cut(&format!("{}:{}", principal.kind, principal.name)),
            host: call.client,
            client_id: cut(&context.client_id.to_string()),
            forwarded_by: (call.envelope).map(|_| self.connections.peer(call.token.connection)),
        }
    }
}

impl Audit {
    pub(super) fn on_denial(&mut self, token: RequestToken, removed: &[ResponseBody]) {
        if let Some(pending) = self.pending.get_mut(&token) {
            pending.has_denial = true;
            pending.removed = removed.to_vec();
        }
    }

    /// Writes the lines of a request, if it is audited. Without a response, its result is unknown.
    #[inline]
    pub(super) fn finish(
        &mut self,
        services: &mut Services<'_>,
        token: RequestToken,
        response: Option<&ResponseBody>,
    ) {
        if !self.pending.is_empty() {
            self.finish_pending(services, token, response);
        }
    }

    #[cold]
    fn finish_pending(
        &mut self,
        services: &mut Services<'_>,
        token: RequestToken,
        response: Option<&ResponseBody>,
    ) {
        let Some(pending) = self.pending.remove(&token) else {
            return;
        };
        if let (RequestBody::OffsetCommit(commit), Some(response)) = (&pending.request, response)
            && !pending.has_denial
            && self.repeats(token.connection, commit, response, services.now.instant)
        {
            return;
        }
        pending.write(response, services.cluster.image(), services.outputs);
    }

    /// Returns whether a commit has succeeded soon after one that was logged. On the wire, the commits of a consumer that assigns
    /// its own partitions look like an operator's reset.
    fn repeats(
        &mut self,
        connection: ConnectionId,
        commit: &OffsetCommitRequestData,
        response: &ResponseBody,
        now: Instant,
    ) -> bool {
        let mut has_failed = commit.topics.iter().all(|it| it.partitions.is_empty());
        response.for_each_error(|_| has_failed = true);
        if has_failed {
            return false;
        }

        let group = cut(commit.group_id.as_str());
        let is_recent = |(last, at): &(String, Instant)| {
            *last == group && now < at.plus_millis(COMMIT_INTERVAL_MS)
        };
        let repeats = self.committers.get(&connection).is_some_and(is_recent);
        if !repeats {
            self.committers.insert(connection, (group, now));
        }
        repeats
    }

    pub(super) fn on_timeout(&mut self, services: &mut Services<'_>) {
        let now = services.now.instant;
        if self.next_sweep <= now {
            self.next_sweep = now.plus_millis(SWEEP_MS);
            (self.committers).retain(|_, (_, at)| now < at.plus_millis(COMMIT_INTERVAL_MS));
            self.give_up(services, |it| it.since.plus_millis(RESULT_WAIT_MS) <= now);
        }
    }

    fn give_up(&mut self, services: &mut Services<'_>, selects: impl Fn(&Pending) -> bool) {
        for (_, pending) in self.pending.extract_if(.., |_, it| selects(it)) {
            pending.write(None, services.cluster.image(), services.outputs);
        }
    }
}

impl Pending {
    const fn new(requester: Requester, request: RequestBody, since: Instant) -> Self {
        Self {
            requester,
            request,
            since,
            has_denial: false,
            removed: Vec::new(),
            is_automatic: false,
        }
    }

    fn write(
        &self,
        response: Option<&ResponseBody>,
        image: &MetadataImage,
        outputs: &mut VecDeque<Effect>,
    ) {
        let mut emit = |resource: String, change: String, results: Vec<ErrorCode>| {
            // Some handlers check each topic themselves. A broker forwards a failing automatic creation at each retry of a client.
            let is_limited = !results.contains(&ErrorCode::None)
                && (self.has_denial
                    || results.contains(&ErrorCode::TopicAuthorizationFailed)
                    || self.requester.forwarded_by.is_some());
            let entry = AuditEntry {
                requester: self.requester.clone(),
                api: self.request.api(),
                resource: cut(&resource),
                change,
                results,
                is_limited,
            };
            outputs.push_back(Effect::Event(Event::Audited(Box::new(entry))));
        };

        let all = Results::of(response.into_iter().chain(&self.removed));
        let is_dry_run = changes::is_dry_run(&self.request);
        let suffix = match (is_dry_run, self.is_automatic) {
            (true, _) => " (validate only)",
            (_, true) => " (automatic)",
            _ => "",
        };
        let (mut unchanged, mut last_results) = (0, Vec::new());
        let mut line = |key: Key<'_>, resource: &dyn Display, change: &dyn Display| {
            let (results, is_repeated) = all.get(&key);
            let has_changed = results.contains(&ErrorCode::None) && !is_dry_run && !is_repeated;
            if self.is_automatic && !has_changed {
                return;
            }
            unchanged += usize::from(!has_changed);
            if !has_changed && unchanged > UNCHANGED_LINES_MAX {
                last_results = results;
                return;
            }

            let mut change = change.to_string();
            if !has_changed {
                change.truncate(change.floor_char_boundary(UNCHANGED_TEXT_BYTES_MAX));
            }
            emit(resource.to_string(), change + suffix, results);
        };
        changes::list(&self.request, response, image, &mut line);

        if let Some(more @ 1..) = unchanged.checked_sub(UNCHANGED_LINES_MAX) {
            let change = format!("entries that failed, or repeat a resource{suffix}");
            emit(format!("{more} more"), change, last_results);
        }
    }
}
