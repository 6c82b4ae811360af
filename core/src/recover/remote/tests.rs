//! Restores from synthetic buckets.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use rand::{Rng, SeedableRng};

use super::*;
use crate::{
    controller::{
        image::{Manifest, ResourceKind, remote_segments_max},
        records::{
            ClusterIdV1, ConfigV1, FeatureLevelV1, METADATA_VERSION, PartitionV1, RemoteSegmentV1,
            TopicV1,
        },
    },
    ids::{Epoch, NodeId, Uuid},
    remote::{
        StoreError,
        format::{BlockEntry, encode_fields},
        tests::index,
    },
};

const TOPIC: Uuid = Uuid([0xaa; 16]);

#[derive(Clone, Default)]
struct Bucket {
    objects: BTreeMap<String, Bytes>,
    requests: usize,
    copies: usize,
    /// The command is killed at this request.
    kill_at: Option<usize>,
}

impl Bucket {
    fn perform(&mut self, op: StoreOp) -> StoreResult {
        self.requests += 1;
        let get = |key| self.objects.get(key).cloned().ok_or(StoreError::Missing);
        match &op {
            _ if self.kill_at.is_some_and(|it| self.requests >= it) => {
                return Err(StoreError::Failed("killed".into()));
            }
            StoreOp::Get { key, .. } => return get(key),
            StoreOp::List { prefix, after } => {
                let keys = self
                    .objects
                    .range::<String, _>((Bound::Excluded(prefix.max(after)), Bound::Unbounded))
                    .map(|it| it.0);
                return Ok(String::from_iter(
                    keys.take_while(|it| it.starts_with(prefix))
                        .take(1000)
                        .flat_map(|it| [it, "\n"]),
                )
                .into());
            }
            StoreOp::Put { key, parts } => self.objects.insert(key.clone(), parts.concat().into()),
            StoreOp::Delete { key } => self.objects.remove(key),
            StoreOp::Copy { from, to } => {
                self.copies += 1;
                self.objects.insert(to.clone(), get(from)?)
            }
        };
        Ok(Bytes::new())
    }

    fn all(&mut self) -> impl FnMut(Vec<StoreOp>) -> Vec<StoreResult> {
        |ops| ops.into_iter().map(|op| self.perform(op)).collect()
    }

    fn back_up(&mut self, image: &MetadataImage) {
        let mut put = |series: String, records: Vec<Record>| {
            let fields = records
                .iter()
                .map(|it| it.encode().unwrap())
                .chain([vec![0; 8]]);
            self.objects.insert(
                format!("backups/old/{series}/1.backup"),
                encode_fields(&Vec::from_iter(fields.map(Bytes::from))),
            );
        };
        let mut records = Vec::new();
        image.for_each_but_segments(&mut |it| records.push(it));
        put("metadata".into(), records);
        for partition in 0..image.topic_by_id(TOPIC).unwrap().partition_count() {
            let mut records = Vec::new();
            image.for_each_of_manifest(TopicIdPartition::new(TOPIC, partition), &mut |it| {
                records.push(it)
            });
            put(format!("manifest-{TOPIC}-{partition}"), records);
        }
    }

    /// Each segment has 100 offsets. The last two are in no backup.
    fn with(segments: i64, chunks: i64) -> Self {
        let (mut image, mut bucket, keys) = (image(2), Self::default(), Keys::new("old"));
        for at in 0..segments {
            if at == segments - 2 {
                bucket.back_up(&image);
            }
            let mut it = index(100 * at..100 * at + 100, 2, 7);
            let (first, step) = (it.blocks[0], 100 / chunks);
            it.blocks = (0..chunks)
                .map(|at| first.chunk + at * step)
                .map(|chunk| BlockEntry {
                    chunk,
                    end: chunk + step,
                    ..first
                })
                .collect();
            bucket.objects.extend(
                it.chunks()
                    .map(|it| (keys.object(it), Bytes::from_static(b"chunk"))),
            );
            bucket.objects.insert(keys.object(it.name()), it.encode());
            replay(&mut image, &it.record().into()).unwrap();
        }
        bucket
    }

    /// Makes the requests that precede the start of the new cluster.
    fn start(&mut self) -> RemoteHistory {
        let mut history = RemoteBackup::read(None, Timestamp::NONE, &mut self.all())
            .unwrap()
            .history;
        history.clusters.insert(0, Keys::new("new"));
        history.write_pointers(&mut self.all()).unwrap();
        history
    }

    fn resume(&mut self, kill_after: Option<usize>) -> Result<Vec<String>, RecoverError> {
        self.kill_at = kill_after.map(|it| self.requests + it);
        let history = RemoteHistory::resume("new", &mut self.all())?.unwrap();
        Ok(history
            .copy(&mut self.all(), &mut |_, _| {})?
            .iter()
            .map(Gap::to_string)
            .collect())
    }
}

fn image(partitions: i32) -> MetadataImage {
    let mut records: Vec<Record> = vec![
        FeatureLevelV1 {
            name: METADATA_VERSION.into(),
            level: 6,
        }
        .into(),
        ClusterIdV1 {
            cluster_id: "old".into(),
        }
        .into(),
        TopicV1 {
            topic_id: TOPIC,
            name: "t".into(),
        }
        .into(),
    ];
    for (name, value) in [(topics::ENABLE, "true"), ("retention.ms", "-1")] {
        records.push(
            ConfigV1 {
                resource_type: ResourceKind::Topic.code(),
                resource_name: "t".into(),
                name: name.into(),
                value: Some(value.into()),
            }
            .into(),
        );
    }
    records.extend((0..partitions).map(|partition_id| {
        Record::from(PartitionV1 {
            topic_id: TOPIC,
            partition_id,
            replicas: vec![NodeId(1)],
            directories: vec![Uuid::ZERO],
            isr: vec![NodeId(1)],
            elr: vec![],
            last_known_elr: vec![],
            removing_replicas: vec![],
            adding_replicas: vec![],
            leader: NodeId(1),
            leader_recovering: false,
            leader_epoch: Epoch(5000),
            partition_epoch: 0,
        })
    }));
    let mut image = MetadataImage::new();
    records
        .iter()
        .for_each(|it| replay(&mut image, it).unwrap());
    image
}

#[test]
fn requests_before_the_start_grow_with_neither_segments_nor_chunks() {
    let requests = [(10, 1), (10_000, 1), (10_000, 10)].map(|(segments, chunks)| {
        let mut bucket = Bucket::with(segments, chunks);
        assert_eq!(
            bucket.start().manifests[&TopicIdPartition::new(TOPIC, 1)].end(),
            100 * segments
        );
        bucket.requests
    });
    println!("requests: {requests:?}");
    assert_eq!(requests, [requests[0]; 3]);
}

#[test]
fn copy_that_is_killed_at_any_request_ends_the_same() {
    let mut started = Bucket::with(4, 2);
    started
        .objects
        .retain(|key, _| !key.ends_with("150.chunk") && !key.ends_with("300.chunk"));
    started.start();
    let mut whole = started.clone();
    let gaps = whole.resume(None).unwrap();
    assert_eq!(
        gaps,
        [
            "t-1: offsets 150 to 199 are missing",
            "t-1: offsets 300 to 349 are missing"
        ]
    );
    assert!(
        !whole
            .objects
            .keys()
            .any(|it| it.contains("/source-") || it.contains("/reader-"))
    );
    for kill_after in 1..=whole.requests - started.requests {
        let mut bucket = started.clone();
        bucket.resume(Some(kill_after)).unwrap_err();
        assert_eq!(bucket.resume(None).unwrap(), gaps);
        assert_eq!(
            (&bucket.objects, bucket.copies),
            (&whole.objects, 6),
            "{kill_after}"
        );
    }
}

#[test]
fn copy_gives_nothing_up_while_the_old_prefix_is_gone() {
    let mut bucket = Bucket::with(4, 2);
    bucket.start();
    let away = Vec::from_iter(
        bucket
            .objects
            .extract_if(.., |key, _| key.starts_with("segments/old/")),
    );
    assert!(
        bucket
            .resume(None)
            .unwrap_err()
            .0
            .contains("bring the old cluster's objects back")
    );
    bucket.objects.extend(away);
    assert!(bucket.resume(None).unwrap().is_empty());
}

#[test]
fn later_copy_fills_the_gaps_whose_objects_are_back() {
    let mut bucket = Bucket::with(4, 2);
    bucket.start();
    let mut whole = bucket.clone();
    whole.resume(None).unwrap();
    let away = Vec::from_iter(bucket.objects.extract_if(.., |key, _| {
        key.contains("0100-2-") || key.ends_with("350.chunk")
    }));
    assert_eq!(bucket.resume(None).unwrap().len(), 2);
    bucket.objects.extend(away);
    assert!(bucket.resume(None).unwrap().is_empty());
    assert_eq!(bucket.objects, whole.objects);
}

/// Each partition takes 100 kB/s in segments of 1 GiB, and changes its leader twice a week.
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn five_years_of_a_thousand_partitions_fit() {
    const YEARS_MS: i64 = 5 * 366 * 86_400_000;
    let (mut image, mut rng) = (image(1000), rand_chacha::ChaCha8Rng::seed_from_u64(1));
    for partition in 0..1000 {
        let mut it = index(0..0, 0, 0).segment;
        while it.max_timestamp < YEARS_MS {
            let is_elected = rng.next_u32().is_multiple_of(28);
            let bytes = (1 << 30) - i64::from(rng.next_u32() >> if is_elected { 3 } else { 18 });
            let max_timestamp = it.max_timestamp + bytes / (80 + i64::from(rng.next_u32() % 45));
            let epoch = Epoch(it.epoch.0 + i32::from(is_elected));
            it = RemoteSegmentV1 {
                base: it.end,
                end: it.end + bytes / (950 + i64::from(rng.next_u32() % 100)),
                epoch,
                upload_epoch: epoch,
                attempt: if is_elected {
                    rng.next_u64()
                } else {
                    it.attempt.wrapping_add(1)
                },
                bytes: bytes.cast_unsigned(),
                max_timestamp,
                uploaded_ms: max_timestamp + i64::from(rng.next_u32() % 30_000),
            };
            replay(
                &mut image,
                &RemoteLogV1 {
                    segment: Some(it),
                    ..Manifest::EMPTY.header(TopicIdPartition::new(TOPIC, partition))
                }
                .into(),
            )
            .unwrap();
        }
    }
    let (mut loaded, mut size, count) = (MetadataImage::new(), 0, image.remote.segment_count());
    for record in image
        .to_snapshot_records()
        .iter()
        .map(|it| it.encode().unwrap())
    {
        size += record.len();
        replay(&mut loaded, &Record::decode(&record).unwrap()).unwrap();
    }
    let stored: u64 = (0..1000)
        .map(|it| {
            image
                .remote
                .get(TopicIdPartition::new(TOPIC, it))
                .unwrap()
                .bytes()
        })
        .sum();
    println!("{count} segments with {stored} bytes, in a snapshot of {size} bytes");
    assert!(loaded == image && stored >= YEARS_MS.cast_unsigned() * 100_000);
    assert!(count < remote_segments_max(&image) / 10 * 8 && size < 18 * count);
}
