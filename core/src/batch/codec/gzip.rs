//! gzip, as the Java client and librdkafka write it.

use std::{io::Cursor, mem};

use flate2::bufread::{GzDecoder, GzEncoder};

use super::{CodecError, Compression, Framing, read_bounded};
use crate::batch::header::CompressionType;

const CODEC: CompressionType = CompressionType::Gzip;

/// The magic number and the deflate method.
const MEMBER_START: [u8; 3] = [0x1f, 0x8b, 8];

pub(super) type Decoder<T> = GzDecoder<Cursor<T>>;

pub(super) fn compress(input: &[u8], level: i32) -> Result<Vec<u8>, CodecError> {
    let level = match u32::try_from(level) {
        Ok(level @ 1..=9) => flate2::Compression::new(level),
        _ if level == Compression::GZIP_DEFAULT_LEVEL => flate2::Compression::default(),
        _ => return Err(CodecError::Compress { codec: CODEC }),
    };
    let mut out = Vec::with_capacity(input.len() / 2 + 64);
    std::io::Read::read_to_end(&mut GzEncoder::new(input, level), &mut out)
        .map_err(|_| CodecError::Compress { codec: CODEC })?;
    Ok(out)
}

/// Reads concatenated members and ignores other trailing bytes, as Java's reader does.
pub(super) fn decompress<T: AsRef<[u8]> + Default>(
    decoder: &mut Option<Decoder<T>>,
    input: T,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<Framing, CodecError> {
    let decoder = decoder.get_or_insert_with(|| GzDecoder::new(Cursor::default()));
    let mut input = Cursor::new(input);
    let mut irregular = None;
    loop {
        decoder.reset(input);
        let result = read_bounded(&mut *decoder, CODEC, limit, out);
        // Taken back on errors too: the decoder must not keep the request's buffer alive.
        input = mem::take(decoder.get_mut());
        result?;
        let bytes = input.get_ref().as_ref();
        let len = usize::try_from(input.position()).unwrap_or(bytes.len());
        if !bytes[len..].starts_with(&MEMBER_START) {
            return Ok(irregular.unwrap_or_else(|| Framing::ending_at(len, bytes.len())));
        }
        irregular = Some(Framing::Irregular);
    }
}
