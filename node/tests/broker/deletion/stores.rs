//! The object store is the wrong one, or loses objects.

use std::{fs, path::Path};

use seedlog_test_support::{features::eventually, paths::temp_dir, trio::Trio};

use super::{
    NODES, Nodes, Topic,
    bucket::{Bucket, PREFIX},
    restart, trio,
};

/// Keeps all records on disk too.
pub(super) const TIERED: &str = "remote.storage.enable=true";
/// Keeps only the active segment on disk.
pub(super) const OFFLOADED: &str = "remote.storage.enable=true local.retention.bytes=1";

/// Sets up three nodes with this bucket, and does not start them.
pub(super) fn tiered_trio(dir: &Path, bucket: &Bucket) -> Trio {
    let mut trio = trio(dir, "");
    for id in NODES {
        bucket.attach(trio.site_mut(id), PREFIX);
    }
    trio
}

impl Nodes<'_> {
    /// Waits until all but the active segment is in the store alone, and reads every record.
    #[track_caller]
    pub(super) fn assert_offloads(&self, topic: Topic, end: i64) {
        self.await_uploaded(topic, end);
        self.await_deleted(topic, end - 100);
        self.assert_holds(topic, 0..end);
    }
}

fn delete_chunks(bucket: &Bucket) {
    let mut chunks = bucket.objects(PREFIX);
    chunks.retain(|it| it.ends_with(".chunk"));
    assert!(!chunks.is_empty());
    chunks.iter().for_each(|it| bucket.delete(it));
}

#[test]
fn endpoint_that_returns_a_web_page_deletes_nothing() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let (mut trio, console) = (trio(dir.path(), ""), bucket.console());
    for id in NODES {
        console.attach(trio.site_mut(id));
    }
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 1, OFFLOADED);
    nodes.produce(orders, 0..1000, 0);
    nodes.await_warning(
        "store_failed",
        &["tiered storage fails", "endpoint"],
        || nodes.assert_on_disk(orders),
    );
    nodes.assert_holds(orders, 0..1000);

    for id in NODES {
        bucket.attach(trio.site_mut(id), PREFIX);
        restart(&mut trio, id);
    }
    Nodes::of(&trio).assert_offloads(orders, 1000);
    Nodes::of(&trio).await_healthy(&[]);
}

#[test]
fn node_with_another_store_neither_uploads_nor_deletes() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let mut trio = tiered_trio(dir.path(), &bucket);
    bucket.attach(trio.site_mut(3), "other");
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 3, OFFLOADED);
    nodes.elect(3, orders);
    nodes.produce(orders, 0..500, 0);
    nodes.await_warning("store_differs", &["broker 3", "same store"], || {
        assert_eq!(bucket.objects("other").first(), None);
        Nodes(vec![trio.site(3)]).assert_on_disk(orders);
    });
    nodes.assert_holds(orders, 0..500);

    bucket.attach(trio.site_mut(3), PREFIX);
    restart(&mut trio, 3);
    Nodes::of(&trio).assert_offloads(orders, 500);
    Nodes::of(&trio).await_healthy(&[]);
}

#[test]
fn local_retention_uploads_lost_chunks_again_before_it_deletes() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let mut trio = tiered_trio(dir.path(), &bucket);
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 1, TIERED);
    nodes.produce(orders, 0..1000, 0);
    nodes.await_uploaded(orders, 1000);

    delete_chunks(&bucket);
    nodes.run("topic alter orders --config local.retention.bytes=1");
    nodes.assert_offloads(orders, 1000);
    nodes.await_healthy(&[]);

    // Now no disk has them.
    delete_chunks(&bucket);
    nodes.await_warning(
        "objects_missing",
        &["offsets 0 to 899 of orders-0", "missing or corrupt"],
        || {
            nodes.assert_reads(("orders", 0), 900..1000);
        },
    );
}

#[test]
fn audit_uploads_lost_chunks_again() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let mut trio = tiered_trio(dir.path(), &bucket);
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 1, TIERED);
    nodes.produce(orders, 0..1000, 0);
    nodes.await_uploaded(orders, 1000);

    let chunks = || {
        bucket
            .objects(PREFIX)
            .iter()
            .filter(|it| it.ends_with(".chunk"))
            .count()
    };
    let before = chunks();
    delete_chunks(&bucket);
    eventually("the chunks to return", || {
        (chunks() >= before).then_some(())
    });
    nodes.await_healthy(&[]);
    nodes.run("topic alter orders --config local.retention.bytes=1");
    nodes.assert_offloads(orders, 1000);
}

#[test]
fn late_put_of_the_first_upload_does_not_undo_a_repair() {
    let dir = temp_dir();
    let root = dir.path().join("bucket");
    let bucket = Bucket::Directory(root.clone());
    fs::create_dir(&root).unwrap();
    let mut trio = tiered_trio(dir.path(), &bucket);
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 1, TIERED);
    nodes.run("topic alter orders --config segment.bytes=10000000");
    // Each extends the remote segment, which gives it blocks that a repair cannot know.
    for end in [100, 200, 300] {
        nodes.produce(orders, end - 100..end, 0);
        nodes.await_uploaded(orders, end);
    }
    let objects = bucket.objects(PREFIX);
    let late = [objects.first(), objects.last()].map(|key| {
        let path = root.join(key.unwrap());
        (fs::read(&path).unwrap(), path)
    });
    objects.iter().rev().for_each(|it| bucket.delete(it));
    nodes.run("topic alter orders --config local.retention.ms=1");
    nodes.await_deleted(orders, 300);

    for (content, path) in late {
        fs::write(path, content).unwrap();
    }
    nodes.assert_holds(orders, 0..300);
    nodes.await_healthy(&[]);
}

#[test]
fn missing_index_affects_only_its_range() {
    let dir = temp_dir();
    let bucket = Bucket::new(dir.path());
    let mut trio = tiered_trio(dir.path(), &bucket);
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let idle = nodes.create("idle", 1, "remote.storage.enable=true local.retention.ms=1");
    for end in [100, 200, 300] {
        nodes.produce(idle, end - 100..end, 0);
        nodes.await_deleted(idle, end);
    }
    let objects = bucket.objects(PREFIX);
    bucket.delete(objects.iter().rfind(|it| it.ends_with(".index")).unwrap());
    nodes.await_retention();

    let orders = nodes.create("orders", 3, OFFLOADED);
    nodes.produce(orders, 0..500, 0);
    nodes.assert_offloads(orders, 500);
    let warning = nodes.await_warning(
        "objects_missing",
        &["offsets 200 to 299 of idle-0", "missing or corrupt"],
        || {
            nodes.assert_reads(("idle", 0), 0..200);
        },
    );
    nodes.produce(idle, 300..400, 0);
    nodes.await_deleted(idle, 400);
    nodes.assert_reads(("idle", 0), 300..400);

    nodes.run_remedy(&warning);
    nodes.await_healthy(&[]);
    nodes.assert_reads(("idle", 0), 0..200);
    nodes.assert_reads(("idle", 0), 300..400);
}
