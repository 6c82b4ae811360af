//! Why a run that found no violation still gives no grounds to merge.

use super::{TestArgs, history::History, untried::Untried};

/// Returns the gravest reason, with its remedy.
pub(crate) fn against_merging(
    args: &TestArgs,
    history: &History,
    untried: &Untried,
) -> Option<String> {
    let workload = &args.workload;
    let is_unchecked = workload.outputs.is_empty() && args.check.is_none();
    if is_unchecked && workload.is_fed() {
        return Some(
            "nothing checked whether input was lost; name the topic of the results with --output, or compare them with --check"
                .to_owned(),
        );
    }
    if is_unchecked && history.writes.iter().all(|it| it.acknowledged.is_none()) {
        return Some(
            "nothing was checked, because the application had no write acknowledged; judge its results with --check"
                .to_owned(),
        );
    }

    if let Some(limit) = untried.exceeded_limit() {
        return Some(format!(
            "under the backlog the application exceeded its {} before it caught up, and a larger backlog may stop it; make its batches smaller, or raise that limit",
            limit.name()
        ));
    }
    untried.weakness_from_load().map(|weakness| {
        format!("the machine was too busy for the faults to strike as planned; repeat the run on a quieter one\n{weakness}")
    })
}
