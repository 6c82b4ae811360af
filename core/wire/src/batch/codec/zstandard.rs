//! Zstandard (KIP-110).

use std::io::Write;

use zstd::zstd_safe::{DCtx, find_frame_compressed_size};

use super::{CodecError, Framing, read_bounded};
use crate::batch::{
    header::CompressionType,
    pace::{COMPRESSION_COST, SLICE, pause},
};

const CODEC: CompressionType = CompressionType::Zstd;

pub(super) type Context = DCtx<'static>;

pub(super) async fn compress(input: &[u8], level: i32) -> Result<Vec<u8>, CodecError> {
    let failed = |_| CodecError::Compress { codec: CODEC };
    if input.len() <= SLICE {
        return zstd::bulk::compress(input, level).map_err(failed);
    }
    let mut encoder = zstd::Encoder::new(Vec::new(), level).map_err(failed)?;
    encoder
        .set_pledged_src_size(Some(input.len() as u64))
        .map_err(failed)?;
    for chunk in input.chunks(SLICE / COMPRESSION_COST) {
        encoder.write_all(chunk).map_err(failed)?;
        pause().await;
    }
    encoder.finish().map_err(failed)
}

/// Frames may follow each other. A frame's window of up to 128 MiB is reserved but only touched as
/// far as output is produced, so the limit bounds the memory in use too.
pub(super) async fn decompress(
    context: &mut Option<Context>,
    input: &[u8],
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<Framing, CodecError> {
    let context = context.get_or_insert_with(DCtx::create);
    let decoder = zstd::stream::read::Decoder::with_context(input, context);
    read_bounded(decoder, CODEC, limit, out).await?;
    Ok(if find_frame_compressed_size(input) == Ok(input.len()) {
        Framing::Standard
    } else {
        Framing::Irregular
    })
}
