//! The table of results.

use crate::{KAFKA, sample::Sample, workloads::Metric};

/// Shows that the table's head has been printed.
pub(crate) struct Report(());

impl Report {
    pub(crate) fn start(has_baseline: bool) -> Self {
        let (names, rules) = if has_baseline {
            (" Baseline | Ratio (range) |", " ---: | ---: |")
        } else {
            ("", "")
        };
        println!("| Workload | Flush | Unit | Seedlog | Kafka | Ratio (range) |{names} JIT |");
        println!("| --- | --- | --- | ---: | ---: | ---: |{rules} ---: |");
        Self(())
    }

    /// Prints Seedlog's median and, for each other side, its median, their ratio and the range of the ratios of single rounds.
    /// The last column shows how warm Kafka was.
    pub(crate) fn add(
        &self,
        workload: &str,
        policy: &str,
        metric: &Metric,
        sides: &[Vec<&Sample>],
    ) {
        let of = metric.of;
        let median = |rounds: &Vec<&Sample>| {
            let values = sorted(rounds.iter().copied().map(of));
            values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
        };
        let medians: Vec<f64> = sides.iter().map(median).collect();
        let ours = medians[0];
        let digits = if medians.iter().any(|value| *value < 10.0) {
            2
        } else {
            0
        };
        print!(
            "| {workload} | {policy} | {} | {ours:.digits$} |",
            metric.unit
        );
        for (rounds, theirs) in sides.iter().zip(&medians).skip(1) {
            let ratios = sorted(
                sides[0]
                    .iter()
                    .zip(rounds)
                    .map(|(ours, theirs)| of(ours) / of(theirs)),
            );
            let (least, most) = (ratios[0], ratios[ratios.len() - 1]);
            print!(
                " {theirs:.digits$} | {:.2} ({least:.2}–{most:.2}) |",
                ours / theirs
            );
        }
        let shares = sorted(sides[KAFKA].iter().map(|it| it.compiler_share));
        println!(" {:.0} % |", 100.0 * shares[shares.len() / 2]);
    }
}

pub(crate) fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}
