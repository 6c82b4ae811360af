//! Output records that hold several ids.

use std::collections::{BTreeMap, BTreeSet};

use super::{super::history::Event, Evidence, Guarantee, Id, Position, Positions};

/// Fewer growing records could be replays of a batch.
const UPDATES_MIN: usize = 20;
/// Fewer could be the ends of windows that fell into a rebalance.
const RESETS_MIN: usize = 3;

/// If most records extend the previous one of their key, the output is a changelog. Returns the records that such an update
/// replaces. If a key starts anew only when its process changes, that is no window but lost state, and it replaces one too.
pub(super) fn replaced<'a>(evidence: &Evidence<'a>, topics: &[String]) -> BTreeSet<Position<'a>> {
    let (mut replaced, mut updates, mut grown) = (BTreeSet::new(), 0, 0);
    let mut resets: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (partition, log) in evidence.logs_of(topics) {
        let mut last = BTreeMap::new();
        for (offset, content) in log.committed().filter(|(_, it)| it.key_hash.is_some()) {
            let Some((at, ids)) = last.insert(content.key_hash, (offset, &content.ids)) else {
                continue;
            };
            updates += 1;
            if ids.iter().all(|it| content.ids.binary_search(it).is_ok()) {
                replaced.insert((partition, at));
                grown += usize::from((1..content.ids.len()).contains(&ids.len()));
            } else {
                resets
                    .entry(content.key_hash)
                    .or_default()
                    .push([(partition, at), (partition, offset)]);
            }
        }
    }
    if grown < UPDATES_MIN || 2 * grown < updates {
        return BTreeSet::new();
    }
    let history = evidence.history;
    let writes = BTreeMap::from_iter(
        history
            .writes
            .iter()
            .filter_map(|it| Some(((&it.partition, it.acknowledged?), it))),
    );
    let is_handover = |pair: &[Position<'a>; 2]| {
        let both = writes.get(&pair[0]).zip(writes.get(&pair[1]));
        both.is_none_or(|(a, b)| {
            a.instance != b.instance
                || history.has_event(b.instance, Event::Rebalance, a.at..b.at)
                || history.has_restarted(b.instance, a.at..b.at)
        })
    };
    if resets.values().any(|it| it.len() >= RESETS_MIN)
        && resets.values().flatten().all(is_handover)
        && evidence.guarantee == Some(Guarantee::ExactlyOnce)
    {
        replaced.extend(resets.values().flatten().map(|it| it[0]));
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
