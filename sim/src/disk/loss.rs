//! The outcome of a power loss.

/// The changes that a power loss undid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Files whose visible bytes changed.
    pub files: usize,
    /// Entry changes undone.
    pub entries: usize,
}

impl Loss {
    /// Whether anything was lost.
    #[must_use]
    pub const fn is_loss(self) -> bool {
        self.files > 0 || self.entries > 0
    }
}
