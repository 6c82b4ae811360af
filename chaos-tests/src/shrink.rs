//! Shrinking: fewer faults, clients and topics, and a shorter run, that still fail in the same way.

use seedlog_sim::{
    plan::{Fault, PlannedFault, Trigger},
    report::Report,
    run::Watch,
    time::SimTime,
};

use crate::capsule::{Capsule, failed_after, fingerprint};

/// One reduction can enable another, but later rounds rarely gain much.
const MAX_ROUNDS: usize = 3;

/// How much later than the best run a smaller one may fail. Most edits make the run pass, and its healing and final reads would
/// take most of the time.
const DELAY_MS_MAX: u64 = 10_000;

/// The result of shrinking a capsule.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest capsule found.
    pub capsule: Capsule,
    /// The report of its run.
    pub report: Report,
    /// How many runs it took.
    pub runs: u64,
}

/// Reduces the faults, duration, clients and topics of a failing run. Only the same failure counts.
///
/// `on_progress` gets the first failing capsule and each smaller one. `None` if the capsule does not fail.
#[must_use]
pub fn shrink(capsule: &Capsule, on_progress: &mut dyn FnMut(&Shrunk)) -> Option<Shrunk> {
    let report = run(capsule, SimTime::NEVER);
    let fails = Some(fingerprint(&report)?);
    let best = Shrunk {
        capsule: Capsule {
            fails,
            ..capsule.clone()
        },
        report,
        runs: 1,
    };
    on_progress(&best);

    let mut search = Search { best, on_progress };
    for _ in 0..MAX_ROUNDS {
        let before = search.best.capsule.clone();
        search.shorten();
        search.remove_faults();
        search.reduce_parts();
        search.close_gaps();
        if search.best.capsule == before {
            break;
        }
    }
    search.shorten();

    let report = search.best.capsule.run(&Watch::default());
    Some(Shrunk {
        report,
        ..search.best
    })
}

struct Search<'a> {
    best: Shrunk,
    on_progress: &'a mut dyn FnMut(&Shrunk),
}

fn run(capsule: &Capsule, abandon_at: SimTime) -> Report {
    capsule.run(&Watch {
        trace_lines: 0,
        abandon_at,
        ..Watch::default()
    })
}

impl Search<'_> {
    /// Keeps an edit if the run still fails in the same way.
    fn attempt(&mut self, edit: impl FnOnce(&mut Capsule)) -> bool {
        let mut candidate = self.best.capsule.clone();
        edit(&mut candidate);
        // Removing a fault can remove the workload that a limit names.
        let parts = candidate.scenario().parts();
        candidate.plan.faults.retain(|fault| {
            limit(fault).is_none_or(|(name, _)| parts.iter().any(|(part, _)| part == name))
        });
        self.best.runs += 1;
        let failed_at = self.best.report.findings.failed[0].at;
        let report = run(&candidate, failed_at.plus_millis(DELAY_MS_MAX));
        let is_same = fingerprint(&report) == self.best.capsule.fails;
        if is_same {
            (self.best.capsule, self.best.report) = (candidate, report);
            (self.on_progress)(&self.best);
        }
        is_same
    }

    /// Ends the safety phase soon after the failure, or sooner still.
    fn shorten(&mut self) {
        let after = failed_after(&self.best.report).expect("the best run fails");
        let after = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
        let length = after.min(self.best.capsule.lasting_ms.unwrap_or(after));
        let overtime = self.size("overtime-ms");
        for millis in [length / 4, length / 2, after, after + 1_000] {
            let edit = |capsule: &mut Capsule| {
                capsule.lasting_ms = Some(millis);
                // Otherwise clients and faults go on until enough writes are acknowledged.
                if overtime > 0 {
                    set_limit(capsule, "overtime-ms", 0);
                }
            };
            if self
                .best
                .capsule
                .lasting_ms
                .is_none_or(|now| millis < now || overtime > 0)
                && self.attempt(edit)
            {
                return;
            }
        }
    }

    /// Delta debugging: removes ever smaller ranges of the faults.
    fn remove_faults(&mut self) {
        let count = |capsule: &Capsule| {
            capsule
                .plan
                .faults
                .iter()
                .filter(|fault| limit(fault).is_none())
                .count()
        };
        self.best
            .capsule
            .plan
            .faults
            .sort_by_key(|fault| limit(fault).is_some());
        let mut width = count(&self.best.capsule);
        while width > 0 {
            let mut at = 0;
            while at < count(&self.best.capsule) {
                let range = at..count(&self.best.capsule).min(at + width);
                if !self.attempt(|capsule| drop(capsule.plan.faults.drain(range))) {
                    at += width;
                }
            }
            width = if width == 1 {
                0
            } else {
                width.min(count(&self.best.capsule)).div_ceil(2)
            };
        }
    }

    fn size(&self, name: &str) -> usize {
        let parts = self.best.capsule.scenario().parts();
        let limits = self.best.capsule.plan.faults.iter().filter_map(limit);
        let sizes = parts
            .iter()
            .map(|(part, size)| (part.as_str(), *size))
            .chain(limits);
        sizes
            .filter(|(part, _)| *part == name)
            .map(|(_, size)| size)
            .min()
            .unwrap_or(0)
    }

    /// Removes clients, topics and partitions.
    fn reduce_parts(&mut self) {
        for (part, _) in self.best.capsule.scenario().parts() {
            let size = self.size(&part);
            let mut sizes = vec![0, 1, size.div_ceil(2)];
            sizes.dedup();
            for to in sizes {
                if to < size && self.attempt(|capsule| set_limit(capsule, &part, to)) {
                    break;
                }
            }
        }
    }

    /// Moves timed faults earlier by shortening the gaps between them.
    fn close_gaps(&mut self) {
        let mut times = vec![0];
        for fault in &self.best.capsule.plan.faults {
            if let Trigger::At(at) = fault.when {
                times.push(at);
            }
        }
        times.sort_unstable();
        for pair in times.windows(2).rev() {
            let gap = pair[1] - pair[0];
            for by in [gap - gap / 8, gap / 2] {
                if gap >= 500 && self.attempt(|capsule| advance(capsule, pair[1], by)) {
                    break;
                }
            }
        }
    }
}

fn limit(fault: &PlannedFault) -> Option<(&str, usize)> {
    match &fault.what {
        Fault::Limit { part, to } => Some((part, *to)),
        _ => None,
    }
}

fn set_limit(capsule: &mut Capsule, part: &str, to: usize) {
    let faults = &mut capsule.plan.faults;
    faults.retain(|fault| limit(fault).is_none_or(|(name, _)| name != part));
    faults.push(PlannedFault {
        when: Trigger::At(0),
        what: Fault::Limit {
            part: part.to_owned(),
            to,
        },
    });
}

fn advance(capsule: &mut Capsule, from_ms: u64, by_ms: u64) {
    for fault in &mut capsule.plan.faults {
        if let Trigger::At(at) = &mut fault.when
            && *at >= from_ms
        {
            *at -= by_ms;
        }
    }
}
