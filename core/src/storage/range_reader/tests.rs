use super::*;
use crate::{
    batch::{Batch, BatchBuilder, Compression, NewRecord},
    ids::Epoch,
    storage::Generation,
};

/// The sizes of the values; 0 makes an empty batch.
const SIZES: [usize; 9] = [5, 0, 0, 700, 30, 0, 200, 200, 1];
const AT: usize = 13;

fn batches() -> Vec<Vec<u8>> {
    let batch = |(size, offset): (&usize, i64)| {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(offset);
        let value = vec![7; *size];
        builder
            .append(&NewRecord::new(1, None, Some(&value)))
            .unwrap();
        let full = builder.build().unwrap();
        let mut bytes = match size {
            0 => Batch::emptied(BatchHeader::read(&full).unwrap(), false).to_bytes(),
            _ => full,
        }
        .to_vec();
        bytes[12..16].copy_from_slice(&i32::from(offset >= 14).to_be_bytes());
        bytes
    };
    SIZES.iter().zip(10..).map(batch).collect()
}

fn reader(len: usize, empty_bytes: u32) -> RangeReader {
    RangeReader::new(FileRange {
        file: FileId(1),
        generation: Generation(0),
        at: AT as u64,
        len: len as u32,
        batches: Some(ExpectedBatches {
            log: Owner::NOBODY,
            offsets: 10..19,
            epoch: Some(Epoch(0)),
            later_epochs: vec![(Epoch(1), 14)],
            allows_gaps: false,
            empty_bytes,
            is_zero_copy: empty_bytes == 0,
        }),
    })
}

/// Returns the bytes that were released, how many were read, and how the range ended.
fn send(
    mut reader: RangeReader,
    log: &[u8],
    buffer_bytes: usize,
    is_zero_copy: bool,
) -> (Vec<u8>, usize, Result<(), RangeError>) {
    let (mut sent, mut read_bytes, mut buffer) = (Vec::new(), 0, vec![0; buffer_bytes]);
    while reader.left() > 0 {
        let read = |at: u64, bytes: &mut [u8]| {
            read_bytes += bytes.len();
            bytes.copy_from_slice(&log[at as usize - AT..][..bytes.len()]);
            Ok::<(), RangeError>(())
        };
        let step = if is_zero_copy {
            reader.verify(&mut buffer, read).map(|()| {
                let Range { start, end } = reader.verified();
                sent.extend(&log[start as usize - AT..end as usize - AT]);
                reader.advance((end - start) as usize);
            })
        } else {
            let count = reader.copy(&mut buffer, read);
            count.map(|count| sent.extend(&buffer[..count]))
        };
        if step.is_err() {
            return (sent, read_bytes, step);
        }
    }
    (sent, read_bytes, Ok(()))
}

#[test]
fn any_buffer_sends_the_batches_and_reads_them_at_most_twice() {
    let log = batches().concat();
    let mut full = batches();
    full.retain(|batch| batch.len() > HEADER_SIZE);
    for buffer_bytes in 3 * HEADER_SIZE..log.len() + 2 {
        for (empty_bytes, is_zero_copy) in [(0, true), (0, false), (3 * 61, false)] {
            let reader = reader(log.len(), empty_bytes);
            let (sent, read_bytes, end) = send(reader, &log, buffer_bytes, is_zero_copy);
            let wanted = if empty_bytes > 0 {
                full.concat()
            } else {
                log.clone()
            };
            assert_eq!((sent, end), (wanted, Ok(())), "{buffer_bytes}");
            assert!(read_bytes <= 2 * log.len(), "{buffer_bytes}: {read_bytes}");
        }
    }
}

#[test]
fn no_byte_of_a_corrupt_batch_is_released() {
    let mut start = 0;
    for batch in batches() {
        for position in start..start + batch.len() {
            let mut log = batches().concat();
            log[position] ^= 1;
            for (buffer_bytes, is_zero_copy) in [(61, true), (100, false), (4096, false)] {
                let (sent, _, end) = send(reader(log.len(), 0), &log, buffer_bytes, is_zero_copy);
                let error = end.expect_err("a bit is flipped");
                assert_eq!(
                    (error.start, error.end, error.fault),
                    (10, 19, None),
                    "{position}"
                );
                assert!(sent.len() <= start, "{position}");
            }
        }
        start += batch.len();
    }
}

#[test]
fn range_that_ends_before_its_last_offset_fails() {
    let log = batches()[..8].concat();
    for len in [log.len(), log.len() + 5] {
        let log = [&log[..], &[0; 5]].concat();
        let (_, _, end) = send(reader(len, 0), &log, 4096, false);
        assert_eq!(end.unwrap_err().fault, None);
    }
}
