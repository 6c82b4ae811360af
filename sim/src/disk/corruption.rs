//! Corrupts data at rest.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Disk, InodeId, field_bits};
use crate::{plan::Glob, random::Stream};

/// A kind of corruption at rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Corruption {
    /// One bit flips.
    FlipBit,
    /// The file is truncated.
    Truncate,
    /// The file reads as zeros from some position on.
    Zero,
    /// The file is gone.
    Remove,
    /// The file's whole directory is gone.
    RemoveDirectory,
    /// One bit flips in a field that no CRC of a batch covers: an offset, an epoch, a length or an id.
    FlipField,
}

impl Corruption {
    /// Returns the counter name.
    #[must_use]
    pub const fn kind(self) -> &'static str {
        match self {
            Self::FlipBit => "bit-flip",
            Self::FlipField => "field-flip",
            Self::Truncate => "file-cut",
            Self::Zero => "file-zeroed",
            Self::Remove => "file-lost",
            Self::RemoveDirectory => "directory-lost",
        }
    }
}

/// The location of an injected corruption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptionSite {
    /// The file.
    pub path: String,
    /// Position of the first bad byte.
    pub at: usize,
}

impl CorruptionSite {
    pub(crate) fn new(path: impl Into<String>, at: usize) -> Self {
        let path = path.into();
        Self { path, at }
    }
}

impl Disk {
    /// Corrupts a random matching file that is not `spared`; `None` if no non-empty file matches. Data that is only in the page cache is not affected.
    pub(crate) fn corrupt(
        &mut self,
        corruption: Corruption,
        file: &Glob,
        spared: &[String],
        stream: &mut Stream,
    ) -> Option<CorruptionSite> {
        if corruption == Corruption::FlipField {
            return self.flip_field(file, stream);
        }
        let files = self.tree.walk().into_iter();
        let candidates: Vec<Candidate> = files
            .filter(|(path, _)| file.matches(path) && !spared.contains(path))
            .filter_map(|(path, id)| {
                let (_, safe) = self.content(id)?;
                (safe > 0).then_some((path, id, safe))
            })
            .collect();
        if candidates.is_empty() {
            return None;
        }
        // Half of the time, favour recent writes: the newest file of a directory, or the tail of a file.
        let among = if stream.one_in(2) {
            newest(&candidates)
        } else {
            candidates
        };
        let (path, id, safe) = stream.pick(&among).clone();
        let content = self.tree.file_mut(id)?;
        let at = if stream.one_in(2) {
            stream.index(safe)
        } else {
            safe - 1 - stream.index(safe.div_ceil(LAST_PART))
        };
        match corruption {
            Corruption::FlipBit | Corruption::FlipField => {
                content.flip_bit(at, stream.below(8).to_le_bytes()[0])
            }
            Corruption::Truncate => content.corrupt(at, false),
            Corruption::Zero => content.corrupt(at, true),
            Corruption::Remove => self.tree.lose_file(id),
            Corruption::RemoveDirectory => self.lose_directory_of(&path, id),
        }
        self.step += 1;
        self.ledger.drop_corrupted(&self.tree, id);
        let at = if matches!(corruption, Corruption::Remove | Corruption::RemoveDirectory) {
            0
        } else {
            at
        };
        Some(CorruptionSite { path, at })
    }

    /// A running broker sends its newest writes from the page cache unverified, so its active segments are spared.
    fn flip_field(&mut self, file: &Glob, stream: &mut Stream) -> Option<CorruptionSite> {
        let is_active = |path: &str, id: InodeId| {
            let directory = path.split('/').next().unwrap_or_default();
            !self.handles.is_empty() && self.segments_in(directory).next_back() == Some(id)
        };
        let mut files = self.tree.walk();
        files.retain(|(path, id)| file.matches(path) && !is_active(path, *id));
        let fields = files.into_iter().filter_map(|(path, id)| {
            let (bytes, durable) = self.content(id)?;
            let bits = field_bits(&path, &bytes[..durable])?.concat();
            (!bits.is_empty()).then_some((path, id, bits))
        });
        let candidates: Vec<_> = fields.collect();
        let (path, id, bits) = (!candidates.is_empty()).then(|| stream.pick(&candidates))?;
        let bit = *stream.pick(bits);
        self.tree
            .file_mut(*id)?
            .flip_bit(bit / 8, bit.to_le_bytes()[0]);
        self.step += 1;
        self.ledger.drop_corrupted(&self.tree, *id);
        Some(CorruptionSite::new(path.clone(), bit / 8))
    }

    fn lose_directory_of(&mut self, path: &str, file: InodeId) {
        let directory = self
            .tree
            .inode(file)
            .and_then(|inode| Some(inode.parent.as_ref()?.0));
        let prefix = path.trim_end_matches(|letter| letter != '/');
        for (_, id) in self
            .tree
            .walk()
            .into_iter()
            .filter(|(path, _)| path.starts_with(prefix))
        {
            self.tree.lose_file(id);
            self.ledger.drop_corrupted(&self.tree, id);
        }
        if let Some(directory) = directory {
            self.tree.lose_file(directory);
        }
    }
}

/// A file, and the length of its fsynced prefix.
type Candidate = (String, InodeId, usize);

/// Returns the last file of each kind in each directory.
fn newest(files: &[Candidate]) -> Vec<Candidate> {
    let mut last = BTreeMap::new();
    for file in files {
        let (directory, name) = file.0.rsplit_once('/').unwrap_or(("", &file.0));
        let kind = name.rsplit_once('.').map_or("", |(_, kind)| kind);
        // The files come in order of their paths.
        last.insert((directory, kind), file.clone());
    }
    last.into_values().collect()
}

/// A file's tail is its length divided by this.
const LAST_PART: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_files_are_the_last_of_each_directory_and_kind() {
        let paths = [
            "a/0.index",
            "a/0.log",
            "a/7.index",
            "a/7.log",
            "b/0.log",
            "meta",
        ];
        let files: Vec<Candidate> = (0..)
            .zip(paths)
            .map(|(id, path)| (path.to_owned(), InodeId(id), 1))
            .collect();
        let newest = newest(&files);
        let paths: Vec<&str> = newest.iter().map(|(path, ..)| path.as_str()).collect();
        assert_eq!(paths, ["meta", "a/7.index", "a/7.log", "b/0.log"]);
    }
}
