//! Gives a broker process a disk that can hang or ignores case, and a wall clock and a name server of its own, through `LD_PRELOAD`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::broker::Site;

/// Resolves to 127.0.0.1, 127.0.0.2 and 127.0.0.3.
pub const HEADLESS_NAME: &str = "headless.test";

/// Controls the fsyncs of one node.
#[derive(Debug)]
pub struct Disk {
    gate: PathBuf,
}

impl Disk {
    /// Every fsync blocks from now on.
    pub fn hang(&self) {
        fs::write(&self.gate, "").expect("a file below target/ can be written");
    }

    /// Every fsync blocks from now on, except those of the metadata log.
    pub fn hang_partitions(&self) {
        replace(&self.gate, "partitions");
    }

    pub fn resume(&self) {
        fs::remove_file(&self.gate).expect("the disk hangs");
    }
}

/// The wall clock of one node.
#[derive(Debug)]
pub struct Clock(PathBuf);

impl Clock {
    pub fn install(site: &mut Site) -> Self {
        install(site);
        let offset = site.dir.join("clock-offset");
        site.environment.push(("CLOCK_OFFSET", offset.clone()));
        Self(offset)
    }

    /// Sets the clock this many hours ahead of the true time, also while the node runs.
    pub fn set(&self, hours: i64) {
        replace(&self.0, &(hours * 3600).to_string());
    }
}

/// Replaces a file atomically, since a node may be reading it.
fn replace(file: &Path, text: &str) {
    let next = file.with_extension("next");
    fs::write(&next, text)
        .and_then(|()| fs::rename(next, file))
        .expect("a file below target/ can be written");
}

/// The suffix of canonical names.
pub const DOMAIN: &str = ".cluster.test";

/// The name server of some nodes. It fails for every name in `.test` that is not set.
#[derive(Debug)]
pub struct Names(PathBuf);

impl Names {
    pub fn install(sites: &mut [Site]) -> Self {
        let table = sites[0].log().with_file_name("names");
        for site in sites {
            install(site);
            site.environment.push(("NAME_TABLE", table.clone()));
        }
        Self(table)
    }

    /// Each entry has a name, the duration of its lookup in milliseconds, and its addresses separated by spaces.
    pub fn set(&self, entries: &[(&str, u32, &str)]) {
        let lines = entries
            .iter()
            .map(|(name, delay, addresses)| format!("{name} {name}{DOMAIN} {delay} {addresses}\n"));
        replace(&self.0, &lines.collect::<String>());
    }
}

/// Compiles the library and preloads it from the node's next start on.
pub fn install(site: &mut Site) -> Disk {
    let gate = site.dir.join("fsync-gate");
    preload(site, "preload");
    site.environment.push(("FSYNC_GATE", gate.clone()));
    Disk { gate }
}

/// Makes each fsync of the node take longer, from its next start on.
pub fn slow_down_fsyncs(site: &mut Site, millis: u32) {
    install(site);
    (site.environment).push(("FSYNC_DELAY_MS", millis.to_string().into()));
}

/// Makes the node's log directory ignore the case of names. This replaces the other library.
pub fn ignore_case(site: &mut Site) {
    preload(site, "case_folding");
    site.environment.push(("CASE_FOLDED_DIR", site.log_dir()));
}

fn preload(site: &mut Site, name: &str) {
    let library = site.dir.join(format!("{name}.so"));
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .arg(format!("{}/src/{name}.c", env!("CARGO_MANIFEST_DIR")))
        .arg("-ldl")
        .status();
    assert!(status.expect("a C compiler is installed").success());
    site.environment = vec![("LD_PRELOAD", library)];
}
