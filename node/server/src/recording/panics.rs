//! Completes the recordings when a thread panics, before another hook can abort the process.

use std::{
    cell::RefCell,
    panic,
    sync::{Arc, Mutex, Once, PoisonError, Weak},
    thread::{self, ThreadId},
};

use seedlog_core::recording::Entry;

use super::writer::Queue;

/// Each with the thread of its event loop.
static RECORDINGS: Mutex<Vec<(ThreadId, Weak<Queue>)>> = Mutex::new(Vec::new());

thread_local! {
    static LOCATION: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(super) fn register(queue: &Arc<Queue>) {
    install_hook();
    let mut recordings = RECORDINGS.lock().unwrap_or_else(PoisonError::into_inner);
    recordings.retain(|(_, queue)| queue.strong_count() > 0);
    recordings.push((thread::current().id(), Arc::downgrade(queue)));
}

/// Returns the result, or the location of its panic.
pub fn catch<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    install_hook();
    panic::catch_unwind(panic::AssertUnwindSafe(call))
        .map_err(|_| LOCATION.take().unwrap_or_default())
}

fn install_hook() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let next = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let location = info.location().map(ToString::to_string).unwrap_or_default();
            let recordings = RECORDINGS
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone();
            for (owner, queue) in recordings
                .iter()
                .filter_map(|(owner, queue)| Some((owner, queue.upgrade()?)))
            {
                if *owner == thread::current().id() {
                    queue.append(|buffer| Entry::Panic(location.clone()).encode(buffer));
                }
                queue.flush();
            }
            let _thread_is_exiting = LOCATION.try_with(|last| last.replace(Some(location)));
            next(info);
        }));
    });
}
