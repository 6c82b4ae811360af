//! Counts the bytes that are queued on connections but not yet written to sockets.

use std::{io, time::Duration};

use bytes::{Buf, Bytes};
use tokio::{
    sync::watch,
    time::{self, Instant},
};

use super::transport::Transport;

/// After a process pause, sockets get this long to make progress before they count as stalled.
const AFTER_A_PAUSE: Duration = Duration::from_millis(100);

/// The unsent bytes of all connections of a driver.
#[derive(Clone, Debug, Default)]
pub struct Unsent(watch::Sender<Count>);

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    waiting: usize,
    /// Bytes whose connection closed before they were sent.
    lost: usize,
    /// When bytes were last sent, or added to an empty queue.
    moved: Option<Instant>,
}

impl Count {
    /// Returns how long queued bytes have made no progress.
    fn stalled_for(&self) -> Duration {
        match self.moved {
            Some(moved) if self.waiting > 0 => moved.elapsed(),
            _ => Duration::ZERO,
        }
    }
}

impl Unsent {
    /// Waits until fewer than `bytes` are unsent.
    pub async fn below(&self, bytes: usize) {
        let mut count = self.0.subscribe();
        // Cannot fail: `self` holds a sender.
        let _ = count.wait_for(|count| count.waiting < bytes).await;
    }

    /// Waits until queued bytes have made no progress for `timeout`.
    pub async fn stuck(&self, timeout: Duration) {
        loop {
            let before = *self.0.borrow();
            let stalled_for = before.stalled_for();
            time::sleep(timeout.saturating_sub(stalled_for).max(AFTER_A_PAUSE)).await;
            let now = *self.0.borrow();
            if stalled_for >= timeout && now.waiting > 0 && now.moved == before.moved {
                return;
            }
        }
    }

    /// Waits until no byte has been sent for the given time.
    pub(super) async fn await_no_progress(&self, timeout: Duration) {
        let mut count = self.0.subscribe();
        let mut wait = timeout;
        loop {
            match time::timeout(wait, count.changed()).await {
                Ok(_) => wait = timeout,
                Err(_) if wait == AFTER_A_PAUSE => return,
                Err(_) => wait = AFTER_A_PAUSE,
            }
        }
    }

    pub(super) fn waiting(&self) -> usize {
        self.0.borrow().waiting
    }

    pub(super) fn bytes(&self) -> usize {
        let count = *self.0.borrow();
        count.waiting + count.lost
    }

    pub(super) fn frame(&self, bytes: Bytes) -> Frame {
        self.0.send_modify(|count| {
            if count.waiting == 0 {
                count.moved = Some(Instant::now());
            }
            count.waiting += bytes.len();
        });
        Frame {
            left: bytes,
            unsent: self.clone(),
        }
    }
}

/// The unsent part of a frame. It is counted until it is sent or dropped.
#[derive(Debug)]
pub(super) struct Frame {
    left: Bytes,
    unsent: Unsent,
}

impl Frame {
    pub(super) async fn write(mut self, transport: &Transport) -> io::Result<()> {
        while self.left.has_remaining() {
            let sent = transport.write(&self.left).await?;
            self.left.advance(sent);
            if sent == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.unsent.0.send_modify(|count| {
                count.waiting -= sent;
                count.moved = Some(Instant::now());
            });
        }
        Ok(())
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        let lost = self.left.len();
        if lost > 0 {
            self.unsent.0.send_modify(|count| {
                count.waiting -= lost;
                count.lost += lost;
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use tokio::task;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(300);

    #[tokio::test]
    async fn process_that_was_stopped_gives_the_broker_another_chance() {
        let unsent = Unsent::default();
        let _frame = unsent.frame(Bytes::from_static(b"waits"));
        thread::sleep(TIMEOUT * 2);
        let began = Instant::now();
        let leaves = async {
            task::yield_now().await;
            let now = Some(Instant::now());
            unsent.0.send_modify(|count| count.moved = now);
        };
        tokio::join!(unsent.stuck(TIMEOUT), leaves);
        assert!(began.elapsed() > TIMEOUT);
    }
}
