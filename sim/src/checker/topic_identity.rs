//! IdentityRule: a topic's data is never served, appended to or discarded under another topic id, even if the names match.

use std::collections::BTreeSet;

use seedlog_core::{event::Event, ids::TopicPartition};

use super::{Checker, Seen, Verdict};
use crate::{
    batch::SeenRecord,
    disk::Disk,
    flushed_offsets,
    history::{Note, PartitionRef},
    model::ReferenceModel,
    node::Probe,
    partition_table,
};

#[derive(Debug, Default)]
pub(super) struct TopicIdentity {
    /// Open logs whose directories were checked since their process started.
    looked: BTreeSet<(usize, PartitionRef)>,
    /// Directories that were set aside in this step.
    aside: Vec<(usize, TopicPartition)>,
}

impl Checker for TopicIdentity {
    fn name(&self) -> &'static str {
        "IdentityRule"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Event {
                node,
                event: Event::DirectorySetAside { partition, .. },
            } => self.aside.push((*node, partition.clone())),
            Seen::Probe { node, probe, disk } => {
                for (by, directory) in std::mem::take(&mut self.aside) {
                    if by == *node {
                        put_aside(model, by, &directory, (probe, disk), verdict);
                    }
                }
                self.open(model, *node, (probe, disk), verdict);
            }
            Seen::Note {
                client,
                note:
                    Note::Polled {
                        partition_ref,
                        records,
                        ..
                    },
                ..
            } => read(model, *client, *partition_ref, records, verdict),
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.looked.retain(|(known, _)| known != node);
                self.aside.retain(|(known, _)| known != node);
            }
            _ => {}
        }
    }
}

impl TopicIdentity {
    fn open(
        &mut self,
        model: &ReferenceModel,
        node: usize,
        (probe, disk): (&Probe, &Disk),
        verdict: &mut Verdict<'_>,
    ) {
        for partition in probe.partitions.iter().filter(|p| !p.offline) {
            let Some(partition_ref) = partition.partition_ref else {
                continue;
            };
            if !self.looked.insert((node, partition_ref)) {
                continue;
            }
            let named =
                flushed_offsets::topic_of(disk, &partition_table::real(&partition.partition));
            let own = model
                .partition_table()
                .topic_id(partition_ref)
                .map(|id| id.to_string());
            if let (Some(named), Some(own)) = (named, own)
                && named != own
            {
                verdict.fail(
                    "a log is opened in the folder of its own topic",
                    format!(
                        "node {node} {}: topic {own} in a folder of topic {named}",
                        partition.partition
                    ),
                );
                return;
            }
        }
    }
}

/// Checks that a directory is set aside only if its topic was deleted or the partition is assigned elsewhere.
fn put_aside(
    model: &ReferenceModel,
    node: usize,
    directory: &TopicPartition,
    (probe, disk): (&Probe, &Disk),
    verdict: &mut Verdict<'_>,
) {
    let partition_table = model.partition_table();
    let owner = flushed_offsets::topic_of(disk, directory);
    let owner = owner.and_then(|topic_id| partition_table.named_by(topic_id, directory.partition));
    let is_removed =
        |owner| partition_table.is_gone(owner) || model.replica_sets.is_removed(node, owner);
    let Some(owner) = owner.filter(|owner| !is_removed(*owner)) else {
        return;
    };
    let name = partition_table.partition(owner);
    let mut assigned = probe.assigned.iter();
    if assigned.any(|assigned| assigned.partition == *name) {
        verdict.fail(
            "a log is put aside only when its topic was deleted, or its replica is elsewhere",
            format!("node {node} put {name} aside, which it is a replica of"),
        );
    }
}

fn read(
    model: &ReferenceModel,
    client: usize,
    partition_ref: PartitionRef,
    records: &[SeenRecord],
    verdict: &mut Verdict<'_>,
) {
    for record in records {
        let home = record.value.and_then(|value| model.home_of(value));
        if let (Some(value), Some(home)) = (record.value, home)
            && home != partition_ref
        {
            let partition_table = model.partition_table();
            verdict.fail_at(
                record.offset,
                format!("{value} was written to {}", partition_table.partition(home)),
                format!(
                    "client {client} reads it at offset {} of {}",
                    record.offset,
                    partition_table.partition(partition_ref)
                ),
            );
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::{
        log::partition_metadata,
        storage::{FileId, FileOp, FilePath, LogDirId, WriteData},
    };

    use crate::{
        checker::bench::{Bench, NEW_ID, OLD_ID, partition, records, sound},
        history::Acks,
        node::PartitionProbe,
    };

    fn polled(partition_ref: PartitionRef, value: u64) -> Note {
        Note::Polled {
            partition_ref,
            from: 0,
            records: records(0, &[value]),
            high_watermark: 1,
            log_start: 0,
            requested: 0,
        }
    }

    /// Gives the partition directory the old topic id.
    fn with_old_directory(bench: &mut Bench<TopicIdentity>) {
        let directory = FilePath::root(LogDirId(0)).join(&partition().to_string());
        let file = FileId(9);
        let text = partition_metadata::encode(OLD_ID).into_bytes();
        let ops = [
            FileOp::CreateDir {
                dir: directory.clone(),
            },
            FileOp::Open {
                file,
                path: directory.join(partition_metadata::FILE_NAME),
                create: true,
            },
            FileOp::Write {
                file,
                at: 0,
                data: WriteData::from_body(text.into()),
            },
        ];
        for op in ops {
            bench.disk.apply(&op).unwrap();
        }
    }

    #[test]
    fn record_of_a_deleted_topic_is_rejected_under_the_topic_that_has_its_name() {
        let mut bench = Bench::new(TopicIdentity::default(), true);
        bench.write(1, Acks::All, 1);
        bench.ack(1, 0);
        bench.note(polled(PartitionRef(0), 1));
        let new = bench.recreate();
        bench.note(polled(PartitionRef(0), 1));
        assert!(bench.is_ok());
        bench.note(polled(new, 1));
        assert!(bench.rejects("offset 0 of t~2-0"));
    }

    #[test]
    fn topic_in_its_predecessors_directory_is_rejected() {
        for is_new in [false, true] {
            let mut bench = Bench::new(TopicIdentity::default(), true);
            with_old_directory(&mut bench);
            let new = bench.recreate();
            let (partition_ref, topic_id) = if is_new {
                (new, NEW_ID)
            } else {
                (PartitionRef(0), OLD_ID)
            };
            bench.probe(PartitionProbe {
                partition_ref: Some(partition_ref),
                topic_id,
                ..sound()
            });
            assert_eq!(bench.is_ok(), !is_new);
        }
    }

    #[test]
    fn log_that_nobody_deleted_is_not_put_aside() {
        let aside = || Event::DirectorySetAside {
            partition: partition(),
            directory: FilePath::root(LogDirId(0)).join("t-0.00-stray"),
            topic_id: None,
        };
        for is_deleted in [true, false] {
            let mut bench = Bench::new(TopicIdentity::default(), true);
            with_old_directory(&mut bench);
            bench.name();
            if is_deleted {
                bench.recreate();
            }
            bench.event(aside());
            bench.probe(sound());
            assert_eq!(bench.is_ok(), is_deleted);
        }
    }
}
