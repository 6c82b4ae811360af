//! Encodes one line of the flushed offset checkpoint: topic id, partition, offset, checksum.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

use crate::ids::{Offset, TopicIdPartition, Uuid};

/// Includes the newline.
pub(super) const LINE_BYTES: usize = 64;
/// Bytes of a line that its checksum covers.
const COVERED_BYTES: usize = 55;
const PARTITION_END: usize = 33;
const OFFSET_END: usize = 54;
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Encodes a line; a blank one for no log. It runs before the responses of each group commit leave, so it avoids `format!`.
pub(super) fn encode(line: &Option<(TopicIdPartition, Offset)>) -> [u8; LINE_BYTES] {
    let mut text = [b' '; LINE_BYTES];
    text[LINE_BYTES - 1] = b'\n';
    let Some((
        TopicIdPartition {
            topic_id,
            partition,
        },
        offset,
    )) = *line
    else {
        return text;
    };
    let (covered, checksum) = text.split_at_mut(COVERED_BYTES);
    let id = URL_SAFE_NO_PAD.encode_slice(topic_id.0, covered);
    id.expect("a line has room for an id");
    put_decimal(&mut covered[..PARTITION_END], partition.into());
    put_decimal(&mut covered[..OFFSET_END], offset);
    let crc = crc32c::crc32c(covered);
    for (digit, nibble) in checksum.iter_mut().zip((0..8).rev()) {
        *digit = DIGITS[((crc >> (4 * nibble)) & 0xf) as usize];
    }
    text
}

/// Right-aligns a number in `field`.
fn put_decimal(field: &mut [u8], value: i64) {
    let mut rest = value.unsigned_abs();
    let start = field.len() - 1 - rest.checked_ilog10().unwrap_or(0) as usize;
    for digit in field[start..].iter_mut().rev() {
        *digit = DIGITS[(rest % 10) as usize];
        rest /= 10;
    }
    if value < 0 {
        field[start - 1] = b'-';
    }
}

/// Returns `None` for a blank or corrupt line.
pub(super) fn decode(line: &[u8]) -> Option<(TopicIdPartition, Offset)> {
    let text = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
    let (covered, crc) = text.split_at_checked(COVERED_BYTES)?;
    let crc = u32::from_str_radix(crc, 16).ok()?;
    if crc != crc32c::crc32c(covered.as_bytes()) {
        return None;
    }
    let mut fields = covered.split_ascii_whitespace();
    let topic_id = Uuid::from_base64(fields.next()?)?;
    let partition = fields.next()?.parse().ok()?;
    let offset = fields.next()?.parse().ok()?;
    Some((TopicIdPartition::new(topic_id, partition), offset))
}
