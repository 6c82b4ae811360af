//! Reads, describes and copies the remote log of one partition.

use std::collections::BTreeSet;

use super::{PerformAll, RecoverError, age, list, perform_many, perform_one};
use crate::{
    controller::image::{Manifest, MetadataImage},
    ids::Uuid,
    remote::{
        StoreOp,
        chain::Chain,
        format::INDEX_RANGE,
        keys::{Keys, ObjectName},
    },
    time::Timestamp,
};

const COPY_BATCH: usize = 1000;

pub(super) fn read(
    keys: &Keys,
    image: &MetadataImage,
    partition: (Uuid, i32),
    perform: PerformAll<'_>,
) -> Result<Chain, RecoverError> {
    let names: BTreeSet<ObjectName> = list(perform, &keys.partition(partition))?
        .iter()
        .filter_map(|key| keys.parse(key))
        .collect();
    let mut header = image
        .remote
        .get(partition)
        .map_or(Manifest::EMPTY, |it| it)
        .header(partition);
    header.generation = names
        .iter()
        .map(|it| it.generation)
        .fold(header.generation, u32::max);
    let mut chain = Chain::new(header, names);
    while let Some(name) = chain.next_index(0) {
        if let Some(object) = perform_one(
            perform,
            StoreOp::Get {
                key: keys.object(name),
                range: INDEX_RANGE,
            },
        )? {
            chain.on_index(name, &object);
        }
    }
    Ok(chain)
}

pub(super) fn describe(chain: &Chain, now: Timestamp) -> String {
    let mut text = match chain.segments().next().zip(chain.segments().next_back()) {
        None => "no uploaded records".to_owned(),
        Some((first, last)) => format!(
            "offsets {} to {}, {} bytes, last uploaded {}",
            first.base.max(chain.start()),
            last.end - 1,
            chain.segments().map(|it| it.bytes).sum::<u64>(),
            age(now, last.uploaded_ms)
        ),
    };
    let ends = [chain.start()]
        .into_iter()
        .chain(chain.segments().map(|it| it.end));
    for (end, next) in ends
        .zip(chain.segments())
        .filter(|(end, next)| *end < next.base)
    {
        text += &format!("; offsets {end} to {} are missing", next.base - 1);
    }
    if chain.corrupt_indexes() > 0 {
        text += &format!("; corrupt indexes: {}", chain.corrupt_indexes());
    }
    text
}

/// Copies the objects that are not in `copied`; returns false if one is missing.
pub(super) fn copy(
    chain: &Chain,
    (from, to): (&Keys, &Keys),
    copied: &mut BTreeSet<ObjectName>,
    perform: PerformAll<'_>,
) -> Result<bool, RecoverError> {
    let left: Vec<ObjectName> = chain.objects().filter(|it| !copied.contains(it)).collect();
    for names in left.chunks(COPY_BATCH) {
        let ops: Vec<StoreOp> = names
            .iter()
            .map(|it| StoreOp::Copy {
                from: from.object(*it),
                to: to.object(*it),
            })
            .collect();
        copied.extend(
            names
                .iter()
                .zip(perform_many(perform, &ops)?)
                .filter_map(|(name, result)| result.map(|_| *name)),
        );
    }
    Ok(left.iter().all(|it| copied.contains(it)))
}
