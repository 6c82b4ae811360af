//! The table of results, and a chart of its throughput rows.

use crate::{
    KAFKA,
    sample::Sample,
    workloads::{Metric, THROUGHPUT},
};

pub(crate) struct Report {
    /// Label and medians of Seedlog and Kafka.
    bars: Vec<(String, [f64; 2])>,
}

impl Report {
    pub(crate) fn start(has_baseline: bool) -> Self {
        let (names, rules) = if has_baseline {
            (" Baseline | Ratio (range) |", " ---: | ---: |")
        } else {
            ("", "")
        };
        println!("| Workload | Flush | Unit | Seedlog | Kafka | Ratio (range) |{names} JIT |");
        println!("| --- | --- | --- | ---: | ---: | ---: |{rules} ---: |");
        Self { bars: Vec::new() }
    }

    /// Prints Seedlog's median and, for each other side, its median, their ratio and the range of the ratios of single rounds.
    /// The last column shows how warm Kafka was.
    pub(crate) fn add(
        &mut self,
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
        if metric.unit == THROUGHPUT.unit {
            self.bars
                .push((format!("{workload}, {policy}"), [ours, medians[1]]));
        }
    }

    pub(crate) fn chart(&self) -> String {
        const COLOURS: [&str; 2] = ["#1b7f5c", "#8a8f98"];
        let longest = self
            .bars
            .iter()
            .flat_map(|(_, values)| *values)
            .fold(1.0, f64::max);
        let (height, [ours, kafka]) = (44 + 34 * self.bars.len(), COLOURS);
        let mut lines = vec![format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 {height}" font-family="sans-serif" font-size="12">
<rect width="100%" height="100%" fill="white"/>
<text x="270" y="22" font-weight="bold">MB/s of <tspan fill="{ours}">Seedlog</tspan> and <tspan fill="{kafka}">Kafka</tspan>; longer is better</text>"#
        )];
        for ((label, values), top) in self.bars.iter().zip((38..).step_by(34)) {
            lines.push(format!(
                r#"<text x="262" y="{}" text-anchor="end">{label}</text>"#,
                top + 17
            ));
            for ((value, colour), y) in values.iter().zip(COLOURS).zip([top, top + 13]) {
                let width = 400.0 * value / longest;
                lines.push(format!(
                    r#"<rect x="270" y="{y}" width="{width:.0}" height="12" fill="{colour}"/><text x="{:.0}" y="{}">{value:.0}</text>"#,
                    274.0 + width, y + 10
                ));
            }
        }
        lines.join("\n") + "\n</svg>\n"
    }
}

pub(crate) fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}
