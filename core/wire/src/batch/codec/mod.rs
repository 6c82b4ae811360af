//! The four compression codecs of record batches, with a limit on decompressed size.
//!
//! There is no I/O: `Read` appears only where a codec crate requires it, and always over a slice.

mod gzip;
mod lz4;
mod snappy;
mod zstandard;

use std::{fmt, io::Read};

use bytes::Bytes;

use super::{
    header::CompressionType,
    pace::{SLICE, finish, pause},
};

/// Why compression or decompression failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input is not a valid stream of this codec.
    #[error("{} data is corrupt", codec.name())]
    Corrupt {
        /// The codec.
        codec: CompressionType,
    },
    /// The output would exceed the limit: a decompression bomb, or a limit set too low.
    #[error("decompressed records exceed the limit of {limit} bytes")]
    OutputLimit {
        /// The limit.
        limit: usize,
    },
    /// The encoder failed.
    #[error("{} cannot compress these records", codec.name())]
    Compress {
        /// The codec.
        codec: CompressionType,
    },
}

/// A codec and its compression level.
///
/// Levels change the size of the output, never its format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// gzip, level 1 to 9 or -1 for the codec's default.
    Gzip {
        /// Kafka's `compression.gzip.level`.
        level: i32,
    },
    /// Snappy in xerial blocks.
    Snappy,
    /// LZ4 frame. Levels 1 to 17 are accepted for Kafka's sake; the encoder has one speed.
    Lz4 {
        /// Kafka's `compression.lz4.level`.
        level: i32,
    },
    /// Zstandard, level -131072 to 22.
    Zstd {
        /// Kafka's `compression.zstd.level`.
        level: i32,
    },
}

impl Compression {
    /// Kafka's default gzip level: whatever the codec prefers.
    pub(crate) const GZIP_DEFAULT_LEVEL: i32 = -1;
    /// Kafka's default LZ4 level.
    pub(crate) const LZ4_DEFAULT_LEVEL: i32 = 9;
    /// Kafka's default Zstandard level.
    pub(crate) const ZSTD_DEFAULT_LEVEL: i32 = 3;

    /// Takes a codec at its default level.
    pub const fn of(codec: CompressionType) -> Self {
        match codec {
            CompressionType::None => Self::None,
            CompressionType::Gzip => Self::Gzip {
                level: Self::GZIP_DEFAULT_LEVEL,
            },
            CompressionType::Snappy => Self::Snappy,
            CompressionType::Lz4 => Self::Lz4 {
                level: Self::LZ4_DEFAULT_LEVEL,
            },
            CompressionType::Zstd => Self::Zstd {
                level: Self::ZSTD_DEFAULT_LEVEL,
            },
        }
    }

    /// Returns the codec without its level.
    pub const fn codec(self) -> CompressionType {
        match self {
            Self::None => CompressionType::None,
            Self::Gzip { .. } => CompressionType::Gzip,
            Self::Snappy => CompressionType::Snappy,
            Self::Lz4 { .. } => CompressionType::Lz4,
            Self::Zstd { .. } => CompressionType::Zstd,
        }
    }
}

/// Compresses `input`.
pub fn compress(with: Compression, input: &[u8]) -> Result<Vec<u8>, CodecError> {
    finish(compress_in_slices(with, input))
}

pub(super) async fn compress_in_slices(
    with: Compression,
    input: &[u8],
) -> Result<Vec<u8>, CodecError> {
    match with {
        Compression::None => Ok(input.to_vec()),
        Compression::Gzip { level } => gzip::compress(input, level).await,
        Compression::Snappy => snappy::compress(input).await,
        Compression::Lz4 { .. } => lz4::compress(input).await,
        Compression::Zstd { level } => zstandard::compress(input, level).await,
    }
}

/// Decompresses `input` into at most `limit` bytes.
///
/// Memory stays within about twice the limit, regardless of the size that the input declares.
pub fn decompress(
    codec: CompressionType,
    input: &[u8],
    limit: usize,
) -> Result<Vec<u8>, CodecError> {
    let mut out = Vec::new();
    match codec {
        CompressionType::None => copy_bounded(input, limit, &mut out),
        CompressionType::Gzip => finish(gzip::decompress(&mut None, input, limit, &mut out)),
        CompressionType::Snappy => finish(snappy::decompress(input, limit, &mut out)),
        CompressionType::Lz4 => finish(lz4::decompress(&mut Vec::new(), input, limit, &mut out)),
        CompressionType::Zstd => finish(zstandard::decompress(&mut None, input, limit, &mut out)),
    }?;
    Ok(out)
}

/// Whether other decoders can read a stream that ours decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    /// The form that clients write.
    Standard,
    /// Standard up to `len`. Kafka ignores the remaining bytes; some clients fail on them.
    Padded { len: usize },
    /// Kafka reads it, but some clients fail or stop early.
    Irregular,
    /// Kafka and the Java client cannot read it.
    Unsupported,
}

impl Framing {
    const fn ending_at(len: usize, input_len: usize) -> Self {
        if len < input_len {
            Self::Padded { len }
        } else {
            Self::Standard
        }
    }
}

/// Decoder state and an output buffer, created on first use and reused between batches.
#[derive(Default)]
pub(super) struct Decompressor {
    out: Vec<u8>,
    gzip: Option<gzip::Decoder<Bytes>>,
    lz4_block: Vec<u8>,
    zstd: Option<zstandard::Context>,
}

impl Decompressor {
    /// A larger buffer is freed after use, so that one large batch does not pin memory.
    const RETAINED_BYTES_MAX: usize = 4 << 20;

    /// Decompresses `input` into [`Self::output`], up to `limit` bytes.
    pub(super) async fn run(
        &mut self,
        codec: CompressionType,
        input: &Bytes,
        limit: usize,
    ) -> Result<Framing, CodecError> {
        let out = &mut self.out;
        out.clear();
        match codec {
            CompressionType::None => copy_bounded(input, limit, out),
            CompressionType::Gzip => {
                gzip::decompress(&mut self.gzip, input.clone(), limit, out).await
            }
            CompressionType::Snappy => snappy::decompress(input, limit, out).await,
            CompressionType::Lz4 => lz4::decompress(&mut self.lz4_block, input, limit, out).await,
            CompressionType::Zstd => zstandard::decompress(&mut self.zstd, input, limit, out).await,
        }
    }

    /// Returns the output of the last run, which is partial after an error.
    pub(super) fn output(&self) -> &[u8] {
        &self.out
    }

    /// Frees the buffers if the last batch was unusually large.
    pub(super) fn shrink(&mut self) {
        if self.out.capacity() > Self::RETAINED_BYTES_MAX {
            *self = Self::default();
        }
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").finish_non_exhaustive()
    }
}

fn copy_bounded(input: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<Framing, CodecError> {
    if input.len() > limit {
        return Err(CodecError::OutputLimit { limit });
    }
    out.extend_from_slice(input);
    Ok(Framing::Standard)
}

/// Appends a decoder's output to `out`, stopping one byte past the limit.
async fn read_bounded(
    mut reader: impl Read,
    codec: CompressionType,
    limit: usize,
    out: &mut Vec<u8>,
) -> Result<(), CodecError> {
    loop {
        let wanted = (limit - out.len()).min(SLICE) + 1;
        let read = reader
            .by_ref()
            .take(wanted as u64)
            .read_to_end(out)
            .map_err(|_| CodecError::Corrupt { codec })?;
        if out.len() > limit {
            return Err(CodecError::OutputLimit { limit });
        }
        if read < wanted {
            return Ok(());
        }
        pause().await;
    }
}

#[cfg(test)]
mod tests;
