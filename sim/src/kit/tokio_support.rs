//! Supports applications that use tokio, whose runtime cannot run on virtual time.

/// Appended to tokio's panic about a missing runtime.
const HINT: &str = r#"tokio's tasks, timers and sockets do not run in a simulation. Use `Client::spawn`, `sleep` and `timeout`, or replace tokio with
madsim-tokio, which is tokio outside a simulation. In Cargo.toml, keeping your features:
  tokio = { package = "madsim-tokio", version = "0.2" }
See "tokio" on the book's page "The Rust test kit"."#;

/// Returns the remedy if this is the message of such a panic.
pub(super) fn hint(message: &str) -> Option<&'static str> {
    [
        "there is no reactor running",
        "A Tokio 1.x context was found",
    ]
    .iter()
    .any(|text| message.contains(text))
    .then_some(HINT)
}

/// Runs `work` with the branch order of `tokio::select!` drawn from `seed`.
///
/// tokio seeds it only for a thread that is inside a runtime, so `work` runs in one that has no drivers and accepts no tasks.
#[cfg(tokio_unstable)]
pub(super) fn with_seeded_select<T>(seed: u64, work: impl FnOnce() -> T) -> T {
    use tokio::runtime::{Builder, RngSeed};

    let runtime = Builder::new_current_thread()
        .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
        .on_task_spawn(|_| panic!("tokio::spawn was called, but there is no reactor running"))
        .build()
        .expect("a runtime without drivers needs no resources");
    // The whole run is one poll, which would exhaust tokio's cooperative budget and block its channels.
    runtime.block_on(tokio::task::unconstrained(async { work() }))
}

/// tokio's seed can be set only under `--cfg tokio_unstable`.
#[cfg(not(tokio_unstable))]
pub(super) fn with_seeded_select<T>(_seed: u64, work: impl FnOnce() -> T) -> T {
    work()
}
