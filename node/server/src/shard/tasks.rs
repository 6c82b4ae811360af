//! The shard's background tasks: timers, disk completions, idle connection expiry and shutdown.

use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    io,
    net::TcpListener,
    pin::{Pin, pin},
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use seedlog_core::{broker::Call, ids::ConnectionId, time::Instant};
use tokio::{
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    task::JoinHandle,
    time::{Sleep, sleep_until},
};

use super::{
    Shard,
    accept::accept,
    connection::Connection,
    dial::dial,
    monitoring::serve_queries,
    security::{follow_issuers, reload_certificates},
};
use crate::{files::Done, signals::StopSignals};

/// The source of shutdown requests. The first starts a controlled shutdown, and the second forces an exit.
#[derive(Debug, Default)]
pub enum Stop {
    /// SIGTERM, SIGINT and, unless the process inherited it as ignored, SIGHUP.
    #[default]
    Signals,
    /// Messages of this channel.
    Channel(UnboundedReceiver<()>),
}

/// How a shard ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Exit {
    /// After a clean shutdown.
    Clean,
    /// After a fatal error, with its reason.
    Fatal(String),
    /// Immediately, after a second shutdown request.
    Forced,
}

type Shared = Rc<RefCell<Shard>>;

/// Starts a task of the event loop. The box spares a copy of tokio's task code for each type of future.
pub(super) fn spawn(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    let task: Pin<Box<dyn Future<Output = ()>>> = Box::pin(task);
    tokio::task::spawn_local(task)
}

/// Runs everything until the machine has stopped.
pub(super) async fn run(
    shard: Shared,
    listeners: Vec<TcpListener>,
    done: UnboundedReceiver<Done>,
    stop: Stop,
) -> io::Result<Exit> {
    let mut stop = shutdown_requests(stop)?;
    let mut accepting = Vec::with_capacity(listeners.len());
    for (number, listener) in listeners.into_iter().enumerate() {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let number = u16::try_from(number).unwrap_or(u16::MAX);
        accepting.push(spawn(accept(Rc::clone(&shard), listener, number)));
    }
    spawn(completions(Rc::clone(&shard), done));
    spawn(timer(Rc::clone(&shard)));
    spawn(deferred(Rc::clone(&shard)));
    spawn(dial(Rc::clone(&shard)));
    spawn(reload_certificates(Rc::clone(&shard)));
    follow_issuers(&shard);
    spawn(sweep(Rc::clone(&shard)));
    spawn(serve_queries(Rc::clone(&shard)));
    shard.borrow_mut().start_monitoring();
    shard.borrow_mut().turn(Shard::process_effects);

    let mut is_stopping = false;
    loop {
        let end = poll_fn(|context| poll_end(&shard, &mut stop, context)).await;
        match end {
            End::Stopped => break,
            End::ShutdownRequested if is_stopping => {
                tracing::warn!(
                    "second signal: exiting immediately; logs will be recovered at the next start"
                );
                return Ok(Exit::Forced);
            }
            End::ShutdownRequested => {
                is_stopping = true;
                tracing::info!("shutting down; send the signal again to exit immediately");
                accepting.drain(..).for_each(|task| task.abort());
                shard.borrow_mut().turn(|shard| shard.feed(Call::Stop));
            }
        }
    }
    drain(&shard).await;
    let longest_turn = shard.borrow().long_turns.longest;
    tracing::debug!(?longest_turn, "stopped");
    Ok(match shard.borrow_mut().fatal.take() {
        Some(message) => Exit::Fatal(message),
        None if is_stopping => Exit::Clean,
        None => Exit::Fatal("the broker stopped unexpectedly".to_owned()),
    })
}

/// Abandons `run` as soon as `kill` completes, so that the machine gets no chance to shut down.
pub(super) async fn unless_killed(
    kill: Option<tokio::sync::oneshot::Receiver<()>>,
    run: impl Future<Output = io::Result<Exit>>,
) -> io::Result<Exit> {
    let Some(kill) = kill else {
        return run.await;
    };
    tokio::select! {
        biased;
        _ = kill => Ok(Exit::Forced),
        exit = run => exit,
    }
}

enum End {
    Stopped,
    ShutdownRequested,
}

fn poll_end(
    shard: &Shared,
    stop: &mut UnboundedReceiver<()>,
    context: &mut Context<'_>,
) -> Poll<End> {
    let mut shard = shard.borrow_mut();
    if shard.stopped {
        return Poll::Ready(End::Stopped);
    }
    shard.main = Some(context.waker().clone());
    match stop.poll_recv(context) {
        Poll::Ready(Some(())) => Poll::Ready(End::ShutdownRequested),
        // A closed channel is not a request.
        Poll::Ready(None) | Poll::Pending => Poll::Pending,
    }
}

/// Waits briefly for the last responses to be sent.
async fn drain(shard: &Shared) {
    for _ in 0..DRAIN_STEPS {
        if shard.borrow().is_drained() {
            return;
        }
        tokio::time::sleep(DRAIN_STEP).await;
    }
}

/// Returns the shutdown requests. A task turns signals into such requests.
fn shutdown_requests(stop: Stop) -> io::Result<UnboundedReceiver<()>> {
    let mut signals = match stop {
        Stop::Channel(requests) => return Ok(requests),
        Stop::Signals => StopSignals::listen()?,
    };
    let (sender, requests) = unbounded_channel();
    spawn(async move {
        loop {
            signals.recv().await;
            if sender.send(()).is_err() {
                return;
            }
        }
    });
    Ok(requests)
}

/// Feeds the results of the disk threads.
async fn completions(shard: Shared, mut done: UnboundedReceiver<Done>) {
    while let Some(first) = done.recv().await {
        let is_long = shard.borrow_mut().turn(|shard| {
            shard.on_done(first);
            while let Ok(next) = done.try_recv() {
                shard.on_done(next);
                if shard.is_long() {
                    return true;
                }
            }
            false
        });
        if is_long {
            tokio::task::yield_now().await;
        }
    }
}

/// Runs deferred storage operations, one time slice per turn.
async fn deferred(shard: Shared) {
    loop {
        poll_fn(|context| {
            let shard = &mut *shard.borrow_mut();
            if shard.deferred.is_ready(&mut shard.files) {
                return Poll::Ready(());
            }
            shard.later = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
        shard.borrow_mut().turn(Shard::process_effects);
        // Sockets and timers have their turn in between.
        tokio::task::yield_now().await;
    }
}

/// Schedules the task again after tokio has polled the sockets. A plain wake would run it dozens of times before that.
pub(super) fn wake_after_io(context: &mut Context<'_>) {
    let yielded = pin!(tokio::task::yield_now()).poll(context);
    assert!(
        yielded.is_pending(),
        "the first poll of a yield defers the task"
    );
}

/// Feeds timeouts. The sleep only triggers a check; the clock decides whether one is due.
async fn timer(shard: Shared) {
    let far = shard.borrow().clock.to_std(Instant::NEVER);
    let mut sleep = pin!(sleep_until(far.into()));
    poll_fn(|context| -> Poll<()> {
        let mut shard = shard.borrow_mut();
        let began = shard.clock.instant();
        for _ in 0..TIMEOUTS_MAX {
            let due = shard.machine.deadline().unwrap_or(Instant::NEVER);
            if due <= shard.clock.instant() {
                shard.turn(Shard::on_timeout);
                if shard.clock.instant().since(began) >= TIMEOUTS_SHARE {
                    break;
                }
                continue;
            }
            let at = shard.clock.to_std(due);
            Sleep::reset(sleep.as_mut(), at.into());
            if sleep.as_mut().poll(context).is_pending() {
                shard.timer = Some((context.waker().clone(), due));
                return Poll::Pending;
            }
        }
        wake_after_io(context);
        Poll::Pending
    })
    .await;
}

/// Periodically closes idle connections and frees unused memory.
async fn sweep(shard: Shared) {
    for round in 1..=u64::MAX {
        tokio::time::sleep(SWEEP).await;
        let mut shard = shard.borrow_mut();
        if round.is_multiple_of(SHRINK_ROUNDS) {
            shard.files.shrink();
        }
        shard.files.recheck_free_space();
        shard.files.close_unused();
        shard.tick_monitoring();
        shard.turn(Shard::recall_quiet_connections);
        shard.turn(Shard::drop_stalled_readers);
        shard.turn(Shard::drop_idle);
        shard.turn(Shard::drop_slow_senders);
        shard.turn(Shard::free_descriptors);
        shard.turn(super::logins::drop_stalled);
    }
}

impl Shard {
    fn is_drained(&self) -> bool {
        !self.connections.values().any(Connection::has_unsent)
    }

    fn drop_idle(&mut self) {
        let idle_max = self.limits.idle_max.unwrap_or(Duration::MAX);

        let mut silent: Vec<ConnectionId> = self
            .connections
            .iter()
            .filter(|(_, connection)| {
                let silence = self.now.instant.since(connection.active);
                // The machine closes its outbound connections itself.
                (silence > idle_max && !connection.is_dialled())
                    || (connection.closing && silence > LINGER)
                    || connection.has_lingered(self.now.instant)
            })
            .map(|(id, _)| *id)
            .collect();
        // Sort by arrival, so that the machine's inputs do not depend on hash order.
        silent.sort();
        for id in silent {
            if let Some(connection) = self.connections.get(&id) {
                tracing::info!(peer = %connection.peer(), "closed idle connection");
            }
            self.drop_connection(id);
        }
    }
}

/// The most timeouts fed before yielding.
const TIMEOUTS_MAX: u32 = 16;

/// Background work such as compaction is due again at once, so sockets are polled after this long.
const TIMEOUTS_SHARE: Duration = Duration::from_micros(50);

const SWEEP: Duration = Duration::from_secs(1);

/// The number of sweeps between releases of large buffers.
const SHRINK_ROUNDS: u64 = 10;

/// How long a closing connection may leave its last response unread.
const LINGER: Duration = Duration::from_secs(10);

/// How many times shutdown checks whether the last responses were sent.
const DRAIN_STEPS: u32 = 200;
const DRAIN_STEP: Duration = Duration::from_millis(5);
