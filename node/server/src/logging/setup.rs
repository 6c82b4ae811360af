//! The log format and the panic hook of a process.

use std::io::IsTerminal;

use tracing_subscriber::{
    EnvFilter,
    fmt::{
        format::Writer,
        time::{FormatTime, SystemTime},
    },
};

use super::levels;

/// Makes a panic abort the process. A broker with a dead task would stay up without serving, and would never be restarted.
pub fn end_on_panic() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        // A parser shares no state, so its panic fails only the request.
        if std::thread::current().name() != Some(crate::registry::WORKER_THREAD) {
            std::process::abort();
        }
    }));
}

/// Starts logging. `SEEDLOG_LOG` sets the levels (`info`, `debug`, `seedlog::shard=trace`), and `SEEDLOG_LOG_FORMAT=json` selects
/// JSON.
pub fn start() {
    start_with_clock(|line| SystemTime.format_time(line));
}

/// Like [`start`], with a function that writes each line's time.
pub fn start_with_clock(clock: fn(&mut Writer<'_>) -> std::fmt::Result) {
    let filter = levels::from_environment();
    let initial = levels::by_logger(&filter);

    // Drop a line that cannot be written, as on a full disk: reporting the error would panic.
    let logs = tracing_subscriber::fmt()
        .with_timer(clock)
        .with_writer(std::io::stderr)
        .log_internal_errors(false);

    // The two formats have different types.
    macro_rules! reloadable {
        ($logs:expr) => {{
            let logs = $logs.with_env_filter(filter).with_filter_reloading();
            let handle = logs.reload_handle();
            let reload = Box::new(move |filter: EnvFilter| drop(handle.reload(filter)));
            (logs.into(), reload)
        }};
    }
    let as_json = std::env::var_os("SEEDLOG_LOG_FORMAT").is_some_and(|format| format == "json");
    let (dispatch, reload): (_, Box<dyn Fn(EnvFilter) + Send + Sync>) = if as_json {
        reloadable!(logs.json().flatten_event(true))
    } else {
        let colours = std::io::stderr().is_terminal();
        reloadable!(logs.with_ansi(colours).with_target(false))
    };

    // Not `try_init`, which may forward the `log` crate: the HTTP client traces signed URLs there.
    match tracing::dispatcher::set_global_default(dispatch) {
        Ok(()) => levels::enable_changes(initial, reload),
        Err(error) => eprintln!("seedlog: logging is already initialised: {error}"),
    }
}

/// Turns `seedlog_server::MODULE` into `seedlog::MODULE`, which has `LEN` bytes.
pub(crate) const fn without_crate_suffix<const LEN: usize>(path: &str) -> [u8; LEN] {
    const NAME: &[u8] = b"seedlog";
    let mut bytes = *path.as_bytes().last_chunk().expect("the path is longer");
    bytes.split_at_mut(NAME.len()).0.copy_from_slice(NAME);
    bytes
}
