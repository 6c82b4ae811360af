//! Decides whether this broker may write to its object store and delete from it.
//!
//! The store must be the one that the other brokers use, and no copy of the cluster may be using it. From feature level 6, each
//! broker keeps a *marker* there, and the cluster a *claim*, whose number it raises in the metadata about once per tick before it
//! writes the object. A copy's metadata lacks the later claims, so the copy finds one that it does not know. A copy that is too recent
//! for that has to watch the store before it makes a claim, and meanwhile the original makes the next.
//!
//! Each survey of the store ends in the first state that applies:
//!
//! | the survey finds | state | ends with |
//! | --- | --- | --- |
//! | [`TAKEOVER`] is [`RESTORED`] | `Restored` | the operator's takeover |
//! | a claim that the metadata does not know | `Claimed` | newer metadata, or a forced quorum and a takeover |
//! | no trace of the committed segments | `Empty` | the right store, or a takeover |
//! | no claim was committed since this broker's start | `Pending` | another broker's claim, or its own after the watch |
//! | the store keeps rejecting that claim, and has taken none since this broker's start | `Unconfirmed` | its PUT, or a takeover |
//! | that claim or most markers are not in the store, which keeps rejecting them | `Unwritable` | their PUTs |
//! | they are not in the store | `Unshared` | their PUTs |
//! | none of these | `Granted` | the lease, unless a survey renews it |
//!
//! Only deletions make room in a full store, so they go on in `Unwritable`. Two clusters that cannot write cannot see each other,
//! so a broker that starts meanwhile may belong to a copy, and only the operator can tell.
//!
//! The caller must call [`Ownership::tick`] periodically, and pass the claims of [`Ownership::take_claim`] to the controller.

mod conditions;
mod survey;

use std::collections::BTreeSet;

use bytes::Bytes;

use self::survey::{Listing, Restores, Survey, Trigger};
use crate::{
    config::broker_keys,
    controller::{Capability, image::MetadataImage, records::StoreClaimV1},
    ids::{NodeId, Offset},
    remote::{Store, StoreOp, StoreResult, keys::Marker},
    time::Instant,
};

/// The claims up to this number are void. [`RESTORED`] makes the cluster only read the store.
pub(crate) const TAKEOVER: &str = broker_keys::SEEDLOG_REMOTE_STORAGE_TAKEOVER.name();
pub(crate) const RESTORED: i64 = -1;

/// A running original raises its claim at every tick, so a copy sees that well within the watch.
const WATCH_TICKS: u64 = 3;
const WATCH_MS_MIN: u64 = 2_000;
/// No longer than the watch: a broker that cannot list the store stops before a copy may begin.
const LEASE_TICKS: u64 = 2;
const LEASE_MS_MIN: u64 = WATCH_MS_MIN;
/// After this many surveys in a row have outlasted their own lease, the store is reported as too slow.
const LATE_SURVEYS_MAX: u8 = 3;
/// The most outdated marks that one survey deletes.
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
    /// The value of [`TAKEOVER`].
    pub(crate) takeover: Option<i64>,
    /// One broker raises the claim at every tick. The others do so only if it does not.
    pub(crate) is_housekeeper: bool,
}

impl Standing<'_> {
    /// Returns the number up to which the operator has voided the claims.
    fn last_void_claim(&self) -> u64 {
        self.takeover
            .map_or(0, |number| number.max(0).unsigned_abs())
    }

    fn is_registered(&self, id: NodeId, epoch: i64) -> bool {
        (self.image.broker(id)).is_some_and(|broker| broker.epoch == epoch)
    }
}

/// What a broker may do in its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    Read,
    /// All but new uploads, which might land in a store that the other brokers do not use.
    Maintain,
    Upload,
}

/// The result of the last survey; see the module's table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Access {
    Restored,
    Claimed,
    Empty,
    /// Also the state before the first survey.
    #[default]
    Pending,
    Unconfirmed,
    Unwritable,
    Unshared {
        /// The registered brokers whose markers the store has.
        markers: usize,
    },
    Granted,
}

/// The numbers of the claims that this broker follows.
#[derive(Debug, Default)]
struct Claims {
    /// The claims up to this one may be shared with a copy.
    inherited: u64,
    /// The metadata's claim when it was last looked at.
    seen: u64,
    /// The metadata's claim at the last tick's survey.
    seen_at_tick: u64,
    newest_in_store: u64,
    /// This broker's proposal, until a survey has found a new claim committed.
    proposed: Option<u64>,
    /// The proposal that the caller has yet to send.
    unsent: Option<StoreClaimV1>,
    /// Random, so that a copy's first claim differs from the original's.
    token: u64,
}

impl Claims {
    fn propose(&mut self, after: u64, token: u64) {
        assert!(after >= self.inherited, "a copy could make the same claim");
        let sequence = after + 1;
        self.proposed = Some(sequence);
        self.unsent = Some(StoreClaimV1 { sequence, token });
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ownership {
    /// The length of a tick.
    interval_ms: u64,
    access: Access,
    access_since: Instant,
    /// The end of the last survey's lease.
    valid_until: Instant,
    late_surveys: u8,
    was_granted: bool,
    survey: Option<Survey>,
    next_survey: Option<Trigger>,
    claims: Claims,
    /// Since when no other cluster has shown itself.
    quiet_since: Option<Instant>,
    /// The PUTs of marks in flight.
    puts: BTreeSet<u64>,
    has_last_put_failed: bool,
    restores: Restores,
}

impl Ownership {
    pub(crate) fn new(image: &MetadataImage, token: u64) -> Self {
        let inherited = image.remote.claim().sequence;
        let claims = Claims {
            inherited,
            seen: inherited,
            seen_at_tick: inherited,
            token,
            ..Claims::default()
        };
        Self {
            claims,
            ..Self::default()
        }
    }

    pub(crate) const fn tick(&mut self, interval_ms: u64) {
        self.interval_ms = interval_ms;
        self.next_survey = Some(Trigger::Tick);
    }

    /// Returns whether a new claim in the metadata calls for a survey before the next tick.
    pub(crate) fn on_metadata(&mut self, image: &MetadataImage) -> bool {
        let sequence = image.remote.claim().sequence;
        let is_new = std::mem::replace(&mut self.claims.seen, sequence) != sequence;
        let is_awaited =
            is_new && (self.access != Access::Granted || self.claims.proposed == Some(sequence));
        if is_awaited {
            self.next_survey.get_or_insert(Trigger::Change);
        }
        is_awaited
    }

    pub(crate) const fn take_claim(&mut self) -> Option<StoreClaimV1> {
        self.claims.unsent.take()
    }

    /// Starts the survey that is due.
    pub(crate) fn run(&mut self, standing: &Standing<'_>, store: &mut Store) {
        assert!(
            self.is_due(),
            "a survey sees the results of all earlier PUTs"
        );
        let trigger = self.next_survey.take().expect("a survey is due");
        let listing = match standing.image.supports(Capability::StoreClaims) {
            true => Listing::Markers,
            false => Listing::Segments,
        };
        self.survey = Some(Survey::start(standing.now, trigger, listing, store));
    }

    /// Takes the result of a request for which [`Self::awaits`] holds.
    pub(crate) fn on_result(
        &mut self,
        standing: &Standing<'_>,
        store: &mut Store,
        id: u64,
        result: &StoreResult,
    ) {
        if self.puts.remove(&id) {
            self.has_last_put_failed = result.is_err();
            if result.is_ok() && self.access != Access::Granted {
                self.next_survey.get_or_insert(Trigger::Change);
            }
            return;
        }
        let survey = self.survey.take_if(|survey| survey.awaits(id));
        let mut survey = survey.expect("the request is a PUT or the survey's");
        // The next tick lists again, before the lease ends.
        let Ok(page) = result else { return };
        let keys = store.keys().expect("the store was listed");
        if survey.on_page(standing.image, keys, page) {
            if survey.listing() == Listing::Segments || self.has_trace(standing, &survey) {
                return self.conclude(standing, store, &survey);
            }
            survey.turn_to_segments();
        }
        survey.request_page(store);
        self.survey = Some(survey);
    }

    pub(crate) fn permission(&self, now: Instant) -> Permission {
        match self.access {
            Access::Granted if now < self.valid_until => Permission::Upload,
            Access::Unwritable if now < self.valid_until => Permission::Maintain,
            _ => Permission::Read,
        }
    }

    pub(crate) const fn has_claim(&self) -> bool {
        self.claims.unsent.is_some()
    }

    pub(crate) fn is_due(&self) -> bool {
        self.next_survey.is_some() && self.survey.is_none() && self.puts.is_empty()
    }

    pub(crate) fn awaits(&self, id: u64) -> bool {
        self.puts.contains(&id) || self.survey.as_ref().is_some_and(|survey| survey.awaits(id))
    }

    /// Returns whether a restored cluster may need objects that this one has dropped.
    pub(crate) const fn has_reader(&self) -> bool {
        self.restores.reader.is_some()
    }

    /// Returns whether the store is the one that holds the cluster's segments.
    fn has_trace(&self, standing: &Standing<'_>, survey: &Survey) -> bool {
        let image = standing.image;
        // The metadata is one claim ahead until that is written.
        let is_recent = |sequence: u64| sequence + 1 >= image.remote.claim().sequence;
        let is_taken_over =
            (standing.takeover).is_some_and(|number| number.try_into().is_ok_and(is_recent));
        // The markers tell an emptied bucket from a mount that one host has lost, but not if there is only one broker.
        let is_emptied = self.was_granted
            && image.brokers().len() > 1
            && image.supports(Capability::StoreClaims);
        !image.remote.has_segments()
            || survey.has_committed_object
            || !survey.restores.sources.is_empty()
            || survey.claims().any(|claim| is_recent(claim.sequence))
            || is_taken_over
            || is_emptied
    }

    fn conclude(&mut self, standing: &Standing<'_>, store: &mut Store, survey: &Survey) {
        let (now, image) = (standing.now, standing.image);
        self.restores = survey.restores.clone();
        store.set_sources(survey.restores.sources.clone());
        self.claims.newest_in_store = survey.newest_claim();
        let is_foreign = |claim: StoreClaimV1| {
            claim.sequence > standing.last_void_claim() && !image.remote.knows(claim)
        };
        let access = if standing.takeover == Some(RESTORED) {
            Access::Restored
        } else if survey.claims().any(is_foreign) {
            Access::Claimed
        } else if !self.has_trace(standing, survey) {
            Access::Empty
        } else if image.supports(Capability::StoreClaims) {
            self.claim_store(standing, store, survey)
        } else {
            Access::Granted
        };
        if matches!(access, Access::Restored | Access::Claimed) {
            self.quiet_since = None;
        }
        // A claim can also be unknown because this broker's metadata trails.
        if access != self.access || access == Access::Claimed && !standing.is_current {
            (self.access, self.access_since) = (access, now);
        }
        if access == Access::Claimed && self.has_lasted(now) {
            // If the foreign claim vanishes, this broker begins as after a start.
            self.claims.inherited = image.remote.claim().sequence;
        }
        self.valid_until = survey.began.plus_millis(self.lease_ms());
        self.late_surveys = if now < self.valid_until {
            0
        } else {
            self.late_surveys.saturating_add(1)
        };
        self.was_granted |= access == Access::Granted;
    }

    /// Continues in a store that no other cluster has claimed.
    fn claim_store(
        &mut self,
        standing: &Standing<'_>,
        store: &mut Store,
        survey: &Survey,
    ) -> Access {
        let current = standing.image.remote.claim();
        let quiet_since = *self.quiet_since.get_or_insert(standing.now);
        let inherited = self.claims.inherited.max(standing.last_void_claim());
        if current.sequence <= inherited {
            // A cluster that has never made a claim has no original to watch for.
            if current.sequence == 0 || quiet_since.plus_millis(self.watch_ms()) <= survey.began {
                self.claims.token = self.claims.token.wrapping_add(1);
                self.claims.propose(inherited, self.claims.token);
            }
            return Access::Pending;
        }
        self.put_missing_markers(standing, store, survey);
        self.claims.proposed = None;
        if survey.trigger == Trigger::Tick {
            let before = std::mem::replace(&mut self.claims.seen_at_tick, current.sequence);
            let is_turn = standing.is_housekeeper || before == current.sequence;
            if is_turn && survey.markers.contains(&Marker::Claim(current)) {
                self.claims.propose(current.sequence, current.token);
            }
        }
        let is_marker = |marker: &&Marker| matches!(**marker, Marker::Broker(id, epoch) if standing.is_registered(id, epoch));
        let markers = survey.markers.iter().filter(is_marker).count();
        if survey.newest_claim() <= inherited || markers * 2 <= standing.image.brokers().len() {
            return match self.is_unwritable(standing, survey) {
                true if self.may_be_copy(standing, survey) => Access::Unconfirmed,
                true => Access::Unwritable,
                false => Access::Unshared { markers },
            };
        }
        // The broker that raises the claim also tidies up.
        if survey.trigger == Trigger::Tick && self.has_claim() {
            delete_outdated_markers(standing, store, survey);
        }
        Access::Granted
    }

    /// Returns whether the marks are missing only because the cluster's store rejects them.
    fn is_unwritable(&self, standing: &Standing<'_>, survey: &Survey) -> bool {
        // An original that can write shows its next claim during this wait.
        let has_waited = match self.access {
            Access::Unshared { .. } => self.has_lasted(standing.now),
            access => matches!(access, Access::Unconfirmed | Access::Unwritable),
        };
        // Without this, a read-only directory under a lost mount would pass for a full store.
        let has_own_objects = survey.claims().next().is_some()
            || survey.has_committed_object
            || !standing.image.remote.has_segments();
        self.has_last_put_failed && has_waited && has_own_objects
    }

    /// Returns whether neither the store nor the operator has confirmed a claim that a copy of the cluster would lack.
    fn may_be_copy(&self, standing: &Standing<'_>, survey: &Survey) -> bool {
        let confirmed = survey.newest_claim().max(standing.last_void_claim());
        self.claims.inherited > 0 && confirmed <= self.claims.inherited
    }

    fn put_missing_markers(&mut self, standing: &Standing<'_>, store: &mut Store, survey: &Survey) {
        let current = standing.image.remote.claim();
        // A PUT causes a survey, so a store that keeps nothing would get an endless series of both.
        let may_put = survey.trigger == Trigger::Tick
            || self.access == Access::Pending
            || self.claims.proposed == Some(current.sequence);
        let markers = [
            Marker::Broker(standing.node_id, standing.broker_epoch),
            Marker::Claim(current),
        ];
        // A PUT that timed out may have landed, and another broker may have written the claim.
        self.has_last_put_failed &= !markers.iter().all(|marker| survey.markers.contains(marker));
        for marker in markers {
            if may_put && !survey.markers.contains(&marker) {
                let key = store.keys().expect("the store was listed").marker(marker);
                let parts = vec![Bytes::from_static(VERSION)];
                self.puts.insert(store.submit(StoreOp::Put { key, parts }));
            }
        }
    }

    fn lease_ms(&self) -> u64 {
        (self.interval_ms.saturating_mul(LEASE_TICKS)).max(LEASE_MS_MIN)
    }

    fn watch_ms(&self) -> u64 {
        (self.interval_ms.saturating_mul(WATCH_TICKS)).max(WATCH_MS_MIN)
    }

    /// Returns whether the state is more than a transition. Brokers that start together write their markers up to a tick apart.
    fn has_lasted(&self, now: Instant) -> bool {
        let wait_ms = self.interval_ms.saturating_mul(2).max(WATCH_MS_MIN);
        self.access_since.plus_millis(wait_ms) <= now
    }
}

fn delete_outdated_markers(standing: &Standing<'_>, store: &mut Store, survey: &Survey) {
    let newest = survey.newest_claim();
    let is_outdated = |marker: &&Marker| match **marker {
        Marker::Claim(claim) => claim.sequence < newest,
        // A broker epoch is an offset of the metadata log, so a later one may belong to a registration that is not replayed yet.
        Marker::Broker(id, epoch) => {
            epoch < standing.image_end && !standing.is_registered(id, epoch)
        }
    };
    for marker in survey.markers.iter().filter(is_outdated).take(DELETES_MAX) {
        let key = store.keys().expect("the store was listed").marker(*marker);
        store.submit(StoreOp::Delete { key });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{deletion::tests::image_with, remote::keys::Keys};

    #[test]
    fn only_the_marker_of_a_registration_that_is_known_to_have_ended_is_deleted() {
        // Broker 1 has epoch 7.
        let (image, keys) = (image_with(&[&[]]), Keys::new("c"));
        let standing = Standing {
            now: Instant::ORIGIN,
            node_id: NodeId(1),
            broker_epoch: 7,
            image: &image,
            image_end: 10,
            is_current: true,
            takeover: None,
            is_housekeeper: true,
        };
        let mut store = Store::default();
        store.enable(keys.clone());
        let mut survey = Survey::start(standing.now, Trigger::Tick, Listing::Markers, &mut store);
        store.poll_request().expect("the survey lists the marks");
        survey
            .markers
            .extend([5, 7, 10].map(|epoch| Marker::Broker(NodeId(1), epoch)));
        delete_outdated_markers(&standing, &mut store, &survey);
        let requests = std::iter::from_fn(|| store.poll_request());
        let deleted: Vec<String> = requests.map(|it| it.op.describe().1.to_owned()).collect();
        assert_eq!(deleted, [keys.marker(Marker::Broker(NodeId(1), 5))]);
    }

    #[test]
    fn every_right_to_change_the_store_ends_with_the_lease() {
        let valid_until = Instant::ORIGIN.plus_millis(1);
        for (access, permission) in [
            (Access::Granted, Permission::Upload),
            (Access::Unwritable, Permission::Maintain),
        ] {
            let ownership = Ownership {
                access,
                valid_until,
                ..Ownership::default()
            };
            assert_eq!(ownership.permission(Instant::ORIGIN), permission);
            assert_eq!(ownership.permission(valid_until), Permission::Read);
        }
    }
}
