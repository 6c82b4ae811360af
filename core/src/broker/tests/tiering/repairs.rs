//! Objects that the store has lost or corrupted.

use super::*;

impl Cluster {
    /// Uploads four segments, which stay on the disks.
    fn uploaded(properties: &[Config]) -> Self {
        let mut cluster = Self::new(&[&[STORE], properties].concat());
        assert_eq!(cluster.create("orders", &TIERED[..1]), 0);
        cluster.fill();
        assert_eq!((cluster.manifest().end(), cluster.local_start(0)), (7, 0));
        cluster
    }

    fn conditions(&self, at: usize) -> Vec<Condition> {
        self.broker(at).conditions()
    }
}

#[test]
fn lost_and_corrupt_objects_are_uploaded_again_before_local_deletion() {
    let edits: [fn(&str, &mut Bytes) -> bool; 5] = [
        |key, _| !key.ends_with(".chunk"),
        |key, _| !key.ends_with(".index"),
        |_, _| false,
        |key, bytes| {
            bytes.truncate(bytes.len() - usize::from(key.ends_with(".chunk")));
            true
        },
        |key, bytes| {
            if key.ends_with(".chunk") {
                *bytes = vec![0; bytes.len()].into();
            }
            true
        },
    ];
    for (at, edit) in edits.into_iter().enumerate() {
        let mut cluster = Cluster::uploaded(&[("seedlog.remote.audit.max.requests", "0")]);
        cluster.objects.retain(|key, bytes| edit(key, bytes));
        cluster.alter(&TIERED[1..]);
        cluster.run(5);
        assert_eq!(
            (cluster.local_start(0), cluster.local_start(1)),
            (6, 6),
            "{at}"
        );
        cluster.assert_readable(0, 0, 7);
        assert_eq!(cluster.conditions(0), []);
    }
}

#[test]
fn audit_restores_the_very_objects_that_were_lost() {
    for level in ["5", "6"] {
        let mut cluster = Cluster::uploaded(&[("seedlog.initial.metadata.version", level)]);
        let chunks: Vec<_> = (cluster.objects)
            .extract_if(.., |key, _| key.ends_with(".chunk"))
            .collect();
        cluster.run(5);
        assert!(
            chunks.len() >= 4
                && chunks
                    .iter()
                    .all(|(key, it)| cluster.objects.get(key) == Some(it))
        );
    }
}

#[test]
fn idle_cluster_uploads_a_backup_again_only_if_it_is_lost() {
    let mut cluster = Cluster::uploaded(&[]);
    let backups = |cluster: &Cluster| {
        let keys = cluster
            .objects
            .keys()
            .filter(|it| it.starts_with("backups/"));
        keys.cloned().collect::<Vec<_>>()
    };
    let before = backups(&cluster);
    cluster.run(5);
    assert_eq!(backups(&cluster), before);
    cluster.objects.retain(|key, _| !before.contains(key));
    cluster.run(5);
    for series in ["/metadata/", "/manifest-"] {
        let count = |keys: &[String]| keys.iter().filter(|it| it.contains(series)).count();
        assert!(
            [count(&before), count(&backups(&cluster))]
                .iter()
                .all(|it| (1..=3).contains(it)),
            "{series}"
        );
    }
}

#[test]
fn corruption_that_a_consumer_meets_is_named_without_the_audit() {
    let mut cluster = Cluster::new(&[STORE, ("seedlog.remote.audit.max.requests", "0")]);
    assert_eq!(cluster.create("orders", TIERED), 0);
    cluster.fill();
    let mut chunks = cluster
        .objects
        .iter_mut()
        .filter(|it| it.0.ends_with(".chunk"));
    let chunk = chunks.next().unwrap().1;
    *chunk = vec![0; chunk.len()].into();
    for _ in 0..3 {
        cluster.fetch(0, &["orders"], 0);
        cluster.run(1);
    }
    let conditions = cluster.conditions(0);
    assert!(
        conditions
            .iter()
            .any(|it| it.message.starts_with("offsets 0 to 1 of")),
        "{conditions:?}"
    );
}

#[test]
fn range_that_no_disk_has_is_named_and_stops_nothing() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    cluster
        .objects
        .retain(|key, _| !key.ends_with("00003.index"));
    assert_eq!(cluster.net.produce(0, "orders", "next"), 7);
    cluster.run(10);
    assert_eq!((cluster.manifest().end(), cluster.local_start(0)), (8, 7));
    let [condition] = &cluster.conditions(0)[..] else {
        panic!("{:?}", cluster.conditions(0));
    };
    assert!(
        condition
            .message
            .starts_with("offsets 2 to 3 of orders-0 are missing")
    );
}

#[test]
fn follower_keeps_its_records_until_it_has_read_them_back() {
    let mut cluster = Cluster::uploaded(&[]);
    cluster.isolated = Some(1);
    cluster.alter(&TIERED[1..]);
    assert_eq!((cluster.local_start(0), cluster.local_start(1)), (6, 0));
    // Only the follower has these records now.
    cluster.objects.retain(|key, _| !key.ends_with(".chunk"));
    cluster.isolated = None;
    cluster.run(5);
    assert_eq!(cluster.local_start(1), 6);
    cluster.assert_readable(0, 0, 7);
    assert_eq!(cluster.conditions(0), []);
}

/// A PUT of the lost segment may still land, and its blocks may differ from those of the repair.
#[test]
fn segment_without_its_index_is_repaired_under_other_keys_and_that_is_logged() {
    let mut cluster = Cluster::uploaded(&[]);
    let is_index = |key: &String, _: &mut Bytes| key.ends_with(".index");
    let lost = Vec::from_iter(cluster.objects.extract_if(.., is_index));
    assert_eq!(lost.len(), 4);
    cluster.run(5);
    assert!(
        lost.iter()
            .all(|(key, _)| !cluster.objects.contains_key(key))
    );
    let events = cluster.net.nodes[0].events.iter();
    let repairs = events.filter(|it| matches!(it, crate::event::Event::RemoteSegmentRepaired(..)));
    assert_eq!(repairs.count(), lost.len());
}

#[test]
fn large_chunk_of_the_right_length_stays_lost_until_its_content_is_back() {
    let mut cluster = Cluster::new(&[STORE]);
    let configs = [TIERED, &[("internal.segment.bytes", "100000")]].concat();
    assert_eq!(cluster.create("orders", &configs), 0);
    for _ in 0..2 {
        cluster.net.produce(0, "orders", &"x".repeat(70_000));
    }
    cluster.run(35);
    let mut objects = cluster.objects.clone().into_iter();
    let (key, chunk) = objects.find(|it| it.0.ends_with(".chunk")).unwrap();
    for (bytes, is_lost) in [(vec![0; chunk.len()].into(), true), (chunk, false)] {
        cluster.objects.insert(key.clone(), bytes);
        for _ in 0..3 {
            cluster.fetch(0, &["orders"], 0);
            cluster.run(1);
        }
        cluster.run(5);
        assert_eq!(!cluster.conditions(0).is_empty(), is_lost);
    }
}
