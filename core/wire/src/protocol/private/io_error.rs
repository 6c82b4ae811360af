//! Tells a replica that had an I/O error from one that is lost.

use crate::ids::Uuid;

/// Stands for a directory in which a replica had an I/O error, and so probably has all its records. Needs feature level 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IoErrorMarker {
    pub directory: Uuid,
}

impl IoErrorMarker {
    /// Returns the id that replaces the directory's in the request, and then in the metadata. Encoding that id gives the directory back.
    pub const fn encode(self) -> Uuid {
        Uuid((!u128::from_be_bytes(self.directory.0) ^ 1).to_be_bytes())
    }
}
