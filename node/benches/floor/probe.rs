//! Repeats a request on a thread of its own, and keeps the longest wait for a response.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use crate::client::Client;

/// Returns the milliseconds of the slowest `request` while `work` runs. `pause` separates two requests.
pub(crate) fn slowest_ms(
    (address, pause): (SocketAddr, Duration),
    mut request: impl FnMut(&mut Client) + Send,
    work: impl FnOnce(),
) -> f64 {
    let (mut client, is_done) = (Client::connect(address), AtomicBool::new(false));
    thread::scope(|scope| {
        let probe = scope.spawn(|| {
            let mut slowest = Duration::ZERO;
            while !is_done.load(Ordering::Relaxed) {
                let begin = Instant::now();
                request(&mut client);
                slowest = slowest.max(begin.elapsed());
                thread::sleep(pause);
            }
            slowest
        });

        // Also if `work` panics, or the scope would never end.
        let guard = SetOnDrop(&is_done);
        work();
        drop(guard);
        probe.join().unwrap().as_secs_f64() * 1e3
    })
}

struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
