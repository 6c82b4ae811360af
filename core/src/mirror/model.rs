//! Copies a drawn source log through responses of drawn sizes, and compares the mirror with a plain list of the source's batches.

use bytes::Bytes;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::batches::{continue_at, count_listed, end_of, list_epochs, parse};
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord},
    controller::records::MirrorPartitionV1,
    ids::{Epoch, Offset},
    planted::{Planted, PlantedSet},
    test_model::{assert_finds, assert_holds, require},
};

const FETCHES_MAX: usize = 500;

/// Compaction has left gaps of every size, some wider than one batch can span.
fn draw_log(rng: &mut ChaCha8Rng) -> Vec<Batch> {
    let mut next = 0;
    let mut epoch = 0;
    let draw_batch = |_| {
        if rng.random_bool(0.3) {
            next += 1 << rng.random_range(0..34);
        }
        epoch += i32::from(rng.random_bool(0.2));

        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..rng.random_range(1..=4) {
            let value = vec![rng.random(); rng.random_range(0..40)];
            builder
                .append(&NewRecord::new(1, None, Some(&value)))
                .unwrap();
        }
        let mut batch = builder.build_batch().unwrap();
        assert!(batch.assign(next, Epoch(epoch)));
        next = end_of(&batch);
        batch
    };
    (0..20).map(draw_batch).collect()
}

/// Like a Fetch response: it begins with the batch that has the offset, and may end within any later one. A follower of the source
/// may return uncommitted batches.
fn fetch(source: &[Batch], offset: Offset, rng: &mut ChaCha8Rng) -> Bytes {
    let batches = &source[source.partition_point(|batch| end_of(batch) <= offset)..];
    let mut bytes = Vec::from_iter(batches.iter().flat_map(Batch::to_bytes));
    bytes.truncate(batches.first().map_or(0, Batch::size) + rng.random_range(0..600));
    bytes.into()
}

fn case(rng: &mut ChaCha8Rng, planted: PlantedSet) -> Result<(), String> {
    let source = draw_log(rng);
    let mut committed = 0;
    let mut mirror: Vec<Batch> = Vec::new();
    let mut record = MirrorPartitionV1::default();

    for _ in 0..FETCHES_MAX {
        committed = source.len().min(committed + rng.random_range(0..3));
        let high_watermark = source[..committed].last().map_or(0, end_of);
        let end = mirror.last().map_or(0, end_of);
        if committed == source.len() && end == high_watermark {
            break;
        }

        let parsed = parse(&fetch(&source, end, rng), high_watermark, planted);
        let new = parsed.and_then(|batches| continue_at(end, batches, planted));
        let mut new = new.map_err(|kind| format!("an intact source fails the mirror: {kind:?}"))?;

        // Batches of a new epoch wait for its entry, whose proposal may get lost. A failover may drop the end of an append.
        let listed = count_listed(&record, &new);
        if let Some(first) = new.get(listed).filter(|_| rng.random_bool(0.8)) {
            list_epochs(
                &mut record.epochs,
                first.header().base_offset(),
                &new[listed..],
            );
        }
        new.truncate(if rng.random_bool(0.2) {
            rng.random_range(0..=listed)
        } else {
            listed
        });

        for batch in new {
            let base = batch.header().base_offset();
            require!(
                base == mirror.last().map_or(0, end_of),
                "the log has a hole before {base}"
            );
            require!(
                end_of(&batch) <= high_watermark,
                "offset {base} is not committed at the source"
            );
            mirror.push(batch);
        }
    }

    mirror.retain(|batch| batch.header().count() > 0);
    require!(
        mirror == source,
        "the mirror has {} of {} batches, or others",
        mirror.len(),
        source.len()
    );
    for header in source.iter().map(Batch::header) {
        let epoch = record.source_epoch_at(header.base_offset());
        require!(
            epoch == Some(header.partition_leader_epoch()),
            "offset {} is listed in {epoch:?}",
            header.base_offset()
        );
    }
    Ok(())
}

#[test]
fn mirror_gets_exactly_the_committed_batches_at_their_offsets_and_in_their_epochs() {
    assert_holds(case);
}

#[test]
fn planted_bugs_are_found() {
    assert_finds(case, Planted::MIRROR_PASSES_HIGH_WATERMARK, "not committed");
    assert_finds(case, Planted::ONE_FILLER_PER_GAP, "fails the mirror");
}
