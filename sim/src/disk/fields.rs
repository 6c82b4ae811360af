//! Where a flipped bit can do harm in each kind of file: the fields that Kafka's formats leave without a checksum.

use std::ops::Range;

use crate::batch::BatchHeader;

const JOURNAL_BLOCK: usize = 4096;

/// Returns the bits to flip in a file, as `8 * position + bit`, grouped by batch, entry or line. Each unprotected field gets
/// a low, a middle and a high bit, and checksummed bytes a sample. `None` for a file of an unknown kind.
#[must_use]
pub fn field_bits(path: &str, bytes: &[u8]) -> Option<Vec<Vec<usize>>> {
    let name = path.rsplit('/').next()?;
    let mut groups = match name.trim_start_matches(|it: char| it.is_ascii_digit() || it == '-') {
        ".log" | ".checkpoint" => batches(bytes),
        ".index" => entries(bytes, &[0..4, 4..8]),
        ".timeindex" => entries(bytes, &[0..8, 8..12]),
        ".txnindex" => entries(bytes, &[0..2, 2..10, 10..18, 18..26, 26..34]),
        // The version precedes the checksum.
        ".snapshot" | "cleaner-checkpoint" | "write-times" => {
            vec![integer(0..2).into(), sample(2..bytes.len()).into()]
        }
        "synced-marks"
        | "synced-mark"
        | "unflushed-topics"
        | "meta.properties.backup"
        | ".producers" => vec![sample(0..bytes.len()).into()],
        "journal" => journal(bytes),
        _ if name.ends_with(".deleted") || name.ends_with(".tmp") => Vec::new(),
        "meta.properties"
        | "partition.metadata"
        | "quorum-state"
        | ".kafka_cleanshutdown"
        | "leader-epoch-checkpoint"
        | "log-start-offset-checkpoint"
        | "recovery-point-offset-checkpoint"
        | "replication-offset-checkpoint" => lines(bytes),
        _ => return None,
    };
    for bits in &mut groups {
        bits.retain(|bit| bit / 8 < bytes.len());
    }
    groups.retain(|bits| !bits.is_empty());
    Some(groups)
}

/// The middle bit is a low one too, so that small values stay plausible.
const fn integer(field: Range<usize>) -> [usize; 3] {
    let last = 8 * (field.end - 1);
    [last, last + 3, 8 * field.start + 6]
}

const fn sample(bytes: Range<usize>) -> [usize; 3] {
    let (middle, last) = (bytes.start.midpoint(bytes.end), bytes.end.saturating_sub(1));
    [8 * bytes.start, 8 * middle + 1, 8 * last]
}

fn batches(bytes: &[u8]) -> Vec<Vec<usize>> {
    let (mut groups, mut at) = (Vec::new(), 0);
    while let Some(header) = BatchHeader::read(&bytes[at..]) {
        let (base_offset, length, leader_epoch, magic) = (0..8, 8..12, 12..16, 16..17);
        let fields = [base_offset, length, leader_epoch, magic].map(integer);
        let bits = fields.into_iter().flatten().chain([8 * (header.size - 2)]);
        groups.push(bits.map(|bit| 8 * at + bit).collect());
        at += header.size;
    }
    groups
}

fn entries(bytes: &[u8], fields: &[Range<usize>]) -> Vec<Vec<usize>> {
    let size = fields.iter().map(Range::len).sum();
    let entry = |at: usize| {
        let bits = fields.iter().cloned().flat_map(integer);
        bits.map(|bit| 8 * at + bit).collect()
    };
    (0..bytes.len()).step_by(size).map(entry).collect()
}

/// The first 24 bytes of a block identify a header or a record.
fn journal(bytes: &[u8]) -> Vec<Vec<usize>> {
    let used = (0..bytes.len())
        .step_by(JOURNAL_BLOCK)
        .filter(|at| bytes[*at..].iter().take(24).any(|byte| *byte != 0));
    used.map(|at| sample(at..at + 24).into()).collect()
}

/// Flips that mostly turn a digit into another digit, and one flip in each non-numeric word.
fn lines(bytes: &[u8]) -> Vec<Vec<usize>> {
    let is_separator = |byte: &u8| b" \n=:,\"{}".contains(byte);
    let (mut groups, mut at) = (Vec::new(), 0);
    for line in bytes.split(|byte| *byte == b'\n') {
        let mut bits = Vec::new();
        for word in line.split(is_separator) {
            let middle = 8 * (at + word.len() / 2) + 1;
            match word {
                [] => {}
                _ if word.iter().all(u8::is_ascii_digit) => {
                    bits.extend([8 * (at + word.len() - 1), middle, 8 * at + 3]);
                }
                _ => bits.push(middle),
            }
            at += word.len() + 1;
        }
        groups.push(bits);
    }
    groups
}
