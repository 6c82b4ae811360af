//! Decides whether this broker may write to its object store and delete from it.
//!
//! The store must be the one that the other brokers use, and no copy of the cluster may be using it. From feature level 6, each
//! broker keeps a *marker* there, and the cluster a *claim*, whose number it raises in the metadata about once per tick before it
//! writes the object. A copy's metadata lacks the later claims, so the copy finds one that it does not know. A copy that is too recent
//! for that has to watch the store before it makes a claim, and meanwhile the original makes the next.
//!
//! The caller must call [`Ownership::tick`] periodically, and pass the claims of [`Ownership::take_claim`] to the controller.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::ranges::is_committed;
use crate::{
    controller::{Capability, image::MetadataImage, records::StoreClaimV1},
    ids::{NodeId, Offset},
    protocol::health::{Condition, ConditionKind},
    remote::{
        Store, StoreOp, StoreResult,
        keys::{Keys, Link, Mark},
    },
    time::Instant,
};

/// The claims up to this number are void. [`RESTORED`] makes the cluster only read the store.
pub(crate) const TAKEOVER: &str = "seedlog.remote.storage.takeover";
pub(crate) const RESTORED: i64 = -1;

const WATCH_TICKS: u64 = 3;
const WATCH_MS_MIN: u64 = 2_000;
const LEASE_TICKS: u64 = 2;
const LEASE_MS_MIN: u64 = 10_000;
const MARKS_MAX: usize = 10_000;
const SOURCES_MAX: usize = 16;
const DELETES_MAX: usize = 8;
/// The content of a marker or a claim: the version of their format.
const VERSION: &[u8] = &[1];

/// What this broker knows of its cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing<'a> {
    pub(crate) now: Instant,
    pub(crate) node_id: NodeId,
    pub(crate) broker_epoch: i64,
    pub(crate) image: &'a MetadataImage,
    /// The offset after the last record of the image.
    pub(crate) image_end: Offset,
    /// Whether the image has all that the quorum leader has committed.
    pub(crate) is_current: bool,
    pub(crate) takeover: Option<i64>,
    /// One broker raises the claim at every tick. The others do so only if it does not.
    pub(crate) is_housekeeper: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Access {
    /// The store is not listed yet, or this broker waits for a claim.
    #[default]
    Pending,
    Granted,
    Restored,
    /// The store has a claim that the metadata does not know.
    Claimed,
    /// It has neither a recent claim nor a committed object.
    Empty,
    /// It has the markers of this many brokers, which are no majority.
    Unshared(usize),
}

/// The other clusters of unfinished restores.
#[derive(Clone, Debug, Default)]
struct Links {
    sources: Vec<Keys>,
    /// The key of a link.
    reader: Option<String>,
}

/// A listing of the marks, and if they do not show that the store is the cluster's, of the segments.
#[derive(Debug, Default)]
struct Survey {
    began: Instant,
    request: u64,
    lists_segments: bool,
    after: String,
    marks: BTreeSet<Mark>,
    links: Links,
    has_committed_object: bool,
    /// It follows a tick, and not a change that this broker waited for.
    is_periodic: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    interval_ms: u64,
    access: (Access, Instant),
    granted_until: Instant,
    was_granted: bool,
    survey: Option<Survey>,
    /// The next survey, and whether it is periodic.
    due: Option<bool>,
    /// The claims up to this one may be shared with a copy.
    inherited: u64,
    /// The metadata's claim when it was last looked at, and at the last periodic survey.
    seen: (u64, u64),
    /// Since when no other cluster has shown itself.
    quiet_since: Option<Instant>,
    highest_in_store: u64,
    /// The token for this broker's first claim.
    token: u64,
    claim: Option<StoreClaimV1>,
    proposed: u64,
    puts: BTreeSet<u64>,
    links: Links,
}

impl Ownership {
    pub(crate) fn new(image: &MetadataImage, token: u64) -> Self {
        let inherited = image.remote.claim().sequence;
        Self {
            inherited,
            seen: (inherited, inherited),
            token,
            ..Self::default()
        }
    }

    pub(crate) fn is_granted(&self, now: Instant) -> bool {
        self.access.0 == Access::Granted && now < self.granted_until
    }

    pub(crate) const fn tick(&mut self, interval_ms: u64) {
        (self.interval_ms, self.due) = (interval_ms, Some(true));
    }

    /// Returns whether a new claim in the metadata calls for a survey before the next tick.
    pub(crate) fn on_metadata(&mut self, image: &MetadataImage) -> bool {
        let sequence = image.remote.claim().sequence;
        let is_awaited = std::mem::replace(&mut self.seen.0, sequence) != sequence
            && (self.access.0 != Access::Granted || sequence == self.proposed);
        if is_awaited {
            self.due.get_or_insert(false);
        }
        is_awaited
    }

    pub(crate) const fn has_claim(&self) -> bool {
        self.claim.is_some()
    }

    pub(crate) const fn take_claim(&mut self) -> Option<StoreClaimV1> {
        self.claim.take()
    }

    pub(crate) fn is_due(&self) -> bool {
        self.due.is_some() && self.survey.is_none() && self.puts.is_empty()
    }

    /// Starts the survey that is due.
    pub(crate) fn run(&mut self, standing: &Standing<'_>, store: &mut Store) {
        let mut survey = Survey {
            began: standing.now,
            lists_segments: !standing.image.supports(Capability::StoreClaims),
            is_periodic: self.due.take().expect("a survey is due"),
            ..Survey::default()
        };
        survey.list(store);
        self.survey = Some(survey);
    }

    pub(crate) fn awaits(&self, id: u64) -> bool {
        self.puts.contains(&id) || self.survey.as_ref().is_some_and(|it| it.request == id)
    }

    pub(crate) fn on_result(
        &mut self,
        standing: &Standing<'_>,
        store: &mut Store,
        (id, result): (u64, &StoreResult),
    ) {
        if self.puts.remove(&id) && result.is_ok() && self.access.0 != Access::Granted {
            self.due.get_or_insert(false);
        }
        let (Some(mut survey), Ok(page)) = (self.survey.take_if(|it| it.request == id), result)
        else {
            return;
        };
        let keys = store.keys().expect("the store was listed").clone();
        if survey.on_page(standing.image, &keys, page) {
            if survey.lists_segments || self.has_trace(standing, &survey) {
                return self.conclude(standing, store, &survey);
            }
            (survey.lists_segments, survey.after) = (true, String::new());
        }
        survey.list(store);
        self.survey = Some(survey);
    }

    /// Returns whether the store is the one that holds the cluster's segments.
    fn has_trace(&self, standing: &Standing<'_>, survey: &Survey) -> bool {
        let image = standing.image;
        let is_recent = |sequence: u64| sequence + 1 >= image.remote.claim().sequence;
        // The markers tell an emptied bucket from a mount that one host has lost, but not if there is only one broker.
        let is_emptied = self.was_granted
            && image.brokers().len() > 1
            && image.supports(Capability::StoreClaims);
        !image.remote.has_segments()
            || survey.has_committed_object
            || !survey.links.sources.is_empty()
            || survey.claims().any(|it| is_recent(it.sequence))
            || (standing.takeover).is_some_and(|it| it.try_into().is_ok_and(is_recent))
            || is_emptied
    }

    fn conclude(&mut self, standing: &Standing<'_>, store: &mut Store, survey: &Survey) {
        let (now, image) = (standing.now, standing.image);
        self.links = survey.links.clone();
        store.set_sources(survey.links.sources.clone());
        let void = standing.takeover.map_or(0, |it| it.max(0).unsigned_abs());
        self.highest_in_store = survey.claims().map(|it| it.sequence).max().unwrap_or(0);
        let is_foreign = |claim: StoreClaimV1| claim.sequence > void && !image.remote.knows(claim);
        let access = if standing.takeover == Some(RESTORED) {
            Access::Restored
        } else if survey.claims().any(is_foreign) {
            Access::Claimed
        } else if !self.has_trace(standing, survey) {
            Access::Empty
        } else if image.supports(Capability::StoreClaims) {
            self.claim_store(standing, store, survey, void)
        } else {
            Access::Granted
        };
        if matches!(access, Access::Restored | Access::Claimed) {
            self.quiet_since = None;
        }
        // A claim can also be unknown because this broker's metadata trails.
        if access != self.access.0 || access == Access::Claimed && !standing.is_current {
            self.access = (access, now);
        }
        if access == Access::Claimed && self.has_lasted(now) {
            self.inherited = image.remote.claim().sequence;
        }
        let lease_ms = self.interval_ms.saturating_mul(LEASE_TICKS);
        self.granted_until = survey.began.plus_millis(lease_ms.max(LEASE_MS_MIN));
        self.was_granted |= access == Access::Granted;
    }

    /// Continues in a store that no other cluster has claimed.
    fn claim_store(
        &mut self,
        standing: &Standing<'_>,
        store: &mut Store,
        survey: &Survey,
        void: u64,
    ) -> Access {
        let (image, current) = (standing.image, standing.image.remote.claim());
        let quiet_since = *self.quiet_since.get_or_insert(standing.now);
        let inherited = self.inherited.max(void);
        if current.sequence <= inherited {
            if current.sequence == 0 || quiet_since.plus_millis(self.watch_ms()) <= survey.began {
                self.token = self.token.wrapping_add(1);
                self.propose(inherited, self.token);
            }
            return Access::Pending;
        }
        let own = Mark::Broker(standing.node_id, standing.broker_epoch);
        let marks = [own, Mark::Claim(current)];
        // A store that keeps nothing gets one try per tick.
        let may_put = survey.is_periodic
            || self.access.0 == Access::Pending
            || self.proposed == current.sequence;
        for mark in marks
            .iter()
            .filter(|it| may_put && !survey.marks.contains(it))
        {
            let key = store.keys().expect("the store was listed").mark(*mark);
            let parts = vec![Bytes::from_static(VERSION)];
            self.puts.insert(store.submit(StoreOp::Put { key, parts }));
        }
        self.proposed = 0;
        if survey.is_periodic {
            let is_stale =
                std::mem::replace(&mut self.seen.1, current.sequence) == current.sequence;
            if (is_stale || standing.is_housekeeper) && survey.marks.contains(&marks[1]) {
                self.propose(current.sequence, current.token);
            }
        }
        let is_registered = |id, epoch| image.broker(id).is_some_and(|it| it.epoch == epoch);
        let is_marker =
            |mark: &&Mark| matches!(**mark, Mark::Broker(id, epoch) if is_registered(id, epoch));
        let markers = survey.marks.iter().filter(is_marker).count();
        let newest = survey.claims().map(|it| it.sequence).max().unwrap_or(0);
        if newest <= inherited || markers * 2 <= image.brokers().len() {
            return Access::Unshared(markers);
        }
        let is_outdated = |mark: &&Mark| match **mark {
            Mark::Claim(claim) => claim.sequence < newest,
            Mark::Broker(id, epoch) => epoch < standing.image_end && !is_registered(id, epoch),
        };
        if survey.is_periodic && self.claim.is_some() {
            for mark in survey.marks.iter().filter(is_outdated).take(DELETES_MAX) {
                let key = store.keys().expect("the store was listed").mark(*mark);
                store.submit(StoreOp::Delete { key });
            }
        }
        Access::Granted
    }

    const fn propose(&mut self, after: u64, token: u64) {
        self.proposed = after + 1;
        self.claim = Some(StoreClaimV1 {
            sequence: self.proposed,
            token,
        });
    }

    fn watch_ms(&self) -> u64 {
        (self.interval_ms.saturating_mul(WATCH_TICKS)).max(WATCH_MS_MIN)
    }

    /// Brokers that start together write their markers up to a tick apart.
    fn has_lasted(&self, now: Instant) -> bool {
        let wait_ms = self.interval_ms.saturating_mul(2).max(WATCH_MS_MIN);
        self.access.1.plus_millis(wait_ms) <= now
    }

    /// Returns whether a restored cluster may need objects that this one has dropped.
    pub(crate) const fn has_reader(&self) -> bool {
        self.links.reader.is_some()
    }

    pub(crate) fn restore_conditions(&self) -> impl Iterator<Item = Condition> {
        let source = self.links.sources.first().map(|it| format!(
            "this cluster still reads {} in the object store, so keep that; if no copy is running, resume it on the first node with \
             `seedlog recover --from-remote FILE --accept-data-loss`",
            it.segments()
        ));
        let reader = self.links.reader.as_ref().map(|key| format!(
            "a restored cluster is copying this cluster's objects, so none is deleted; if that restore is abandoned, delete {key} from the object store"
        ));
        source
            .into_iter()
            .chain(reader)
            .map(|it| Condition::new(ConditionKind::RestoreUnfinished, it))
    }

    pub(crate) fn condition(&self, standing: &Standing<'_>) -> Option<Condition> {
        let (id, image) = (standing.node_id, standing.image);
        let number = self.highest_in_store.max(image.remote.claim().sequence);
        let command = format!("seedlog config set {TAKEOVER}={number}");
        let not_owned = |cause: &str, remedy: &str| {
            let message = format!(
                "{cause}, so this cluster only reads the object store and its disks fill; stop it if it is a copy, or if the \
                 other cluster is gone for good, {remedy}"
            );
            Condition::new(ConditionKind::StoreNotOwned, message)
        };
        let differs = |cause: String, remedy: String| {
            let message = format!(
                "the object store of broker {id} {cause}, so its uploads and local retention wait; check that all brokers have \
                 the same store{remedy}"
            );
            Condition::new(ConditionKind::StoreDiffers, message)
        };
        match self.access.0 {
            Access::Pending | Access::Granted => None,
            Access::Restored => Some(not_owned(
                "the metadata was restored and the original cluster may still run",
                &format!("run: {command}"),
            )),
            Access::Empty => Some(differs(
                "has none of the committed objects".to_owned(),
                format!(" as before, or if its objects are gone for good, run: {command}"),
            )),
            _ if !self.has_lasted(standing.now) => None,
            // Without the epochs that a forced quorum skips, a restore would prefer the other cluster's uploads and backups.
            Access::Claimed => Some(not_owned(
                "another cluster with this id has claimed the objects",
                "stop all nodes, declare the disks restored with `seedlog recover --force-quorum --survivors` and all node ids, \
                 and check the status again",
            )),
            Access::Unshared(0) => Some(differs(
                "does not keep what is written to it".to_owned(),
                ", and its endpoint".to_owned(),
            )),
            // A rolling restart may be giving the brokers their store.
            Access::Unshared(_) if !image.remote.has_manifests() => None,
            Access::Unshared(markers) => Some(differs(
                format!(
                    "is used by {markers} of {} registered brokers",
                    image.brokers().len()
                ),
                String::new(),
            )),
        }
    }
}

impl Survey {
    fn list(&mut self, store: &mut Store) {
        let keys = store.keys().expect("a broker with a store surveys it");
        let prefix = if self.lists_segments {
            keys.segments()
        } else {
            keys.marks()
        };
        let after = self.after.clone();
        self.request = store.submit(StoreOp::List { prefix, after });
    }

    /// Returns whether the listing is complete.
    fn on_page(&mut self, image: &MetadataImage, keys: &Keys, page: &[u8]) -> bool {
        let mut is_new = false;
        for key in String::from_utf8_lossy(page).lines() {
            if key > self.after.as_str() {
                is_new = true;
                key.clone_into(&mut self.after);
                self.marks.extend(
                    keys.parse_mark(key)
                        .filter(|_| self.marks.len() < MARKS_MAX),
                );
                self.links.sources.extend(
                    keys.parse_link(Link::Source, key)
                        .filter(|_| self.links.sources.len() < SOURCES_MAX),
                );
                if keys.parse_link(Link::Reader, key).is_some() {
                    self.links.reader = Some(key.to_owned());
                }
                self.has_committed_object |=
                    keys.parse(key).is_some_and(|it| is_committed(image, it));
            }
        }
        !is_new || self.has_committed_object || self.lists_segments && !image.remote.has_segments()
    }

    fn claims(&self) -> impl Iterator<Item = StoreClaimV1> {
        self.marks.iter().filter_map(|mark| match mark {
            Mark::Claim(claim) => Some(*claim),
            Mark::Broker(..) => None,
        })
    }
}
