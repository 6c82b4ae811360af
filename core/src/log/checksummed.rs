//! The envelope of Kafka's producer snapshot: version, CRC-32C, entry count, fixed-size entries.

use bytes::{Buf as _, BufMut as _, Bytes};

const VERSION: i16 = 1;
pub(super) const HEADER_BYTES: usize = 10;

/// Wraps concatenated entries of `entry_bytes` each.
pub(super) fn encode(entries: &[u8], entry_bytes: usize) -> Bytes {
    let count = u32::try_from(entries.len() / entry_bytes).unwrap_or(u32::MAX);
    let mut file = Vec::with_capacity(HEADER_BYTES + entries.len());
    file.put_i16(VERSION);
    file.put_u32(crc32c::crc32c_append(
        crc32c::crc32c(&count.to_be_bytes()),
        entries,
    ));
    file.put_u32(count);
    file.put_slice(entries);
    file.into()
}

/// Returns the entries; `None` if the file is corrupt or has another version.
pub(super) fn decode(mut file: &[u8], entry_bytes: usize) -> Option<impl Iterator<Item = &[u8]>> {
    let (version, crc) = (file.try_get_i16().ok()?, file.try_get_u32().ok()?);
    if version != VERSION || crc != crc32c::crc32c(file) {
        return None;
    }
    let count = usize::try_from(file.try_get_u32().ok()?).ok()?;
    (count.checked_mul(entry_bytes)? == file.len()).then(|| file.chunks_exact(entry_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_with_entries_of_another_size_is_rejected() {
        let file = encode(&[7; 12], 4);
        assert_eq!(decode(&file, 4).unwrap().count(), 3);
        assert!(decode(&file, 6).is_none());
    }
}
