use super::*;
use crate::{
    ids::{ConnectionId, Epoch, TopicIdPartition, Uuid},
    remote::{StoreOp, keys::Keys},
};

const BLOCK: u64 = 1 << 20;
const WAIT_MS: u64 = 500;

/// A cache, and its store.
struct Bench {
    cache: Cache<()>,
    store: Store,
    now: Instant,
}

impl Bench {
    fn new(blocks: u64) -> Self {
        let mut store = Store::default();
        store.enable(Keys::new("cluster"));
        let (capacity, bytes) = (Capacity::RemoteBlockCache, (blocks * BLOCK) as usize);
        Self {
            cache: Cache::new(capacity, bytes, RETRY_MS, PlantedSet::NONE),
            store,
            now: Instant::ORIGIN,
        }
    }

    /// Asks as a fetch that then waits for `WAIT_MS`.
    fn ask(&mut self, number: u64, blocks: u64, urgency: Urgency, pace: Pace) {
        let ask = BlockRequest::of_fetch(self.now, urgency, pace, Some(fetch(number)), None);
        let _ = (self.cache).load(self.now, key(number), 0..blocks * BLOCK, ask);
        (self.cache).on_waiting(fetch(number), self.now.plus_millis(WAIT_MS));
    }

    fn request(&mut self, number: u64) {
        self.ask(number, 1, Urgency::Reader, Pace::SLOW);
    }

    fn read(&mut self, number: u64, claim: Claim) {
        assert_eq!(self.cache.get(self.now, &key(number)), Some(Ok(())));
        self.cache.on_read(self.now, &key(number), claim);
    }

    fn read_ahead(&mut self, number: u64, pace: Pace) -> bool {
        let block = (key(number), 0..BLOCK);
        (self.cache).read_ahead(self.now, &mut self.store, block, pace, &Pinned::new())
    }

    /// Starts what may start, and returns the downloads in flight.
    fn start(&mut self) -> Vec<u64> {
        while (self
            .cache
            .start_next(self.now, &mut self.store, &Pinned::new()))
        .is_some()
        {}
        self.cache.downloads.values().map(|it| it.key.1).collect()
    }

    /// Starts and completes what may start, and returns the cached entries.
    fn settle(&mut self) -> Vec<u64> {
        self.start();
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

    /// Four blocks have just arrived for waiting fetches, and fill the cache.
    fn full() -> Self {
        let mut bench = Self::new(4);
        (0..4).for_each(|number| bench.request(number));
        assert_eq!(bench.settle(), [0, 1, 2, 3]);
        bench
    }

    fn pass(&mut self, millis: u64) {
        self.now = self.now.plus_millis(millis);
    }
}

const fn fetch(number: u64) -> FetchId {
    FetchId {
        connection: ConnectionId(number),
        request: 0,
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
fn downloads_wait_in_order_for_blocks_that_a_fetch_is_about_to_take() {
    let mut bench = Bench::full();
    [9, 8, 9].into_iter().for_each(|it| bench.request(it));
    assert_eq!(bench.settle(), [0, 1, 2, 3]);

    bench.read(2, Claim::Nobody);
    assert_eq!(bench.settle(), [0, 1, 3, 9]);
    bench.pass(100);
    assert_eq!(bench.settle(), [1, 3, 8, 9], "the others have left");
}

#[test]
fn blocks_of_slow_readers_make_nobody_wait_and_leave_least_recently_used() {
    let mut bench = Bench::full();
    for (number, claim) in [
        (2, Claim::Later),
        (0, Claim::Later),
        (1, Claim::Later),
        (3, Claim::Nobody),
    ] {
        bench.pass(1);
        bench.read(number, claim);
    }
    for (number, cached) in [(7, [0, 1, 2, 7]), (8, [0, 1, 7, 8]), (9, [1, 7, 8, 9])] {
        bench.request(number);
        assert_eq!(bench.settle(), cached);
    }
}

#[test]
fn prompt_reader_keeps_its_block_for_a_second_at_most() {
    let mut bench = Bench::new(1);
    bench.request(0);
    for _ in 0..20 {
        assert_eq!(bench.settle(), [0]);
        bench.read(0, Claim::Next);
        bench.request(9);
        bench.pass(50);
    }
    assert_eq!(bench.settle(), [9]);
}

#[test]
fn large_download_is_not_overtaken_by_small_ones() {
    let mut bench = Bench::full();
    bench.ask(8, 3, Urgency::Reader, Pace::SLOW);
    bench.request(9);
    for (read, cached) in [(0, &[1, 2, 3][..]), (1, &[2, 3]), (2, &[3, 8])] {
        bench.read(read, Claim::Nobody);
        assert_eq!(bench.settle(), cached);
    }

    bench.ask(7, 5, Urgency::Reader, Pace::SLOW);
    for _ in 0..2 {
        bench.pass(100);
        bench.settle();
    }
    assert_eq!(bench.settle(), [7], "it exceeds the cache");
}

#[test]
fn download_keeps_its_place_but_does_not_start_while_its_reader_is_away() {
    let mut bench = Bench::new(1);
    bench.request(0);
    bench.request(9);
    assert_eq!(bench.start(), [0]);
    bench.pass(5_000);
    bench.settle();
    assert_eq!(bench.settle(), [0]);
    assert!(!bench.cache.has_queued(bench.now));

    bench.request(8);
    bench.request(9);
    assert_eq!(bench.start(), [9]);
    assert!(!bench.cache.is_too_small(bench.now));
}

#[test]
fn only_the_oldest_block_that_a_reader_came_back_for_is_kept_in_its_absence() {
    let mut bench = Bench::full();
    bench.pass(1_000);
    bench.ask(7, 4, Urgency::Reader, Pace::SLOW);
    assert_eq!(bench.settle(), [7]);

    // Two readers come back in vain, and have left again before there is room.
    bench.request(2);
    bench.request(1);
    bench.pass(1_000);
    assert_eq!(bench.settle(), [1]);
    bench.request(2);
    bench.start();
    bench.pass(1_000);
    assert_eq!(bench.settle(), [1, 2]);

    bench.ask(8, 3, Urgency::Reader, Pace::SLOW);
    assert_eq!(bench.settle(), [1, 8]);
    bench.pass(9_000);
    bench.ask(9, 4, Urgency::Reader, Pace::SLOW);
    assert_eq!(bench.settle(), [9], "its reader has left for good");
}

#[test]
fn slow_readers_leave_half_of_the_downloads_to_a_prompt_one() {
    let mut bench = Bench::new(24);
    (100..300).for_each(|number| bench.request(number));
    bench.ask(0, 1, Urgency::Reader, Pace::PROMPT);
    assert_eq!(
        bench.start(),
        Vec::from_iter([0].into_iter().chain(100..108))
    );

    let started = (1..12).filter(|it| bench.read_ahead(*it, Pace::PROMPT));
    assert_eq!(started.count(), 7);
}

#[test]
fn prompt_readers_do_not_starve_a_slow_one() {
    let mut bench = Bench::new(4);
    (100..104).for_each(|number| bench.request(number));
    (0..4).for_each(|number| bench.ask(number, 1, Urgency::Reader, Pace::PROMPT));
    assert_eq!(bench.start(), [0, 100, 1, 101]);
}

#[test]
fn new_reader_does_not_queue_behind_a_burst_of_others() {
    let mut bench = Bench::new(4);
    (0..200).for_each(|number| bench.ask(number, 1, Urgency::Reader, Pace::UNKNOWN));
    assert_eq!(bench.start(), [199, 0, 198, 1]);
}

#[test]
fn read_ahead_takes_half_of_the_cache_and_yields_to_a_miss() {
    let mut bench = Bench::new(4);
    let started = [0, 1, 2].map(|it| bench.read_ahead(it, Pace::PROMPT));
    assert_eq!(started, [true, true, false]);
    bench.settle();
    bench.ask(9, 3, Urgency::Reader, Pace::SLOW);
    assert_eq!(bench.settle(), [1, 9]);
}

#[test]
fn slow_reader_gets_read_ahead_only_in_an_idle_cache_and_a_prompt_one_displaces_it() {
    let mut bench = Bench::full();
    (0..4).for_each(|number| bench.read(number, Claim::Later));
    assert!(!bench.read_ahead(7, Pace::SLOW));
    assert!(bench.read_ahead(8, Pace::PROMPT));
    assert_eq!(bench.settle(), [1, 2, 3, 8]);

    bench.pass(10_000);
    let started = [5, 6, 7].map(|it| bench.read_ahead(it, Pace::SLOW));
    assert_eq!(started, [true, true, false]);
}

#[test]
fn new_leader_goes_first_and_a_read_of_cached_entries_queues_nothing() {
    let mut bench = Bench::full();
    bench.ask(7, 1, Urgency::CachedOnly, Pace::PROMPT);
    assert!(!bench.cache.has_queued(bench.now));

    bench.ask(8, 1, Urgency::Reader, Pace::PROMPT);
    bench.ask(9, 1, Urgency::First, Pace::UNKNOWN);
    assert_eq!(bench.settle(), [1, 2, 3, 9]);
}

#[test]
fn misses_and_entries_that_nobody_asks_for_are_dropped() {
    let mut bench = Bench::full();
    bench.request(9);
    bench.pass(3 * IDLE_MS);
    bench.cache.drop_idle(bench.now);
    assert_eq!((bench.settle(), bench.cache.bytes()), (vec![], 0));
    assert!(bench.cache.wants.is_empty());
}

#[test]
fn status_shows_a_reader_that_has_waited_for_room_for_ten_seconds() {
    let mut bench = Bench::new(1);
    bench.request(0);
    for _ in 0..=20 {
        assert!(!bench.cache.is_too_small(bench.now));
        bench.request(9);
        assert_eq!(bench.start(), [0]);
        bench.pass(WAIT_MS);
    }
    assert!(bench.cache.is_too_small(bench.now));
    assert!(!bench.cache.is_too_small(bench.now.plus_millis(30_000)));
}

#[test]
fn failed_download_is_remembered_until_its_reader_has_skipped_it() {
    let mut bench = Bench::new(4);
    bench.request(0);
    bench.start();
    let request = bench.store.poll_request().unwrap();
    let result = (request.id, &Ok(Bytes::new()));
    (bench.cache).on_result(bench.now, &mut bench.store, result, |_, _| None);

    bench.ask(9, 4, Urgency::Reader, Pace::SLOW);
    assert_eq!(bench.settle(), [0]);
    bench.cache.on_read(bench.now, &key(0), Claim::Nobody);
    assert_eq!(bench.settle(), [9]);
}

#[test]
fn urgent_downloads_do_not_displace_each_other_unread() {
    let mut bench = Bench::full();
    bench.ask(8, 4, Urgency::First, Pace::UNKNOWN);
    assert_eq!(bench.settle(), [8]);
    bench.pass(RETRY_MS);
    bench.ask(9, 4, Urgency::First, Pace::UNKNOWN);
    assert_eq!(bench.settle(), [8]);

    bench.read(8, Claim::Nobody);
    assert_eq!(bench.settle(), [9]);
}

#[test]
fn index_stays_while_a_reader_awaits_one_of_its_blocks() {
    let (mut indexes, mut blocks) = (Bench::full(), Bench::new(4));
    (0..4).for_each(|number| indexes.read(number, Claim::Nobody));
    indexes.request(9);
    blocks.request(0);
    let mut starts = |blocks: &Bench| {
        let pinned = blocks.cache.awaited_segments(blocks.now);
        (indexes
            .cache
            .start_next(indexes.now, &mut indexes.store, &pinned))
        .is_some()
    };

    assert!(!starts(&blocks), "the block is queued");
    blocks.start();
    assert!(!starts(&blocks), "it is in flight");
    blocks.settle();
    assert!(!starts(&blocks), "it has arrived");
    blocks.read(0, Claim::Later);
    assert!(starts(&blocks));
}

#[test]
fn follow_up_goes_before_other_readers_but_displaces_nothing() {
    let mut bench = Bench::full();
    bench.ask(4, 1, Urgency::Reader, Pace::PROMPT);
    for number in [5, 6] {
        bench.ask(number, 1, Urgency::FollowUp, Pace::SLOW);
    }
    assert_eq!(bench.settle(), [0, 1, 2, 3]);

    bench.read(1, Claim::Nobody);
    assert_eq!(bench.settle(), [0, 2, 3, 5]);
    bench.read(2, Claim::Nobody);
    assert_eq!(bench.settle(), [0, 3, 5, 6]);
}

#[test]
fn reader_is_prompt_by_its_returns_after_records_and_despite_one_stall() {
    let (mut readers, mut now, mut fetch) = (Readers::default(), Instant::ORIGIN, fetch(0));
    readers.on_read(now, fetch);
    let mut is_prompt_after = |is_served, absence_ms| {
        if is_served {
            readers.on_served(now, fetch);
        }
        (now, fetch.request) = (now.plus_millis(absence_ms), fetch.request + 1);
        readers.on_read(now, fetch).pace().is_prompt()
    };

    assert!(!is_prompt_after(false, 1));
    assert!(is_prompt_after(true, 1));
    assert!(is_prompt_after(true, 300));
    assert!(!is_prompt_after(true, 300));
    assert!(!is_prompt_after(false, 1));
}
