//! Ends every command on SIGTERM and SIGINT, also as PID 1 and while it is blocked.

use std::{
    env, io,
    process::{self, ExitCode},
    sync::OnceLock,
    thread,
    time::Duration,
};

use seedlog_server::signals::{SAME_WITHIN, exit_until_handled, listen};
use tokio::{
    runtime,
    signal::unix::{Signal, SignalKind},
    sync::watch,
    time,
};

use super::{blocking::run_on, output::print_error};

/// How long a client may take to finish after a signal. Docker kills it after 10 s.
const GRACE: Duration = Duration::from_secs(8);

/// A shell reports this plus the signal's number.
const SIGNALLED: u8 = 128;

const CAN_CATCH: &str = "SIGTERM and SIGINT can be caught";

/// Covers the time before a command listens for signals, and the commands that never do. Must be the first call of `main`.
pub fn exit_by_default() {
    let words = Vec::from_iter(env::args_os().take(3).map(|it| it.display().to_string()));
    let words = Vec::from_iter(words.iter().map(|it| it.trim_end_matches(".sh")));
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let status = match words[..] {
            // A node listens before it opens its logs, so an earlier exit is a clean stop.
            [_, "start" | "dev", ..] => 0,
            [program, ..] if program.ends_with("kafka-server-start") => 0,
            // These clean up after SIGINT with a handler of their own, which an exit would preempt.
            [_, "link", "promote" | "copy-back" | "late-records"]
                if kind == SignalKind::interrupt() =>
            {
                continue;
            }
            _ if process::id() == 1 => i32::from(SIGNALLED) + kind.as_raw_value(),
            _ => continue,
        };
        exit_until_handled(kind, status).expect(CAN_CATCH);
    }
}

/// Tells a client to finish its work. The process exits anyway at a second signal, or when the grace period ends.
pub struct Interrupts(watch::Receiver<Option<u8>>);

impl Interrupts {
    /// Listens on a thread of its own, because the command's thread may block on standard output. Later calls share it.
    pub fn listen() -> io::Result<Self> {
        static LISTENER: OnceLock<watch::Receiver<Option<u8>>> = OnceLock::new();
        if let Some(receiver) = LISTENER.get() {
            return Ok(Self(receiver.clone()));
        }
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let signals = [SignalKind::terminate(), SignalKind::interrupt()].map(|kind| {
            let _entered = runtime.enter();
            listen(kind).expect(CAN_CATCH)
        });
        let (sender, receiver) = watch::channel(None);
        thread::spawn(move || run_on(&runtime, supervise(signals, sender)));
        Ok(Self(LISTENER.get_or_init(|| receiver).clone()))
    }

    /// Waits for the first signal, and returns the exit status for it. Later calls return it at once.
    pub async fn first(&mut self) -> ExitCode {
        let status = self.0.wait_for(Option::is_some).await;
        let status = status.ok().and_then(|it| *it);
        status.map_or(ExitCode::FAILURE, ExitCode::from)
    }
}

async fn supervise(mut signals: [Signal; 2], first: watch::Sender<Option<u8>>) {
    let status = next(&mut signals).await;
    first.send_replace(Some(status));

    // `timeout` and supervisors send two at once: to the process and to its group.
    let repeats = async {
        loop {
            next(&mut signals).await;
        }
    };
    let _: Result<(), _> = time::timeout(SAME_WITHIN, repeats).await;

    if time::timeout(GRACE, next(&mut signals)).await.is_err() {
        // Standard error may be blocked too.
        thread::spawn(|| {
            print_error(format_args!(
                "gave up {} s after the signal: the last records or offsets may not be written",
                GRACE.as_secs()
            ));
        });
        time::sleep(SAME_WITHIN).await;
    }
    process::exit(status.into());
}

async fn next([terminate, interrupt]: &mut [Signal; 2]) -> u8 {
    tokio::select! {
        _ = terminate.recv() => SIGNALLED + 15,
        _ = interrupt.recv() => SIGNALLED + 2,
    }
}
