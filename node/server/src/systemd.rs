//! Notifies systemd that the node serves, with the protocol of `sd_notify(3)`.

use std::{
    env,
    ffi::OsStr,
    io,
    os::unix::net::{SocketAddr, UnixDatagram},
};

/// Does nothing unless the process runs in a unit with `Type=notify`.
pub(crate) fn notify_ready() {
    let Some(name) = env::var_os("NOTIFY_SOCKET").filter(|it| !it.is_empty()) else {
        return;
    };
    // The event loop must not wait for a full queue.
    std::thread::spawn(move || {
        let sent = address(&name)
            .and_then(|address| UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address));
        if let Err(error) = sent {
            tracing::warn!(socket = ?name, %error, "cannot notify the service manager of readiness");
        }
    });
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
