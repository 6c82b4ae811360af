//! Kafka's files, and a backup made of hard links, on disks that misreport links.

use seedlog_core::ids::{Epoch, NodeId};
use seedlog_sim::{
    broker::real_brokers,
    cluster::Cluster,
    disk::LinkFaults,
    node::NodeFactory,
    plan::{Fault, node_id},
    scenario::Scenario,
};

use super::*;

const HONEST: LinkFaults = faults(false, false);
const COUNTS_ONE: LinkFaults = faults(true, false);
const FAULTS: [LinkFaults; 3] = [COUNTS_ONE, faults(false, true), faults(true, true)];
const SURVIVALS: [Survival; 3] = [Survival::Nothing, Survival::Everything, Survival::Mixed];
/// A directory on the node's disk, but outside its log directory.
const OUTSIDE: &str = "outside";
const SEGMENT: &str = "00000000000000000000.log";

const fn faults(counts_one: bool, fails_after_linking: bool) -> LinkFaults {
    LinkFaults {
        counts_one,
        fails_after_linking,
    }
}

/// The fixture, whose compacted topic has a segment that is large enough to be shared.
fn kafka() -> Files {
    let mut files = KAFKA.clone();
    files.retain(|name, _| !name.starts_with("table-0/0"));
    for (offsets, value_bytes) in [(0..30, 36_000), (30..40, 1), (40..41, 1)] {
        let name = format!("table-0/{:020}.log", offsets.start);
        let batches = offsets.flat_map(|offset| {
            let mut batch = BatchBuilder::new(Compression::None)
                .base_offset(offset)
                .leader_epoch(Epoch(0));
            let value = vec![7; value_bytes];
            let record = NewRecord::new(1, Some(b"key"), Some(&value));
            batch.append(&record).unwrap();
            batch.build().unwrap()
        });
        files.insert(name, batches.collect());
    }
    files
}

fn volume(disk: &Disk, faults: LinkFaults) -> Volume {
    let mut volume = Volume::with(&Files::new());
    volume.disk = disk.clone();
    volume.disk.set_link_faults(faults);
    volume
}

fn outside(name: &str) -> FilePath {
    FilePath::root(LogDirId(1)).join(OUTSIDE).join(name)
}

fn outside_files(disk: &Disk) -> Files {
    let names = disk.files().into_iter().map(|it| it.0);
    let names = names.filter(|name| name.starts_with(OUTSIDE));
    let content = |name: &str| disk.read_file(name).unwrap().to_vec();
    names.map(|name| (name.clone(), content(&name))).collect()
}

/// Imports, and moves the directories apart, so that Seedlog's becomes the log directory.
fn moved_import(faults: LinkFaults) -> Disk {
    let mut volume = volume(&Volume::with(&kafka()).disk, faults);
    volume.import().unwrap();
    let dir = FilePath::root(LogDirId(1)).join(OUTSIDE);
    volume.disk.apply(&FileOp::CreateDir { dir }).unwrap();
    for entry in import::Disk::list(&mut volume, "").unwrap() {
        let (from, to) = (path(&entry.name), outside(&entry.name));
        if entry.name != DATA_DIR {
            volume.disk.apply(&FileOp::Rename { from, to }).unwrap();
        }
    }
    for entry in import::Disk::list(&mut volume, DATA_DIR).unwrap() {
        let (from, to) = (path(DATA_DIR).join(&entry.name), path(&entry.name));
        volume.disk.apply(&FileOp::Rename { from, to }).unwrap();
    }
    let dir = path(DATA_DIR);
    volume.disk.apply(&FileOp::RemoveDir { dir }).unwrap();
    settled(volume.disk)
}

fn settled(mut disk: Disk) -> Disk {
    disk.lose_power(Survival::Everything, &mut Streams::new(0).stream("power"));
    disk
}

/// Starts a node that compacts `table`, and deletes the records of all other topics.
fn start(disk: &Disk, factory: &NodeFactory) -> Cluster {
    let mut scenario = Scenario::new("import", "links");
    for (name, value) in [
        // The fixture has ACLs.
        ("authorizer.class.name", ""),
        ("log.retention.bytes", "1"),
        ("log.retention.check.interval.ms", "200"),
        ("log.cleaner.backoff.ms", "200"),
        ("log.segment.delete.delay.ms", "0"),
    ] {
        scenario = scenario.property(name, value);
    }
    let mut cluster = scenario.cluster_without_checkers(1, factory);
    let (node, down_ms) = (0, 1 << 30);
    cluster.strike(Fault::Crash {
        node: node_id(node),
        down_ms,
    });
    *cluster.disk_mut(node) = disk.clone();
    cluster.start_node(node);
    cluster
}

fn has_dropped_shared_segments(cluster: &Cluster) -> bool {
    let disk = cluster.disk(0);
    let len = |dir: &str| disk.read_file(&format!("{dir}/{SEGMENT}")).map(<[u8]>::len);
    let is_pending = |name: &str| name.ends_with(".deleted") || name.ends_with(".swap");
    len("large-0").is_none()
        && len("table-0") < Some(1 << 20)
        && !disk.files().iter().any(|it| is_pending(&it.0))
}

/// Returns how many steps the disk took.
fn run_to_end(cluster: &mut Cluster) -> u64 {
    let limit = cluster.now().plus_millis(120_000);
    assert!(cluster.run(limit, has_dropped_shared_segments));
    cluster.disk(0).step()
}

/// Cuts the power at every `stride`th step of the disk, and then lets compaction and deletion finish.
fn assert_outside_stays(disk: &Disk, stride: u64) {
    let (before, factory) = (outside_files(disk), real_brokers());
    let end = run_to_end(&mut start(disk, &factory));
    let mut step = disk.step();
    while step <= end {
        let mut cluster = start(disk, &factory);
        // A longer run would look at the disk only every so many events.
        while cluster.disk(0).step() < step {
            cluster.run(cluster.now().plus_nanos(20_000), |_| false);
        }
        step = cluster.disk(0).step();
        cluster.strike(Fault::PowerLoss {
            node: NodeId(1),
            down_ms: 1,
            survival: SURVIVALS[step as usize % SURVIVALS.len()],
        });
        run_to_end(&mut cluster);
        assert!(outside_files(cluster.disk(0)) == before, "step {step}");
        step += stride;
    }
}

#[test]
fn segments_are_linked_only_where_the_link_shows() {
    for faults in FAULTS.into_iter().chain([HONEST]) {
        let mut disk = moved_import(faults);
        disk.set_link_faults(HONEST);
        for dir in ["large-0", "table-0"] {
            let count = disk.link_count(&outside(dir).join(SEGMENT)).unwrap();
            assert_eq!(count, 1 + u64::from(faults == HONEST), "{faults:?}");
        }
    }
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn power_loss_at_any_step_of_an_import_spares_kafkas_files_whatever_links_report() {
    let (start, mut stream) = (Volume::with(&KAFKA).disk, Streams::new(0).stream("power"));
    let mut honest = volume(&start, HONEST);
    honest.import().unwrap();
    let whole = honest.files();
    assert!(whole.0 == *KAFKA);

    for faults in FAULTS {
        for done in 0.. {
            let mut volume = volume(&start, faults);
            volume.changes_left = done;
            let is_complete = volume.import().is_ok();
            (volume.disk).lose_power(SURVIVALS[done % SURVIVALS.len()], &mut stream);

            volume.changes_left = usize::MAX;
            if volume.files().1.is_empty() {
                volume.import().unwrap();
            }
            assert!(volume.files() == whole, "{faults:?} after {done}");
            if is_complete {
                break;
            }
        }
    }
}

fn compact_and_delete(stride: u64) {
    // The second has links, like an import that moves to such a disk later.
    for faults in FAULTS.into_iter().chain([HONEST]) {
        for mut disk in [moved_import(faults), moved_import(HONEST)] {
            disk.set_link_faults(faults);
            assert_outside_stays(&disk, stride);
        }
    }
}

#[test]
fn compaction_and_deletion_spare_kafkas_files_whatever_links_report() {
    compact_and_delete(400);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn power_loss_at_any_step_of_compaction_and_deletion_spares_kafkas_files() {
    compact_and_delete(1);
}

#[test]
fn backup_made_of_hard_links_stays_as_it_was() {
    // The node has run, so the backup has its journal too.
    let mut cluster = start(&moved_import(COUNTS_ONE), &real_brokers());
    let limit = cluster.now().plus_millis(120_000);
    assert!(cluster.run(limit, Cluster::all_ready));

    for faults in [HONEST, COUNTS_ONE] {
        let mut disk = cluster.disk(0).clone();
        for (name, _) in disk.files() {
            if !name.starts_with(OUTSIDE) {
                let backup = outside(&format!("backup.{}", name.replace('/', ".")));
                disk.link(&path(&name), &backup).unwrap();
            }
        }
        disk.set_link_faults(faults);
        assert_outside_stays(&settled(disk), 400);
    }
}
