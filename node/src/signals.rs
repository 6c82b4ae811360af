//! The signals that ask a process to stop.

use std::{
    future::poll_fn,
    io,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGTERM, SIGINT, and SIGHUP: a terminal that closes asks for the same.
#[derive(Debug)]
pub(crate) struct StopSignals {
    kinds: [Signal; 3],
    last: Option<Instant>,
}

impl StopSignals {
    /// Takes over what these signals do to this process.
    pub(crate) fn listen() -> io::Result<Self> {
        Ok(Self {
            kinds: [
                signal(SignalKind::terminate())?,
                signal(SignalKind::interrupt())?,
                signal(SignalKind::hangup())?,
            ],
            last: None,
        })
    }

    /// Waits for the next wish to stop.
    pub(crate) async fn recv(&mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

    /// Returns whether there is another wish to stop.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        for kind in &mut self.kinds {
            while let Poll::Ready(Some(())) = kind.poll_recv(context) {
                let now = Instant::now();
                let is_same = |last: Instant| now.duration_since(last) < SAME_WITHIN;
                if !self.last.is_some_and(is_same) {
                    self.last = Some(now);
                    return Poll::Ready(());
                }
            }
        }
        Poll::Pending
    }
}

/// Signals so close to each other are one wish: shells and supervisors send several, to the process and to its group.
pub(crate) const SAME_WITHIN: Duration = Duration::from_millis(250);
