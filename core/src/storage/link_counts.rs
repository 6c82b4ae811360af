//! Decides when a file may be changed in place.
//!
//! A file may have other names: Kafka's after an import, or those of a backup made of hard links. Only its link count shows them,
//! and some file systems, such as sshfs, report 1 for every file. The real driver and the simulated disk both follow these rules.

/// What a file system's link counts prove, from the most to the least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkCounts {
    /// A new link raised the count.
    #[default]
    Exact,
    /// No link could be made. A server behind the mount may still have some.
    Untested,
    /// A new link did not show.
    Wrong,
}

impl LinkCounts {
    /// Judges by a file's count before it got another name, and the counts of both names afterwards, if it got one.
    #[must_use]
    pub fn observed(before: u64, after: Option<[u64; 2]>) -> Self {
        match after {
            Some(after) if before > 0 && after == [before + 1; 2] => Self::Exact,
            Some(_) => Self::Wrong,
            None => Self::Untested,
        }
    }

    /// Returns whether a copy must replace a file that this process did not create, before it is changed.
    ///
    /// `other_links` is the reported count without the node's own name. A change that `overwrites` does more than append.
    #[must_use]
    pub const fn must_copy(self, other_links: u64, overwrites: bool) -> bool {
        other_links > 0
            || match self {
                Self::Exact => false,
                // Most of these have no links at all, and a copy of every active segment would slow each start.
                Self::Untested => overwrites,
                Self::Wrong => true,
            }
    }

    /// Returns whether an unlinked file that reports this count may be truncated, to free its blocks in steps.
    #[must_use]
    pub const fn may_shrink(self, links: u64) -> bool {
        !self.must_copy(links, true)
    }
}
