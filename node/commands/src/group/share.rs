//! The offsets of a share group in `seedlog group describe`.

use std::{collections::BTreeMap, io};

use seedlog_core::{
    client::{MemberDescription, ShareOffset},
    ids::TopicPartition,
};
use serde_json::Value;

use crate::output::{cell, print_table};

pub(super) const GROUP_TYPE: &str = "share";

pub(super) type ShareOffsets = BTreeMap<TopicPartition, ShareOffset>;

/// A partition with its offsets, if it has been read, and the number of members that it is assigned to.
type Row = (Option<ShareOffset>, usize);

fn rows<'a>(
    offsets: &'a ShareOffsets,
    members: &'a [MemberDescription],
) -> BTreeMap<&'a TopicPartition, Row> {
    let mut rows: BTreeMap<_, Row> = offsets
        .iter()
        .map(|(partition, offset)| (partition, (Some(*offset), 0)))
        .collect();
    for partition in members.iter().flat_map(|member| &member.partitions) {
        rows.entry(partition).or_default().1 += 1;
    }
    rows
}

pub(super) fn print(offsets: &ShareOffsets, members: &[MemberDescription]) -> io::Result<()> {
    let rows = rows(offsets, members)
        .into_iter()
        .map(|(name, (offset, members))| {
            [
                name.topic.to_string(),
                name.partition.to_string(),
                cell(offset.map(|it| it.start_offset)),
                cell(offset.and_then(|it| it.lag)),
                members.to_string(),
            ]
        });
    print_table(
        ["TOPIC", "PARTITION", "START-OFFSET", "LAG", "MEMBERS"],
        rows,
    )
}

pub(super) fn document(offsets: &ShareOffsets, members: &[MemberDescription]) -> Value {
    let rows = rows(offsets, members)
        .into_iter()
        .map(|(name, (offset, _))| {
            serde_json::json!({
                "topic": name.topic.as_str(),
                "partition": name.partition,
                "start_offset": offset.map(|it| it.start_offset),
                "lag": offset.and_then(|it| it.lag),
            })
        });
    rows.collect()
}
