//! Interleaved rounds, and a table of their medians. The floor benchmark includes this file too.

use crate::report::sorted;

/// Measures each side `count` times, reversing their order every round. Returns the rounds of each side.
pub(crate) fn compare(
    title: &str,
    count: usize,
    sides: &[&str],
    columns: &[&str],
    mut measure: impl FnMut(usize) -> Vec<f64>,
) -> Vec<Vec<Vec<f64>>> {
    let mut samples = vec![Vec::new(); sides.len()];
    let mut order: Vec<usize> = (0..sides.len()).collect();
    eprintln!("{title}: {columns:?}");
    for round in 1..=count {
        for &side in &order {
            let sample = measure(side);
            eprintln!("round {round}, {}: {sample:.2?}", sides[side]);
            samples[side].push(sample);
        }
        order.reverse();
    }
    println!("\n| {title} | {} |", columns.join(" | "));
    println!("| --- |{}", " ---: |".repeat(columns.len()));
    for (side, rounds) in sides.iter().zip(&samples) {
        let cells: Vec<String> = (0..columns.len())
            .map(|at| summary(rounds.iter().map(|round| round[at])))
            .collect();
        println!("| {side} | {} |", cells.join(" | "));
    }
    samples
}

/// Formats the median and the range.
pub(crate) fn summary(values: impl Iterator<Item = f64>) -> String {
    let values = sorted(values);
    let median = values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]);
    let (least, most) = (values[0], values[values.len() - 1]);
    let digits = if median < 20.0 { 2 } else { 0 };
    format!("{median:.digits$} ({least:.digits$}–{most:.digits$})")
}
