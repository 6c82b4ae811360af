//! Keeps a second command from copying a link's records at the same time, and stores the first one's progress in the cluster.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::poll_fn,
    pin::Pin,
    task::Poll,
    time::Duration,
};

use seedlog_core::{
    client::RequestError,
    ids::TopicIdPartition,
    protocol::private::linking::{Checkpoint, CheckpointUpdate, LinkAction, LinkStatus},
};
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::{Instant, sleep},
};

use super::{failure, session::LinkSession};
use crate::{bootstrap::CommandError, output::print_note};

/// An update that times out fails the command before its lease ends.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
const CHECKPOINTS_PER_UPDATE: usize = 500;

/// What the workers of a command have done.
#[derive(Debug, Default)]
pub(super) struct Progress {
    unstored: RefCell<BTreeMap<TopicIdPartition, Checkpoint>>,
    /// Of the present step.
    offsets_total: Cell<i64>,
    offsets_done: Cell<i64>,
    bytes: Cell<usize>,
}

impl Progress {
    pub(super) fn store(&self, checkpoint: Checkpoint) {
        let key = TopicIdPartition::new(checkpoint.topic_id, checkpoint.partition);
        self.unstored.borrow_mut().insert(key, checkpoint);
    }

    pub(super) fn count(&self, offsets: i64, bytes: usize) {
        self.offsets_done.update(|done| done + offsets);
        self.bytes.update(|done| done + bytes);
    }

    fn print(&self, verb: &str, elapsed: Duration) {
        let (done, total) = (self.offsets_done.get(), self.offsets_total.get());
        if done > 0 && done < total {
            let seconds = elapsed.as_secs_f64();
            print_note(format_args!(
                "{verb} {done} of {total} offsets, {:.1} MB/s, about {:.0} s left",
                self.bytes.get() as f64 / 1e6 / seconds,
                seconds * (total - done) as f64 / done as f64
            ));
        }
    }
}

/// A part of a command, for its progress lines.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) verb: &'static str,
    pub(super) offsets: i64,
}

impl Step {
    /// One without progress lines.
    pub(super) const QUIET: Self = Self {
        verb: "",
        offsets: 0,
    };
}

pub(super) struct Lease<'command> {
    session: LinkSession<'command>,
    progress: &'command Progress,
    /// `None` if the cluster could give no lease.
    owner: Option<u64>,
    stores_checkpoints: bool,
    interrupts: Signal,
}

impl<'command> Lease<'command> {
    pub(super) async fn take(
        session: LinkSession<'command>,
        link: &LinkStatus,
        progress: &'command Progress,
    ) -> Result<Self, CommandError> {
        let mut lease = Self {
            session,
            progress,
            owner: Some(u64::from_ne_bytes(seedlog_server::sys::random()?)),
            stores_checkpoints: link.checkpoints.is_some(),
            interrupts: signal(SignalKind::interrupt())?,
        };
        // The way back must stay open from a cluster that has lost its quorum.
        let result = lease.update(false).await;
        if result.as_ref().is_err_and(is_timeout) {
            print_note("Warning: this cluster cannot reject a second copy now, so run only one.");
            lease.owner = None;
            return Ok(lease);
        }
        result.map(|()| lease)
    }

    /// Returns whether the next command will know what this one has done.
    pub(super) const fn stores_checkpoints(&self) -> bool {
        self.stores_checkpoints && self.owner.is_some()
    }

    pub(super) const fn session(&mut self) -> &mut LinkSession<'command> {
        &mut self.session
    }

    /// Renews the lease while `work` runs, and stops that if a renewal fails.
    pub(super) async fn during<T>(
        &mut self,
        step: Step,
        work: impl Future<Output = Result<T, CommandError>>,
    ) -> Result<T, CommandError> {
        self.progress.offsets_total.set(step.offsets);
        self.progress.offsets_done.set(0);
        self.progress.bytes.set(0);
        self.update(false).await?;
        let (mut work, began) = (Box::pin(work), Instant::now());
        loop {
            tokio::select! {
                result = &mut work => return result,
                _ = self.interrupts.recv() => return Err(failure("interrupted; run the command again to go on")),
                () = sleep(RENEWAL_INTERVAL) => {}
            }
            // The work rests meanwhile, so nothing is written on a lease that may have ended.
            self.update(false).await?;
            self.progress.print(step.verb, began.elapsed());
        }
    }

    /// Stores the last checkpoints, also after a failure.
    pub(super) async fn release<T>(
        mut self,
        result: Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let released = self.update(true).await;
        result.and_then(|value| released.map(|()| value))
    }

    async fn update(&mut self, is_last: bool) -> Result<(), CommandError> {
        let mut unstored = Vec::from_iter(self.progress.unstored.take().into_values());
        unstored.retain(|_| self.stores_checkpoints);
        while let Some(owner) = self.owner {
            let checkpoints =
                unstored.split_off(unstored.len().saturating_sub(CHECKPOINTS_PER_UPDATE));
            let update = CheckpointUpdate {
                owner,
                checkpoints,
                is_last: is_last && unstored.is_empty(),
            };
            self.session.command(LinkAction::Checkpoint(update)).await?;
            if unstored.is_empty() {
                break;
            }
        }
        Ok(())
    }
}

fn is_timeout(error: &CommandError) -> bool {
    use seedlog_core::protocol::ErrorCode::{NotController, RequestTimedOut};
    match error {
        CommandError::Request(RequestError::Rejected(error)) => {
            matches!(error.code, NotController | RequestTimedOut)
        }
        CommandError::Request(RequestError::TimedOut(_))
        | CommandError::Undecided(_)
        | CommandError::Message(_) => true,
        _ => false,
    }
}

/// Runs futures side by side on this task, until all have ended or one has failed.
pub(super) async fn try_join_all<F: Future<Output = Result<(), CommandError>>>(
    futures: impl Iterator<Item = F>,
) -> Result<(), CommandError> {
    let mut running: Vec<Pin<Box<F>>> = futures.map(Box::pin).collect();
    poll_fn(|context| {
        for index in (0..running.len()).rev() {
            if running[index].as_mut().poll(context)?.is_ready() {
                running.swap_remove(index);
            }
        }
        if running.is_empty() {
            Poll::Ready(Ok(()))
        } else {
            Poll::Pending
        }
    })
    .await
}
