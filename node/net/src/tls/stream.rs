//! A TLS session on a non-blocking socket. It borrows the socket for each call, because any task of a shard may write to it.

use std::{
    cell::RefCell,
    io::{self, BufRead, ErrorKind, IoSlice, Read, Write},
    task::{Context, Poll, ready},
};

use bytes::{Buf, BufMut, Bytes};
use rustls::{Connection, Error, InvalidMessage};
use tokio::{io::Interest, net::TcpStream};

use super::handshakes::{Step, Threads};
use crate::sys;

/// The most bytes that one write encrypts, and that one read takes from the socket.
pub const RECORDS_BYTES_MAX: usize = 64 * 1024;

/// The most bytes that a peer may send during the handshake.
const HANDSHAKE_BYTES_MAX: usize = 64 * 1024;

thread_local! {
    /// rustls alone would read 4 KiB per system call.
    static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; RECORDS_BYTES_MAX]);
}

/// An established session.
#[expect(missing_debug_implementations, reason = "it holds session keys")]
pub struct Tls {
    session: Connection,
    /// Received, but beyond the room of the last read.
    ciphertext: Bytes,
    /// Plaintext bytes whose records have not all reached the socket.
    unreported: usize,
}

impl Tls {
    /// With `threads`, signatures are computed and verified off the event loop.
    pub async fn handshake(
        mut session: Connection,
        socket: &TcpStream,
        threads: Option<&Threads>,
        on_step: impl Fn(Step),
    ) -> io::Result<Box<Self>> {
        session.set_buffer_limit(Some(RECORDS_BYTES_MAX));
        let mut tls = Box::new(Self {
            session,
            ciphertext: Bytes::new(),
            unreported: 0,
        });
        let (mut received, mut is_new) = (0, true);
        loop {
            socket
                .async_io(Interest::WRITABLE, || tls.flush(socket))
                .await?;
            if !tls.session.is_handshaking() {
                return Ok(tls);
            }
            match socket
                .async_io(Interest::READABLE, || {
                    tls.session.read_tls(&mut Socket(socket))
                })
                .await?
            {
                0 => {
                    return Err(io::Error::new(
                        ErrorKind::UnexpectedEof,
                        "the peer closed the connection during the TLS handshake",
                    ));
                }
                count => received += count,
            }
            if received > HANDSHAKE_BYTES_MAX {
                return Err(rejection(format!(
                    "the TLS handshake exceeds {HANDSHAKE_BYTES_MAX} bytes"
                )));
            }
            let process = move || (tls.session.process_new_packets(), tls);
            let processed;
            on_step(Step::Computing);
            (processed, tls) = match threads {
                Some(threads) => threads.run(is_new.then_some(socket), process).await?,
                None => process(),
            };
            let has_reply = tls.session.wants_write();
            is_new &= !has_reply;
            on_step(if has_reply {
                Step::Replying
            } else {
                Step::Reading
            });
            if let Err(error) = processed {
                // The alert tells the peer why.
                let _ = tls.flush(socket);
                return Err(rejection(explain(&error)));
            }
        }
    }

    pub fn peer_certificates(&self) -> &[rustls::pki_types::CertificateDer<'static>] {
        self.session.peer_certificates().unwrap_or_default()
    }

    /// Returns whether a read may make progress although the socket is not readable.
    pub fn has_input(&self) -> bool {
        !self.ciphertext.is_empty() || !self.session.wants_read()
    }

    /// Reads until `target` is full or the socket is empty. Returns 0 at the end of the stream; frames carry their length, so
    /// a missing `close_notify` hides no truncation.
    pub fn poll_read(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
        target: &mut impl BufMut,
    ) -> Poll<io::Result<usize>> {
        let room = target.remaining_mut();
        let filled = self.poll_fill(socket, context, target)?;
        match room - target.remaining_mut() {
            0 if filled.is_pending() => Poll::Pending,
            count => Poll::Ready(Ok(count)),
        }
    }

    fn poll_fill(
        &mut self,
        socket: &TcpStream,
        context: &mut Context<'_>,
        target: &mut impl BufMut,
    ) -> Poll<io::Result<()>> {
        let mut rest = &self.ciphertext[..];
        let mut wants_more = decrypt(&mut self.session, &mut rest, target)?;
        match rest.len() {
            0 => self.ciphertext = Bytes::new(),
            left => self.ciphertext.advance(self.ciphertext.len() - left),
        }
        while wants_more {
            ready!(socket.poll_read_ready(context))?;
            wants_more = SCRATCH.with_borrow_mut(|scratch| match receive(socket, scratch) {
                Ok(count) if count > 0 => {
                    let mut rest = &scratch[..count];
                    let wants_more = decrypt(&mut self.session, &mut rest, target);
                    self.ciphertext = Bytes::copy_from_slice(rest);
                    wants_more
                }
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
                {
                    Ok(true)
                }
                // A reset ends the stream too; the bytes before it are valid.
                Ok(_) | Err(_) => Ok(false),
            })?;
        }
        Poll::Ready(Ok(()))
    }

    /// Encrypts and sends a prefix of `slices`. Its length is returned only once the socket has all of it: after `WouldBlock`
    /// the caller must offer the same bytes again.
    pub fn write(&mut self, socket: &TcpStream, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.unreported == 0 {
            self.flush(socket)?;
            self.unreported = self.session.writer().write_vectored(slices)?;
        }
        self.flush(socket)?;
        Ok(std::mem::take(&mut self.unreported))
    }

    /// Sends `close_notify` if the socket has room.
    pub fn close(&mut self, socket: &TcpStream) {
        self.session.send_close_notify();
        let _ = self.flush(socket);
    }

    fn flush(&mut self, socket: &TcpStream) -> io::Result<()> {
        while self.session.wants_write() {
            if self.session.write_tls(&mut Socket(socket))? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }
}

/// Returns `true` if `ciphertext` is used up, `target` has room and the stream has not ended.
fn decrypt(
    session: &mut Connection,
    ciphertext: &mut &[u8],
    target: &mut impl BufMut,
) -> io::Result<bool> {
    while target.has_remaining_mut() {
        let mut reader = session.reader();
        match reader.fill_buf() {
            Ok([]) => break,
            Ok(plaintext) => {
                let count = plaintext.len().min(target.remaining_mut());
                target.put_slice(&plaintext[..count]);
                reader.consume(count);
            }
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Err(_) if ciphertext.is_empty() => return Ok(true),
            Err(_) => {
                session.read_tls(ciphertext)?;
                session
                    .process_new_packets()
                    .map_err(|error| rejection(explain(&error)))?;
            }
        }
    }
    Ok(false)
}

/// Reads once. A short read clears the readiness, as tokio's own does, which saves a system call per request.
fn receive(socket: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    let mut short = None;
    let result = socket.try_io(Interest::READABLE, || {
        match Socket(socket).read(buffer)? {
            count if count > 0 && count < buffer.len() => {
                short = Some(count);
                Err(ErrorKind::WouldBlock.into())
            }
            count => Ok(count),
        }
    });
    short.map_or(result, Ok)
}

/// Plain system calls; the caller tracks readiness.
struct Socket<'a>(&'a TcpStream);

impl Read for Socket<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(rustix::io::read(self.0, buffer)?)
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        sys::send(self.0, slices, false)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Makes the error of a failed TLS or SASL authentication, which a retry does not fix.
pub fn rejection(reason: String) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, reason)
}

pub fn is_rejection(error: &io::Error) -> bool {
    error.kind() == ErrorKind::PermissionDenied && error.raw_os_error().is_none()
}

/// Adds the remedy to errors that are common with certificates made for Java.
pub(crate) fn explain(error: &Error) -> String {
    if matches!(
        error,
        Error::InvalidMessage(InvalidMessage::InvalidContentType)
    ) {
        return "received plaintext instead of TLS; check security.protocol".to_owned();
    }
    let hints = [
        (
            "not valid for any names",
            "it has no subjectAltName; reissue it with: openssl x509 -x509toreq -in OLD -key OWN_KEY | openssl req -x509 -in /dev/stdin \
             -CA CA_CERTIFICATE -CAkey CA_KEY -days 365 -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:HOST -out NEW",
        ),
        (
            "CaUsedAsEndEntity",
            "issue the certificate with basicConstraints=CA:FALSE",
        ),
        (
            "not valid for name",
            "the host must be in the certificate's subjectAltName",
        ),
        (
            "UnknownIssuer",
            "the trust store lacks the certificate's CA",
        ),
        (
            "UnsupportedCriticalExtension",
            "a critical extension is unknown, or a critical policy has qualifiers",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "the CA must sign with Ed25519, or with RSA or ECDSA and SHA-256, SHA-384 or SHA-512",
        ),
        (
            "BadSignature",
            "another key made the signature, or an RSA key has fewer than 2048 bits",
        ),
        (
            "InvalidPurpose",
            "extendedKeyUsage lacks clientAuth or, for a broker, serverAuth",
        ),
        (
            "sent no certificates",
            "a client withholds a certificate whose CA is not trusted, or whose key is not RSA, P-256, P-384, P-521 or Ed25519",
        ),
        (
            "failed to parse private key",
            "the key must be P-256, P-384, Ed25519, or RSA of 2048 to 4096 bits",
        ),
    ];
    let text = error.to_string();
    match hints
        .into_iter()
        .find(|(symptom, _)| text.contains(symptom))
    {
        Some((_, hint)) => format!("{text} ({hint})"),
        None => text,
    }
}
