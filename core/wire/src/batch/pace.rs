//! Lets codec work stop and resume, so that one batch cannot block the event loop.
//!
//! The loops over a batch are `async` only to suspend. They wait for nothing and need no runtime: each poll does one slice.

use std::{
    future::poll_fn,
    pin::pin,
    task::{Context, Poll, Waker},
};

/// A few milliseconds of work, in bytes decompressed.
pub(super) const SLICE: usize = 1 << 20;
/// The approximate cost of compressing a byte, relative to decompressing it.
pub(super) const COMPRESSION_COST: usize = 8;

/// The work of one loop since its last pause.
#[derive(Debug, Default)]
pub(super) struct Pace(usize);

impl Pace {
    /// Adds work, and returns whether the loop must [`pause`].
    pub(super) const fn is_due(&mut self, work: usize) -> bool {
        self.0 += work;
        let is_due = self.0 >= SLICE;
        if is_due {
            self.0 = 0;
        }
        is_due
    }
}

pub(super) fn pause() -> impl Future<Output = ()> {
    let mut next = Poll::Pending;
    poll_fn(move |_| std::mem::replace(&mut next, Poll::Ready(())))
}

/// Runs all slices at once.
pub(super) fn finish<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(result) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result;
        }
    }
}
