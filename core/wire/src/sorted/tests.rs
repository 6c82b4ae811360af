//! Compares random operations with those of `BTreeMap` and `BTreeSet`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    chunks::{MIN_LEN, SPLIT_LEN},
    *,
};

/// Evaluates an expression on both collections, and expects equal results.
macro_rules! same {
    ($pair:ident, |$it:ident| $result:expr) => {
        assert_eq!(
            {
                let $it = &mut $pair.0;
                $result
            },
            {
                let $it = &mut $pair.1;
                $result
            },
            "{}",
            stringify!($result)
        )
    };
}

type Maps = (SortedMap<u32, u32>, BTreeMap<u32, u32>);

fn range(rng: &mut ChaCha8Rng, keys: u32) -> (Bound<u32>, Bound<u32>) {
    let start = rng.random_range(0..keys);
    let end = start + rng.random_range(1..=keys.min(200));
    let mut bound = |key| match rng.random_range(0..9) {
        0 => Bound::Unbounded,
        1..5 => Bound::Included(key),
        _ => Bound::Excluded(key),
    };
    (bound(start), bound(end))
}

/// Takes each item from the end that the next bit of `ends` selects.
fn from_both_ends<T>(mut items: impl DoubleEndedIterator<Item = T>, mut ends: u32) -> Vec<T> {
    Vec::from_iter(std::iter::from_fn(|| {
        ends = ends.rotate_right(1);
        if ends & 1 == 0 {
            items.next()
        } else {
            items.next_back()
        }
    }))
}

fn grow(maps: &mut Maps, key: u32, value: u32) {
    match value % 5 {
        0 => same!(maps, |map| map.insert(key, value)),
        1 => same!(maps, |map| *map.entry(key).or_default()),
        2 => same!(maps, |map| *map.entry(key).or_insert_with_key(|key| *key)),
        3 => same!(maps, |map| *map
            .entry(key)
            .and_modify(|old| *old ^= 1)
            .or_insert(value)),
        _ => {
            let entries = [(key + 1, 0), (key, 1), (key + 1, value)];
            maps.0.append(&mut entries.into());
            maps.1.append(&mut entries.into());
        }
    }
}

fn shrink(maps: &mut Maps, key: u32, value: u32, range: (Bound<u32>, Bound<u32>)) {
    match value % 100 {
        0 => {
            let keeps = |_: &u32, own: &mut u32| {
                *own ^= value;
                !own.is_multiple_of(4)
            };
            maps.0.retain(keeps);
            maps.1.retain(keeps);
        }
        1..4 => same!(maps, |map| Vec::from_iter(
            map.extract_if(range, |_, own| *own > value).take(40)
        )),
        4..15 => same!(maps, |map| map.pop_first()),
        15..25 => same!(maps, |map| map.pop_last()),
        25..30 => same!(maps, |map| map.first_entry().map(|entry| (
            *entry.key(),
            *entry.get(),
            entry.remove()
        ))),
        30..40 => same!(maps, |map| map.remove_entry(&key)),
        _ => same!(maps, |map| map.remove(&key)),
    }
}

fn compare_iterators(maps: &mut Maps, range: (Bound<u32>, Bound<u32>), ends: u32) {
    same!(maps, |map| from_both_ends(map.iter(), ends));
    same!(maps, |map| from_both_ends(map.values_mut(), ends));
    same!(maps, |map| from_both_ends(map.clone().into_iter(), ends));
    same!(maps, |map| from_both_ends(map.range(range), ends));
    same!(maps, |map| from_both_ends(map.range_mut(range), ends));
    same!(maps, |map| map.keys().enumerate().nth_back(1));
    same!(maps, |map| format!("{map:?}"));
    assert_eq!(maps.0, SortedMap::from_iter(maps.1.clone()));
}

#[test]
fn map_behaves_as_a_b_tree_while_it_grows_and_shrinks() {
    let mut chunks_max = 0;
    for keys in [3, 70, 300, 3_000] {
        let (mut rng, mut maps) = (ChaCha8Rng::seed_from_u64(keys.into()), Maps::default());
        for step in 0..40_000 {
            let (key, value) = (rng.random_range(0..keys), rng.random());
            let range = range(&mut rng, keys);
            if rng.random_bool([0.97, 0.7, 0.1][step / 2_000 % 3]) {
                grow(&mut maps, key, value);
            } else {
                shrink(&mut maps, key, value, range);
            }
            same!(maps, |map| (
                map.len(),
                map.get(&key),
                map.first_key_value(),
                map.last_key_value()
            ));
            same!(maps, |map| map.get_mut(&(key + 1)));
            if step % 16 == 0 {
                compare_iterators(&mut maps, range, value);
            }
            let chunks = &maps.0.0.list;
            let lengths = if chunks.len() > 1 { MIN_LEN } else { 0 }..SPLIT_LEN;
            assert!(chunks.iter().all(|chunk| lengths.contains(&chunk.len())));
            chunks_max = chunks_max.max(chunks.len());
        }
    }
    assert!(chunks_max > 20, "only {chunks_max} chunks");
}

#[test]
fn sets_combine_as_b_tree_sets() {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    for keys in [2, 5, 400].repeat(50) {
        let values = [(); 2].map(|()| Vec::from_iter((0..keys).filter(|_| rng.random())));
        let mut pairs = (
            values.clone().map(SortedSet::from_iter),
            values.map(BTreeSet::from_iter),
        );
        let range = range(&mut rng, keys);
        same!(pairs, |sets| Vec::from_iter(sets[0].union(&sets[1])));
        same!(pairs, |sets| Vec::from_iter(sets[0].difference(&sets[1])));
        same!(pairs, |sets| (
            sets[0].is_subset(&sets[1]),
            sets[0] == sets[1]
        ));
        same!(pairs, |sets| Vec::from_iter(sets[0].range(range)));
        same!(pairs, |sets| (
            sets[0].insert(0),
            sets[0].remove(&1),
            sets[0].take(&2)
        ));
        same!(pairs, |sets| (
            sets[0].first(),
            sets[0].last(),
            sets[0].get(&3)
        ));
    }
}

#[test]
fn sorts_keep_the_order_of_equal_keys() {
    let mut rng = ChaCha8Rng::seed_from_u64(0);
    for len in 0..200 {
        let mut expected = Vec::from_iter((0..len).map(|index| (rng.random_range(0..9), index)));
        assert_eq!(
            expected.iter().copied().collect_map(),
            BTreeMap::from_iter(expected.clone())
        );
        let (mut by_key, mut by_comparison) = (expected.clone(), expected.clone());
        expected.sort_by_key(|(key, _)| *key);
        by_key.stable_sort_by_key(|(key, _)| *key);
        by_comparison.stable_sort_by(|a, b| a.0.cmp(&b.0));
        assert_eq!((&by_key, &by_comparison), (&expected, &expected));
    }
}

#[test]
fn a_scan_counts_each_entry_and_a_lookup_counts_once() {
    let mut set: SortedSet<usize> = (0..100).collect();
    visits::take();
    assert!(set.contains(&7));
    assert_eq!(visits::take(), 1);
    assert_eq!(set.iter().position(|it| *it == 99), Some(99));
    assert_eq!(visits::take(), 100);
    set.retain(|_| true);
    assert!(visits::take() >= 100);
}
