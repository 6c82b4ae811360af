//! The tables of `--until`.

use std::io;

use seedlog_core::{broker::Broker, ids::NodeId, replication::PartitionState};

use crate::output::{cell, print, print_table};

pub(super) fn print_state(broker: &Broker) -> io::Result<()> {
    let Some(status) = broker.status() else {
        return print("the node has not read its log directory yet");
    };
    let quorum = status.quorum;
    let voters = list(status.voters.iter().map(|(id, _)| *id));
    let (epoch, end, high_watermark) = (
        quorum.epoch.to_string(),
        quorum.log_end.to_string(),
        quorum.high_watermark.to_string(),
    );
    print_table(
        [
            "QUORUM-ROLE",
            "EPOCH",
            "LEADER",
            "VOTERS",
            "LOG-END",
            "HIGH-WATERMARK",
        ],
        [[
            quorum.role.to_owned(),
            epoch,
            cell(quorum.leader),
            voters,
            end,
            high_watermark,
        ]],
    )?;
    print("")?;
    print_partitions(broker)?;
    print("")?;
    let groups = status.groups.iter().map(|group| {
        let offsets: Vec<String> = group
            .offsets
            .iter()
            .map(|(partition, offset)| format!("{partition}={offset}"))
            .collect();
        [
            group.id.to_string(),
            group.state.to_owned(),
            group.members.to_string(),
            offsets.join(","),
        ]
    });
    print_table(["GROUP", "STATE", "MEMBERS", "OFFSETS"], groups)?;
    if status.groups_omitted > 0 {
        print(format_args!("and {} more groups", status.groups_omitted))?;
    }
    if !status.shares.partitions.is_empty() {
        print("")?;
        let rows = status.shares.partitions.iter().map(|it| {
            [
                it.group.to_string(),
                it.partition.to_string(),
                it.start_offset.to_string(),
            ]
        });
        print_table(["SHARE-GROUP", "PARTITION", "START-OFFSET"], rows)?;
    }
    print("")
}

fn print_partitions(broker: &Broker) -> io::Result<()> {
    let partitions = broker
        .probe()
        .partitions
        .into_iter()
        .filter(|it| it.state != PartitionState::Deleted)
        .map(|it| {
            let offset = |offset: i64| cell((it.state == PartitionState::Open).then_some(offset));
            [
                it.name.to_string(),
                format!("{:?}", it.state).to_lowercase(),
                cell(it.leader),
                it.assigned_epoch.to_string(),
                list(it.isr.iter().copied()),
                offset(it.start),
                offset(it.end),
                offset(it.flushed),
                offset(it.high_watermark),
            ]
        });
    print_table(
        [
            "PARTITION",
            "STATE",
            "LEADER",
            "EPOCH",
            "ISR",
            "LOG-START",
            "LOG-END",
            "FLUSHED",
            "HIGH-WATERMARK",
        ],
        partitions,
    )
}

fn list(ids: impl Iterator<Item = NodeId>) -> String {
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(",")
}
