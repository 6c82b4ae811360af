//! Keeps the empty batches of a compacted log out of consumers' responses.
//!
//! Replicas need them for producer state, epoch boundaries and segment ends. Several clients stall, repeat records or crash on
//! them, and the cleaner leaves more of them than Kafka's does.

use bytes::Bytes;

use crate::{
    batch::{BatchHeader, HEADER_SIZE},
    storage::Part,
};

/// Removes the empty batches from records in memory, and returns the last one. A part never ends inside a header.
pub(super) fn remove(parts: &mut Vec<Part>) -> Option<Bytes> {
    let (mut last, mut at) = (None, 0);
    for part in std::mem::take(parts) {
        let Part::Bytes(bytes) = part else {
            unreachable!("unsettled records are returned as bytes");
        };
        let mut keep = |from: usize, to: usize| {
            parts.extend((from < to).then(|| Part::Bytes(bytes.slice(from..to))));
        };
        let mut from = 0;
        while at < bytes.len() {
            let header = BatchHeader::read(&bytes[at..]).expect("the log returns whole batches");
            if header.count() == 0 && header.total_size() == HEADER_SIZE {
                keep(from, at);
                from = at + HEADER_SIZE;
                last = Some(bytes.slice(at..from));
            }
            at += header.total_size();
        }
        keep(from, bytes.len());
        at -= bytes.len();
    }
    if last.is_some() && !parts.is_empty() {
        // The memory budget counts the parts, so they must not pin the buffer of the read.
        let retained = parts.iter().map(|part| match part {
            Part::Bytes(bytes) => &bytes[..],
            Part::File(_) => unreachable!("all remaining parts are in memory"),
        });
        *parts = vec![Part::Bytes(retained.collect::<Vec<_>>().concat().into())];
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchBuilder, Compression, NewRecord};

    #[test]
    fn only_empty_batches_are_removed_wherever_the_parts_end() {
        let full = |offset| {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(offset);
            builder.append(&NewRecord::default()).unwrap();
            builder.build().unwrap()
        };
        let empty =
            |offset| Batch::emptied(BatchHeader::read(&full(offset)).unwrap(), false).to_bytes();
        let log = Bytes::from([empty(0), full(1), empty(2), empty(3), full(4)].concat());
        for split in [0, HEADER_SIZE, 2 * HEADER_SIZE, log.len() - 1] {
            let mut parts = vec![
                Part::Bytes(log.slice(..split)),
                Part::Bytes(log.slice(split..)),
            ];
            assert_eq!(remove(&mut parts), Some(empty(3)));
            assert!(
                matches!(&parts[..], [Part::Bytes(retained)] if *retained == [full(1), full(4)].concat())
            );
        }
    }
}
