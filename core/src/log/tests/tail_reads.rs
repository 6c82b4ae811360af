//! Reads that the tail serves from memory.

use super::{
    host::Host,
    sized_batches::{LARGE, add, flushed_log, sized, stored},
};
use crate::{
    ids::Offset,
    log::{HEADER_BYTES, Listing, RangeOptions, ReadForm, ReadRequest},
};

/// Returns a log that has these batches in memory, from offset 1 on.
fn cached_log(segment_bytes: u32, sizes: &[usize]) -> Host {
    let mut host = flushed_log(segment_bytes);
    host.log.keep_unsettled(true);
    add(&mut host, sizes);
    host
}

/// Returns the size and the number of parts of a read from memory.
fn read(host: &mut Host, offset: Offset, form: ReadForm, bytes_max: u32) -> Option<(usize, usize)> {
    let request = ReadRequest {
        form,
        ..host.request(offset)
    };
    let slice = host.log.tail().read(&request, bytes_max)?;
    assert_eq!(host.bytes(&slice).len(), slice.size);
    Some((slice.size, slice.parts.len()))
}

#[test]
fn read_takes_whole_batches_within_its_size_its_limit_and_its_segment() {
    let mut host = cached_log(400, &[100; 6]);
    let (log, template) = (stored(&[100; 7]), host.request(0));
    for (offset, limit) in
        (1..7).flat_map(|offset: Offset| (offset..=7).map(move |limit| (offset, limit)))
    {
        for max_bytes in [0, 99, 100, 199, 200, 999] {
            for min_one_batch in [false, true] {
                let count = Offset::from(max_bytes / 100).max(min_one_batch.into());
                let end = (offset + count).min(limit).min((offset / 4 + 1) * 4);
                let expected = &log[offset as usize * 100..end as usize * 100];

                let request = ReadRequest {
                    offset,
                    max_bytes,
                    min_one_batch,
                    limit,
                    ..template
                };
                let slice = host.log.tail().read(&request, u32::MAX).unwrap();
                assert_eq!(
                    (slice.base_offset, slice.next_offset),
                    (offset, end),
                    "{request:?}"
                );
                assert_eq!(host.bytes(&slice), expected);
                assert_eq!(slice.parts.is_empty(), expected.is_empty());
                assert_eq!(
                    host.log.measure(&request),
                    Some((expected.len(), end)),
                    "{request:?}"
                );
            }
        }
    }
}

#[test]
fn file_serves_evicted_batches_large_results_and_listings() {
    let mut host = cached_log(LARGE, &[100, 100]);
    assert_eq!(read(&mut host, 1, ReadForm::Bytes, 200), Some((200, 1)));
    assert_eq!(read(&mut host, 1, ReadForm::Bytes, 199), None);
    assert_eq!(read(&mut host, 0, ReadForm::Bytes, 999), None);
    let listing = Some(Listing {
        until: 3,
        verifies_transactional: false,
    });
    let form = ReadForm::Range(RangeOptions {
        listing,
        ..RangeOptions::default()
    });
    assert_eq!(read(&mut host, 1, form, 999), None);
}

#[test]
fn empty_batch_is_not_served_to_a_reader_that_must_not_see_it() {
    let mut host = cached_log(LARGE, &[]);
    let mut empty = sized(100)[..HEADER_BYTES].to_vec();
    // The length and the record count.
    (empty[11], empty[60]) = (49, 0);
    host.append(&empty.into()).unwrap();
    add(&mut host, &[100]);

    let form = |hides_empty_batches| {
        ReadForm::Range(RangeOptions {
            hides_empty_batches,
            ..RangeOptions::default()
        })
    };
    assert_eq!(read(&mut host, 1, ReadForm::Bytes, 999), Some((161, 1)));
    assert_eq!(read(&mut host, 1, form(false), 999), Some((161, 1)));
    assert_eq!(read(&mut host, 1, form(true), 999), None);
    assert_eq!(read(&mut host, 2, form(true), 999), Some((100, 1)));
}

#[test]
fn large_batches_are_joined_only_for_a_reader_of_bytes() {
    let range = ReadForm::Range(RangeOptions::default());
    for (size, form, parts) in [
        (4095, range, 1),
        (4096, range, 4),
        (4096, ReadForm::Bytes, 1),
    ] {
        let mut host = cached_log(LARGE, &[size, size]);
        assert_eq!(read(&mut host, 1, form, u32::MAX), Some((2 * size, parts)));
    }
}
