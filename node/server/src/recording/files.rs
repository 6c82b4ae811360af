//! The directory of recordings, and their limits.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::LazyLock,
};

use seedlog_core::{
    broker::BrokerConfig,
    config::{StaticConfig, broker_keys},
    ids::NodeId,
    time::Timestamp,
};

use crate::files::Space;

/// Counting each file as at least this large also bounds their number.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// A recording leaves this much of its volume free, or a twentieth if that is less: the logs may be on it.
const RESERVE_BYTES_MAX: u64 = 1 << 30;

/// The version, and the executable's length and checksum.
pub static BUILD_ID: LazyLock<String> = LazyLock::new(|| {
    let hash = || -> io::Result<u64> {
        // The path of a running executable may have been replaced.
        let file =
            File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
        let (mut checksum, mut buffer) = (0, Vec::new());
        while (&file).take(1 << 16).read_to_end(&mut buffer)? > 0 {
            checksum = crc32c::crc32c_append(checksum, &buffer);
            buffer.clear();
        }
        Ok((file.metadata()?.len() << 32) | u64::from(checksum))
    };
    let hash = hash().map_or_else(|_| "unknown".to_owned(), |hash| format!("{hash:016x}"));
    format!("{}+{hash}", env!("CARGO_PKG_VERSION"))
});

#[derive(Debug)]
pub(super) struct Settings {
    directory: PathBuf,
    file_bytes_max: u64,
    directory_bytes_max: u64,
}

impl Settings {
    /// Returns `None` if recording is off.
    pub(super) fn of(config: &BrokerConfig) -> Option<Self> {
        let directory = config
            .properties
            .get(broker_keys::SEEDLOG_RECORD_DIR.name())
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())?;
        let fixed = StaticConfig::new(config.properties.clone()).ok()?;
        let number = |setting| u64::try_from(fixed.get::<i64>(setting)?).ok();

        let directory_bytes_max = number(broker_keys::SEEDLOG_RECORD_DIR_MAX_BYTES)?;
        // The restart after a crash must keep the recording of that crash.
        let file_bytes_max =
            number(broker_keys::SEEDLOG_RECORD_FILE_MAX_BYTES)?.min(directory_bytes_max / 2);
        Some(Self {
            directory: directory.into(),
            file_bytes_max,
            directory_bytes_max,
        })
    }

    /// Creates the file of one start, after deleting the node's oldest recordings to make room for it.
    pub(super) fn create(&self, node: NodeId, start: Timestamp) -> io::Result<RecordingFile> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        let prefix = format!("node-{node}-");
        let mut earlier: Vec<(i64, PathBuf, u64)> = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let (entry, time) = (entry?, |name: &str| {
                name.strip_prefix(&prefix)?
                    .strip_suffix(".rec")?
                    .parse()
                    .ok()
            });
            if let Some(time) = entry.file_name().to_str().and_then(time) {
                earlier.push((
                    time,
                    entry.path(),
                    entry.metadata()?.len().max(FILE_BYTES_MIN),
                ));
            }
        }
        earlier.sort();
        let mut total = self.file_bytes_max;
        for (_, path, len) in earlier.iter().rev() {
            total = total.saturating_add(*len);
            if total > self.directory_bytes_max
                && Some(path) != earlier.last().map(|(_, newest, _)| newest)
            {
                fs::remove_file(path)?;
            }
        }
        // The names keep the order of the starts if the clock steps back.
        let time = earlier
            .last()
            .map_or(0, |(time, ..)| time.saturating_add(1))
            .max(start.as_millis());
        let path = self.directory.join(format!("{prefix}{time}.rec"));
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        Ok(RecordingFile {
            file,
            path,
            len: 0,
            len_max: self.file_bytes_max,
        })
    }
}

#[derive(Debug)]
pub(super) struct RecordingFile {
    file: File,
    path: PathBuf,
    len: u64,
    len_max: u64,
}

impl RecordingFile {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let len = bytes.len() as u64;
        self.len += len;
        if self.len > self.len_max {
            return Err(io::Error::other(format!(
                "it has reached {} bytes: seedlog.record.file.max.bytes, or half of seedlog.record.dir.max.bytes",
                self.len_max
            )));
        }
        if let Some(Space { size, free }) = Space::of(&self.path)
            && let reserve = RESERVE_BYTES_MAX.min(size / 20)
            && free < reserve + len
        {
            return Err(io::Error::other(format!(
                "its volume would have less than {reserve} bytes free"
            )));
        }
        self.file.write_all(bytes)
    }
}
