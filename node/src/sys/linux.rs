//! The Linux implementation.

use std::{
    env,
    fs::File,
    io::{self, IoSlice, IoSliceMut},
    os::fd::BorrowedFd,
    sync::LazyLock,
};

use rustix::{
    fs::{Advice, fadvise, sendfile},
    io::{Errno, ReadWriteFlags, preadv2, retry_on_intr},
    net::{SendAncillaryBuffer, SendFlags, sendmsg},
};

pub(super) fn is_enabled() -> bool {
    static ENABLED: LazyLock<bool> =
        LazyLock::new(|| env::var_os("SEEDLOG_PORTABLE_IO").is_none_or(|value| value != "1"));
    *ENABLED
}

pub(super) fn fill_cached(file: &File, at: u64, bytes: &mut [u8]) -> io::Result<bool> {
    let slices = &mut [IoSliceMut::new(bytes)];
    match retry_on_intr(|| preadv2(file, slices, at, ReadWriteFlags::NOWAIT)) {
        Ok(count) => Ok(count == bytes.len()),
        // Some file systems, such as overlayfs, cannot tell whether a read would block.
        Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

pub(super) fn start_writeback(file: &File) {
    // Linux starts to write the dirty pages that it is told to drop. The fsync reports any error.
    let _ = fadvise(file, 0, None, Advice::DontNeed);
}

pub(super) fn send(
    socket: BorrowedFd<'_>,
    slices: &[IoSlice<'_>],
    more: bool,
) -> io::Result<usize> {
    let mut flags = SendFlags::NOSIGNAL;
    flags.set(SendFlags::MORE, more);
    Ok(sendmsg(
        socket,
        slices,
        &mut SendAncillaryBuffer::default(),
        flags,
    )?)
}

pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: &File,
    mut at: u64,
    len: usize,
) -> io::Result<usize> {
    Ok(sendfile(socket, file, Some(&mut at), len)?)
}
