//! The Linux implementation.

use std::{
    fs::{self, File},
    io::{self, IoSliceMut},
    os::fd::{AsRawFd as _, BorrowedFd},
    path::Path,
};

use memmap2::MmapMut;
use rustix::{
    fs::{Advice, Mode, OFlags, fadvise, open, sendfile, syncfs},
    io::{Errno, ReadWriteFlags, preadv2, pwrite, retry_on_intr},
    pipe::{SpliceFlags, fcntl_setpipe_size, splice},
};

/// What Linux allows an unprivileged process by default.
const PIPE_BYTES_MAX: usize = 1 << 20;

pub(super) fn fill_cached(file: &File, at: u64, bytes: &mut [u8]) -> io::Result<bool> {
    let slices = &mut [IoSliceMut::new(bytes)];
    match retry_on_intr(|| preadv2(file, slices, at, ReadWriteFlags::NOWAIT)) {
        Ok(count) => Ok(count == bytes.len()),
        // Some file systems, such as overlayfs, cannot tell whether a read would block.
        Err(errno) if errno == Errno::AGAIN || is_unsupported(errno) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

pub(super) fn page_in(file: &File, at: u64, len: usize) -> io::Result<usize> {
    // This doubles the system's own read-ahead, which goes on while the reader finds its pages cached.
    let _ = fadvise(file, 0, None, Advice::Sequential);

    // A pipe takes the pages without a copy. Unlike POSIX_FADV_WILLNEED, that waits, reports errors and gets large folios.
    let Ok((_reader, writer)) = io::pipe() else {
        return super::posix::page_in(file, at, len);
    };
    // The pipe's size is that of one read. The default size works too.
    let _ = fcntl_setpipe_size(&writer, len.min(PIPE_BYTES_MAX));
    let flags = SpliceFlags::empty();
    match splice(file, Some(&mut { at }), &writer, None, len, flags) {
        Err(errno) if is_unsupported(errno) => super::posix::page_in(file, at, len),
        count => Ok(count?),
    }
}

pub(super) fn open_direct(file: &File) -> Option<File> {
    // The file's own path may have changed meanwhile.
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let flags = OFlags::WRONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    open(path, flags, Mode::empty()).ok().map(File::from)
}

pub(super) fn prefer_huge_pages(buffer: &MmapMut) {
    // Small pages work too.
    let _ = buffer.advise(memmap2::Advice::HugePage);
}

pub(super) fn write_direct(file: &File, at: u64, bytes: &[u8]) -> io::Result<bool> {
    match retry_on_intr(|| pwrite(file, bytes, at)) {
        Ok(count) => Ok(count == bytes.len()),
        Err(errno) if is_unsupported(errno) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

pub(super) fn start_writeback(file: &File) {
    // Linux starts to write the dirty pages that it is told to drop. The fsync reports any error.
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

pub(super) fn write_back(dir: &Path, dirty_bytes_max: usize) {
    if dirty_bytes().is_some_and(|bytes| bytes <= dirty_bytes_max)
        && let Ok(dir) = File::open(dir)
    {
        // A file keeps its write error for its own fsync.
        let _ = syncfs(dir);
    }
}

fn dirty_bytes() -> Option<usize> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name: &str| -> Option<usize> {
        text.split_once(name)?
            .1
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    kib("\nDirty:")?
        .checked_add(kib("\nWriteback:")?)?
        .checked_mul(1024)
}

pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: &File,
    at: u64,
    len: usize,
) -> io::Result<usize> {
    match sendfile(socket, file, Some(&mut { at }), len) {
        Err(errno) if is_unsupported(errno) => super::posix::send_file(socket, file, at, len),
        sent => Ok(sent?),
    }
}

/// A file system lacks the call, as eCryptfs lacks `sendfile`, or a seccomp filter forbids it.
fn is_unsupported(errno: Errno) -> bool {
    [Errno::INVAL, Errno::NOSYS, Errno::OPNOTSUPP, Errno::PERM].contains(&errno)
}
