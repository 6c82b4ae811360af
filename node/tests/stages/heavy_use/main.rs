//! Heavy use of real processes with default settings, by franz-go's producers and consumers and by raw clients. No fault is injected.
//!
//! No process may exit. Every client must be served, stay connected, and reach the end with the right records. The bytes on the
//! wire, from files and from the object store must stay within a small multiple of those delivered. Memory must stay within the
//! budget, and return. Readers that are paused or slow must not delay a fast one.
//!
//! Run it with `cargo test --test heavy_use`. After `--`, words select the cases whose names contain one of them, and `--list`
//! prints the names. `SEEDLOG_BIN` overrides the binary under test. A failed case leaves its directory for inspection.

mod cases;
mod ethernet;
mod fetches;
mod franz_go;
mod link;
mod member;
mod neighbours;
mod nodes;
mod reads;
mod topics;

use std::{
    fs,
    panic::{RefUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Instant,
};

use cases::Kind;
use link::Pace;

const TOPIC: &str = "heavy";

/// A case of any kind.
struct Entry {
    name: String,
    /// Takes the nodes' directory. Returns a summary, or panics.
    run: Box<dyn Fn(&Path) -> String + RefUnwindSafe>,
}

impl Entry {
    fn new(name: &str, run: impl Fn(&Path) -> String + RefUnwindSafe + 'static) -> Self {
        Self {
            name: name.to_owned(),
            run: Box::new(run),
        }
    }

    fn dir(&self) -> PathBuf {
        let parent = Path::new(env!("CARGO_TARGET_TMPDIR")).join("heavy-use");
        parent.join(&self.name)
    }
}

fn main() -> ExitCode {
    let mut cases = entries();
    if let Some(name) = ethernet::own_case() {
        let case = cases.iter().find(|case| case.name == name);
        let case = case.expect("the parent has the same cases");
        print!("{}", (case.run)(&case.dir()));
        return ExitCode::SUCCESS;
    }

    let mut words = Vec::from_iter(std::env::args().skip(1));
    let lists = words.extract_if(.., |word| word == "--list").count() > 0;
    cases.retain(|case| words.is_empty() || words.iter().any(|word| case.name.contains(word)));
    if lists {
        cases.iter().for_each(|case| println!("{}", case.name));
        return ExitCode::SUCCESS;
    }

    let mut failed = 0;
    for case in &cases {
        let (dir, from) = (case.dir(), Instant::now());
        let result = catch_unwind(|| (case.run)(&dir));
        let (name, seconds) = (&case.name, from.elapsed().as_secs());
        if let Ok(summary) = result {
            println!("ok {name}: {summary} ({seconds} s)");
            fs::remove_dir_all(&dir).expect("the nodes have stopped");
        } else {
            println!("FAILED {name}: see {} ({seconds} s)", dir.display());
            failed += 1;
        }
    }
    println!("{} passed, {failed} failed", cases.len() - failed);
    ExitCode::from(u8::from(failed > 0 || cases.is_empty()))
}

fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    for case in cases::all() {
        let name = case.name.clone();
        entries.push(Entry::new(&name, move |dir| franz_go::run(&case, dir)));
    }

    entries.extend([
        Entry::new("reads_min-bytes_1-consumer", |dir| {
            fetches::min_bytes(dir, 1, fetches::FIVE_MB_IN_TEN_SECONDS)
        }),
        Entry::new("reads_min-bytes_20-consumers", |dir| {
            fetches::min_bytes(dir, 20, fetches::ONE_MB_IN_FIVE_SECONDS)
        }),
        Entry::new("reads_full-responses_300kb", |dir| {
            fetches::full_responses(dir, 300_000)
        }),
        Entry::new("reads_full-responses_15kb", |dir| {
            fetches::full_responses(dir, 15_000)
        }),
        Entry::new("reads_cold-backlog", fetches::cold_backlog),
        Entry::new("reads_new-replica", |dir| fetches::new_replica(dir, false)),
        Entry::new("reads_new-replica_cold", |dir| {
            fetches::new_replica(dir, true)
        }),
    ]);

    for kind in [Kind::Plain, Kind::Compacted, Kind::Tiered] {
        for pace in [Pace::Paused, Pace::Slow] {
            let name = format!("neighbours_{kind:?}_{pace:?}").to_lowercase();
            entries.push(Entry::new(&name.clone(), move |dir| {
                ethernet::run(&name, || neighbours::run(dir, kind, pace))
            }));
        }
    }
    entries
}
