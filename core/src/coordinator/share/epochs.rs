//! Detects by leader epochs that share state refers to truncated records, whose offsets an unclean election may have reused.

use crate::ids::{Epoch, Offset};

/// The most leader epochs that a snapshot stores.
const STORED_MAX: usize = 16;

/// The last leader epochs in the log of the state's leader, each with its start offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EpochTail(Vec<(Epoch, Offset)>);

impl EpochTail {
    pub(super) fn new(epochs: &[(Epoch, Offset)]) -> Self {
        Self(epochs[epochs.len().saturating_sub(STORED_MAX)..].to_vec())
    }

    pub(super) fn entries(&self) -> &[(Epoch, Offset)] {
        &self.0
    }

    /// Returns the offset from which a log with the epochs `other` may have other records.
    pub(super) fn divergence(&self, other: &[(Epoch, Offset)]) -> Option<Offset> {
        let (oldest, _) = self.0.first()?;
        let is_common = |epoch: &&(Epoch, Offset)| {
            epoch.0 < *oldest || self.0.iter().any(|own| own.0 == epoch.0)
        };
        let ends = match other.iter().rfind(is_common) {
            Some((common, _)) => {
                [&self.0, other].map(|log| log.iter().find(|(epoch, _)| epoch > common))
            }
            // The other log has deleted, or not named, whatever the two have in common.
            None => [None, other.first()],
        };
        ends.into_iter()
            .flatten()
            .map(|(_, start)| (*start).max(0))
            .min()
    }
}
