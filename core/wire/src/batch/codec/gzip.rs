//! gzip, as the Java client and librdkafka write it.

use std::{
    io::{Cursor, Write},
    mem,
};

use flate2::{bufread::GzDecoder, write::GzEncoder};

use super::{CodecError, Compression, Framing, read_bounded};
use crate::batch::{
    header::CompressionType,
    pace::{COMPRESSION_COST, Pace, SLICE, pause},
};

const CODEC: CompressionType = CompressionType::Gzip;

/// The magic number and the deflate method.
const MEMBER_START: [u8; 3] = [0x1f, 0x8b, 8];

pub(super) type Decoder<T> = GzDecoder<Cursor<T>>;

pub(super) async fn compress(input: &[u8], level: i32) -> Result<Vec<u8>, CodecError> {
    let level = match u32::try_from(level) {
        Ok(level @ 1..=9) => flate2::Compression::new(level),
        _ if level == Compression::GZIP_DEFAULT_LEVEL => flate2::Compression::default(),
        _ => return Err(CodecError::Compress { codec: CODEC }),
    };
    let failed = |_| CodecError::Compress { codec: CODEC };
    let mut encoder = GzEncoder::new(Vec::new(), level);
    for chunk in input.chunks(SLICE / COMPRESSION_COST) {
        encoder.write_all(chunk).map_err(failed)?;
        pause().await;
    }
    encoder.finish().map_err(failed)
}

/// Reads concatenated members and ignores other trailing bytes, as Java's reader does.
pub(super) async fn decompress<T: AsRef<[u8]> + Default>(
    decoder: &mut Option<Decoder<T>>,
    input: T,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<Framing, CodecError> {
    let decoder = decoder.get_or_insert_with(|| GzDecoder::new(Cursor::default()));
    let mut input = Cursor::new(input);
    let mut irregular = None;
    let mut pace = Pace::default();
    loop {
        let start = out.len();
        decoder.reset(input);
        let result = read_bounded(&mut *decoder, CODEC, limit, out).await;
        // Taken back on errors too: the decoder must not keep the request's buffer alive.
        input = mem::take(decoder.get_mut());
        result?;
        let bytes = input.get_ref().as_ref();
        let len = usize::try_from(input.position()).unwrap_or(bytes.len());
        if !bytes[len..].starts_with(&MEMBER_START) {
            return Ok(irregular.unwrap_or_else(|| Framing::ending_at(len, bytes.len())));
        }
        irregular = Some(Framing::Irregular);
        if pace.is_due(out.len() - start) {
            pause().await;
        }
    }
}
