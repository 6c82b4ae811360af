//! Reads a segment back from a store that has lost or changed its objects.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::*;
use crate::{
    capacity::Capacity,
    ids::Offset,
    remote::{
        Store, StoreError, StoreOp,
        format::{BlockEntry, Index},
        tests::index,
    },
};

const END: Offset = 120;
/// Two blocks of this size make the largest chunk that is always read whole.
const SMALL: u32 = 32 << 10;

/// The content of each object. Every read of `None` fails.
type Objects = BTreeMap<ObjectName, Option<Vec<u8>>>;

fn original() -> Index {
    index(0..END, 2, 7)
}

fn repair_copy() -> Index {
    Index {
        segment: original().segment.repair_copy(),
        ..original()
    }
}

fn chunk(offset: Offset) -> ObjectName {
    original().name().chunk(offset)
}

/// Stores chunks of two blocks, each with 10 offsets.
fn upload(mut index: Index, len: u32) -> Objects {
    let content = vec![1; 2 * len as usize];
    let crc = crc32c::crc32c(&content[..len as usize]);
    let mut objects = Objects::new();
    index.blocks.clear();
    for chunk in (0..END).step_by(20) {
        let block = |(end, position)| BlockEntry {
            end,
            max_timestamp: 5,
            chunk,
            position,
            len,
            crc,
        };
        let blocks = [(chunk + 10, 0), (chunk + 20, len)].map(block);
        index.blocks.extend(blocks);
        objects.insert(index.name().chunk(chunk), Some(content.clone()));
    }
    objects.insert(index.name(), Some(index.encode().to_vec()));
    objects
}

/// Returns the verdict, and the start and end of each lost range.
fn prove(objects: &Objects, depth: Depth) -> (Verdict, Vec<(Offset, Offset)>) {
    let mut proof = Proof::new(&original().log, original().segment, depth);
    let (mut store, keys, mut now) = (Store::default(), Keys::new("c"), Instant::ORIGIN);
    store.enable(keys.clone());
    for _ in 0..100 {
        if let Some(verdict) = proof.verdict() {
            assert!(!proof.wants_read(), "{verdict:?} is final");
            let lost = proof.lost_offsets().into_iter();
            return (verdict, lost.map(|it| (it.start, it.end)).collect());
        }
        if let Some(deadline) = proof.deadline() {
            proof.on_timeout(now);
            assert!(!proof.wants_read(), "the pause lasts until its deadline");
            now = deadline;
            proof.on_timeout(now);
        }
        while proof.read(&mut store, PlantedSet::NONE) {
            assert!(proof.reads() <= Capacity::ProofReads.default_size());
        }
        while let Some(request) = store.poll_request() {
            let StoreOp::Get { key, range } = request.op else {
                panic!("a proof only reads");
            };
            let result = match objects.get(&keys.parse(&key).unwrap()) {
                None => Err(StoreError::Missing),
                Some(None) => Err(StoreError::Failed("SlowDown".to_owned())),
                Some(Some(content)) => {
                    let [start, end] =
                        [range.start, range.end].map(|at| content.len().min(at as usize));
                    Ok(Bytes::copy_from_slice(&content[start..end]))
                }
            };
            proof.on_result(now, request.id, &result);
        }
    }
    panic!("no verdict: {proof:?}");
}

fn with_changed_chunk(len: u32, change: fn(&mut Vec<u8>)) -> Objects {
    let mut objects = upload(original(), len);
    change(objects.get_mut(&chunk(20)).unwrap().as_mut().unwrap());
    objects
}

#[test]
fn whole_read_finds_any_change_and_names_the_blocks_that_are_lost() {
    for (depth, len) in [(Depth::Content, SMALL + 1), (Depth::Length, SMALL)] {
        let after = |change: fn(&mut Vec<u8>)| prove(&with_changed_chunk(len, change), depth);
        let lost = Verdict::Lost(chunk(20));
        assert_eq!(after(|_| {}), (Verdict::Intact, vec![]));
        assert_eq!(after(|it| it[0] ^= 1), (lost.clone(), vec![(20, 30)]));
        assert_eq!(after(|it| _ = it.pop()), (lost.clone(), vec![(30, 40)]));
        assert_eq!(after(|it| it.push(1)), (lost, vec![]));
    }
}

#[test]
fn probe_of_a_large_chunk_checks_only_its_length() {
    let after =
        |change: fn(&mut Vec<u8>)| prove(&with_changed_chunk(SMALL + 1, change), Depth::Length);
    let lost = (Verdict::Lost(chunk(20)), vec![(20, 40)]);
    assert_eq!(after(|it| it[0] ^= 1), (Verdict::Intact, vec![]));
    assert_eq!(after(|it| _ = it.pop()), lost);
    assert_eq!(after(|it| it.push(1)), lost);
}

#[test]
fn every_missing_object_is_found_unless_the_repair_copy_is_intact() {
    let chunks = (0..END).step_by(20).map(|at| (chunk(at), (at, at + 20)));
    for (name, offsets) in chunks.chain([(original().name(), (0, END))]) {
        let mut objects = upload(original(), 8);
        objects.remove(&name);
        let lost = (Verdict::Lost(name), vec![offsets]);
        assert_eq!(prove(&objects, Depth::Content), lost);
        objects.extend(upload(repair_copy(), 8));
        assert_eq!(prove(&objects, Depth::Content), (Verdict::Intact, vec![]));

        // Readers use the copy, but the operator knows only the original's keys.
        objects.remove(&repair_copy().name().chunk(40));
        let lost = (Verdict::Lost(name), vec![(40, 60)]);
        assert_eq!(prove(&objects, Depth::Content), lost);
    }
}

#[test]
fn store_that_fails_for_all_chunks_proves_nothing() {
    let mut objects = upload(original(), 8);
    objects.extend((0..END).step_by(20).map(|at| (chunk(at), None)));
    assert_eq!(prove(&objects, Depth::Content), (Verdict::Unknown, vec![]));
}

#[test]
fn failed_reads_of_the_original_do_not_count_against_the_repair_copy() {
    let mut objects = upload(original(), 8);
    objects.extend(upload(repair_copy(), 8));
    objects.remove(&chunk(0));
    objects.insert(chunk(20), None);
    assert_eq!(prove(&objects, Depth::Content), (Verdict::Intact, vec![]));
}

#[test]
fn segment_is_lost_if_both_indexes_are_corrupt_in_the_same_way() {
    let objects = [original(), repair_copy()].map(|index| (index.name(), Some(Vec::new())));
    let lost = (Verdict::Lost(original().name()), vec![(0, END)]);
    assert_eq!(prove(&objects.into(), Depth::Content), lost);
}
