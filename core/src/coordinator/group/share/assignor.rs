//! The `simple` assignor: every partition has the same number of members, and every member at least one partition.

use std::collections::{BTreeMap, BTreeSet};

use crate::{coordinator::group::records::Partitions, ids::TopicIdPartition};

/// Assigns `partitions` to members that all subscribe to them. Takes each member's previous partitions, and returns its new ones.
pub(super) fn assign(partitions: &[TopicIdPartition], previous: &[&Partitions]) -> Vec<Partitions> {
    let mut assigned = vec![Partitions::new(); previous.len()];
    if partitions.is_empty() || previous.is_empty() {
        return assigned;
    }
    let sharing = previous.len().div_ceil(partitions.len());
    let quota = partitions.len() * sharing / previous.len();
    let mut vacancies: BTreeMap<TopicIdPartition, usize> =
        partitions.iter().map(|it| (*it, sharing)).collect();
    let bounds = vacancies.first_key_value().zip(vacancies.last_key_value());
    let bounds = bounds
        .map(|((first, _), (last, _))| *first..=*last)
        .expect("there is a partition");
    for (member, previous) in assigned.iter_mut().zip(previous) {
        for partition in previous.range(bounds.clone()) {
            if let Some(vacant) = vacancies
                .get_mut(partition)
                .filter(|vacant| **vacant > 0 && member.len() < quota)
            {
                *vacant -= 1;
                member.insert(*partition);
            }
        }
    }
    let mut by_load: BTreeSet<(usize, usize)> =
        assigned.iter().map(Partitions::len).zip(0..).collect();
    for (partition, vacant) in vacancies {
        for _ in 0..vacant {
            let idlest = by_load
                .iter()
                .find(|(_, member)| !assigned[*member].contains(&partition));
            let (load, member) =
                *idlest.expect("a partition needs at most as many assignees as there are members");
            by_load.remove(&(load, member));
            by_load.insert((load + 1, member));
            assigned[member].insert(partition);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn assignment_stays_even_and_sticky_as_members_come_and_go() {
        for count in 1..14 {
            let partitions: Vec<TopicIdPartition> = (0..count)
                .map(|index| TopicIdPartition::new(Uuid::ZERO, index))
                .collect();
            let mut current: Vec<Partitions> = Vec::new();
            for members in (1..20).chain((1..20).rev()) {
                current.resize(members, Partitions::new());
                let next = assign(&partitions, &current.iter().collect::<Vec<_>>());
                let sharing = members.div_ceil(partitions.len());
                for partition in &partitions {
                    assert_eq!(
                        next.iter().filter(|it| it.contains(partition)).count(),
                        sharing
                    );
                }
                let loads = || next.iter().map(Partitions::len);
                let (least, most) = (loads().min().unwrap(), loads().max().unwrap());
                assert!(
                    least >= 1 && most - least <= 2,
                    "{count} partitions: {next:?}"
                );
                let held: Vec<&TopicIdPartition> = current.iter().flatten().collect();
                // Of two members that have shared a partition, only one can keep it.
                if sharing == 1 && held.len() == BTreeSet::from_iter(&held).len() {
                    for (before, after) in current.iter().zip(&next) {
                        let kept = before.len() - before.difference(after).count();
                        assert!(kept >= before.len().min(least));
                    }
                }
                current = next;
            }
        }
    }
}
