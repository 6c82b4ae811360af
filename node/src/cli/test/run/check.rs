//! Runs --check, and again while the ids that it prints may only be late.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read,
    time::Duration,
};

use super::{
    super::{
        history::{History, Id},
        judge::Finding,
        report::Wait,
    },
    Result, Run, SHORT_TIMEOUT,
    verdict::Ending,
};

const OUTPUT_BYTES_MAX: u64 = 32 << 20;

/// The instances have stopped. `input` is sorted.
pub(super) async fn check(
    run: &mut Run<'_>,
    ending: &Ending,
    input: &[Id],
    decides: bool,
) -> Result<Option<Finding>> {
    let Some(script) = &run.args.check else {
        return Ok(None);
    };
    let (list, log) = (
        run.directory.join("input-ids"),
        run.directory.join("check.log"),
    );
    let (mut wait, mut fewest) = (Wait::default(), usize::MAX);
    loop {
        fs::write(
            &list,
            String::from_iter(input.iter().map(|id| format!("{id}\n"))),
        )
        .and_then(|()| fs::write(&log, ""))
        .map_err(|error| format!("cannot start the check: {error}"))?;
        let (status, output) = run
            .run_command("check", run.shell(script).env("SEEDLOG_INPUT_IDS", &list))
            .await?;
        let mut text = Vec::new();
        File::open(&log)
            .and_then(|it| it.take(OUTPUT_BYTES_MAX).read_to_end(&mut text))
            .map_err(|error| format!("cannot read the output of the check: {error}"))?;
        let ids = Vec::from_iter(BTreeSet::from_iter(
            Id::all_in(&text).filter(|it| input.binary_search(it).is_ok()),
        ));
        if ids.len() < fewest {
            (fewest, wait.last_arrival) = (ids.len(), wait.length);
        }
        if wait.length > Duration::ZERO {
            run.wait = Some(wait);
        }
        if status.success() {
            return Ok(None);
        }
        if matches!(status.code(), Some(126 | 127)) {
            return Err([
                vec![format!("the shell could not run --check ({status})")],
                output,
            ]
            .concat()
            .join("\n"));
        }
        let may_lag = run.args.workload.is_fed() && !run.recorder.read(History::shows_progress);
        let left = (wait.last_arrival + run.args.settle()).saturating_sub(wait.length);
        if !decides || ids.is_empty() && !may_lag || left.is_zero() {
            let hint = if may_lag {
                "; no request shows the application's progress, so lower --rate if it lags"
            } else {
                ""
            };
            let summary = format!("the check failed with {status}{hint}");
            return Ok(Some(
                run.evidence(ending).failed_check(summary, output, &ids),
            ));
        }
        run.progress(format_args!(
            "the check failed; running the application for up to {} s more",
            left.as_secs()
        ));
        // Few and long, because each start resets the application's timers.
        let pause = left.min(2 * SHORT_TIMEOUT + 3 * wait.length);
        run.resume_instances();
        run.sleep(pause).await?;
        run.stop_instances().await?;
        wait.length += pause;
    }
}
