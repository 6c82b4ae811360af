//! Runs --check, and again while the ids that it prints may only be late.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read,
    path::PathBuf,
    process::ExitStatus,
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

struct Checked {
    status: ExitStatus,
    /// Its last lines.
    output: Vec<String>,
    /// How often it printed each id.
    printed: BTreeMap<Id, usize>,
}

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
    let (mut wait, mut fewest) = (Wait::default(), usize::MAX);
    loop {
        let Checked {
            status,
            output,
            printed,
        } = run_check(run, "check", script, input).await?;
        let ids = Vec::from_iter(
            printed
                .keys()
                .copied()
                .filter(|it| input.binary_search(it).is_ok()),
        );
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
        if !decides
            || ids.is_empty() && !may_lag
            || left.is_zero()
            || has_duplicate(run, script, input, &printed).await?
        {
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

fn write_ids(run: &Run<'_>, input: &[Id]) -> Result<PathBuf> {
    let (path, text) = (
        run.directory.join("input-ids"),
        String::from_iter(input.iter().map(|id| format!("{id}\n"))),
    );
    fs::write(&path, text).map_err(|error| format!("cannot start the check: {error}"))?;
    Ok(path)
}

async fn run_check(run: &Run<'_>, name: &str, script: &str, input: &[Id]) -> Result<Checked> {
    let (list, log) = (
        write_ids(run, input)?,
        run.directory.join(&format!("{name}.log")),
    );
    fs::write(&log, "").map_err(|error| format!("cannot start the check: {error}"))?;
    let (status, output) = run
        .run_command(name, run.shell(script).env("SEEDLOG_INPUT_IDS", &list))
        .await?;
    let (mut text, mut printed) = (Vec::new(), BTreeMap::new());
    File::open(&log)
        .and_then(|it| it.take(OUTPUT_BYTES_MAX).read_to_end(&mut text))
        .map_err(|error| format!("cannot read the output of the check: {error}"))?;
    Id::all_in(&text).for_each(|id| *printed.entry(id).or_default() += 1);
    Ok(Checked {
        status,
        output,
        printed,
    })
}

/// Returns whether a printed id is a duplicate, which no waiting cures.
///
/// The check runs without the printed ids in its list, and without one good id. It then prints the good id once for each place that
/// holds it, a duplicate more often, and a missing id less often.
async fn has_duplicate(
    run: &Run<'_>,
    script: &str,
    input: &[Id],
    printed: &BTreeMap<Id, usize>,
) -> Result<bool> {
    let others = Vec::from_iter(input.iter().copied().filter(|it| !printed.contains_key(it)));
    let Some((good, rest)) = others.split_first().filter(|_| !printed.is_empty()) else {
        return Ok(false);
    };
    let again = run_check(run, "check-for-duplicates", script, rest)
        .await?
        .printed;
    write_ids(run, input)?;
    let count = |id| again.get(id).copied().unwrap_or(0);
    Ok(count(good) > 0
        && printed
            .iter()
            .any(|(id, before)| count(id) > count(good).max(*before)))
}
