//! A set of small indexes for the paths that run once per batch, where a `BTreeSet` costs too much.

/// Insertion takes amortised constant time, and emptying the set visits only its members.
#[derive(Debug, Default)]
pub(crate) struct IndexSet {
    members: Vec<usize>,
    is_member: Vec<bool>,
}

impl IndexSet {
    pub(crate) const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(crate) fn insert(&mut self, index: usize) {
        if self.is_member.len() <= index {
            self.is_member.resize(index + 1, false);
        }
        if !std::mem::replace(&mut self.is_member[index], true) {
            self.members.push(index);
        }
    }

    /// Takes time in proportion to the members.
    pub(crate) fn retain(&mut self, keep: impl Fn(usize) -> bool) {
        self.members.retain(|index| {
            self.is_member[*index] = keep(*index);
            self.is_member[*index]
        });
    }

    /// Empties the set, and returns its members in ascending order.
    pub(crate) fn take(&mut self) -> Vec<usize> {
        let next = Vec::with_capacity(self.members.len());
        let mut members = std::mem::replace(&mut self.members, next);
        for index in &members {
            self.is_member[*index] = false;
        }
        members.sort_unstable();
        members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_come_back_once_and_in_order() {
        let mut set = IndexSet::default();
        [7, 2, 7, 0, 5].into_iter().for_each(|it| set.insert(it));
        set.retain(|it| it != 5);
        assert_eq!(set.take(), [0, 2, 7]);
        assert!(set.is_empty());
        [7, 5].into_iter().for_each(|it| set.insert(it));
        assert_eq!(set.take(), [5, 7]);
    }
}
