//! The object store is the right one, and rejects some requests for good.

use std::collections::BTreeSet;

use seedlog_test_support::{
    data::now_ms,
    features::eventually,
    paths::temp_dir,
    raw::{Batch, Connection},
    s3::{MockS3, SlowDowns},
    status::{Status, assert_ready},
    tiering::EARLIEST,
    trio::Trio,
};

use super::{
    NODES, Nodes, Topic,
    copies::copy_disk,
    segments, single_node,
    stores::{OFFLOADED, TIERED},
    trio, value,
};

const UNCONFIRMED: &str = "has started while the store rejects writes";

fn chunks(s3: &MockS3) -> BTreeSet<String> {
    let mut keys: BTreeSet<_> = s3.state().objects.keys().cloned().collect();
    keys.retain(|key| key.ends_with(".chunk"));
    keys
}

/// A topic with ten segments in the store.
struct Uploaded {
    topic: Topic,
    chunks: BTreeSet<String>,
}

impl Uploaded {
    fn new(nodes: &Nodes<'_>, s3: &MockS3, name: &'static str, configs: &str) -> Self {
        let others = chunks(s3);
        let topic = nodes.create(name, 1, configs);
        nodes.produce(topic, 0..1000, 0);
        nodes.await_uploaded(topic, 1000);
        let chunks = &chunks(s3) - &others;
        assert!(chunks.len() >= 10, "{chunks:?}");
        Self { topic, chunks }
    }

    fn await_chunks_at_most(&self, s3: &MockS3, count: usize) {
        let what = format!("at most {count} chunks of {}", self.topic.name);
        eventually(&what, || {
            (chunks(s3).intersection(&self.chunks).count() <= count).then_some(())
        });
    }
}

/// `fill_up` makes the bucket reject every PUT. The operator then frees it in each way that there is.
fn empty_a_full_bucket(fill_up: impl Fn(&mut Trio, &MockS3)) {
    let (dir, s3) = (temp_dir(), MockS3::start());
    let mut trio = trio(dir.path(), "");
    for id in NODES {
        s3.store().attach(trio.site_mut(id));
    }
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let [expired, truncated, deleted] =
        ["expired", "truncated", "deleted"].map(|name| Uploaded::new(&nodes, &s3, name, OFFLOADED));
    let kept = Uploaded::new(&nodes, &s3, "kept", TIERED);

    fill_up(&mut trio, &s3);
    let nodes = Nodes::of(&trio);
    nodes.produce(kept.topic, 1000..1200, 0);
    // Four segments are just over this.
    nodes.run("topic alter expired --config retention.bytes=40000");
    eventually("the leader to delete records", || {
        nodes.addresses().into_iter().find(|broker| {
            Connection::to(*broker)
                .delete_records("truncated", 0, 500)
                .unwrap()
                == (500, 0)
        })
    });
    nodes.run("topic delete deleted");
    nodes.run("topic alter kept --config local.retention.bytes=1");
    expired.await_chunks_at_most(&s3, 4);
    truncated.await_chunks_at_most(&s3, 5);
    deleted.await_chunks_at_most(&s3, 0);
    nodes.await_deleted(kept.topic, 1000);

    nodes.await_warning(
        "store_failed",
        &["tiered storage fails", "QuotaExceeded"],
        || {
            assert_eq!(nodes.offset(("kept", 0), EARLIEST), 0);
            for site in &nodes.0 {
                assert_eq!(segments(site, ("kept", 0))[0].0, 1000, "not uploaded");
            }
        },
    );
    assert_ready(trio.running());
    nodes.assert_holds(expired.topic, 600..1000);
    nodes.assert_holds(truncated.topic, 500..1000);

    s3.state().is_full = false;
    nodes.assert_offloads(kept.topic, 1200);
    nodes.await_healthy(&[]);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn full_bucket_can_be_emptied() {
    empty_a_full_bucket(|_, s3| s3.state().is_full = true);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn full_bucket_can_be_emptied_after_a_restart_of_all_nodes() {
    empty_a_full_bucket(|trio, s3| {
        s3.state().is_full = true;
        trio.kill(&NODES);
        trio.start(&NODES);
        let nodes = Nodes::of(trio);
        nodes.run_remedy(&nodes.await_warning("store_not_owned", &[UNCONFIRMED], || {}));
    });
}

#[test]
fn copy_that_starts_on_a_full_bucket_deletes_nothing() {
    let (dir, s3) = (temp_dir(), MockS3::start());
    let [first, second] = ["original", "copy"].map(|name| {
        let mut site = single_node(&dir.path().join(name), "");
        s3.store().attach(&mut site);
        site
    });
    let (original, copy) = (Nodes(vec![&first]), Nodes(vec![&second]));
    let process = first.start();
    let archive = Uploaded::new(&original, &s3, "archive", OFFLOADED);
    original.await_deleted(archive.topic, 900);

    s3.state().is_full = true;
    original.await_warning("store_failed", &["QuotaExceeded"], || {});
    process.pause();
    copy_disk(&first, &second);
    process.resume();

    let _copy = second.start();
    copy.run("topic delete archive");
    copy.await_warning("store_not_owned", &[UNCONFIRMED], || {
        assert_eq!(chunks(&s3), archive.chunks, "the copy deleted objects");
    });
    original.assert_holds(archive.topic, 0..1000);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn segment_of_many_chunks_is_freed_for_one_download_while_some_requests_fail() {
    /// Too many bytes for a small block, of which a remote segment has only a few.
    const CHUNK_RECORDS: i64 = 1_300;
    /// No pass over so many chunks is without a failed request.
    const CHUNKS: i64 = 64;
    const END: i64 = CHUNKS * CHUNK_RECORDS;

    let (dir, s3) = (temp_dir(), MockS3::start());
    let mut site = single_node(dir.path(), "");
    s3.store().attach(&mut site);
    site.configure("seedlog.remote.upload.max.wait.ms=100");
    // A fetch whose download fails may wait this long.
    site.unset("remote.fetch.max.wait.ms");
    let (process, nodes) = (site.start(), Nodes(vec![&site]));
    nodes.run(&format!("topic create orders --config {TIERED}"));
    let orders = Topic {
        name: "orders",
        partitions: 1,
    };
    for base in (0..END).step_by(CHUNK_RECORDS.try_into().unwrap()) {
        let values: Vec<_> = (base..base + CHUNK_RECORDS).map(value).collect();
        nodes.append(("orders", 0), &Batch::of(&values, now_ms()));
        nodes.await_uploaded(orders, base + CHUNK_RECORDS);
    }
    assert_eq!(chunks(&s3).len().try_into(), Ok(CHUNKS));
    let [(0, bytes)] = segments(&site, ("orders", 0))[..] else {
        panic!("one segment");
    };
    let bytes = usize::try_from(bytes).unwrap();

    // The periodic task repeats a check whose checkpoint is not durable yet, so its interval must now outlast the check and an fsync.
    assert!(process.stop().success());
    site.configure("remote.log.manager.task.interval.ms=5000");
    site.unset("seedlog.remote.upload.max.wait.ms");
    let _process = site.start();
    nodes.await_healthy(&[]);

    s3.state().slow_downs = SlowDowns::Every(30);
    let before = s3.state().downloaded;
    let downloaded = || s3.state().downloaded - before;
    nodes.run("topic alter orders --config local.retention.ms=1");
    Status::poll("the segment to go", site.address(), &[], |status| {
        assert!(status.passed, "{}", status.text);
        assert!(downloaded() < bytes * 3 / 2, "{} bytes read", downloaded());
        let left = segments(&site, ("orders", 0));
        left.iter().all(|(base, _)| *base == END).then_some(())
    });
    println!("{} bytes read to free {bytes}", downloaded());
    assert!(downloaded() >= bytes && s3.state().rejected > 0);
    nodes.await_healthy(&[]);
    assert_ready([&site]);
    nodes.assert_holds(orders, 0..END);
}
