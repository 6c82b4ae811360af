//! Hard links, and a driver that treats them as [`LinkCounts`] says.
//!
//! Each name of a file is an inode of its own, and a change in place reaches all of them. A file that the driver replaces with a
//! copy leaves its group.

use std::collections::BTreeMap;

use seedlog_core::storage::{FaultKind, FilePath, LinkCounts, StorageFault};

use super::{
    Disk,
    errors::{EXISTS, IS_A_DIR, NOT_FOUND},
    file::Content,
    tree::{Body, InodeId},
};

/// How a file system misreports hard links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkFaults {
    /// Each name has a link count of 1, as on sshfs.
    pub counts_one: bool,
    /// A link is made, but the call fails, as it can on NFS.
    pub fails_after_linking: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Links {
    faults: LinkFaults,
    /// For each name of a file that has had several, the first link that was made to it.
    groups: BTreeMap<InodeId, InodeId>,
}

impl Disk {
    /// Sets how the disk misreports links from now on.
    pub const fn set_link_faults(&mut self, faults: LinkFaults) {
        self.links.faults = faults;
    }

    /// Makes a hard link.
    pub fn link(&mut self, from: &FilePath, to: &FilePath) -> Result<(), StorageFault> {
        self.step += 1;
        let source = self.tree.resolve(from).ok_or(NOT_FOUND)?;
        let body = Body::File(self.tree.file(source).ok_or(IS_A_DIR)?.clone());
        let dir = self.directory(&to.parent())?;
        if self.tree.resolve(to).is_some() {
            return Err(EXISTS);
        }

        let link = self.tree.create(self.step, dir, to.name(), body);
        let group = *self.links.groups.entry(source).or_insert(link);
        self.links.groups.insert(link, group);
        self.note_change(link, 0..usize::MAX);
        match self.links.faults.fails_after_linking {
            true => Err(StorageFault::new(FaultKind::Io)),
            false => Ok(()),
        }
    }

    /// Returns the link count that the disk reports.
    pub fn link_count(&self, path: &FilePath) -> Result<u64, StorageFault> {
        let id = self.tree.resolve(path).ok_or(NOT_FOUND)?;
        Ok(1 + self.reported_other_names(id))
    }

    /// Repeats a change under the file's other names, unless the driver has replaced it with a copy first.
    pub(super) fn change_other_names(
        &mut self,
        id: InodeId,
        overwrites: bool,
        change: impl Fn(&mut Content),
    ) {
        if self
            .link_counts()
            .must_copy(self.reported_other_names(id), overwrites)
        {
            self.links.groups.remove(&id);
        }
        self.for_other_names(id, change);
    }

    /// Shrinks an unlinked file to nothing, if the driver would.
    pub(super) fn reclaim(&mut self, id: InodeId) {
        let step = self.step;
        if self.link_counts().may_shrink(self.reported_other_names(id)) {
            self.for_other_names(id, |content| content.truncate(step, 0));
        }
    }

    /// Returns what the driver's test at its start finds.
    fn link_counts(&self) -> LinkCounts {
        let faults = self.links.faults;
        let count = if faults.counts_one { 1 } else { 2 };
        LinkCounts::observed(1, (!faults.fails_after_linking).then_some([count; 2]))
    }

    fn for_other_names(&mut self, id: InodeId, change: impl Fn(&mut Content)) {
        for other in self.other_names(id) {
            change(self.tree.file_mut(other).expect("it has a name"));
        }
    }

    fn reported_other_names(&self, id: InodeId) -> u64 {
        match self.links.faults.counts_one {
            true => 0,
            false => super::wide(self.other_names(id).len()),
        }
    }

    fn other_names(&self, id: InodeId) -> Vec<InodeId> {
        let Some(group) = self.links.groups.get(&id) else {
            return Vec::new();
        };
        let has_name = |id: InodeId| self.tree.inode(id).is_some_and(|it| it.parent.is_some());
        let members = self.links.groups.iter().filter(|it| it.1 == group);
        let others = members.map(|it| *it.0).filter(|it| *it != id);
        others.filter(|it| has_name(*it)).collect()
    }
}
