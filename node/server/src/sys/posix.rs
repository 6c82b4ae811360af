//! The POSIX implementation. It relies on SIGPIPE being ignored, as it is in every Rust program.

use std::{
    fs::File,
    io,
    os::{fd::BorrowedFd, unix::fs::FileExt},
    path::Path,
};

use memmap2::MmapMut;
use rustix::io::write;

/// Bounds the bytes that are read in vain when the socket buffer is full.
const COPY_BYTES_MAX: usize = 64 * 1024;

pub(super) fn fill_cached(_file: &File, _at: u64, _bytes: &mut [u8]) -> io::Result<bool> {
    // POSIX has no non-blocking file read, so every read goes to a disk thread.
    Ok(false)
}

pub(super) fn page_in(file: &File, at: u64, len: usize) -> io::Result<usize> {
    file.read_at(&mut vec![0; len.min(COPY_BYTES_MAX)], at)
}

pub(super) fn open_direct(_file: &File) -> Option<File> {
    None
}

pub(super) fn prefer_huge_pages(_buffer: &MmapMut) {}

pub(super) fn write_direct(_file: &File, _at: u64, _bytes: &[u8]) -> io::Result<bool> {
    Ok(false)
}

pub(super) fn start_writeback(_file: &File) {}

pub(super) fn write_back(_dir: &Path, _dirty_bytes_max: usize) {}

pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: &File,
    at: u64,
    len: usize,
) -> io::Result<usize> {
    let mut buffer = vec![0; len.min(COPY_BYTES_MAX)];
    match file.read_at(&mut buffer, at)? {
        0 => Ok(0),
        count => Ok(write(socket, &buffer[..count])?),
    }
}
