//! Gives a broker process a disk that can hang and a name with three addresses, through `LD_PRELOAD`.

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

/// Compiles the library and preloads it from the node's next start on.
pub fn install(site: &mut Site) -> Disk {
    let (library, gate) = (
        site.folder.join("preload.so"),
        site.folder.join("fsync-gate"),
    );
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
