//! Waits for a future from the synchronous code of a command.

use std::pin::Pin;

use tokio::runtime::Runtime;

/// As [`Runtime::block_on`]. The box spares a copy of tokio's scheduler for each type of future.
pub fn run_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let mut output = None;
    let task: Pin<Box<dyn Future<Output = ()>>> = Box::pin(async { output = Some(future.await) });
    runtime.block_on(task);
    output.expect("the future has ended")
}
