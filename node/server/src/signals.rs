//! Handles shutdown signals.

use std::{
    fs,
    future::poll_fn,
    io,
    process::Command,
    sync::{
        Arc, LazyLock, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    thread,
    time::{Duration, Instant},
};

use signal_hook::flag::register_conditional_shutdown;
use tokio::{
    runtime,
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
};

/// For SIGTERM and SIGINT, whether no code listens for it yet.
static UNHANDLED: LazyLock<[(SignalKind, Arc<AtomicBool>); 2]> = LazyLock::new(|| {
    [SignalKind::terminate(), SignalKind::interrupt()]
        .map(|it| (it, Arc::new(AtomicBool::new(true))))
});

/// Makes SIGTERM or SIGINT end the process with a status, until [`listen`] is called for that signal.
///
/// The kernel discards a signal for which PID 1 has no handler.
pub fn exit_until_handled(kind: SignalKind, status: i32) -> io::Result<()> {
    for (_, is_unhandled) in UNHANDLED.iter().filter(|it| it.0 == kind) {
        register_conditional_shutdown(kind.as_raw_value(), status, Arc::clone(is_unhandled))?;
    }
    Ok(())
}

/// Listens for a signal, on which the caller must end the process.
pub fn listen(kind: SignalKind) -> io::Result<Signal> {
    let listener = signal(kind)?;
    // Only now, so that each signal either ends the process or reaches the caller.
    for (_, is_unhandled) in UNHANDLED.iter().filter(|it| it.0 == kind) {
        is_unhandled.store(false, Ordering::SeqCst);
    }
    Ok(listener)
}

/// SIGTERM, SIGINT, and the SIGHUP of a closing terminal.
#[derive(Debug)]
pub struct StopSignals {
    kinds: Vec<Signal>,
    last: Option<Instant>,
}

impl StopSignals {
    /// Installs the signal handlers.
    pub fn listen() -> io::Result<Self> {
        let mut kinds = vec![
            listen(SignalKind::terminate())?,
            listen(SignalKind::interrupt())?,
        ];
        if !is_hangup_ignored() {
            kinds.push(signal(SignalKind::hangup())?);
        }
        Ok(Self { kinds, last: None })
    }

    /// Waits for the next shutdown signal.
    pub async fn recv(&mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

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

/// Passes stop signals to nodes that run one after the other, so that none is lost in between.
#[derive(Debug)]
pub struct SignalRelay(Arc<Mutex<Relayed>>);

#[derive(Debug, Default)]
struct Relayed {
    is_stopping: bool,
    node: Option<UnboundedSender<()>>,
}

impl SignalRelay {
    pub fn start() -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
        let mut signals = runtime.block_on(async { StopSignals::listen() })?;
        let shared = Arc::<Mutex<Relayed>>::default();
        let relay = Self(Arc::clone(&shared));
        let pass_on = move || loop {
            runtime.block_on(signals.recv());
            let mut relayed = shared.lock().unwrap_or_else(PoisonError::into_inner);
            relayed.is_stopping = true;
            let _node_has_ended = relayed.node.as_ref().map(|node| node.send(()));
        };
        thread::Builder::new()
            .name("signals".to_owned())
            .spawn::<_, ()>(pass_on)?;
        Ok(relay)
    }

    /// Returns the signals for the next node, unless one has already arrived.
    pub fn subscribe(&self) -> Option<UnboundedReceiver<()>> {
        let mut relayed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (sender, receiver) = unbounded_channel();
        relayed.node = Some(sender);
        (!relayed.is_stopping).then_some(receiver)
    }
}

/// Returns whether the process was started with SIGHUP ignored, as by `nohup`. Calling `sigaction` would need unsafe code.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    match status.lines().find_map(|line| line.strip_prefix("SigIgn:")) {
        Some(mask) => u128::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 1),
        // Without procfs: a child inherits an ignored signal, and then survives it.
        None => Command::new("/bin/sh")
            .args(["-c", "kill -HUP $$"])
            .status()
            .is_ok_and(|status| status.success()),
    }
}

/// Signals this close count as one: shells and supervisors signal both the process and its group.
pub const SAME_WITHIN: Duration = Duration::from_millis(250);
