//! Reads a log's checkpointed flushed offset as the broker's next startup will, with independent code.

use seedlog_core::ids::TopicPartition;

use crate::disk::Disk;

/// Returns a log's checkpointed flushed offset. Corruption below it cannot be a torn tail.
#[must_use]
pub fn synced(disk: &Disk, partition: &TopicPartition) -> i64 {
    from_flushed_offsets(disk, partition)
        .into_iter()
        .chain(from_checkpoint(disk, partition))
        .fold(0, i64::max)
}

fn from_flushed_offsets(disk: &Disk, partition: &TopicPartition) -> Option<i64> {
    of_topic(disk, topic_of(disk, partition)?, partition.partition)
}

/// Returns the topic id stored in a partition's directory.
#[must_use]
pub(crate) fn topic_of<'a>(disk: &'a Disk, partition: &TopicPartition) -> Option<&'a str> {
    let metadata = disk.read_file(&format!("{partition}/partition.metadata"))?;
    let metadata = std::str::from_utf8(metadata).ok()?;
    let mut lines = metadata.lines();
    lines.find_map(|line| line.strip_prefix("topic_id: "))
}

/// Returns a partition's flushed offset in `synced-offsets`, by topic id.
#[must_use]
pub(crate) fn of_topic(disk: &Disk, topic_id: &str, partition: i32) -> Option<i64> {
    let own = |line: &[u8]| {
        let text = std::str::from_utf8(line.strip_suffix(b"\n")?).ok()?;
        let (covered, crc) = text.split_at_checked(55)?;
        if u32::from_str_radix(crc, 16) != Ok(crc32c::crc32c(covered.as_bytes())) {
            return None;
        }
        let mut fields = covered.split_whitespace();
        let is_own = fields.next()? == topic_id && fields.next()?.parse() == Ok(partition);
        fields.next().filter(|_| is_own)?.parse::<i64>().ok()
    };
    disk.read_file("synced-marks")?
        .chunks(64)
        .filter_map(own)
        .min()
}

/// Returns a partition's offset in the recovery-point checkpoint.
fn from_checkpoint(disk: &Disk, partition: &TopicPartition) -> Option<i64> {
    let text = std::str::from_utf8(disk.read_file("recovery-point-offset-checkpoint")?).ok()?;
    let prefix = format!("{} {} ", partition.topic, partition.partition);
    text.lines()
        .find_map(|line| line.strip_prefix(&prefix))?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use seedlog_core::{
        ids::Uuid,
        log::{checkpoint, partition_metadata},
        logdir::FlushedOffsets,
        storage::{
            Completion, FileId, FileOp, FilePath, LogDirId, OpResult, Owner, StorageQueue,
            WriteData,
        },
        time::Instant,
    };

    use super::*;

    fn partition() -> TopicPartition {
        crate::partition_table::topic_partition("orders", 3)
    }

    fn put(disk: &mut Disk, path: &FilePath, content: &[u8]) {
        let file = FileId(1);
        let open = FileOp::Open {
            file,
            path: path.clone(),
            create: true,
        };
        disk.apply(&open).unwrap();
        disk.apply(&FileOp::Truncate { file, len: 0 }).unwrap();
        let data = WriteData::from_body(Bytes::copy_from_slice(content));
        disk.apply(&FileOp::Write { file, at: 0, data }).unwrap();
    }

    /// Encodes a file with this flushed offset and one for another partition.
    fn lines(topic_id: Uuid, flushed_offset: i64) -> Vec<u8> {
        let root = FilePath::root(LogDirId(0));
        let mut offsets = FlushedOffsets::new(Owner(2), &root);
        let mut storage = StorageQueue::default();
        offsets.advance(topic_id, 4, 70);
        offsets.advance(topic_id, 3, flushed_offset);
        offsets.write(&mut storage);
        let open = Completion {
            id: storage.pop().unwrap().id,
            result: Ok(OpResult::Opened { len: 0 }),
        };
        offsets.on_completion(Instant::ORIGIN, open).unwrap();
        offsets.write(&mut storage);
        let FileOp::Write { data, .. } = storage.pop().unwrap().op else {
            panic!("a write was expected");
        };
        data.body.to_vec()
    }

    #[test]
    fn flushed_offset_of_a_removed_replica_is_a_short_log() {
        let topic_id = Uuid::from_random([5; 16]);
        for (flushed, short_logs) in [(30, 1), (0, 0)] {
            let mut disk = Disk::new(1);
            let offsets = FilePath::root(LogDirId(0)).join("synced-marks");
            put(&mut disk, &offsets, &lines(topic_id, flushed));
            let logs = [(partition(), topic_id.to_string())];
            assert_eq!(disk.short_logs(&logs).len(), short_logs);
        }
    }

    #[test]
    fn higher_of_flushed_offset_and_recovery_point_counts_for_the_same_topic() {
        let root = FilePath::root(LogDirId(0));
        let topic_id = Uuid::from_random([5; 16]);
        let mut disk = Disk::new(1);
        assert_eq!(synced(&disk, &partition()), 0);
        let checkpoint = checkpoint::encode_offsets(&[(partition(), 12)].into());
        put(
            &mut disk,
            &root.join("recovery-point-offset-checkpoint"),
            checkpoint.as_bytes(),
        );
        assert_eq!(synced(&disk, &partition()), 12);
        let directory = root.join("orders-3");
        disk.apply(&FileOp::CreateDir {
            dir: directory.clone(),
        })
        .unwrap();
        let metadata = directory.join(partition_metadata::FILE_NAME);
        put(
            &mut disk,
            &metadata,
            partition_metadata::encode(topic_id).as_bytes(),
        );
        let offsets = root.join("synced-marks");
        put(&mut disk, &offsets, &lines(topic_id, 30));
        assert_eq!(synced(&disk, &partition()), 30);
        for (segment, is_short) in [(29, true), (30, false)] {
            put(
                &mut disk,
                &directory.join(&format!("{segment:020}.log")),
                b"",
            );
            let logs = [(partition(), topic_id.to_string())];
            assert_eq!(disk.short_logs(&logs).len(), usize::from(is_short));
        }
        put(&mut disk, &offsets, &lines(topic_id, 9));
        assert_eq!(synced(&disk, &partition()), 12);
        put(&mut disk, &offsets, &lines(Uuid::from_random([6; 16]), 30));
        assert_eq!(synced(&disk, &partition()), 12);
        let mut corrupted = lines(topic_id, 30);
        corrupted[64 + 50] ^= 1;
        put(&mut disk, &offsets, &corrupted);
        assert_eq!(synced(&disk, &partition()), 12);
    }
}
