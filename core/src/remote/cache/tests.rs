use super::*;
use crate::{
    ids::{Epoch, TopicIdPartition, Uuid},
    remote::{StoreOp, keys::Keys},
};

const BLOCK: u64 = 1 << 20;

/// A cache of four blocks, and its store.
struct Bench {
    cache: Cache<()>,
    store: Store,
    now: Instant,
}

impl Bench {
    fn new() -> Self {
        let mut store = Store::default();
        store.enable(Keys::new("cluster"));
        let (capacity, bytes) = (Capacity::RemoteBlockCache, 4 * BLOCK as usize);
        Self {
            cache: Cache::new(capacity, bytes, RETRY_MS, PlantedSet::NONE),
            store,
            now: Instant::ORIGIN,
        }
    }

    fn request(&mut self, number: u64, blocks: u64, urgency: Urgency) -> bool {
        let result = (self.cache).load(self.now, key(number), 0..blocks * BLOCK, urgency);
        result.is_ok()
    }

    fn read_ahead(&mut self, number: u64) -> bool {
        (self.cache).read_ahead(self.now, &mut self.store, key(number), 0..BLOCK)
    }

    /// Starts and completes what may start, and returns the cached entries.
    fn settle(&mut self) -> Vec<u64> {
        while self.cache.start_next(self.now, &mut self.store).is_some() {}
        while let Some(request) = self.store.poll_request() {
            let StoreOp::Get { range, .. } = request.op else {
                panic!("a cache only reads");
            };
            let result = Ok(vec![0; range.end as usize].into());
            (self.cache).on_result(self.now, &mut self.store, (request.id, &result), |_, _| {
                Some(())
            });
        }
        self.cache.entries.keys().map(|key| key.1).collect()
    }

    fn full() -> Self {
        let mut bench = Self::new();
        (0..4).for_each(|number| assert!(!bench.request(number, 1, Urgency::Reader)));
        assert_eq!(bench.settle(), [0, 1, 2, 3]);
        bench
    }

    fn pass(&mut self, millis: u64) {
        self.now = self.now.plus_millis(millis);
    }
}

fn key(number: u64) -> CacheKey {
    let chunk = ObjectName {
        partition: TopicIdPartition::new(Uuid::ZERO, 0),
        generation: 0,
        base: 0,
        upload_epoch: Epoch(0),
        attempt: 0,
        offset: 0,
        is_index: false,
    };
    (chunk, number, 0)
}

#[test]
fn downloads_wait_in_order_until_a_reader_has_finished_its_block() {
    let mut bench = Bench::full();
    for number in [9, 8, 9] {
        bench.request(number, 1, Urgency::Reader);
    }
    bench.pass(5_000);
    assert_eq!(bench.settle(), [0, 1, 2, 3]);

    bench.cache.release(bench.now, &key(2));
    assert_eq!(bench.settle(), [0, 1, 3, 9]);
    assert!(!bench.cache.is_too_small(bench.now));
}

#[test]
fn large_download_is_not_overtaken_by_small_ones() {
    let mut bench = Bench::full();
    bench.request(8, 3, Urgency::Reader);
    bench.request(9, 1, Urgency::Reader);
    for (released, cached) in [(0, &[1, 2, 3][..]), (1, &[2, 3]), (2, &[3, 8])] {
        bench.cache.release(bench.now, &key(released));
        assert_eq!(bench.settle(), cached);
    }
}

#[test]
fn turn_ends_when_its_reader_has_left_or_after_half_a_minute_and_status_says_so() {
    let mut bench = Bench::full();
    let mut seen = Vec::new();
    for _ in 0..6 {
        bench.pass(5_000);
        for number in [1, 2, 3, 8] {
            bench.cache.hold(bench.now, &key(number));
        }
        bench.request(8, 1, Urgency::Reader);
        bench.request(9, 1, Urgency::Reader);
        seen.push((bench.settle(), bench.cache.is_too_small(bench.now)));
    }
    assert_eq!(seen[0], (vec![0, 1, 2, 3], false));
    assert_eq!(seen[1], (vec![1, 2, 3, 8], false));
    assert_eq!(seen[4], (vec![1, 2, 3, 8], true));
    assert_eq!(seen[5], (vec![2, 3, 8, 9], true));
    assert!(!bench.cache.is_too_small(bench.now.plus_millis(30_000)));
}

#[test]
fn read_ahead_takes_half_of_the_cache_and_yields_to_a_reader() {
    let mut bench = Bench::new();
    assert_eq!(
        [0, 1, 2].map(|it| bench.read_ahead(it)),
        [true, true, false]
    );
    bench.settle();
    bench.pass(5_000);
    assert!(!bench.read_ahead(2), "it would displace another reader's");

    bench.request(9, 3, Urgency::Reader);
    assert_eq!(bench.settle(), [1, 9]);
}

#[test]
fn new_leader_goes_first_and_a_read_of_cached_entries_queues_nothing() {
    let mut bench = Bench::full();
    bench.request(7, 1, Urgency::CachedOnly);
    assert!(!bench.cache.has_queued());

    bench.request(8, 1, Urgency::Reader);
    bench.request(9, 1, Urgency::First);
    assert_eq!(bench.settle(), [1, 2, 3, 9]);
}

#[test]
fn queued_download_that_nobody_asks_for_is_dropped_and_so_are_idle_entries() {
    let mut bench = Bench::full();
    bench.request(9, 1, Urgency::Reader);
    bench.pass(IDLE_MS + 1);
    bench.cache.drop_idle(bench.now);
    assert_eq!((bench.settle(), bench.cache.bytes()), (vec![], 0));
    assert!(!bench.cache.has_queued());
}

#[test]
fn failed_download_is_remembered_until_its_reader_has_skipped_it() {
    let mut bench = Bench::new();
    bench.request(0, 1, Urgency::Reader);
    bench.cache.start_next(bench.now, &mut bench.store);
    let request = bench.store.poll_request().unwrap();
    let result = (request.id, &Ok(Bytes::new()));
    (bench.cache).on_result(bench.now, &mut bench.store, result, |_, _| None);

    bench.request(9, 4, Urgency::Reader);
    assert_eq!(bench.settle(), [0]);
    bench.cache.release(bench.now, &key(0));
    assert_eq!(bench.settle(), [9]);
}

#[test]
fn urgent_downloads_do_not_displace_each_other_unread() {
    let mut bench = Bench::full();
    bench.request(8, 4, Urgency::First);
    assert_eq!(bench.settle(), [8]);
    bench.request(9, 4, Urgency::First);
    bench.cache.hold(bench.now, &key(8));
    assert_eq!(bench.settle(), [8]);

    bench.cache.release(bench.now, &key(8));
    assert_eq!(bench.settle(), [9]);
}

#[test]
fn renewed_turn_outlasts_the_others() {
    let mut bench = Bench::full();
    for _ in 0..7 {
        bench.pass(5_000);
        (0..4).for_each(|number| bench.cache.hold(bench.now, &key(number)));
        bench.cache.renew(bench.now, &key(0));
    }
    (6..10).for_each(|number| assert!(!bench.request(number, 1, Urgency::Reader)));
    assert_eq!(bench.settle(), [0, 6, 7, 8]);
    assert!(bench.cache.is_queued(&key(9)));
}

#[test]
fn follow_up_goes_before_other_readers_but_displaces_nothing() {
    let mut bench = Bench::full();
    bench.request(4, 1, Urgency::Reader);
    for number in [5, 6] {
        bench.request(number, 1, Urgency::Reader.of_follow_up());
    }
    assert_eq!(bench.settle(), [0, 1, 2, 3]);

    bench.cache.release(bench.now, &key(1));
    assert_eq!(bench.settle(), [0, 2, 3, 5]);
    bench.cache.release(bench.now, &key(2));
    assert_eq!(bench.settle(), [0, 3, 5, 6]);
}
