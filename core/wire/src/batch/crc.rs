//! Arithmetic on CRC-32C values, so that a changed header or a journal record costs no pass over the records.
//!
//! A CRC is a polynomial over GF(2) modulo the Castagnoli polynomial, written here with the highest
//! power in the lowest bit. Appending `n` bytes multiplies what came before by x^8n, and the
//! checksum of two pieces is the product for the first plus the checksum of the second.

use crc32c::crc32c_append;

use super::header::ATTRIBUTES_AT;

/// The Castagnoli polynomial, bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The polynomial 1.
const ONE: u32 = 1 << 31;

/// x^8n for each value of each byte of a length n.
static POWERS: [[u32; 256]; 4] = powers();

/// A pass over fewer bytes costs less than the multiplications.
const SHIFTED_BYTES_MIN: usize = 1 << 10;

/// Returns what `crc` contributes to a checksum once `len` more bytes follow.
pub fn shift(crc: u32, len: usize) -> u32 {
    let digits = u32::try_from(len)
        .expect("a frame is smaller")
        .to_le_bytes();
    let factors = POWERS.iter().zip(digits).filter(|(_, digit)| *digit > 0);
    factors.fold(crc, |product, (powers, digit)| {
        multiply(powers[usize::from(digit)], product)
    })
}

/// Continues a checksum over a verified batch. Its own CRC stands in for a large body.
pub fn append_batch(crc: u32, head: &[u8], body: &[u8]) -> u32 {
    if body.len() < SHIFTED_BYTES_MIN {
        return crc32c_append(crc32c_append(crc, head), body);
    }
    let (uncovered, covered) = head.split_at(ATTRIBUTES_AT);
    let own = uncovered
        .last_chunk()
        .expect("the CRC precedes what it covers");
    shift(crc32c_append(crc, uncovered), covered.len() + body.len()) ^ u32::from_be_bytes(*own)
}

/// Has no branch on the bits, which are random.
const fn multiply(mut a: u32, mut b: u32) -> u32 {
    let mut product = 0;
    while a != 0 {
        product ^= b & (a >> 31).wrapping_neg();
        a <<= 1;
        b = (b >> 1) ^ (POLYNOMIAL & (b & 1).wrapping_neg());
    }
    product
}

const fn powers() -> [[u32; 256]; 4] {
    let mut powers = [[ONE; 256]; 4];
    let (mut place, mut unit) = (0, ONE >> 8);
    while place < powers.len() {
        let mut digit = 1;
        while digit < 256 {
            powers[place][digit] = multiply(powers[place][digit - 1], unit);
            digit += 1;
        }
        unit = multiply(powers[place][255], unit);
        place += 1;
    }
    powers
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{Batch, BatchBuilder, Compression, CompressionType, NewRecord};

    #[test]
    fn shifted_checksum_joins_two_pieces() {
        let bytes: Vec<u8> = (0..=255).cycle().take(70_000).collect();
        for len in [0, 1, 2, 3, 61, 255, 256, 4_095, 65_536, 69_999] {
            let (first, second) = bytes.split_at(bytes.len() - len);
            let joined = shift(crc32c::crc32c(first), len) ^ crc32c::crc32c(second);
            assert_eq!(joined, crc32c::crc32c(&bytes), "{len}");
        }
        assert_eq!(
            shift(7, 0x7654_3210),
            crc32c::crc32c_combine(7, 0, 0x7654_3210)
        );
    }

    #[test]
    fn batch_continues_a_checksum_as_its_bytes_would() {
        for len in [0, 1_000, 1_030, 16_000, 70_000] {
            let mut builder = BatchBuilder::new(Compression::of(CompressionType::None));
            builder
                .append(&NewRecord::new(1, None, Some(&vec![9; len])))
                .unwrap();
            let bytes = builder.build().unwrap();
            let batch = Batch::split(&bytes).unwrap();
            assert_eq!(
                append_batch(77, batch.head(), batch.body()),
                crc32c_append(77, &bytes)
            );
        }
    }
}
