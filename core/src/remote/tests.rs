//! The formats of objects, and the choice among uploads.

use super::{
    chain::Chain,
    format::{Block, BlockEntry, Index},
    keys::Keys,
    *,
};
use crate::{
    controller::{image::Manifest, records::RemoteSegmentV1},
    ids::{Epoch, Offset, TopicIdPartition, Uuid},
    log::AbortedTxn,
};

const FIXTURE: &[u8] = include_bytes!("version-1.index");

pub(crate) fn index(offsets: Range<Offset>, upload_epoch: i32, attempt: u64) -> Index {
    let Range { start: base, end } = offsets;
    Index {
        log: Manifest::EMPTY.header(TopicIdPartition::new(Uuid([0xaa; 16]), 1)),
        segment: RemoteSegmentV1 {
            base,
            end,
            epoch: Epoch(2),
            upload_epoch: Epoch(upload_epoch),
            attempt,
            bytes: 100,
            max_timestamp: 5,
            uploaded_ms: 6,
        },
        blocks: vec![BlockEntry {
            end,
            max_timestamp: 5,
            chunk: base,
            position: 0,
            len: 108,
            crc: 9,
        }],
        producers: Default::default(),
    }
}

#[test]
fn version_1_keeps_its_keys_and_bytes() {
    let (index, keys) = (index(10..20, 3, 7), Keys::new("a/b"));
    let key = "segments/a_.2fb/qqqqqqqqqqqqqqqqqqqqqg/1/0000000000-00000000000000000010-3-0000000000000007-00000000000000000019.index";
    assert_eq!(keys.parse(key), Some(index.name()));
    assert_eq!(Keys::new("other").parse(key), None);
    assert_eq!(index.encode(), FIXTURE);
    assert_eq!(Index::decode(&FIXTURE.into(), index.name()), Some(index));
    let aborted = AbortedTxn {
        producer_id: 1,
        first_offset: 2,
        last_offset: 3,
        last_stable_offset: 0,
    };
    let words = [24, 0, 1, 0, 2, 0, 3, 100].map(u32::to_be_bytes);
    assert_eq!(
        Block::header([aborted].into_iter(), 100),
        words.as_flattened()
    );
}

#[test]
fn producer_state_is_a_third_field_of_the_index() {
    let index = Index {
        producers: "state".into(),
        ..index(10..20, 3, 7)
    };
    let content = [&FIXTURE[..FIXTURE.len() - 4], b"\0\0\0\x05state"].concat();
    let object = [&content[..], &crc32c::crc32c(&content).to_be_bytes()].concat();
    assert_eq!(index.encode(), object);
    assert_eq!(Index::decode(&object.into(), index.name()), Some(index));
}

#[test]
fn repair_copy_keeps_its_keys() {
    let original = index(10..20, 3, 7);
    let copy = Index {
        segment: original.segment.repair_copy(),
        ..original.clone()
    };
    assert_eq!(copy.segment.attempt, 0xb_0000_0007);
    assert_eq!(copy.segment.repair_copy(), original.segment);
}

#[test]
fn changed_or_misplaced_index_is_rejected() {
    let name = index(10..20, 3, 7).name();
    for at in 0..FIXTURE.len() {
        let mut flipped = FIXTURE.to_vec();
        flipped[at] ^= 1;
        assert_eq!(Index::decode(&flipped.into(), name), None);
        assert_eq!(Index::decode(&FIXTURE[..at].into(), name), None);
    }
    assert_eq!(
        Index::decode(&FIXTURE.into(), index(10..20, 3, 8).name()),
        None
    );
}

#[test]
fn chain_skips_deposed_leaders_and_incomplete_rivals() {
    let (deposed, incomplete) = (index(0..90, 1, 1), index(10..30, 2, 4));
    let valid = [index(0..10, 1, 1), index(10..30, 2, 3)];
    let all = [
        &valid[0],
        &valid[1],
        &index(10..20, 2, 2),
        &deposed,
        &incomplete,
    ];
    let listed = all
        .iter()
        .flat_map(|it| it.chunks().filter(|it| it.attempt != 4).chain([it.name()]));
    let mut chain = Chain::new(deposed.log, listed.collect());
    while let Some(name) = chain.next_index(0) {
        chain.on_index(all.into_iter().find(|it| it.name() == name));
    }
    assert!(chain.segments().eq(valid.iter().map(|it| it.segment)));
}

#[test]
fn chain_skips_other_generations_and_keeps_an_incomplete_upload_without_a_rival() {
    let (incomplete, deposed) = (index(0..10, 2, 1), index(0..20, 1, 2));
    let mut of_other_generation = index(0..30, 3, 3).name();
    of_other_generation.generation += 1;
    let listed = [incomplete.name(), deposed.name(), of_other_generation];
    let mut chain = Chain::new(incomplete.log, listed.into());
    assert_eq!(chain.next_index(0), Some(incomplete.name()));
    chain.on_index(Some(&incomplete));
    assert!(chain.segments().eq([incomplete.segment]));
}
