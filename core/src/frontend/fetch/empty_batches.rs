//! Keeps the empty batches of a compacted log out of consumers' responses.
//!
//! Replicas need them for producer state, epoch boundaries and segment ends. Several clients stall, repeat records or crash on
//! them, and the cleaner leaves more of them than Kafka's does. A file range leaves them out by itself; this is for downloads.

use bytes::Bytes;

use crate::batch::{BatchIter, HEADER_SIZE};

/// Returns the batches that have records or, if there are none, the last empty one.
pub(super) fn remove(bytes: Bytes) -> Bytes {
    let batches = BatchIter::new(&bytes, 0).map_while(Result::ok);
    let kept = Vec::from_iter(
        batches
            .map(|it| it.bytes())
            .filter(|it| it.len() > HEADER_SIZE),
    );
    match kept.iter().map(|it| it.len()).sum::<usize>() {
        size if size == bytes.len() => bytes,
        0 => bytes.slice(bytes.len() - HEADER_SIZE..),
        _ => kept.concat().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchBuilder, BatchHeader, Compression, NewRecord};

    #[test]
    fn empty_batches_are_removed_unless_there_is_no_other() {
        let full = |offset| {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(offset);
            builder.append(&NewRecord::default()).unwrap();
            builder.build().unwrap()
        };
        let empty =
            |offset| Batch::emptied(BatchHeader::read(&full(offset)).unwrap(), false).to_bytes();
        let log = Bytes::from([empty(0), full(1), empty(2), empty(3), full(4)].concat());
        assert_eq!(remove(log), [full(1), full(4)].concat());
        assert_eq!(remove([empty(2), empty(3)].concat().into()), empty(3));
    }
}
