//! Fails `cargo test -p seedlog-sim`, which would otherwise pass without the unit tests. It has no harness, so no filter skips it.

use std::process::ExitCode;

fn main() -> ExitCode {
    // Only a build of the workspace enables this feature.
    if cfg!(feature = "planted-bugs") {
        return ExitCode::SUCCESS;
    }
    eprintln!(
        "This selection omits the unit tests. In the workspace's root, run: cargo test --test sim_unit"
    );
    ExitCode::FAILURE
}
