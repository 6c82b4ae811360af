//! Topics that are deleted and recreated under the same name before the deletion reaches a broker's disk.

use bytes::Bytes;

use super::single::{Host, produce_request};
use crate::{
    event::Event,
    log::tests::disk::{Disk, Keep},
    protocol::{
        ErrorCode, KafkaString, KafkaUuid,
        messages::{
            DeleteTopicsRequestData, FetchRequestData,
            wire::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic},
        },
    },
    storage::{FilePath, LogDirId},
    test_requests::{creatable_topic, create_topics_request, fetch_topic},
};

fn start(disk: Disk, seed: u8, budget: u64) -> Host {
    Host::start_serial(disk, seed, budget, &[])
}

/// Requests for the topic `orders`.
impl Host {
    pub(super) fn create_orders(&mut self) -> KafkaUuid {
        let topic = creatable_topic("orders", 1, 1);
        let request = create_topics_request(vec![topic], 1000);
        let response = self.round_trip(7, &request);
        assert_eq!(response.topics[0].error_code, 0);
        response.topics[0].topic_id
    }

    pub(super) fn delete_orders(&mut self) {
        let request = DeleteTopicsRequestData {
            topic_names: vec![KafkaString::from("orders".to_owned())],
            timeout_ms: 1000,
            ..DeleteTopicsRequestData::default()
        };
        assert_eq!(self.round_trip(3, &request).responses[0].error_code, 0);
    }

    /// Returns the values that a consumer reads from the first offset on, and the high watermark.
    pub(super) fn read_orders(&mut self) -> (Vec<String>, i64) {
        let partition = FetchPartition {
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = fetch_topic("orders", vec![partition]);
        let request = FetchRequestData {
            max_bytes: 1 << 20,
            topics: vec![topic],
            ..FetchRequestData::default()
        };
        let response = self.round_trip(11, &request);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0, "{:?}", self.events);
        let records = partition.records.clone().unwrap_or_default();
        let text = String::from_utf8_lossy(&records);
        let values = ["old-1", "old-2", "old-3", "new-1", "new-2"];
        let found = values.iter().filter(|value| text.contains(**value));
        let found = found.map(|value| (*value).to_owned()).collect();
        (found, partition.high_watermark)
    }

    /// Returns the topic's directories, including stray ones.
    fn directories(&self) -> Vec<String> {
        let names = self.disk.names(&FilePath::root(LogDirId(0)));
        let own = |name: &String| name.starts_with("orders-0");
        names.into_iter().filter(own).collect()
    }

    pub(super) fn content(&self, directory: &str) -> Vec<u8> {
        let files = self
            .disk
            .files(&FilePath::root(LogDirId(0)).join(directory));
        let logs = files.into_iter().filter(|(name, _)| name.ends_with(".log"));
        logs.flat_map(|(_, bytes)| bytes).collect()
    }

    pub(super) fn lose_power(mut self, keep: Keep) -> Disk {
        self.disk.crash(keep);
        self.disk
    }
}

/// A topic with three checkpointed records and an advanced log start offset, on a disk that then stalls.
fn with_old_topic() -> Host {
    let mut host = start(Disk::new(), 1, u64::MAX);
    host.create_orders();
    for value in ["old-1", "old-2", "old-3"] {
        assert_eq!(host.produce("orders", -1, &[value]).0, 0);
    }
    // The first interval fsyncs the segment, and the second checkpoints that.
    host.wait(61_000);
    host.wait(61_000);
    let root = host.disk.files(&FilePath::root(LogDirId(0)));
    for name in [
        "recovery-point-offset-checkpoint",
        "replication-offset-checkpoint",
    ] {
        assert!(String::from_utf8_lossy(&root[name]).contains("orders 0 3"));
    }
    host.serial().is_stalled = true;
    host
}

/// Starts a broker on `disk`, and checks that the new topic exists and that the old one's data is neither lost nor mixed in.
fn check(disk: Disk, what: &str) {
    let mut host = start(disk, 3, u64::MAX);
    host.wait(1);
    assert_eq!(host.read_orders(), (vec![], 0), "{what}");
    let aside: Vec<String> = host.directories();
    let old: Vec<&String> = aside.iter().filter(|name| *name != "orders-0").collect();
    assert_eq!(old.len(), 1, "{what}: {aside:?}");
    assert!(old[0].ends_with("-stray"), "{what}: {aside:?}");
    let retained = host.content(old[0]);
    let text = String::from_utf8_lossy(&retained);
    for value in ["old-1", "old-2", "old-3"] {
        assert!(text.contains(value), "{what}: {value}");
    }
    assert_eq!(host.produce("orders", -1, &["new-1"]), (0, 0), "{what}");
    // The old topic's checkpoints must not apply to the new one.
    let mut host = start(host.lose_power(Keep::None), 4, u64::MAX);
    assert_eq!(host.read_orders(), (vec!["new-1".to_owned()], 1), "{what}");
    assert_eq!(host.produce("orders", -1, &["new-2"]), (0, 1), "{what}");
}

#[test]
fn topic_recreated_while_its_broker_was_down_starts_empty_and_leaves_a_stray_log() {
    for times in 1..=3 {
        let mut host = with_old_topic();
        for _ in 0..times {
            host.delete_orders();
            host.create_orders();
        }
        check(host.lose_power(Keep::All), &format!("{times} times"));
    }
}

#[test]
fn name_changes_hands_again_and_again_while_old_files_are_still_on_their_way_out() {
    let mut host = start(Disk::new(), 1, u64::MAX);
    for _ in 0..4 {
        host.create_orders();
        assert_eq!(host.produce("orders", -1, &["new-1"]), (0, 0));
        assert_eq!(host.read_orders(), (vec!["new-1".to_owned()], 1));
        host.delete_orders();
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn old_log_is_put_aside_whatever_operation_the_machine_dies_at() {
    let mut host = with_old_topic();
    host.delete_orders();
    host.create_orders();
    let disk = host.lose_power(Keep::None);
    for budget in 0.. {
        let mut host = start(disk.clone(), 2, budget);
        let is_over = host.serial().budget > 0;
        for keep in [
            Keep::All,
            Keep::None,
            Keep::Some(budget),
            Keep::Some(budget + 1000),
        ] {
            let mut disk = host.disk.clone();
            disk.crash(keep);
            check(disk, &format!("operation {budget}, {keep:?}"));
        }
        if is_over {
            assert!(budget > 60, "there is something to die at: {budget}");
            break;
        }
    }
}

#[test]
fn topic_deleted_while_its_broker_was_away_leaves_nothing_to_a_later_one_of_its_name() {
    let mut host = with_old_topic();
    host.delete_orders();
    let mut host = start(host.lose_power(Keep::None), 2, u64::MAX);
    let aside = host.events.iter().any(|event| {
        matches!(event, Event::DirectorySetAside { directory, .. } if directory.name().ends_with("-stray"))
    });
    assert!(aside, "{:?}", host.events);
    host.create_orders();
    check(host.lose_power(Keep::All), "after a kill");
}

#[test]
fn interrupted_deletion_leaves_no_checkpoint_to_the_new_topic() {
    let mut host = with_old_topic();
    host.delete_orders();
    host.create_orders();
    // The directory's rename is durable; the checkpoints were not rewritten.
    let from = FilePath::root(LogDirId(0)).join("orders-0");
    let rename = crate::storage::FileOp::Rename {
        to: FilePath::root(LogDirId(0)).join("orders-0.00-stray"),
        from,
    };
    host.disk.perform(&rename, 0).unwrap();
    check(host.lose_power(Keep::All), "checkpoints alone are left");
}

/// Fetches by topic id in a session; returns the session id, and each partition's error code and record bytes.
fn fetch_by_id(
    host: &mut Host,
    (session_id, session_epoch): (i32, i32),
    topics: &[KafkaUuid],
    forgotten: &[KafkaUuid],
) -> (i32, Vec<(KafkaUuid, i16, usize)>) {
    let partition = FetchPartition {
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topics = topics.iter().map(|topic_id| FetchTopic {
        topic_id: *topic_id,
        partitions: vec![partition.clone()],
        ..FetchTopic::default()
    });
    let forgotten = forgotten.iter().map(|topic_id| ForgottenTopic {
        topic_id: *topic_id,
        partitions: vec![0],
        ..ForgottenTopic::default()
    });
    let request = FetchRequestData {
        max_bytes: 1 << 20,
        session_id,
        session_epoch,
        topics: topics.collect(),
        forgotten_topics_data: forgotten.collect(),
        ..FetchRequestData::default()
    };
    let response = host.round_trip(13, &request);
    assert_eq!(response.error_code, 0);
    let reported = response.responses.iter().map(|topic| {
        let partition = &topic.partitions[0];
        let size = partition.records.as_ref().map_or(0, Bytes::len);
        (topic.topic_id, partition.error_code, size)
    });
    (response.session_id, reported.collect())
}

fn produce_by_id(host: &mut Host, topic_id: KafkaUuid, value: &str) -> (i16, i64) {
    let mut request = produce_request("", -1, &[value]);
    request.topic_data[0].topic_id = topic_id;
    let response = host.round_trip(13, &request);
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn deleted_topic_id_fails_while_its_name_reaches_the_new_topic() {
    let unknown = ErrorCode::UnknownTopicId.code();
    let mut host = start(Disk::new(), 1, u64::MAX);
    let old = host.create_orders();
    assert_eq!(produce_by_id(&mut host, old, "old-1"), (0, 0));
    let (session, reported) = fetch_by_id(&mut host, (0, 0), &[old], &[]);
    assert!(session > 0 && reported[0].2 > 0, "{reported:?}");
    host.delete_orders();
    let none = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(host.produce("orders", -1, &["old-2"]), (none, -1));
    let new = host.create_orders();
    assert_ne!(old, new);
    assert_eq!(produce_by_id(&mut host, old, "old-2"), (unknown, -1));
    // The session keeps reporting the partition until the client removes it.
    let (_, reported) = fetch_by_id(&mut host, (session, 1), &[], &[]);
    assert_eq!(reported, [(old, unknown, 0)]);
    assert_eq!(produce_by_id(&mut host, new, "new-1"), (0, 0));
    let (_, reported) = fetch_by_id(&mut host, (session, 2), &[new], &[old]);
    assert_eq!((reported.len(), reported[0].0, reported[0].1), (1, new, 0));
    assert!(reported[0].2 > 0);
    // Older clients address topics by name only.
    assert_eq!(host.produce("orders", -1, &["new-2"]), (0, 1));
    assert_eq!(
        host.read_orders(),
        (vec!["new-1".to_owned(), "new-2".to_owned()], 2)
    );
}
