//! The file format of a recording: a magic text, a two-byte version, and blocks that together hold one zstd stream of entries.
//!
//! A block starts with its length, the CRC-32C of that length, and the CRC-32C of its content. The first checksum distinguishes a
//! corrupt length from a truncated file.

use std::{
    fmt,
    io::{self, BufReader, ErrorKind, Read, Write as _},
};

use bytes::Bytes;
use zstd::stream::{read::Decoder, write::Encoder};

use super::{ENTRY_BYTES_MAX, Entry, ReadError, VERSION};
use crate::batch::Validator;

const MAGIC: &[u8] = b"seedlog recording\n";
const BLOCK_HEADER_BYTES: usize = 12;
const BLOCK_BYTES_MAX: usize = 1 << 20;
const COMPRESSION_LEVEL: i32 = 1;
/// Bounds the decompressor's memory at 8 MiB.
const WINDOW_LOG_MAX: u32 = 23;

/// Turns encoded entries into the bytes of a file.
pub struct Compressor {
    stream: Encoder<'static, Vec<u8>>,
    has_header: bool,
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Compressor")
    }
}

impl Compressor {
    /// Starts a file.
    ///
    /// # Errors
    /// If zstd cannot allocate its state.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            stream: Encoder::new(Vec::new(), COMPRESSION_LEVEL)?,
            has_header: false,
        })
    }

    /// Appends the next bytes of the file to `file`. With them, a reader gets all of `entries`.
    ///
    /// # Errors
    /// If zstd fails.
    pub fn compress(&mut self, entries: &[u8], file: &mut Vec<u8>) -> io::Result<()> {
        if !std::mem::replace(&mut self.has_header, true) {
            file.extend(MAGIC.iter().chain(&VERSION.to_be_bytes()));
        }
        self.stream.write_all(entries)?;
        self.stream.flush()?;
        for block in self.stream.get_ref().chunks(BLOCK_BYTES_MAX) {
            let len = (block.len() as u32).to_be_bytes();
            file.extend(
                [
                    len,
                    crc32c::crc32c(&len).to_be_bytes(),
                    crc32c::crc32c(block).to_be_bytes(),
                ]
                .as_flattened(),
            );
            file.extend_from_slice(block);
        }
        self.stream.get_mut().clear();
        Ok(())
    }
}

/// Reads the entries of a file in bounded memory.
pub struct Reader<R: Read> {
    stream: Decoder<'static, BufReader<Blocks<R>>>,
    validator: Validator,
}

impl<R: Read> fmt::Debug for Reader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reader")
    }
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// If the source is not a recording of this [`VERSION`].
    pub fn new(mut source: R) -> Result<Self, ReadError> {
        let header = read_exactly(&mut source, MAGIC.len() + 2)
            .map_err(ReadError::Io)?
            .unwrap_or_default();
        match header
            .strip_prefix(MAGIC)
            .and_then(|rest| rest.first_chunk())
            .map(|version| u16::from_be_bytes(*version))
        {
            Some(VERSION) => {}
            Some(version) => return Err(ReadError::Version(version)),
            None => return Err(ReadError::Foreign),
        }
        let blocks = Blocks {
            source,
            position: header.len(),
            block: io::Cursor::default(),
        };
        let mut stream = Decoder::new(blocks).map_err(ReadError::Io)?;
        stream
            .window_log_max(WINDOW_LOG_MAX)
            .map_err(ReadError::Io)?;
        Ok(Self {
            stream,
            validator: Validator::default(),
        })
    }

    /// Returns the next entry, or `None` after the last whole one.
    ///
    /// # Errors
    /// If the source fails or is corrupt.
    pub fn next_entry(&mut self) -> Result<Option<Entry>, ReadError> {
        let Some(len) = self
            .read(4)?
            .and_then(|len| Some(u32::from_be_bytes(*len.first_chunk()?) as usize))
        else {
            return Ok(None);
        };
        if len > ENTRY_BYTES_MAX {
            return Err(ReadError::Corrupt(format!(
                "an entry exceeds the limit of {} MiB",
                ENTRY_BYTES_MAX >> 20
            )));
        }
        let Some(bytes) = self.read(len)? else {
            return Ok(None);
        };
        let entry = Entry::decode(Bytes::from(bytes), &mut self.validator);
        entry
            .map(Some)
            .ok_or_else(|| ReadError::Corrupt("an entry is invalid".to_owned()))
    }

    fn read(&mut self, len: usize) -> Result<Option<Vec<u8>>, ReadError> {
        read_exactly(&mut self.stream, len).or_else(|error| match error.kind() {
            // The stream is never finished.
            ErrorKind::UnexpectedEof => Ok(None),
            _ if error.raw_os_error().is_some() => Err(ReadError::Io(error)),
            _ => Err(ReadError::Corrupt(error.to_string())),
        })
    }
}

/// Returns `None` if the source ends first. Allocates little more than what the source has.
fn read_exactly(source: &mut impl Read, len: usize) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::with_capacity(len.min(BLOCK_BYTES_MAX));
    source.take(len as u64).read_to_end(&mut bytes)?;
    Ok((bytes.len() == len).then_some(bytes))
}

/// The contents of the whole blocks.
struct Blocks<R> {
    source: R,
    position: usize,
    block: io::Cursor<Vec<u8>>,
}

impl<R: Read> Blocks<R> {
    fn next_block(&mut self) -> io::Result<Option<Vec<u8>>> {
        let Some(header) = read_exactly(&mut self.source, BLOCK_HEADER_BYTES)? else {
            return Ok(None);
        };
        let [len, len_crc, crc] =
            [0, 1, 2].map(|index| u32::from_be_bytes(header.as_chunks().0[index]));
        let position = self.position;
        let corrupt = || {
            io::Error::other(format!(
                "the block at byte {position} has a wrong checksum or length"
            ))
        };
        if crc32c::crc32c(&header[..4]) != len_crc
            || !(1..=BLOCK_BYTES_MAX).contains(&(len as usize))
        {
            return Err(corrupt());
        }
        self.position += BLOCK_HEADER_BYTES + len as usize;
        match read_exactly(&mut self.source, len as usize)? {
            Some(block) if crc32c::crc32c(&block) != crc => Err(corrupt()),
            block => Ok(block),
        }
    }
}

impl<R: Read> Read for Blocks<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 {
            // An error and not 0, because the file of a running node grows, and a later read would start inside a block.
            self.block = io::Cursor::new(self.next_block()?.ok_or(ErrorKind::UnexpectedEof)?);
        }
        self.block.read(buffer)
    }
}
