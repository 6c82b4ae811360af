//! Gives a broker process a disk that can hang and a name server of its own, through `LD_PRELOAD`.

use std::{fs, path::PathBuf, process::Command};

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

    pub fn resume(&self) {
        fs::remove_file(&self.gate).expect("the disk hangs");
    }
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
        let next = self.0.with_extension("next");
        fs::write(&next, lines.collect::<String>())
            .and_then(|()| fs::rename(next, &self.0))
            .expect("a file below target/ can be written");
    }
}

/// Compiles the library and preloads it from the node's next start on.
pub fn install(site: &mut Site) -> Disk {
    let (library, gate) = (site.dir.join("preload.so"), site.dir.join("fsync-gate"));
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&library)
        .args([
            concat!(env!("CARGO_MANIFEST_DIR"), "/src/preload.c"),
            "-ldl",
        ])
        .status();
    assert!(status.expect("a C compiler is installed").success());
    site.environment = vec![("LD_PRELOAD", library), ("FSYNC_GATE", gate.clone())];
    Disk { gate }
}
