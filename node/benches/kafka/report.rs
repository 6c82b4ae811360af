//! The table of results, and a chart of its throughput rows.

use crate::{
    load::Sample,
    workloads::{Metric, THROUGHPUT},
};

pub(crate) struct Report {
    /// Label and medians of Seedlog and Kafka.
    bars: Vec<(String, [f64; 2])>,
}

impl Report {
    pub(crate) fn start() -> Self {
        println!(
            "| Workload | Flush | Unit | Seedlog | Kafka | Ratio (range) |\n| --- | --- | --- | ---: | ---: | ---: |"
        );
        Self { bars: Vec::new() }
    }

    /// Prints the medians, their ratio, and the range of the ratios of single rounds.
    pub(crate) fn add(
        &mut self,
        workload: &str,
        policy: &str,
        metric: &Metric,
        sides: &[Vec<&Sample>; 2],
    ) {
        let of = metric.of;
        let [ours, kafka] = sides
            .each_ref()
            .map(|rounds| sorted(rounds.iter().copied().map(of))[rounds.len() / 2]);
        let ratios = sorted(
            sides[0]
                .iter()
                .zip(&sides[1])
                .map(|(ours, kafka)| of(ours) / of(kafka)),
        );
        let digits = if ours.min(kafka) < 10.0 { 2 } else { 0 };
        println!(
            "| {workload} | {policy} | {} | {ours:.digits$} | {kafka:.digits$} | {:.2} ({:.2}–{:.2}) |",
            metric.unit,
            ours / kafka,
            ratios[0],
            ratios[ratios.len() - 1]
        );
        if metric.unit == THROUGHPUT.unit {
            self.bars
                .push((format!("{workload}, {policy}"), [ours, kafka]));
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
