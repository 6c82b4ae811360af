//! The ways in which one file is corrupted.

use bytes::Bytes;
use seedlog_core::storage::{FileId, FileOp, FilePath, LogDirId, WriteData};
use seedlog_sim::disk::{Disk, field_bits};

/// Of more batches, entries or lines than this, only the first, the middle and the last are corrupted.
const GROUPS_MAX: usize = 10;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Edit {
    Flip {
        at: usize,
        bit: usize,
    },
    Shorten {
        to: usize,
    },
    Zero {
        from: usize,
    },
    Remove,
    /// Removes a segment together with its indexes.
    RemoveSegment,
    AddSuffix,
    /// Changes the offset in the file's name.
    Renumber {
        by: i64,
    },
}

/// Lists the edits of a file.
///
/// # Panics
/// If the file is of an unknown kind.
pub(crate) fn edits(path: &str, bytes: &[u8]) -> Vec<Edit> {
    let groups = field_bits(path, bytes);
    let mut groups = groups
        .unwrap_or_else(|| panic!("{path} is of an unknown kind: add its fields to `field_bits`"));
    if groups.len() > GROUPS_MAX {
        groups = [0, groups.len() / 2, groups.len() - 1]
            .map(|at| groups[at].clone())
            .into();
    }
    let flips = groups.iter().flatten().map(|bit| Edit::Flip {
        at: bit / 8,
        bit: bit % 8,
    });
    let mut edits: Vec<Edit> = flips.chain([Edit::Remove, Edit::AddSuffix]).collect();
    if let Some(last) = groups.last().and_then(|bits| bits.iter().min()) {
        let mut positions = vec![0, last / 8, bytes.len() - 1];
        positions.dedup();
        edits.extend(
            positions
                .iter()
                .flat_map(|&at| [Edit::Shorten { to: at }, Edit::Zero { from: at }]),
        );
    }
    if path.ends_with(".log") {
        edits.push(Edit::RemoveSegment);
    }
    let renumberings = [-1, 1, 1_000]
        .into_iter()
        .filter(|by| renumbered(path, *by).is_some());
    edits.extend(renumberings.map(|by| Edit::Renumber { by }));
    edits
}

impl Edit {
    pub(crate) fn apply(self, disk: &mut Disk, path: &str) {
        let mut bytes = disk
            .read_file(path)
            .expect("the set-up is deterministic")
            .to_vec();
        match self {
            Self::Flip { at, bit } => bytes[at] ^= 1 << bit,
            Self::Shorten { to } => bytes.truncate(to),
            Self::Zero { from } => bytes[from..].fill(0),
            Self::Remove => return remove(disk, file_path(path)),
            Self::RemoveSegment => {
                for suffix in [".log", ".index", ".timeindex"] {
                    remove(disk, file_path(&path.replace(".log", suffix)));
                }
                return;
            }
            Self::AddSuffix | Self::Renumber { .. } => {
                let (from, to) = (file_path(path), file_path(&self.new_path(path)));
                return perform(disk, [FileOp::Rename { from, to }]);
            }
        }
        write(disk, file_path(path), bytes.into());
    }

    pub(crate) fn new_path(self, path: &str) -> String {
        match self {
            Self::AddSuffix => format!("{path}.bak"),
            Self::Renumber { by } => renumbered(path, by).expect("the name has an offset"),
            _ => path.to_owned(),
        }
    }
}

/// Writes in place, so that a running broker's open file changes too.
pub(crate) fn write(disk: &mut Disk, path: FilePath, bytes: Bytes) {
    let (file, len) = (FileId(u64::MAX), bytes.len() as u64);
    let ops = [
        FileOp::Open {
            file,
            path,
            create: true,
        },
        FileOp::Write {
            file,
            at: 0,
            data: WriteData::from_body(bytes),
        },
        FileOp::Truncate { file, len },
        FileOp::Close { file },
    ];
    perform(disk, ops);
}

pub(crate) fn remove(disk: &mut Disk, path: FilePath) {
    if disk.read_file(path.relative()).is_some() {
        perform(disk, [FileOp::Remove { path }]);
    }
}

fn perform(disk: &mut Disk, ops: impl IntoIterator<Item = FileOp>) {
    for op in ops {
        disk.apply(&op).expect("the disk is healthy");
    }
}

fn file_path(path: &str) -> FilePath {
    path.split('/')
        .fold(FilePath::root(LogDirId(0)), |path, name| path.join(name))
}

fn renumbered(path: &str, by: i64) -> Option<String> {
    let (directory, name) = path.split_once('/')?;
    let (digits, rest) = name.split_at_checked(20)?;
    let offset = digits.parse::<u64>().ok()?.checked_add_signed(by)?;
    Some(format!("{directory}/{offset:020}{rest}"))
}
