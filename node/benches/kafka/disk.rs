//! Measures raw disk throughput.

use std::{
    fs::{self, File},
    io::Write as _,
    path::Path,
    time::{Duration, Instant},
};

const FSYNC_BYTES: usize = 32 << 20;

/// Returns the MB/s of appending to one file through the page cache, with an fsync after every 32 MiB.
pub(crate) fn throughput(dir: &Path, round: Duration) -> f64 {
    let chunk: Vec<u8> = (0..=250).cycle().take(1 << 20).collect();
    let path = dir.join("disk");
    let mut file = File::create(&path).unwrap();
    let (begin, mut bytes) = (Instant::now(), 0);
    while begin.elapsed() < round {
        (0..FSYNC_BYTES / chunk.len()).for_each(|_| file.write_all(&chunk).unwrap());
        file.sync_data().unwrap();
        bytes += FSYNC_BYTES;
    }
    let rate = bytes as f64 / 1e6 / begin.elapsed().as_secs_f64();
    drop(file);
    fs::remove_file(path).unwrap();
    rustix::fs::sync();
    rate
}
