//! Translates the groups' offsets, and commits them at the source.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    ids::{Offset, TopicPartition},
    protocol::private::linking::OffsetPair,
};

use crate::{
    bootstrap::{Bootstrap, CommandError},
    group::Queries,
    link::{
        cursor::Translation,
        failure,
        partitions::{Partition, TopicConfigs},
        records::RangeReader,
    },
    output::print,
};

/// The groups' offsets in the partitions that go back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Groups {
    offsets: BTreeMap<String, BTreeMap<TopicPartition, Offset>>,
    left_behind: Vec<String>,
}

impl Groups {
    /// Unless `may_run`, fails if a group with such offsets has members.
    pub(super) async fn read(
        here: &Bootstrap,
        partitions: &[Partition],
        may_run: bool,
    ) -> Result<Self, CommandError> {
        let names = BTreeSet::from_iter(partitions.iter().map(|partition| &partition.name));
        let (mut queries, mut groups) = (Queries::new(here)?, Self::default());
        for (group, listing) in queries.groups().await? {
            if listing.group_type == "share" {
                groups
                    .left_behind
                    .push(format!("Warning: share group {group} stays behind."));
                continue;
            }
            let mut offsets = queries.committed(&group).await?;
            offsets.retain(|name, offset| *offset >= 0 && names.contains(name));
            if offsets.is_empty() {
                continue;
            }
            if listing.state != "Empty" && !may_run {
                return Err(failure(format_args!(
                    "group {group} still has members here; stop them first, or add --live to copy the records so far"
                )));
            }
            groups.offsets.insert(group, offsets);
        }
        Ok(groups)
    }

    /// Makes the copy note the source's offset for each group that it passes.
    pub(super) fn mark(&self, partitions: &mut [Partition]) {
        for Partition { name, cursor, .. } in partitions {
            let groups = self.offsets.values();
            cursor.want(
                groups
                    .filter_map(|offsets| offsets.get(name).copied())
                    .collect(),
            );
        }
    }

    /// Returns the same groups with the source's offsets.
    pub(super) async fn translate(
        &self,
        here: &Bootstrap,
        configs: &TopicConfigs,
        partitions: &mut [Partition],
    ) -> Result<Self, CommandError> {
        let (mut translated, mut reader) = (self.clone(), RangeReader::new(here)?);
        for partition in partitions {
            let (name, is_compacted) =
                (&partition.name, configs.is_compacted(&partition.name.topic));
            for offset in translated
                .offsets
                .values_mut()
                .filter_map(|offsets| offsets.get_mut(name))
            {
                let source =
                    match partition
                        .cursor
                        .translate(*offset, partition.here.start, is_compacted)
                    {
                        // Both sides have the same offsets up to the cutover.
                        None => partition.cutover.min(*offset),
                        Some(Translation::Known(source)) => source,
                        Some(Translation::Forward { from, over }) => {
                            from + reader.count(name, over).await?
                        }
                        Some(Translation::Backward { from, over }) => {
                            from - reader.count(name, over).await?
                        }
                    };
                let here = std::mem::replace(offset, source);
                partition.cursor.insert(OffsetPair { here, source });
            }
        }
        Ok(translated)
    }

    pub(super) async fn commit(
        self,
        source: &Bootstrap,
        partitions: &[Partition],
    ) -> Result<(), CommandError> {
        let mut queries = Queries::new(source)?;
        let cursors = partitions
            .iter()
            .map(|partition| (&partition.name, &partition.cursor));
        let cursors = BTreeMap::from_iter(cursors);
        for (group, mut offsets) in self.offsets {
            for (name, offset) in &offsets {
                if cursors[name].skips_source_from(*offset) {
                    print(format_args!(
                        "Warning: group {group} has not reached the late records of {name}, so it will read them at the source."
                    ))?;
                }
            }
            for (name, theirs) in queries.committed(&group).await? {
                if let Some(ours) = offsets.get_mut(&name)
                    && (*ours + 1..=cursors[&name].head().source).contains(&theirs)
                {
                    print(format_args!(
                        "Group {group} is ahead at the source, and keeps offset {theirs} of {name} instead of {ours}."
                    ))?;
                    *ours = theirs;
                }
            }
            let results = queries.commit(&group, offsets, false).await?;
            if let Some(code) = results.into_values().find(|code| code.is_error()) {
                return Err(failure(format_args!(
                    "the source rejects the offsets of group {group}: {code}; the group must have no members there"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.offsets.len()
    }

    pub(super) fn left_behind(&self) -> &[String] {
        &self.left_behind
    }
}
