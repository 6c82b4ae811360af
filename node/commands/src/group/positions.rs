//! Where groups stand in their partitions: how far behind, and what retention has taken or is about to take.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use seedlog_core::{
    client::{AdminCall, AdminResult, ConfigResource, ListedOffset, OffsetSpec, Retained},
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};

use super::{
    code,
    queries::{Offsets, Queries},
};
use crate::{
    bootstrap::{CommandError, unexpected},
    times::now_ms,
};

/// The search for an age has this many steps. Each is 4 % older than the one before, so the last is older than the Unix epoch.
const AGE_STEPS: u16 = 640;
const AGE_FACTOR: f64 = 1.04;

#[derive(Debug, Default)]
pub(crate) struct Lags {
    pub(crate) groups: Vec<GroupLag>,
    /// Whether every coordinator and every leader has responded.
    pub(crate) is_complete: bool,
}

/// A group's sums over the partitions whose leaders have responded.
#[derive(Debug)]
pub(crate) struct GroupLag {
    pub(crate) group: String,
    pub(crate) lag: i64,
    pub(crate) lost: i64,
    pub(crate) expiring: i64,
}

/// The age in seconds of the oldest unread record, by partition and committed offset.
pub(super) type Ages = BTreeMap<(TopicPartition, Offset), i64>;

/// For one partition: the first record that is at most as old as each step that was tried.
type Probes = BTreeMap<u16, ListedOffset>;

impl Queries<'_> {
    /// Returns every group that the caller may describe, the worst first.
    pub(crate) async fn lags(&mut self) -> Result<Lags, CommandError> {
        let groups = Vec::from_iter(self.groups().await?.into_keys());
        let committed = self.committed_of_all(&groups).await?;
        let is_absent = |error| {
            matches!(
                code(error),
                Some(ErrorCode::GroupIdNotFound | ErrorCode::GroupAuthorizationFailed)
            )
        };
        let errors = committed.iter().filter_map(|it| it.as_ref().err());
        let failed_groups = errors.filter(|error| !is_absent(error)).count();
        let committed = Vec::from_iter(committed.into_iter().map(Result::unwrap_or_default));
        let partitions = BTreeSet::from_iter(committed.iter().flat_map(Offsets::keys).cloned());
        let ends = self.log_offsets(&partitions, OffsetSpec::Latest).await?;
        let retained = self.retained(&ends).await?;

        let mut lags =
            Vec::from_iter(groups.into_iter().zip(&committed).map(|(group, offsets)| {
                let sum = |count: &dyn Fn(&TopicPartition, Offset) -> Option<i64>| {
                    let each = offsets
                        .iter()
                        .filter_map(|(partition, offset)| count(partition, *offset));
                    each.fold(0, i64::saturating_add)
                };
                GroupLag {
                    group,
                    lag: sum(&|it, offset| Some(ends.get(it)?.saturating_sub(offset).max(0))),
                    lost: sum(&|it, offset| Some(retained.get(it)?.lost(offset))),
                    expiring: sum(&|it, offset| Some(retained.get(it)?.expiring(offset))),
                }
            }));
        lags.sort_by_key(|it| Reverse((it.lost > 0, it.expiring > 0, it.lag)));
        Ok(Lags {
            groups: lags,
            is_complete: failed_groups == 0 && retained.len() == partitions.len(),
        })
    }

    /// Covers the partitions of `ends`. Nothing counts as expiring in a topic whose configs the caller may not read.
    async fn retained(
        &mut self,
        ends: &Offsets,
    ) -> Result<BTreeMap<TopicPartition, Retained>, CommandError> {
        let starts = self.log_starts(ends).await?;
        let topics = BTreeSet::from_iter(starts.keys().map(|it| it.topic.clone()));
        let (retention_ms, now) = (
            self.retention_ms(topics).await?,
            Timestamp::from_millis(now_ms()),
        );
        let specs = starts.keys().filter_map(|partition| {
            let time = Retained::expiring_before(now, *retention_ms.get(&partition.topic)?);
            Some((partition.clone(), OffsetSpec::AtOrAfter(time)))
        });
        let fresh = self.list_offsets(specs.collect()).await?;

        let retained = starts.into_iter().map(|(partition, start)| {
            let found = fresh.get(&partition).map(|it| it.offset);
            let retained = Retained::new(start..ends[&partition], found);
            (partition, retained)
        });
        Ok(retained.collect())
    }

    pub(super) async fn log_starts(&mut self, ends: &Offsets) -> Result<Offsets, CommandError> {
        let specs = ends.keys().map(|it| (it.clone(), OffsetSpec::Earliest));
        let starts = self.list_offsets(specs.collect()).await?.into_iter();
        Ok(starts
            .map(|(partition, it)| (partition, it.offset))
            .collect())
    }

    async fn retention_ms(
        &mut self,
        topics: BTreeSet<TopicName>,
    ) -> Result<BTreeMap<TopicName, i64>, CommandError> {
        let resources = Vec::from_iter(topics.into_iter().map(ConfigResource::Topic));
        if resources.is_empty() {
            return Ok(BTreeMap::new());
        }
        let AdminResult::Configs(all) = self
            .session
            .call(AdminCall::DescribeConfigs { resources })
            .await?
        else {
            return Err(unexpected());
        };

        let limits = all.into_iter().filter_map(|(resource, entries)| {
            let (ConfigResource::Topic(topic), Ok(entries)) = (resource, entries) else {
                return None;
            };
            let value = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();
            let limit: i64 = value("retention.ms")?.parse().ok()?;
            (limit >= 0 && value("cleanup.policy")?.contains("delete")).then_some((topic, limit))
        });
        Ok(limits.collect())
    }

    /// Finds how old the record at each offset is, by a bisection over lookups by time.
    ///
    /// Fetching the records would be exact, but needs the permission to read them. The offsets of one partition share their lookups.
    pub(super) async fn ages(
        &mut self,
        mut wanted: BTreeSet<(TopicPartition, Offset)>,
    ) -> Result<Ages, CommandError> {
        let (now, mut ages) = (now_ms(), Ages::new());
        let mut probes = BTreeMap::<TopicPartition, Probes>::new();
        while !wanted.is_empty() {
            // A request has one lookup for each partition.
            let mut steps = BTreeMap::new();
            wanted.retain(
                |key| match bisect(probes.entry(key.0.clone()).or_default(), key.1) {
                    Ok(time) => {
                        ages.extend(time.map(|it| {
                            (
                                key.clone(),
                                now.saturating_sub(it.as_millis()).max(0) / 1_000,
                            )
                        }));
                        false
                    }
                    Err(step) => {
                        steps.entry(key.0.clone()).or_insert(step);
                        true
                    }
                },
            );

            let specs = steps.iter().map(|(partition, step)| {
                let age_ms = (1e3 * AGE_FACTOR.powi((*step).into())) as i64;
                (
                    partition.clone(),
                    OffsetSpec::AtOrAfter(Timestamp::from_millis((now - age_ms).max(0))),
                )
            });
            let found = self.list_offsets(specs.collect()).await?;
            wanted.retain(|(partition, _)| found.contains_key(partition));
            for (partition, listed) in found {
                let step = steps.get(&partition).ok_or_else(unexpected)?;
                probes.entry(partition).or_default().insert(*step, listed);
            }
        }
        Ok(ages)
    }
}

/// Returns the time of a record at or shortly before `offset`, or else the step to look up next.
fn bisect(probes: &Probes, offset: Offset) -> Result<Option<Timestamp>, u16> {
    let (mut young, mut old, mut time) = (0, AGE_STEPS, None);
    while young < old {
        let step = young.midpoint(old);
        let found = probes.get(&step).ok_or(step)?;
        match found.offset {
            it if it == offset => return Ok(Some(found.timestamp)),
            it if (0..offset).contains(&it) => (old, time) = (step, Some(found.timestamp)),
            _ => young = step + 1,
        }
    }

    // Compaction may have removed the record and all before it. The first that is left is then the oldest unread one.
    let first = probes.get(&(AGE_STEPS - 1)).filter(|it| it.offset >= 0);
    Ok(time.or_else(|| Some(first?.timestamp)))
}
