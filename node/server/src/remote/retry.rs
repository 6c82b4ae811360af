//! Retries the operations of a batch.

use std::{
    io::{self, Write as _},
    sync::{Mutex, OnceLock, PoisonError},
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_core::remote::{StoreError, StoreResult};

use super::{failed, failure::Failure};

/// The first backoff, and the unit of the others.
pub(super) const UNIT: Duration = Duration::from_millis(100);
const BACKOFFS: [u32; 4] = [1, 5, 20, 80];
const THROTTLED_BACKOFF_MAX: u32 = 100;
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Outlives a batch, since a restore has many short ones.
static LAST_NOTICE: Mutex<Option<Instant>> = Mutex::new(None);

/// `failure` is the error of the batch's first operation that used up its retries.
pub(super) fn run(
    unit: Duration,
    failure: &OnceLock<String>,
    attempt: impl Fn() -> Result<Bytes, Failure>,
) -> StoreResult {
    let (mut backoffs, mut throttled_backoff) = (BACKOFFS.into_iter(), 1);
    loop {
        if let Some(text) = failure.get() {
            return Err(failed(text));
        }
        match attempt() {
            Ok(bytes) => return Ok(bytes),
            Err(Failure::Missing) => return Err(StoreError::Missing),
            Err(Failure::Throttled(text)) => {
                notify(&text);
                // An overloaded store also drops some connections, which must not add up.
                backoffs = BACKOFFS.into_iter();
                let percent = 50 + getrandom::u32().unwrap_or_default() % 51;
                thread::sleep(unit * throttled_backoff * percent / 100);
                throttled_backoff = THROTTLED_BACKOFF_MAX.min(throttled_backoff * 2);
            }
            Err(Failure::Other(text)) => match backoffs.next() {
                Some(backoff) => thread::sleep(unit * backoff),
                None => return Err(failed(failure.get_or_init(|| text))),
            },
        }
    }
}

fn notify(text: &str) {
    let mut last = LAST_NOTICE.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|last| last.elapsed() >= NOTICE_INTERVAL) {
        *last = Some(Instant::now());
        // A closed terminal must not end a restore.
        let _ = writeln!(
            io::stderr(),
            "warning: the object store is throttling requests; still retrying: {text}"
        );
    }
}
