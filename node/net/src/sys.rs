//! The system calls that clients and the server share.

use std::{
    io::{self, IoSlice},
    os::fd::AsFd,
};

/// Returns whether to use the calls that only Linux has. `SEEDLOG_PORTABLE_IO=1` selects their POSIX replacements, for tests.
#[cfg(target_os = "linux")]
pub fn uses_linux_calls() -> bool {
    use std::{env, sync::LazyLock};
    static ENABLED: LazyLock<bool> =
        LazyLock::new(|| env::var_os("SEEDLOG_PORTABLE_IO").is_none_or(|value| value != "1"));
    *ENABLED
}

/// Writes to a socket. `more` hints that the rest of the message follows at once.
#[cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "only Linux takes the hint")
)]
pub fn send(socket: &impl AsFd, slices: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if uses_linux_calls() {
        use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
        let mut flags = SendFlags::NOSIGNAL;
        flags.set(SendFlags::MORE, more);
        return Ok(sendmsg(
            socket,
            slices,
            &mut SendAncillaryBuffer::default(),
            flags,
        )?);
    }
    Ok(rustix::io::writev(socket, slices)?)
}

/// Returns bytes from the system's secure random number generator.
pub fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}
