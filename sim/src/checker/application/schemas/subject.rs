//! What clients requested and saw of one subject, and what a later response must therefore show.
//!
//! A deletion or a config change applies once, before its outcome if it has one. Brokers retry a registration, so a copy of it
//! may apply whenever the subject has its stamp, whatever the outcome.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::registry::{Command, Config, Digest, Outcome, Reply, Version};

use crate::{checker::Violation, time::SimTime};

/// Each comes with the time of the oldest write that it contradicts.
pub(super) type Violations = Vec<(Violation, SimTime)>;

/// A checker's name and its guarantee.
type Invariant = (&'static str, &'static str);

const DURABLE: Invariant = (
    "SchemaDurable",
    "every later read has an acknowledged version, until a client deletes it",
);
const READ: Invariant = (
    "SchemaRead",
    "a read sees the deletions and config changes acknowledged before it",
);
const STAMP: Invariant = (
    "SchemaStamp",
    "of the registrations against one state of a subject, at most one becomes a version",
);

/// The interval in which a command took effect. It never ends without an outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) sent: SimTime,
    pub(super) done: SimTime,
}

/// A deletion or a config change that was not rejected.
#[derive(Debug)]
struct Change {
    client: usize,
    command: Command,
    span: Span,
    /// The versions that its reply lists.
    deleted: Vec<i32>,
}

/// A version in a response.
#[derive(Clone, Copy, Debug)]
struct Sighting {
    version: Version,
    span: Span,
    /// When its registration was first sent.
    since: SimTime,
}

#[derive(Debug, Default)]
pub(super) struct SubjectHistory {
    name: String,
    /// The version that each registration would become, and when it was first sent.
    proposed: BTreeMap<(i32, Digest), SimTime>,
    /// The soft-deleted versions whose schema was registered again, which removes them.
    replaced: BTreeSet<(i32, Digest)>,
    changes: Vec<Change>,
    /// By number and id, in the order of the responses.
    sightings: BTreeMap<(i32, i32), Vec<Sighting>>,
}

impl SubjectHistory {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// `base` has the versions that the registration's stamp stands for.
    pub(super) fn send_registration(&mut self, now: SimTime, digest: Digest, base: &[Version]) {
        let next = base.last().map_or(1, |it| it.number + 1);
        self.proposed.entry((next, digest)).or_insert(now);
        let replaced = base
            .iter()
            .filter(|it| it.is_deleted && it.digest == digest);
        self.replaced.extend(replaced.map(|it| (it.number, digest)));
    }

    pub(super) fn send_change(&mut self, now: SimTime, client: usize, command: &Command) {
        let span = Span {
            sent: now,
            done: SimTime::NEVER,
        };
        self.changes.push(Change {
            client,
            command: command.clone(),
            span,
            deleted: Vec::new(),
        });
    }

    pub(super) fn resolve_change(&mut self, now: SimTime, client: usize, outcome: &Outcome) {
        let index = self
            .changes
            .iter()
            .rposition(|it| it.client == client)
            .expect("the change was sent");
        self.changes[index].span.done = now;
        match outcome {
            Ok(Reply::Numbers(numbers)) => self.changes[index].deleted.clone_from(numbers),
            Ok(_) => {}
            Err(_) => drop(self.changes.remove(index)),
        }
    }

    /// Checks the versions that a read lacks.
    pub(super) fn check_missing(
        &self,
        sent: SimTime,
        is_missing: impl Fn(&Version) -> bool,
        found: &mut Violations,
    ) {
        for known in self
            .known_at(sent)
            .filter(|it| is_missing(&it.version) && !self.may_be_removed(it))
        {
            let Version { number, id, .. } = known.version;
            let seen = format!(
                "a read of {sent} lacks version {number} with id {id}, which a client had at {}",
                known.span.done
            );
            found.push((self.violation(DURABLE, &seen), known.since));
        }
    }

    pub(super) fn check_config(&self, sent: SimTime, read: Option<Config>, found: &mut Violations) {
        let mut writes = self.changes.iter().filter_map(|it| match it.command {
            Command::SetConfig { config, .. } => Some((config, it.span)),
            _ => None,
        });
        let newest = writes.clone().rfind(|(_, span)| span.done <= sent);
        let since = newest.map_or(SimTime::START, |(_, span)| span.sent);
        let is_written = writes.any(|(config, span)| config == read && span.done > since);
        // The config goes with the subject's last version.
        let may_be_unset = newest.is_none() || self.deletions(true, since).next().is_some();
        if !(is_written || read.is_none() && may_be_unset) {
            let expected = newest.and_then(|(config, _)| config);
            let seen =
                format!("a read of {sent} has {read:?} instead of {expected:?} from {since}");
            found.push((self.violation(READ, &seen), since));
        }
    }

    pub(super) fn see_version(&mut self, span: Span, version: Version, found: &mut Violations) {
        let Version {
            number, id, digest, ..
        } = version;
        let Some(&since) = self.proposed.get(&(number, digest)) else {
            let seen = format!(
                "id {id} is version {number}, but no client registered it on top of version {}",
                number - 1
            );
            return found.push((self.violation(STAMP, &seen), span.sent));
        };
        let new = Sighting {
            version,
            span,
            since,
        };
        self.check_unique(&new, found);
        self.check_live(&new, found);
        self.check_deleted(&new, found);
        self.sightings.entry((number, id)).or_default().push(new);
    }

    /// A lookup may be out of date, so it proves only that the version was committed at some time.
    pub(super) fn see_lookup(&mut self, done: SimTime, version: Version, found: &mut Violations) {
        if !self.sightings.contains_key(&(version.number, version.id)) {
            let sent = SimTime::START;
            self.see_version(Span { sent, done }, version, found);
        }
    }

    /// Only a permanent deletion frees a version number.
    fn check_unique(&self, new: &Sighting, found: &mut Violations) {
        let Version { number, id, .. } = new.version;
        let others = self
            .sightings
            .range((number, i32::MIN)..=(number, i32::MAX));
        for other in others.filter_map(|(_, it)| it.last()) {
            if other.version.id != id
                && self
                    .deletions(true, other.span.sent.min(new.span.sent))
                    .next()
                    .is_none()
            {
                let seen = format!(
                    "ids {} and {id} are both version {number}",
                    other.version.id
                );
                found.push((self.violation(STAMP, &seen), other.since.min(new.since)));
            }
        }
    }

    /// A version is soft-deleted only on request.
    fn check_live(&self, new: &Sighting, found: &mut Violations) {
        let Version {
            number,
            id,
            is_deleted,
            ..
        } = new.version;
        let mut earlier = self.sightings.get(&(number, id)).into_iter().flatten();
        let live = earlier.rfind(|it| !it.version.is_deleted && it.span.done <= new.span.sent);
        let since = live.map_or(new.since, |it| it.span.sent);
        if is_deleted && !self.may_delete(number, false, since) {
            let seen = format!(
                "version {number} is soft-deleted, which no client has requested since {since}"
            );
            found.push((self.violation(DURABLE, &seen), new.since));
        }
    }

    /// A deleted version returns only by a registration, which needs all higher versions to be gone too.
    fn check_deleted(&self, new: &Sighting, found: &mut Violations) {
        let Version {
            number, is_deleted, ..
        } = new.version;
        let contradicts = |it: &&Change| {
            it.span.done <= new.span.sent
                && it.deleted.contains(&number)
                && matches!(it.command, Command::Delete { is_permanent, .. } if is_permanent || !is_deleted)
        };
        let Some(Span { sent, done }) = self.changes.iter().rfind(contradicts).map(|it| it.span)
        else {
            return;
        };
        let may_be_new = self.deletions(true, sent).next().is_some()
            && (!is_deleted || self.may_delete(number, false, sent));
        let higher = self
            .known_at(sent)
            .filter(|it| it.version.number > number && !self.may_be_removed(it));
        let contradicted = if may_be_new {
            higher.map(|it| it.since).max()
        } else {
            Some(sent)
        };
        if let Some(since) = contradicted {
            let seen = format!(
                "a request of {} found version {number}, whose deletion was acknowledged at {done}",
                new.span.sent
            );
            found.push((self.violation(READ, &seen), since));
        }
    }

    /// Returns each version's last sighting up to a time.
    fn known_at(&self, time: SimTime) -> impl Iterator<Item = &Sighting> {
        self.sightings
            .values()
            .filter_map(move |all| all.iter().rfind(|it| it.span.done <= time))
    }

    fn may_be_removed(&self, known: &Sighting) -> bool {
        let Version { number, digest, .. } = known.version;
        self.replaced.contains(&(number, digest)) || self.may_delete(number, true, known.span.sent)
    }

    fn may_delete(&self, number: i32, permanently: bool, after: SimTime) -> bool {
        self.deletions(permanently, after)
            .any(|target| target.is_none_or(|it| it == number))
    }

    /// Returns the targets of the deletions that may have applied after a time; `None` is the whole subject.
    fn deletions(&self, permanently: bool, after: SimTime) -> impl Iterator<Item = Option<i32>> {
        self.changes.iter().filter_map(move |it| match it.command {
            Command::Delete {
                version,
                is_permanent,
                ..
            } if is_permanent == permanently && it.span.done > after => Some(version),
            _ => None,
        })
    }

    fn violation(&self, (checker, guarantee): Invariant, seen: &str) -> Violation {
        Violation {
            checker,
            offset: None,
            guarantee,
            seen: format!("subject {:?}: {seen}", self.name),
        }
    }
}
