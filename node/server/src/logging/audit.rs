//! The audit log, and the other lines about a client's request.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use seedlog_core::event::{AuditEntry, ReceivedRequest, RejectedWrite, Requester};

pub(super) const TARGET: &str = "seedlog::audit";

/// The lines of denied requests in one window: of each principal, and of all.
const DENIALS_EACH_MAX: u64 = 100;
const DENIALS_MAX: u64 = 1_000;
const WINDOW: Duration = Duration::from_mins(1);

/// Process-wide, like the log itself.
static DENIALS: Mutex<Denials> = Mutex::new(Denials::NONE);

/// What a request of any protocol did to one resource.
#[derive(Debug)]
pub(crate) struct AuditLine<'a> {
    pub(crate) requester: &'a Requester,
    pub(crate) api: &'a str,
    pub(crate) resource: &'a str,
    pub(crate) change: &'a str,
    /// `None` if it is unknown.
    pub(crate) result: Option<&'a str>,
    pub(crate) is_limited: bool,
}

impl AuditLine<'_> {
    pub(crate) fn write(&self) {
        let requester = self.requester;
        if self.is_limited {
            let mut denials = DENIALS.lock().unwrap_or_else(PoisonError::into_inner);
            if !denials.admit(&requester.principal, Instant::now()) {
                return;
            }
        }
        tracing::info!(
            target: TARGET,
            principal = requester.principal,
            host = %requester.host,
            client_id = requester.client_id,
            forwarded_by = requester.forwarded_by.map(tracing::field::display),
            api = %self.api,
            resource = self.resource,
            change = self.change,
            result = %self.result.unwrap_or("UNKNOWN"),
            "audit"
        );
    }
}

pub(super) fn log_entry(entry: &AuditEntry) {
    let results = Vec::from_iter(entry.results.iter().map(|it| match it.is_error() {
        true => it.name(),
        false => "OK",
    }));
    let results = results.join(",");
    let line = AuditLine {
        requester: &entry.requester,
        api: entry.api.spec().name,
        resource: &entry.resource,
        change: &entry.change,
        result: (!results.is_empty()).then_some(&results),
        is_limited: entry.is_limited,
    };
    line.write();
}

pub(super) fn log_rejection(write: &RejectedWrite) {
    tracing::warn!(
        user = write.client.user,
        host = %write.host,
        client_id = write.client.client_id,
        topic = write.error.topic,
        partition = write.partition,
        error = %write.error.error,
        reason = write.error.message,
        "rejected a write"
    );
}

pub(super) fn log_request(request: &ReceivedRequest) {
    tracing::debug!(
        target: "seedlog::request",
        principal = request.requester.principal,
        host = %request.requester.host,
        client_id = request.requester.client_id,
        api = %request.api,
        version = request.version,
        correlation_id = request.correlation_id,
        bytes = request.bytes,
        "request"
    );
}

/// Says how many denied requests got no line. Call this about once a second.
pub(crate) fn summarize_denials() {
    let mut denials = DENIALS.lock().unwrap_or_else(PoisonError::into_inner);
    denials.end_window(Instant::now());
}

#[derive(Debug)]
struct Denials {
    window_end: Option<Instant>,
    /// The lines and the omissions of each principal that has a line.
    principals: BTreeMap<String, (u64, u64)>,
    lines: u64,
    /// Those of the principals without a line.
    others_omitted: u64,
}

impl Denials {
    const NONE: Self = Self {
        window_end: None,
        principals: BTreeMap::new(),
        lines: 0,
        others_omitted: 0,
    };

    fn admit(&mut self, principal: &str, now: Instant) -> bool {
        self.end_window(now);
        self.window_end.get_or_insert(now + WINDOW);
        let has_room = self.lines < DENIALS_MAX;
        if !has_room && !self.principals.contains_key(principal) {
            self.others_omitted += 1;
            return false;
        }

        let (lines, omitted) = self.principals.entry(principal.to_owned()).or_default();
        let is_admitted = has_room && *lines < DENIALS_EACH_MAX;
        *(if is_admitted { lines } else { omitted }) += 1;
        self.lines += u64::from(is_admitted);
        is_admitted
    }

    fn end_window(&mut self, now: Instant) {
        if self.window_end.is_none_or(|end| now < end) {
            return;
        }
        let ended = std::mem::replace(self, Self::NONE);
        let named = (ended.principals.iter()).map(|(name, (_, omitted))| (Some(name), *omitted));
        for (principal, omitted) in named.chain([(None, ended.others_omitted)]) {
            if omitted > 0 {
                tracing::info!(target: TARGET, principal, omitted, "audit: further denials");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_one_principal_leaves_lines_for_others_and_many_principals_are_bounded_too() {
        let (mut denials, now) = (Denials::NONE, Instant::now());
        let flood = (0..5_000).filter(|_| denials.admit("User:loud", now));
        assert_eq!(flood.count() as u64, DENIALS_EACH_MAX);
        assert!(denials.admit("User:quiet", now));

        for number in 0..5_000 {
            denials.admit(&format!("User:{number}"), now);
        }
        assert_eq!(denials.lines, DENIALS_MAX);
        assert!(denials.principals.len() as u64 <= DENIALS_MAX);
        assert!(denials.admit("User:loud", now + WINDOW));
    }
}
