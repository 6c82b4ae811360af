//! Runs a long computation over several turns. It is written as an `async` function that waits for nothing but its next turn.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use crate::{capacity::Capacity, planted::PlantedSet};

/// A look at one partition costs this much less than the start of a move.
const LOOKS_PER_MOVE: usize = 4;

pub(super) struct Sliced<T>(Pin<Box<dyn Future<Output = T> + Send>>);

impl<T> Sliced<T> {
    pub(super) fn new(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Box::pin(work))
    }

    /// Runs the next slice. Do not call it again once it has returned the result.
    pub(super) fn advance(&mut self) -> Option<T> {
        match (self.0.as_mut()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }
}

impl<T> fmt::Debug for Sliced<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Sliced")
    }
}

/// Counts the work of the present slice.
#[derive(Debug)]
pub(super) struct Budget {
    looks: usize,
    planted: PlantedSet,
}

impl Budget {
    pub(super) const fn new(planted: PlantedSet) -> Self {
        Self { looks: 0, planted }
    }

    /// Accounts for work on so many partitions, and ends the turn if the slice is full.
    pub(super) async fn spend(&mut self, looks: usize) {
        self.looks += looks;
        if Capacity::BalancerSlice.is_full(self.planted, self.looks / LOOKS_PER_MOVE) {
            poll_fn(|_| match std::mem::take(&mut self.looks) {
                0 => Poll::Ready(()),
                _ => Poll::Pending,
            })
            .await;
        }
    }
}
