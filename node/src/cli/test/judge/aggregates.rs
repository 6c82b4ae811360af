//! Output records that hold several ids.

use std::collections::{BTreeMap, BTreeSet};

use super::{Evidence, Id, Position, Positions};

/// Fewer growing records could be replays of a batch.
const UPDATES_MIN: usize = 20;

/// If most records extend the previous one of their key, the output is a changelog. Returns the records that such an update replaces.
pub(super) fn replaced<'a>(evidence: &Evidence<'a>, topics: &[String]) -> BTreeSet<Position<'a>> {
    let (mut replaced, mut updates, mut grown) = (BTreeSet::new(), 0, 0);
    for (partition, log) in evidence.logs_of(topics) {
        let mut last = BTreeMap::new();
        for (offset, content) in log.committed().filter(|(_, it)| it.key_hash.is_some()) {
            let Some((at, ids)) = last.insert(content.key_hash, (offset, &content.ids)) else {
                continue;
            };
            updates += 1;
            if !ids.is_empty() && ids.iter().all(|it| content.ids.binary_search(it).is_ok()) {
                replaced.insert((partition, at));
                grown += usize::from(ids.len() < content.ids.len());
            }
        }
    }
    if grown < UPDATES_MIN || 2 * grown < updates {
        replaced.clear();
    }
    replaced
}

/// Returns the ids that were delivered twice, and that one value holds more often than it ever holds an id that was delivered once.
pub(super) fn counted_twice(
    evidence: &Evidence<'_>,
    input: &Positions<'_>,
    output: &Positions<'_>,
) -> BTreeSet<Id> {
    let (mut usual, mut suspects) = (BTreeMap::new(), Vec::new());
    for (id, positions) in output {
        let Some(sources) = input.get(id) else {
            continue;
        };
        let is_suspect =
            evidence.is_duplicated(*id) || sources.iter().any(|it| evidence.is_read_again(*it));
        for (partition, offset) in positions {
            let count = evidence.logs[partition].records[offset].content.count(*id);
            if is_suspect {
                suspects.push((*id, &partition.topic, count));
            } else {
                let most = usual.entry(&partition.topic).or_insert(count);
                *most = count.max(*most);
            }
        }
    }
    suspects.retain(|(_, topic, count)| usual.get(topic).is_some_and(|it| count > it));
    suspects.into_iter().map(|it| it.0).collect()
}
