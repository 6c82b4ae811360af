//! Lists the log segments of a directory. Checkers do so after most steps, so they start from the newest.

use super::{Disk, InodeId, ledger::Ledger};

impl Disk {
    /// Returns the log segments in a directory, in order of their names.
    #[must_use]
    pub fn segments(&self, folder: &str) -> Vec<InodeId> {
        self.segments_in(folder).collect()
    }

    pub(crate) fn segments_in(&self, directory: &str) -> impl DoubleEndedIterator<Item = InodeId> {
        let entries = self.tree.folders(directory).flatten();
        entries
            .filter(|(name, _)| Ledger::is_log(name))
            .map(|(_, id)| *id)
    }

    pub(crate) fn names_in(&self, directory: &str) -> impl DoubleEndedIterator<Item = &String> {
        self.tree
            .folders(directory)
            .flat_map(|entries| entries.keys())
    }

    /// Returns the segments from the last non-empty one up to which all batches are known to be durable.
    pub(crate) fn tail_segments(&self, directory: &str) -> Vec<InodeId> {
        let mut tail = Vec::new();
        for entries in self.tree.folders(directory).rev() {
            let own_name = |id: InodeId| {
                let (parent, name) = self.tree.inode(id)?.parent.as_ref()?;
                (std::ptr::eq(self.tree.entries(*parent)?, entries) && Ledger::is_log(name))
                    .then_some(name)
            };
            let oldest_unsynced = self.ledger.unsynced().filter_map(own_name).min();
            for (name, id) in entries
                .iter()
                .rev()
                .filter(|(name, _)| Ledger::is_log(name))
            {
                tail.push(*id);
                if oldest_unsynced.is_none_or(|oldest| name < oldest)
                    && !self.batches(*id).is_empty()
                {
                    break;
                }
            }
        }
        tail.reverse();
        tail
    }
}
