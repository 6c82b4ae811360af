//! Makes empty logs start at a high offset, as if retention had deleted billions of records.

use bytes::Bytes;
use seedlog_core::storage::{FileOp, FilePath, LogDirId};

use super::{Cluster, copy::replace_file};
use crate::{
    disk::{Disk, Survival},
    history::PartitionRef,
    node::AssignmentProbe,
    partition_table,
};

impl Cluster {
    /// Restarts all nodes with the clients' partitions moved to `offset`. Nothing may have been written to them.
    pub(crate) fn start_logs_at(&mut self, offset: i64) {
        let partition_table: Vec<PartitionRef> = self
            .checkers
            .model()
            .partition_table()
            .of_clients()
            .collect();
        for node in 0..self.hosts.len() {
            let (mut replicas, table) = (
                self.probe_of(node).unwrap_or_default().assigned,
                self.checkers.model().partition_table(),
            );
            replicas.retain(|it| {
                partition_table
                    .iter()
                    .any(|partition_ref| *table.partition(*partition_ref) == it.partition)
            });
            if !replicas.is_empty() {
                self.crash(node, 0);
                let disk = &mut self.hosts[node].device.disk;
                write_logs(disk, &replicas, offset).expect("the disk has had no fault yet");
                disk.lose_power(Survival::Everything, &mut self.chance);
            }
        }
        for partition_ref in partition_table {
            self.checkers.model_mut().start_at(partition_ref, offset);
        }
    }
}

fn write_logs(disk: &mut Disk, replicas: &[AssignmentProbe], offset: i64) -> Option<()> {
    let (root, mut starts) = (
        FilePath::root(LogDirId(0)),
        format!("0\n{}\n", replicas.len()),
    );
    for AssignmentProbe {
        partition,
        topic_id,
        ..
    } in replicas
    {
        let dir = root.join(&partition_table::directory_name(partition));
        disk.apply(&FileOp::CreateDir { dir: dir.clone() }).ok()?;
        let names: Vec<String> = disk.names_in(dir.relative()).cloned().collect();
        for name in &names {
            disk.apply(&FileOp::Remove {
                path: dir.join(name),
            })
            .ok()?;
        }
        let metadata = format!("version: 0\ntopic_id: {topic_id}");
        replace_file(disk, dir.join("partition.metadata"), metadata.into())?;
        replace_file(disk, dir.join(&format!("{offset:020}.log")), Bytes::new())?;
        starts += &format!("{} {} {offset}\n", partition.topic, partition.partition);
    }
    replace_file(
        disk,
        root.join("log-start-offset-checkpoint"),
        starts.into(),
    )
}
