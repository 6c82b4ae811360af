//! Counts that may only fall: fields per struct, and `impl` lines per type.
//!
//! The parsers rely on rustfmt's layout, and see only top-level items.

use std::collections::BTreeMap;

use crate::{
    Faults,
    ceilings::{LARGE_IMPLS, WIDE_STRUCTS},
    limits::{FIELDS_MAX, IMPL_LINES_MAX, SLACK},
    sources::{Source, rust_sources},
    words::identifiers,
};

type Counts = BTreeMap<String, usize>;

struct Ratchet {
    /// The name of `ceilings` in `ceilings.rs`.
    table: &'static str,
    ceilings: &'static [(&'static str, usize)],
    /// The ceiling of everything that is not listed.
    limit: usize,
    /// How far a count may fall before its ceiling must follow.
    slack: usize,
    /// A suggested ceiling is rounded up to a multiple of this.
    step: usize,
    remedy: &'static str,
}

impl Ratchet {
    fn check(&self, counts: &Counts) -> Faults {
        let mut faults = Faults::default();
        for (name, count) in counts {
            let listed = self.ceilings.iter().find(|(listed, _)| listed == name);
            let ceiling = listed.map_or(self.limit, |(_, ceiling)| *ceiling);
            if *count > ceiling {
                let what = format!("{count}, {ceiling} are allowed: {}", self.remedy);
                faults.add(name, 0, &what);
            }
        }
        for (name, ceiling) in self.ceilings {
            let count = counts.get(*name).copied().unwrap_or(0);
            if count <= self.limit || count + self.slack < *ceiling {
                let what = format!("{count}: lower its ceiling, or take it off the list");
                faults.add(name, 0, &what);
            }
        }
        if !faults.0.is_empty() {
            faults.0 += &self.current_table(counts);
        }
        faults
    }

    /// Returns the table for these counts, to paste into `ceilings.rs`.
    fn current_table(&self, counts: &Counts) -> String {
        let rows: Vec<String> = counts
            .iter()
            .filter(|(_, count)| **count > self.limit)
            .map(|(name, count)| {
                format!("    ({name:?}, {}),\n", count.next_multiple_of(self.step))
            })
            .collect();
        let (table, rows) = (self.table, rows.concat());
        format!("\npub(crate) const {table}: &[(&str, usize)] = &[\n{rows}];\n")
    }
}

#[test]
fn structs_gain_no_fields_above_the_limit() {
    let mut counts = Counts::new();
    for source in production_sources() {
        for (name, fields) in struct_fields(source) {
            let count = counts.entry(qualified(source, &name)).or_default();
            *count = fields.max(*count);
        }
    }
    let ratchet = Ratchet {
        table: "WIDE_STRUCTS",
        ceilings: WIDE_STRUCTS,
        limit: FIELDS_MAX,
        slack: 0,
        step: 1,
        remedy: "group related fields into a type of their own",
    };
    ratchet.check(&counts).none();
}

#[test]
fn types_gain_no_impl_lines_above_the_limit() {
    let mut counts = Counts::new();
    for source in production_sources() {
        for (name, lines) in impl_lines(source) {
            *counts.entry(qualified(source, &name)).or_default() += lines;
        }
    }
    let ratchet = Ratchet {
        table: "LARGE_IMPLS",
        ceilings: LARGE_IMPLS,
        limit: IMPL_LINES_MAX,
        slack: SLACK,
        step: SLACK / 2,
        remedy: "move some state and its methods into a type of their own",
    };
    ratchet.check(&counts).none();
}

fn production_sources() -> impl Iterator<Item = &'static Source> {
    rust_sources().filter(|source| !source.is_test() && !source.name.contains("_tests"))
}

/// Returns the top-level module of a file of the core, or the top-level directory of any other.
fn module(source: &Source) -> &str {
    let path = source.core_path().unwrap_or(&source.name);
    let end = source.name.len() - path.len() + path.find('/').unwrap_or(path.len());
    source.name[..end].trim_end_matches(".rs")
}

/// Types of the same name in one module share an entry.
fn qualified(source: &Source, name: &str) -> String {
    format!("{}::{name}", module(source))
}

/// Returns the header and the non-empty code lines of each top-level item with a body.
fn items(source: &Source) -> Vec<(String, Vec<&str>)> {
    let mut items = Vec::new();
    let mut lines = source.code().map(|(_, line)| line.trim_end());
    let mut header = String::new();
    while let Some(line) = lines.next() {
        header = format!("{header} {line}");
        if line.ends_with('{') {
            let body = lines.by_ref().take_while(|line| !line.starts_with('}'));
            let body = body.filter(|line| !line.is_empty()).collect();
            items.push((std::mem::take(&mut header), body));
        } else if line.ends_with([';', '}', ']']) {
            header.clear();
        }
    }
    items
}

fn struct_fields(source: &Source) -> Vec<(String, usize)> {
    let is_field = |line: &str| {
        let rest = line.strip_prefix("    ").unwrap_or_default();
        rest.starts_with(|first: char| first == '_' || first.is_ascii_alphabetic())
    };
    let structs = items(source).into_iter().filter_map(|(header, body)| {
        let mut words = identifiers(&header).skip_while(|word| *word != "struct");
        let fields = body.into_iter().filter(|line| is_field(line)).count();
        Some((words.nth(1)?.to_owned(), fields))
    });
    structs.collect()
}

fn impl_lines(source: &Source) -> Vec<(String, usize)> {
    let impls = items(source).into_iter().filter_map(|(header, body)| {
        let mut depth = 0;
        let mut header = header.replace("->", "");
        header.retain(|letter| {
            depth += i32::from(letter == '<') - i32::from(letter == '>');
            depth == 0
        });
        let mut words = identifiers(&header).take_while(|word| *word != "where");
        words.next().filter(|word| *word == "impl")?;
        Some((words.last()?.to_owned(), body.len()))
    });
    impls.collect()
}

#[test]
fn fields_and_impl_lines_are_counted() {
    let text = "\
use a::{
    b,
};
struct Unit;
#[derive(Debug)]
pub(crate) struct Pair<T> {
    /// One.
    #[serde(default)]
    pub first: Map<
        T,
        u8,
    >,
    _second: u8, // Two.
}
impl Marker for Unit {}
impl<F: Fn() -> u8> From<F> for a::Pair<F>
where
    F: Copy,
{
    // Comments and empty lines are free.

    fn from(_: F) -> Self {
        Self::new()
    }
}
fn free() -> impl Sized {
    0
}";
    let source = Source {
        name: "core/src/log/cleaner/mod.rs".to_owned(),
        text: text.to_owned(),
    };
    assert_eq!(struct_fields(&source), [("Pair".to_owned(), 2)]);
    assert_eq!(impl_lines(&source), [("Pair".to_owned(), 3)]);
    assert_eq!(qualified(&source, "Pair"), "core/src/log::Pair");
}

#[test]
fn ratchet_rejects_growth_and_stale_ceilings() {
    let ratchet = Ratchet {
        table: "TABLE",
        ceilings: &[("old", 20)],
        limit: 10,
        slack: 5,
        step: 5,
        remedy: "split",
    };
    let check = |old, new| {
        let counts = Counts::from([("old".to_owned(), old), ("new".to_owned(), new)]);
        ratchet.check(&counts).0
    };
    assert_eq!(check(20, 10) + &check(15, 0), "");
    assert!(check(21, 0).starts_with("old: 21, 20 are allowed"));
    assert!(check(20, 11).starts_with("new: 11, 10 are allowed"));
    assert!(check(14, 10).ends_with("&[\n    (\"old\", 15),\n];\n"));
}
