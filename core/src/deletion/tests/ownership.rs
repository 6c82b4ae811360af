//! One broker's right to change its store, against a store in memory and a controller that commits at once.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::*;
use crate::remote::{Store, StoreError, StoreOp, StoreResult, keys::RestorePointer, tests::index};

/// The token of the claims from before the broker's start, and that of another cluster.
const EARLIER: u64 = 9;
const FOREIGN: u64 = 55;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Puts {
    Kept,
    Rejected,
    /// They succeed and leave nothing.
    Dropped,
    /// They fail and take effect.
    TimedOut,
}

/// Broker 1, with epoch 7.
struct Site {
    ownership: Ownership,
    store: Store,
    image: MetadataImage,
    objects: BTreeSet<String>,
    puts: Puts,
    ignores_after: bool,
    has_controller: bool,
    millis: u64,
    tick_ms: u64,
    takeover: Option<i64>,
    is_current: bool,
    is_housekeeper: bool,
}

fn keys() -> Keys {
    Keys::new("c")
}

fn claim(sequence: u64, token: u64) -> String {
    keys().marker(Marker::Claim(StoreClaimV1 { sequence, token }))
}

fn marker(id: i32, epoch: i64) -> String {
    keys().marker(Marker::Broker(NodeId(id), epoch))
}

fn pointer(kind: RestorePointer, cluster: &str) -> String {
    keys().pointer(kind, &Keys::new(cluster))
}

/// Returns an object of an upload. [`Site::with_segment`] commits attempt 5.
fn object(attempt: u64) -> String {
    keys().object(index(0..10, 1, attempt).name())
}

impl Site {
    /// Starts a broker whose metadata has the claim `sequence`, or none for 0.
    fn start(brokers: usize, sequence: u64, objects: &[String]) -> Self {
        let mut image = image_with(&vec![&[][..]; brokers]);
        if sequence > 0 {
            let token = EARLIER;
            replay(&mut image, StoreClaimV1 { sequence, token });
        }
        let mut store = Store::default();
        store.enable(keys());
        Self {
            ownership: Ownership::new(&image, 100),
            store,
            image,
            objects: objects.iter().cloned().collect(),
            puts: Puts::Kept,
            ignores_after: false,
            has_controller: true,
            millis: 0,
            tick_ms: 10_000,
            takeover: None,
            is_current: true,
            is_housekeeper: true,
        }
    }

    fn restarted() -> Self {
        Self::start(1, 5, &[marker(1, 7), claim(5, EARLIER)])
    }

    /// Returns the only broker of a new cluster, after its first claim.
    fn granted(tick_ms: u64) -> Self {
        let mut site = Self::start(1, 0, &[]);
        site.tick_ms = tick_ms;
        site.tick();
        assert_eq!(site.permission(), Permission::Upload);
        site
    }

    fn with_segment(mut self) -> Self {
        replay(&mut self.image, index(0..10, 1, 5).record());
        self
    }

    fn drive<T>(&mut self, run: impl FnOnce(&mut Ownership, &Standing<'_>, &mut Store) -> T) -> T {
        let standing = Standing {
            now: instant(self.millis),
            node_id: NodeId(1),
            broker_epoch: 7,
            image: &self.image,
            image_end: 10,
            is_current: self.is_current,
            takeover: self.takeover,
            is_housekeeper: self.is_housekeeper,
        };
        run(&mut self.ownership, &standing, &mut self.store)
    }

    fn tick(&mut self) -> String {
        self.millis += self.tick_ms;
        self.ownership.tick(self.tick_ms);
        self.settle()
    }

    /// Does all work, and lists the proposals and the requests. A listing of the markers counts as one.
    fn settle(&mut self) -> String {
        let mut trace = Vec::new();
        for _ in 0..200 {
            if self.ownership.is_due() {
                self.drive(|ownership, standing, store| ownership.run(standing, store));
            } else if let Some(request) = self.store.poll_request() {
                trace.extend(describe(&request.op));
                let result = self.perform(request.op);
                if self.ownership.awaits(request.id) {
                    self.drive(|it, standing, store| {
                        it.on_result(standing, store, request.id, &result)
                    });
                }
            } else if let Some(claim) = self.ownership.take_claim() {
                trace.push(format!("propose {}", claim.sequence));
                if self.has_controller {
                    self.commit(claim);
                }
            } else {
                return trace.join(", ");
            }
        }
        panic!("the work never ends: {trace:?}");
    }

    /// A page has one key.
    fn perform(&mut self, op: StoreOp) -> StoreResult {
        match op {
            StoreOp::List { prefix, after } => {
                let listed = self.objects.iter().filter(|key| key.starts_with(&prefix));
                let page: String = listed
                    .filter(|key| self.ignores_after || **key > after)
                    .take(if self.ignores_after { usize::MAX } else { 1 })
                    .flat_map(|key| [key.as_str(), "\n"])
                    .collect();
                return Ok(page.into());
            }
            StoreOp::Put { key, .. } => {
                if matches!(self.puts, Puts::Kept | Puts::TimedOut) {
                    self.objects.insert(key);
                }
                if matches!(self.puts, Puts::Rejected | Puts::TimedOut) {
                    return Err(StoreError::Failed("no space".to_owned()));
                }
            }
            StoreOp::Delete { key } => _ = self.objects.remove(&key),
            other => panic!("{other:?}"),
        }
        Ok(Bytes::new())
    }

    fn commit(&mut self, claim: StoreClaimV1) {
        replay(&mut self.image, claim);
        let is_awaited = self.ownership.on_metadata(&self.image);
        assert_eq!(is_awaited, self.ownership.is_due());
    }

    /// Returns the claim with which another broker of the cluster would follow the current one.
    fn next_claim(&self) -> StoreClaimV1 {
        let mut claim = self.image.remote.claim();
        claim.sequence += 1;
        claim
    }

    fn permission(&self) -> Permission {
        self.ownership.permission(instant(self.millis))
    }

    fn warning(&mut self) -> String {
        let condition = self.drive(|ownership, standing, _| ownership.condition(standing));
        condition.map(|it| it.message).unwrap_or_default()
    }

    /// Counts the ticks until `is_done`, and gives up after 30.
    fn ticks_until(&mut self, is_done: impl Fn(&mut Self) -> bool) -> Option<usize> {
        (1..=30).find(|_| {
            self.tick();
            is_done(self)
        })
    }

    fn ticks_to(&mut self, permission: Permission) -> Option<usize> {
        self.ticks_until(|site| site.permission() == permission)
    }

    fn ticks_to_warning(&mut self, part: &str) -> Option<usize> {
        self.ticks_until(|site| {
            assert_eq!(site.permission(), Permission::Read);
            site.warning().contains(part)
        })
    }
}

fn describe(op: &StoreOp) -> Option<String> {
    let (name, key) = op.describe();
    Some(match (op, keys().parse_marker(key)) {
        (_, Some(Marker::Claim(claim))) => format!("{name} claim {}", claim.sequence),
        (_, Some(Marker::Broker(..))) => format!("{name} marker"),
        _ if key == keys().segments() => "LIST segments".to_owned(),
        (StoreOp::List { after, .. }, _) if after.is_empty() => "LIST".to_owned(),
        _ => return None,
    })
}

#[test]
fn housekeeper_raises_the_claim_at_every_tick_and_deletes_the_old_ones() {
    for ignores_after in [false, true] {
        let mut site = Site::start(1, 0, &[]);
        site.ignores_after = ignores_after;
        for expected in [
            "LIST, propose 1, LIST, PUT marker, PUT claim 1, LIST",
            "LIST, propose 2, LIST, PUT claim 2",
            "LIST, DELETE claim 1, propose 3, LIST, PUT claim 3",
            "LIST, DELETE claim 2, propose 4, LIST, PUT claim 4",
        ] {
            assert_eq!(site.tick(), expected);
            assert_eq!(site.permission(), Permission::Upload);
            assert_eq!(site.warning(), "");
        }
    }
}

#[test]
fn other_broker_raises_the_claim_only_after_a_tick_without_one() {
    let mut site = Site::granted(10_000);
    site.is_housekeeper = false;
    assert_eq!(site.tick(), "LIST");
    let next = site.next_claim();
    site.commit(next);
    site.objects.insert(claim(next.sequence, next.token));
    assert_eq!(site.settle(), "");
    assert_eq!(site.tick(), "LIST");
    assert_eq!(
        site.tick(),
        "LIST, DELETE claim 1, propose 3, LIST, PUT claim 3"
    );
}

#[test]
fn restarted_cluster_watches_the_store_before_it_claims_it() {
    for (tick_ms, ticks) in [(10_000, 4), (100, 21)] {
        let mut site = Site::restarted();
        site.tick_ms = tick_ms;
        assert_eq!(site.ticks_to(Permission::Upload), Some(ticks));
        assert_ne!(site.image.remote.claim().token, EARLIER);
    }
}

#[test]
fn claim_of_a_running_broker_ends_the_watch() {
    let mut site = Site::restarted();
    assert_eq!(site.tick(), "LIST");
    site.commit(site.next_claim());
    assert_eq!(site.settle(), "LIST, PUT claim 6, LIST");
    assert_eq!(site.permission(), Permission::Upload);
}

#[test]
fn lease_outlasts_a_failed_survey_and_ends_before_a_copy_may_begin() {
    let permission = |tick_ms, later_ms| {
        let site = Site::granted(tick_ms);
        site.ownership.permission(instant(tick_ms + later_ms))
    };
    assert_eq!(permission(10_000, 19_999), Permission::Upload);
    assert_eq!(permission(10_000, 20_000), Permission::Read);
    assert_eq!(permission(100, 1_000), Permission::Upload);

    for tick_ms in [100, 1_000, 3_000, 30_000] {
        let mut copy = Site::restarted();
        copy.tick_ms = tick_ms;
        // The watch begins at the first tick.
        let watch_ms = (copy.ticks_to(Permission::Upload).unwrap() - 1) as u64 * tick_ms;
        assert_eq!(permission(tick_ms, watch_ms), Permission::Read, "{tick_ms}");
    }
}

#[test]
fn store_that_lists_too_slowly_for_the_lease_is_reported_until_it_recovers() {
    let mut site = Site::granted(500);
    site.has_controller = false;
    for is_reported in [false, false, true] {
        site.ownership.tick(500);
        site.drive(|ownership, standing, store| ownership.run(standing, store));
        site.millis += 3_000;
        site.settle();
        assert_eq!(site.permission(), Permission::Read);
        assert_eq!(site.warning().contains("over 2000 ms"), is_reported);
    }

    site.tick();
    assert_eq!(site.permission(), Permission::Upload);
    assert_eq!(site.warning(), "");
}

#[test]
fn next_survey_waits_for_the_running_one_to_end() {
    let mut site = Site::granted(10_000);
    site.ownership.tick(10_000);
    site.drive(|ownership, standing, store| ownership.run(standing, store));
    site.ownership.tick(10_000);
    let id = site.store.poll_request().unwrap().id;
    assert!(site.ownership.awaits(id) && !site.ownership.awaits(id + 1));
    assert!(!site.ownership.is_due());
    let failure = Err(StoreError::Failed("SlowDown".to_owned()));
    site.drive(|ownership, standing, store| ownership.on_result(standing, store, id, &failure));
    assert!(site.ownership.is_due());
}

#[test]
fn foreign_claim_stops_all_changes_at_once_and_is_reported_if_it_lasts() {
    for (tick_ms, ticks) in [(10_000, 2), (100, 20)] {
        let mut site = Site::granted(tick_ms);
        site.objects.insert(claim(1, FOREIGN));
        assert_eq!(site.tick(), "LIST");
        assert_eq!(site.permission(), Permission::Read);
        assert_eq!(site.ticks_to_warning("another cluster"), Some(ticks));
    }
}

#[test]
fn claim_that_trailing_metadata_lacks_is_not_reported() {
    let mut site = Site::granted(10_000);
    let next = site.next_claim();
    site.objects.insert(claim(next.sequence, next.token));
    site.is_current = false;
    assert_eq!(site.ticks_to_warning("another cluster"), None);
    site.commit(next);
    site.settle();
    assert_eq!(site.permission(), Permission::Upload);
}

#[test]
fn broker_watches_again_after_a_lasting_foreign_claim_has_vanished() {
    for (claimed_ticks, ticks, has_new_token) in [(2, 1, false), (3, 4, true)] {
        let mut site = Site::granted(10_000);
        let token = site.image.remote.claim().token;
        site.objects.insert(claim(2, FOREIGN));
        for _ in 0..claimed_ticks {
            site.tick();
        }
        site.objects.remove(&claim(2, FOREIGN));
        assert_eq!(site.ticks_to(Permission::Upload), Some(ticks));
        assert_eq!(site.image.remote.claim().token != token, has_new_token);
    }
}

#[test]
fn restored_cluster_only_reads_until_the_takeover_that_it_names() {
    for (object, number) in [(claim(8, FOREIGN), 8), (claim(4, EARLIER), 5)] {
        let mut site = Site::start(1, 5, &[object]);
        site.takeover = Some(RESTORED);
        assert_eq!(site.ticks_to(Permission::Upload), None);
        let warning = site.warning();
        assert!(
            warning.ends_with(&format!("{TAKEOVER}={number}")),
            "{warning}"
        );
        site.takeover = Some(number);
        assert_eq!(site.ticks_to(Permission::Upload), Some(4));
    }
}

#[test]
fn takeover_does_not_void_a_later_claim() {
    let mut site = Site::start(1, 5, &[claim(8, FOREIGN)]);
    site.takeover = Some(7);
    assert_eq!(site.ticks_to_warning("another cluster"), Some(3));
}

#[test]
fn store_without_a_trace_of_the_committed_segments_is_not_used() {
    for (objects, takeover, is_used) in [
        (vec![], None, false),
        (vec![claim(3, EARLIER)], None, false),
        (vec![claim(4, EARLIER)], None, true),
        (vec![object(4), object(6)], None, false),
        (vec![object(3), object(4), object(5)], None, true),
        (vec![pointer(RestorePointer::Source, "old")], None, true),
        (vec![], Some(3), false),
        (vec![], Some(4), true),
    ] {
        let mut site = Site::start(2, 5, &objects).with_segment();
        site.takeover = takeover;
        site.tick();
        site.tick();
        let is_rejected = site.warning().contains("none of the committed");
        assert_eq!(is_rejected, !is_used, "{objects:?} {takeover:?}");
    }
}

#[test]
fn segments_are_listed_only_until_there_is_a_trace() {
    let mut objects = vec![object(4), object(5), object(6)];
    let trace = Site::start(1, 5, &objects).with_segment().tick();
    assert_eq!(trace, "LIST, LIST segments, LIST segments");
    objects.push(claim(5, EARLIER));
    assert_eq!(Site::start(1, 5, &objects).with_segment().tick(), "LIST");
}

#[test]
fn emptied_store_is_used_again_only_if_another_broker_sees_it_too() {
    for (brokers, is_used) in [(1, false), (2, true)] {
        let mut site = Site::start(brokers, 0, &[marker(2, 7), object(5)]).with_segment();
        assert_eq!(site.ticks_to(Permission::Upload), Some(1));
        site.objects.clear();
        assert_eq!(site.ticks_to(Permission::Upload), None);
        site.objects.insert(marker(2, 7));
        assert_eq!(site.ticks_to(Permission::Upload).is_some(), is_used);
    }
}

#[test]
fn below_level_6_only_a_committed_object_identifies_the_store() {
    let mut site = Site::start(2, 0, &[object(4), object(5)]);
    set_level(&mut site.image, 5);
    assert_eq!(site.tick(), "LIST segments");
    assert_eq!(site.permission(), Permission::Upload);
    let mut site = site.with_segment();
    assert_eq!(site.ticks_to(Permission::Upload), Some(1));
    site.objects.remove(&object(5));
    assert_eq!(site.ticks_to_warning("none of the committed"), Some(1));
}

#[test]
fn uploads_wait_for_the_current_markers_of_most_brokers() {
    let mut site = Site::start(2, 0, &[marker(2, 5)]);
    assert_eq!(
        site.ticks_to_warning("store"),
        None,
        "nothing is tiered yet"
    );
    let mut site = site.with_segment();
    assert_eq!(site.ticks_to_warning("used by 1 of 2"), Some(1));
    site.objects.insert(marker(2, 7));
    assert_eq!(site.ticks_to(Permission::Upload), Some(1));
}

#[test]
fn store_that_keeps_nothing_is_reported_and_written_once_per_tick() {
    let mut site = Site::start(1, 0, &[]);
    (site.puts, site.is_current) = (Puts::Dropped, false);
    assert_eq!(site.ticks_to_warning("does not keep"), Some(3));
    assert_eq!(site.tick(), "LIST, PUT marker, PUT claim 1, LIST");
}

#[test]
fn full_store_allows_deletions_only_if_it_is_the_clusters_own() {
    let source = pointer(RestorePointer::Source, "old");
    for (mut site, ticks) in [
        (Site::start(1, 0, &[]), Some(3)),
        (Site::start(1, 0, &[object(5)]).with_segment(), Some(3)),
        (Site::start(1, 0, &[source]).with_segment(), None),
    ] {
        site.puts = Puts::Rejected;
        assert_eq!(
            site.ticks_to(Permission::Maintain),
            ticks,
            "{:?}",
            site.objects
        );
        assert_eq!(site.warning(), "", "the store reports its own failure");
        assert!(site.tick().ends_with("PUT claim 1"));
        site.puts = Puts::Kept;
        assert_eq!(site.ticks_to(Permission::Upload), Some(1));
    }
}

#[test]
fn broker_that_starts_beside_a_full_store_deletes_only_after_a_takeover() {
    let mut site = Site::restarted().with_segment();
    site.puts = Puts::Rejected;
    assert_eq!(site.ticks_to_warning(&format!("{TAKEOVER}=6")), Some(6));
    site.takeover = Some(6);
    assert_eq!(site.ticks_to(Permission::Maintain), Some(3));
}

#[test]
fn put_that_timed_out_but_landed_does_not_show_a_full_store() {
    let mut site = Site::start(2, 0, &[]);
    site.puts = Puts::TimedOut;
    site.tick();
    site.has_controller = false;
    assert_eq!(site.ticks_to(Permission::Maintain), None);
}

#[test]
fn pointers_of_a_restore_hold_deletions_back_and_are_reported() {
    let mut site = Site::granted(10_000);
    for (kind, has_reader, part) in [
        (RestorePointer::Reader, true, "so none is deleted"),
        (RestorePointer::Source, false, "still reads segments/other/"),
    ] {
        site.objects.insert(pointer(kind, "other"));
        site.tick();
        assert_eq!(site.ownership.has_reader(), has_reader);
        let conditions = Vec::from_iter(site.ownership.restore_conditions());
        assert!(
            matches!(&conditions[..], [only] if only.message.contains(part)),
            "{conditions:?}"
        );
        site.objects.remove(&pointer(kind, "other"));
    }
    site.tick();
    assert_eq!(site.ownership.restore_conditions().count(), 0);
}

#[test]
fn missing_object_is_read_from_a_bounded_number_of_sources() {
    let sources = (0..20).map(|id| pointer(RestorePointer::Source, &id.to_string()));
    let mut site = Site::start(1, 5, &Vec::from_iter(sources));
    site.tick();
    site.store.read_back(object(5), 0..1);
    let mut reads = 0;
    while let Some(request) = site.store.poll_request() {
        site.store.resolve(request.id, &Err(StoreError::Missing));
        reads += 1;
    }
    assert_eq!(reads, 1 + 16);
}
