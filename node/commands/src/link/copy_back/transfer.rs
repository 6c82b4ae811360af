//! Copies the records above each partition's checkpoint to the source, several partitions at a time.

use std::{cell::RefCell, collections::BTreeMap};

use seedlog_core::{
    ids::TopicPartition,
    protocol::private::linking::{CopyState, OffsetPair},
};

use super::Plan;
use crate::{
    bootstrap::CommandError,
    link::{
        failure,
        lease::{Lease, Progress, Step, try_join_all},
        partitions,
        partitions::{Partition, Sides},
        records::{OrderedWriter, PendingBatch, RangeReader, is_copy},
    },
    output::print,
};

/// Each has a batch in flight, and connections of its own.
const WORKERS_MAX: usize = 8;

pub(super) struct Transfer<'command> {
    sides: Sides<'command>,
    plan: &'command Plan,
    is_live: bool,
    progress: &'command Progress,
    /// The number of records that this command has written.
    copied: RefCell<BTreeMap<TopicPartition, usize>>,
}

impl<'command> Transfer<'command> {
    pub(super) const fn new(
        sides: Sides<'command>,
        plan: &'command Plan,
        is_live: bool,
        progress: &'command Progress,
    ) -> Self {
        Self {
            sides,
            plan,
            is_live,
            progress,
            copied: RefCell::new(BTreeMap::new()),
        }
    }

    /// Copies what is here now. Nothing is written unless every partition passes its check.
    pub(super) async fn pass(
        &self,
        lease: &mut Lease<'_>,
        partitions: &mut [Partition],
    ) -> Result<(), CommandError> {
        let step = |verb, offsets| Step { verb, offsets };
        lease
            .during(Step::QUIET, partitions::list_ranges(self.sides, partitions))
            .await?;
        let unchecked =
            |partition: &Partition| partition.source.end - partition.cursor.head().source;
        let offsets = partitions.iter().map(unchecked).sum();
        let queue = RefCell::new(partitions.iter_mut());
        let workers = (0..WORKERS_MAX).map(|_| async {
            let (mut ours, mut theirs) = (
                RangeReader::new(self.sides.here)?,
                RangeReader::new(self.sides.source)?,
            );
            while let Some(partition) = next(&queue) {
                self.check(partition, &mut ours, &mut theirs).await?;
            }
            Ok(())
        });
        lease
            .during(step("Compared", offsets), try_join_all(workers))
            .await?;

        for partition in partitions.iter_mut() {
            partition.state = CopyState::Copying;
            self.progress.store(partition.checkpoint());
        }
        let uncopied = |partition: &Partition| partition.here.end - partition.cursor.head().here;
        let offsets = partitions.iter().map(uncopied).sum();
        let queue = RefCell::new(partitions.iter_mut());
        let workers = (0..WORKERS_MAX).map(|_| async {
            let (mut reader, mut writer) = (
                RangeReader::new(self.sides.here)?,
                OrderedWriter::new(self.sides.source),
            );
            while let Some(partition) = next(&queue) {
                self.copy(partition, &mut reader, &mut writer).await?;
            }
            Ok(())
        });
        lease
            .during(step("Copied", offsets), try_join_all(workers))
            .await
    }

    pub(super) fn rows(&self, partitions: &[Partition]) -> Vec<[String; 4]> {
        let copied = self.copied.borrow();
        Vec::from_iter(partitions.iter().map(|Partition { name, cursor, .. }| {
            let shifted = cursor
                .shifted_from()
                .map(|offset| format!("differ from {offset} on"));
            [
                name.topic.to_string(),
                name.partition.to_string(),
                copied.get(name).copied().unwrap_or(0).to_string(),
                shifted.unwrap_or_else(|| "equal".to_owned()),
            ]
        }))
    }

    /// Moves the cursor over the copies that an interrupted command has left above the checkpoint.
    async fn check(
        &self,
        partition: &mut Partition,
        ours: &mut RangeReader,
        theirs: &mut RangeReader,
    ) -> Result<(), CommandError> {
        let flag = match partition.may_have_orphans(&self.plan.configs) {
            true => "--set-aside`: they may be the copies of a killed run",
            false => "--copy`, or with --set-aside",
        };
        let Partition {
            name,
            cursor,
            here,
            source,
            ..
        } = partition;
        let head = cursor.head();
        let remedy = format!(
            "Run `seedlog link late-records LINK --topic {} {flag}",
            name.topic
        );
        if head.source < source.start {
            return Err(failure(format_args!(
                "the source had more records in {name} from offset {} on, and has deleted some; nothing was copied. {remedy}",
                head.source
            )));
        }
        if head.here < here.start {
            print(format_args!(
                "Warning: offsets {} to {} of {name} are already deleted here, and cannot be copied.",
                head.here,
                here.start - 1
            ))?;
            cursor.skip_here_to(here.start);
        }
        theirs.seek(name, head.source..source.end);
        ours.seek(
            name,
            if head.source < source.end {
                cursor.head().here..here.end
            } else {
                0..0
            },
        );
        while let Some(found) = theirs.next().await? {
            let own = ours.next().await?.filter(|own| is_copy(own, &found));
            let own = own.ok_or_else(|| {
                failure(format_args!(
                    "the source has other records in {name} from offset {} on; nothing was copied. {remedy}",
                    found.offset
                ))
            })?;
            cursor.pass(OffsetPair {
                here: own.offset,
                source: found.offset,
            });
            self.progress
                .count(1, found.value.map_or(0, |value| value.len()));
        }
        theirs.require_whole(name)?;
        // What remains there is aborted, or a marker.
        cursor.skip_source_to(source.end);
        Ok(())
    }

    async fn copy(
        &self,
        partition: &mut Partition,
        reader: &mut RangeReader,
        writer: &mut OrderedWriter<'_>,
    ) -> Result<(), CommandError> {
        let (name, end) = (partition.name.clone(), partition.here.end);
        let mut batch = PendingBatch::new(self.plan.source_configs.message_bytes_max(&name.topic));
        reader.seek(&name, partition.cursor.head().here..end);
        while let Some(record) = reader.next().await? {
            if let Some(record) = batch.push(&name, record) {
                self.flush(partition, &mut batch, writer).await?;
                batch.push(&name, record);
            }
        }
        self.flush(partition, &mut batch, writer).await?;
        if !self.is_live {
            reader.require_whole(&name)?;
        }
        let reached = reader.open_transaction().unwrap_or(end);
        partition
            .cursor
            .reach(reached.max(partition.cursor.head().here));
        // No write is in doubt now, so the link can watch for late records again.
        partition.state = CopyState::Idle;
        self.progress.store(partition.checkpoint());
        Ok(())
    }

    async fn flush(
        &self,
        partition: &mut Partition,
        batch: &mut PendingBatch,
        writer: &mut OrderedWriter<'_>,
    ) -> Result<(), CommandError> {
        let (name, before, bytes) = (&partition.name, partition.cursor.head().here, batch.bytes());
        let written = writer.write(name, batch).await?;
        for record in &written {
            let expected = partition.cursor.head().source;
            if record.to != expected {
                return Err(failure(format_args!(
                    "another producer has written to {name} at the source, at offset {expected}; stop it, and run `seedlog link late-records`"
                )));
            }
            partition.cursor.pass(OffsetPair {
                here: record.from,
                source: record.to,
            });
        }
        *self.copied.borrow_mut().entry(name.clone()).or_default() += written.len();
        self.progress
            .count(partition.cursor.head().here - before, bytes);
        self.progress.store(partition.checkpoint());
        Ok(())
    }
}

/// Ends the borrow before the worker waits.
fn next<I: Iterator>(queue: &RefCell<I>) -> Option<I::Item> {
    queue.borrow_mut().next()
}
