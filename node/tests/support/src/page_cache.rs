//! Moves one topic's segments into and out of the page cache, and leaves the rest of the machine alone.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use rustix::fs::{Advice, fadvise};

/// The segment files of a topic, with their sizes at one moment.
#[derive(Debug, Default)]
pub struct Segments(BTreeMap<PathBuf, u64>);

impl Segments {
    pub fn of(log_dir: &Path, topic: &str, partitions: i32) -> Self {
        let dirs = (0..partitions).map(|it| log_dir.join(format!("{topic}-{it}")));
        // Other brokers may have some of the partitions.
        let dirs = dirs.filter(|dir| dir.exists());
        let files = dirs.flat_map(|dir| fs::read_dir(dir).expect("the segments are readable"));
        let files = files.map(|entry| entry.expect("the segments are readable").path());
        let segments = files.filter(|file| file.extension().is_some_and(|it| it == "log"));
        let sized = segments.map(|file| {
            let size = fs::metadata(&file)
                .expect("the segments are readable")
                .len();
            (file, size)
        });
        Self(sized.collect())
    }

    /// Drops their pages, except dirty ones.
    pub fn evict(&self) {
        for file in self.0.keys() {
            fadvise(
                File::open(file).expect("the segments are readable"),
                0,
                None,
                Advice::DontNeed,
            )
            .expect("the segments are readable");
        }
    }

    /// Reads what was appended since `earlier`, so that all of it is cached.
    pub fn load_since(&self, earlier: &Self) {
        let mut buffer = vec![0; 256 << 10];
        for (path, &size) in &self.0 {
            let (file, from) = (
                File::open(path).expect("the segments are readable"),
                earlier.0.get(path),
            );
            for at in (from.copied().unwrap_or(0)..size).step_by(buffer.len()) {
                let bytes = buffer.len().min((size - at) as usize);
                file.read_exact_at(&mut buffer[..bytes], at)
                    .expect("the segments are readable");
            }
        }
    }
}
