//! Tracks the values of a dynamic config that may be in effect on each node.

/// A change takes effect on a node once that node has replayed it.
#[derive(Clone, Debug)]
pub(super) struct Setting<T> {
    /// Each value with the metadata offset at which it takes effect, in order.
    history: Vec<(i64, T)>,
}

impl<T: Copy + Ord> Setting<T> {
    pub(super) fn new(value: T) -> Self {
        Self {
            history: vec![(i64::MIN, value)],
        }
    }

    /// Records a value that takes effect at metadata offset `end`; returns whether it changed.
    pub(super) fn change(&mut self, value: T, end: i64) -> bool {
        let is_new = self.newest() != value;
        if is_new {
            self.history.push((end, value));
        }
        is_new
    }

    pub(super) fn newest(&self) -> T {
        self.history[self.history.len() - 1].1
    }

    /// Returns the values that may apply on a node last seen at metadata offset `committed`.
    pub(super) fn possible(&self, committed: i64) -> impl Iterator<Item = T> {
        let later = self
            .history
            .partition_point(|(since, _)| *since <= committed);
        let history = &self.history[later.saturating_sub(1)..];
        history.iter().map(|(_, value)| *value)
    }

    /// Returns whether `value` is the only possible one at metadata offset `committed`.
    pub(super) fn is_surely(&self, value: T, committed: i64) -> bool {
        self.possible(committed).all(|possible| possible == value)
    }

    /// Returns whether it ever changed.
    pub(super) const fn has_moved(&self) -> bool {
        self.history.len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_applies_on_nodes_that_replayed_it() {
        let mut setting = Setting::new(2);
        assert!(!setting.change(2, 5) && !setting.has_moved());
        assert!(setting.change(1, 10) && setting.has_moved());
        assert_eq!(setting.possible(9).collect::<Vec<_>>(), [2, 1]);
        assert!(setting.is_surely(1, 10) && !setting.is_surely(1, 9));
        assert_eq!(setting.newest(), 1);
    }
}
