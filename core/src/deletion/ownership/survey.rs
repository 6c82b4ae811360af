//! Lists what the object store shows of its owner: the marks, the pointers of a restore, and if need be one committed object.

use std::collections::BTreeSet;

use crate::{
    controller::{image::MetadataImage, records::StoreClaimV1},
    deletion::ranges::is_committed,
    remote::{
        Store, StoreOp,
        keys::{Keys, Marker, RestorePointer},
    },
    time::Instant,
};

/// These bound the memory that a store with foreign keys can take.
const MARKERS_MAX: usize = 10_000;
const SOURCES_MAX: usize = 16;

/// Why a survey runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    Tick,
    /// A claim or a PUT that this broker waited for.
    Change,
}

/// The keys that are being listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listing {
    Markers,
    Segments,
}

/// The other clusters of unfinished restores.
#[derive(Clone, Debug, Default)]
pub(super) struct Restores {
    /// The clusters whose objects this one has yet to copy.
    pub(super) sources: Vec<Keys>,
    /// The key by which another cluster announces that it copies this one's objects.
    pub(super) reader: Option<String>,
}

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) began: Instant,
    pub(super) trigger: Trigger,
    pub(super) markers: BTreeSet<Marker>,
    pub(super) restores: Restores,
    pub(super) has_committed_object: bool,
    listing: Listing,
    /// The last key so far.
    after: String,
    /// The LIST in flight.
    request: u64,
}

impl Survey {
    pub(super) fn start(
        now: Instant,
        trigger: Trigger,
        listing: Listing,
        store: &mut Store,
    ) -> Self {
        let mut survey = Self {
            began: now,
            trigger,
            markers: BTreeSet::new(),
            restores: Restores::default(),
            has_committed_object: false,
            listing,
            after: String::new(),
            request: 0,
        };
        survey.request_page(store);
        survey
    }

    pub(super) fn request_page(&mut self, store: &mut Store) {
        let keys = store.keys().expect("a broker with a store surveys it");
        let prefix = match self.listing {
            Listing::Markers => keys.markers(),
            Listing::Segments => keys.segments(),
        };
        let after = self.after.clone();
        self.request = store.submit(StoreOp::List { prefix, after });
    }

    /// Goes on with the segments, because the marks do not show whose store this is.
    pub(super) fn turn_to_segments(&mut self) {
        assert_eq!(self.listing, Listing::Markers, "the segments come last");
        self.listing = Listing::Segments;
        self.after.clear();
    }

    /// Returns whether the present listing is complete.
    pub(super) fn on_page(&mut self, image: &MetadataImage, keys: &Keys, page: &[u8]) -> bool {
        let mut has_new_key = false;
        for key in String::from_utf8_lossy(page).lines() {
            // A server that ignores `after` must not make the listing endless.
            if key > self.after.as_str() {
                has_new_key = true;
                key.clone_into(&mut self.after);
                self.on_key(image, keys, key);
            }
        }
        let has_nothing_to_find = self.listing == Listing::Segments && !image.remote.has_segments();
        !has_new_key || self.has_committed_object || has_nothing_to_find
    }

    fn on_key(&mut self, image: &MetadataImage, keys: &Keys, key: &str) {
        if self.markers.len() < MARKERS_MAX {
            self.markers.extend(keys.parse_marker(key));
        }
        if self.restores.sources.len() < SOURCES_MAX {
            (self.restores.sources).extend(keys.parse_pointer(RestorePointer::Source, key));
        }
        if keys.parse_pointer(RestorePointer::Reader, key).is_some() {
            self.restores.reader = Some(key.to_owned());
        }
        self.has_committed_object |= keys
            .parse(key)
            .is_some_and(|name| is_committed(image, name));
    }

    pub(super) const fn awaits(&self, id: u64) -> bool {
        self.request == id
    }

    pub(super) const fn listing(&self) -> Listing {
        self.listing
    }

    pub(super) fn claims(&self) -> impl Iterator<Item = StoreClaimV1> {
        self.markers.iter().filter_map(|marker| match marker {
            Marker::Claim(claim) => Some(*claim),
            Marker::Broker(..) => None,
        })
    }

    /// Returns the number of the latest claim in the store, or 0.
    pub(super) fn newest_claim(&self) -> u64 {
        self.claims().map(|claim| claim.sequence).max().unwrap_or(0)
    }
}
