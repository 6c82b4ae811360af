//! The workloads of franz-go: a table that covers every pair of values, and some with a purpose of their own.

use std::collections::BTreeSet;

use self::{
    Clients::{Few, Many, Slow},
    Kind::{Compacted, Mirror, Plain, Share, Tiered, Transactional},
};
use crate::nodes::Setup;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Compacted,
    Transactional,
    Tiered,
    Mirror,
    Share,
}

#[derive(Clone, Copy, Debug)]
enum Clients {
    Few,
    Many,
    Slow,
}

/// A number of equal clients: see `clients/go/heavy`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crowd {
    pub(crate) count: usize,
    pub(crate) parts: usize,
    pub(crate) seconds: u32,
}

#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) size: usize,
    pub(crate) records: usize,
    pub(crate) partitions: i32,
    pub(crate) writers: Crowd,
    pub(crate) readers: Vec<Crowd>,
    pub(crate) has_quotas: bool,
    pub(crate) has_few_files: bool,
    pub(crate) io_threads: usize,
    pub(crate) nodes: usize,
}

impl Case {
    pub(crate) fn setup(&self) -> Setup {
        Setup {
            compacts: self.kind == Compacted,
            has_few_files: self.has_few_files,
            io_threads: Some(self.io_threads),
            ..Setup::plain(self.nodes, self.partitions)
        }
    }
}

const KB_1: usize = 1_000;
const KB_900: usize = 900_000;
const MB_15: usize = 15_000_000;

/// The kind of topic, the record size, writers, readers, quotas, a low limit of open files, I/O threads and nodes.
type Row = (Kind, usize, Clients, Clients, bool, bool, usize, usize);

/// The number of values in each column.
const VALUES: [usize; 8] = [6, 3, 3, 3, 2, 2, 2, 2];

const PAIRS: [Row; 18] = [
    (Plain, KB_1, Few, Few, true, true, 4, 1),
    (Plain, KB_900, Many, Slow, false, true, 0, 3),
    (Plain, MB_15, Slow, Many, false, false, 0, 3),
    (Compacted, KB_1, Many, Many, false, true, 0, 3),
    (Compacted, KB_900, Slow, Few, true, false, 0, 3),
    (Compacted, MB_15, Few, Slow, true, true, 4, 1),
    (Transactional, KB_1, Slow, Slow, false, false, 4, 1),
    (Transactional, KB_900, Few, Many, false, false, 4, 3),
    (Transactional, MB_15, Many, Few, true, true, 0, 3),
    (Tiered, KB_1, Few, Many, true, false, 4, 1),
    (Tiered, KB_900, Many, Few, false, false, 4, 3),
    (Tiered, MB_15, Slow, Slow, true, true, 0, 3),
    (Mirror, KB_1, Many, Slow, true, true, 4, 3),
    (Mirror, KB_900, Slow, Many, false, false, 4, 1),
    (Mirror, MB_15, Few, Few, true, true, 0, 3),
    (Share, KB_1, Slow, Few, false, false, 4, 3),
    (Share, KB_900, Few, Slow, true, false, 4, 3),
    (Share, MB_15, Many, Many, false, true, 0, 1),
];

pub(crate) fn all() -> Vec<Case> {
    assert_pairs_are_covered();
    let mut cases = Vec::from_iter(PAIRS.map(case));
    cases.extend([
        slow_replay(2, 0),
        slow_replay(3, 4),
        slow_uploads(),
        wide_fetches(),
    ]);
    cases
}

/// Returns a row's values as they appear in its name.
fn words(row: Row) -> [String; 8] {
    let (kind, size, writers, readers, has_quotas, has_few_files, io_threads, nodes) = row;
    let words = [
        format!("{kind:?}"),
        format!("{}kb", size / 1_000),
        format!("{writers:?}-writers"),
        format!("{readers:?}-readers"),
        (if has_quotas { "quotas" } else { "unlimited" }).to_owned(),
        (if has_few_files {
            "few-files"
        } else {
            "many-files"
        })
        .to_owned(),
        format!("threads-{io_threads}"),
        format!("nodes-{nodes}"),
    ];
    words.map(|word| word.to_lowercase())
}

fn assert_pairs_are_covered() {
    let rows = PAIRS.map(words);
    for second in 0..VALUES.len() {
        for first in 0..second {
            let pairs = BTreeSet::from_iter(rows.iter().map(|row| (&row[first], &row[second])));
            assert_eq!(pairs.len(), VALUES[first] * VALUES[second], "{pairs:?}");
        }
    }
}

const fn crowd(count: usize, parts: usize, seconds: u32) -> Crowd {
    Crowd {
        count,
        parts,
        seconds,
    }
}

fn case(row: Row) -> Case {
    let (kind, size, writers, readers, has_quotas, has_few_files, io_threads, nodes) = row;
    // The large records together exceed every share of the memory budget.
    let (records, partitions_max) = match size {
        KB_1 => (80_000, 800),
        KB_900 => (240, 120),
        _ => (20, 10),
    };
    Case {
        name: words(row).join("_"),
        kind,
        size,
        records,
        partitions: partitions_max.min(if has_few_files { i32::MAX } else { 20 }),
        writers: match writers {
            Few => crowd(2, 1, 0),
            Many => crowd(records.min(48), 1, 0),
            Slow => crowd(20, 1, 8),
        },
        readers: match readers {
            Few => vec![crowd(2, 1, 0)],
            Many => vec![crowd(48, 10, 0)],
            Slow => vec![crowd(20, 10, 10), crowd(2, 1, 0)],
        },
        has_quotas,
        has_few_files,
        io_threads,
        nodes,
    }
}

/// Consumers replay 40 MB each at 2 to 3 MB/s, so their read-ahead fills the cache of the object store.
fn slow_replay(readers: usize, io_threads: usize) -> Case {
    Case {
        name: format!("slow-replay_threads-{io_threads}"),
        records: 160_000,
        partitions: 4,
        readers: vec![crowd(readers, 4, 18)],
        ..case((Tiered, KB_1, Few, Few, false, false, io_threads, 1))
    }
}

/// Each request takes over 30 s, and together they are larger than the memory for requests.
fn slow_uploads() -> Case {
    Case {
        name: "slow-uploads".to_owned(),
        records: 10,
        writers: crowd(10, 1, 34),
        ..case((Plain, MB_15, Slow, Few, false, false, 4, 1))
    }
}

/// Unsent responses have ranges of more files than the node may open.
fn wide_fetches() -> Case {
    Case {
        name: "wide-fetches".to_owned(),
        records: 160_000,
        partitions: 1_600,
        readers: vec![crowd(4, 4, 10)],
        ..case((Plain, KB_1, Few, Slow, false, true, 0, 1))
    }
}
