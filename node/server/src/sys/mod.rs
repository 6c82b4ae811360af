//! The system calls that only Linux has, each with a POSIX replacement.
//!
//! `SEEDLOG_PORTABLE_IO=1` selects the replacements on Linux too, so that they can be tested there.

#[cfg(target_os = "linux")]
mod linux;
mod posix;

use std::{fs::File, io, os::fd::AsFd, path::Path};

use memmap2::MmapMut;
pub use seedlog_net::sys::random;
pub(crate) use seedlog_net::sys::send;

/// Calls the implementation for this system.
macro_rules! dispatch {
    ($function:ident $arguments:tt) => {{
        #[cfg(target_os = "linux")]
        if seedlog_net::sys::uses_linux_calls() {
            return linux::$function $arguments;
        }
        posix::$function $arguments
    }};
}

/// Fills a buffer from the page cache. Returns `false` if the read could block or the file is shorter.
pub(crate) fn fill_cached(file: &File, at: u64, bytes: &mut [u8]) -> io::Result<bool> {
    if bytes.is_empty() {
        return Ok(true);
    }
    dispatch!(fill_cached(file, at, bytes))
}

/// Brings up to `len` bytes of a file into the page cache, and returns how many; 0 at the end of the file. Blocks.
pub(crate) fn page_in(file: &File, at: u64, len: usize) -> io::Result<usize> {
    dispatch!(page_in(file, at, len))
}

/// Opens a file again, for direct I/O. That is a property of the descriptor, and other threads read through the first one.
pub(crate) fn open_direct(file: &File) -> Option<File> {
    dispatch!(open_direct(file))
}

/// Writes whole, aligned blocks through a descriptor of [`open_direct`]. They still need an fsync. Returns `false` if the caller
/// must write them as usual.
pub(crate) fn write_direct(file: &File, at: u64, bytes: &[u8]) -> io::Result<bool> {
    dispatch!(write_direct(file, at, bytes))
}

pub(crate) fn prefer_huge_pages(buffer: &MmapMut) {
    dispatch!(prefer_huge_pages(buffer));
}

/// Hints that a file is about to be fsynced. It may leave the page cache.
pub(crate) fn start_writeback(file: &File) {
    dispatch!(start_writeback(file));
}

/// Writes the dirty pages of a directory's file system, unless the machine has more than `dirty_bytes_max`. This only makes the
/// fsyncs that follow cheaper: durability and error reporting still rest on them.
pub(crate) fn write_back(dir: &Path, dirty_bytes_max: usize) {
    dispatch!(write_back(dir, dirty_bytes_max));
}

/// Writes up to `len` cached bytes of a file to a socket. Returns 0 at the end of the file.
pub(crate) fn send_file(socket: &impl AsFd, file: &File, at: u64, len: usize) -> io::Result<usize> {
    dispatch!(send_file(socket.as_fd(), file, at, len))
}
