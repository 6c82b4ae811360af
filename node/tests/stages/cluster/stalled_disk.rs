//! Every fsync of one node hangs.

use std::{
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use seedlog_test_support::{
    application::{Running, wait_until},
    broker::Site,
    preload,
};

use crate::{
    java,
    observe::{self, HTTP},
    raw::Connection,
    scenarios::Setting,
    starts::Records,
    trio::{PARTITIONS, TOPIC, Trio, metadata_at},
    verify,
};

/// Far above the expected gap, so that a busy machine passes, and below `replica.lag.time.max.ms` and `request.timeout.ms`.
const GAP_MAX: Duration = Duration::from_secs(25);

/// Waits until every partition has acknowledged a record that was sent after the call; returns how long that took.
fn await_writes(producer: &mut Running) -> Duration {
    let begin = Instant::now();
    // Acknowledgements that were under way.
    thread::sleep(Duration::from_secs(1));
    let before = producer.deliveries().len();
    wait_until("writes to every partition", || {
        let new = producer.deliveries().split_off(before);
        (0..PARTITIONS).all(|partition| new.iter().any(|it| it.partition == partition))
    });
    begin.elapsed()
}

pub(crate) fn in_a_cluster(setting: &Setting) -> String {
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, HTTP);
    let disks = [1, 2, 3].map(|id| preload::install(trio.site_mut(id)));
    trio.begin();
    let records = Records::new(setting, &trio.addresses());
    let mut producer = records.0.start("java", "produce", &[TOPIC]);
    let (running, stopped) = mpsc::channel();
    let input = producer.input();
    let feeder = thread::spawn(move || java::feed(input, &stopped));
    let mut gaps = Vec::new();
    for stalls_controller in [false, true] {
        await_writes(&mut producer);
        let controller = observe::gauge(trio.site_mut(1), "quorum_leader") as usize;
        let leaders = (0..PARTITIONS).map(|partition| trio.leader(partition));
        let other_leader = leaders.filter(|id| *id != controller).min();
        let id = if stalls_controller {
            controller
        } else {
            other_leader.expect("leaders are spread")
        };
        let (other, healthy) = (id % 3 + 1, trio.addresses()[id % 3]);
        disks[id - 1].hang();
        gaps.push(await_writes(&mut producer));

        let status = observe::check(healthy).expect_err("the cluster is unhealthy");
        assert!(
            status.contains(&format!("the disk of broker {id} is stalled")),
            "{status}"
        );
        let metadata = metadata_at(healthy).expect("metadata");
        assert!(
            metadata
                .partitions
                .values()
                .all(|it| !it.in_sync.contains(&(id as i32))),
            "{metadata:?}"
        );
        assert_ne!(
            observe::gauge(trio.site_mut(other), "quorum_leader"),
            id as i64
        );
        let site = trio.site_mut(id);
        assert_eq!(observe::gauge(site, "disk_stalled"), 1);
        assert!(observe::http(site, "/").contains("The disk of this node is stalled"));
        assert!(observe::log(site).contains("disk is stalled"));
        wait_until("the node to be unready", || {
            observe::gauge(site, "ready") == 0
        });

        disks[id - 1].resume();
        wait_until("a healthy cluster", || observe::check(healthy).is_ok());
        assert_eq!(observe::gauge(site, "disk_stalled"), 0);
        assert!(observe::log(site).contains("disk is no longer stalled"));
    }
    drop(running);
    let sent = feeder.join().expect("the producer reads its input");
    producer.finish();
    let (log, mut acknowledged) = (java::read_log(&trio), producer.deliveries());
    acknowledged.sort();
    assert!(
        log.len() == sent && log == acknowledged,
        "records are lost or repeated"
    );
    verify::replicas(&mut trio);
    assert!(gaps.iter().all(|gap| *gap < GAP_MAX), "{gaps:?}");
    format!(
        "no writes for {:.1?}, and for {:.1?} on the active controller; {sent} records",
        gaps[0], gaps[1]
    )
}

pub(crate) fn on_a_single_node(setting: &Setting) -> String {
    let settings = format!("{HTTP}seedlog.disk.stall.timeout.ms=2000");
    let mut site = Site::new(&setting.dir.join("node"), None, &settings);
    let disk = preload::install(&mut site);
    let _node = site.start();
    let mut client = Connection::to(site.address());
    client.await_topic(TOPIC);
    let records = Records::new(setting, &[site.address()]);
    records.produce("a");
    let mut readable = || {
        let batches = client.read_all(TOPIC, 0, 0).expect("the node serves reads");
        batches.last().map_or(0, |batch| batch.next_offset())
    };

    disk.hang();
    let mut producer = records.0.start("franz-go", "produce", &[TOPIC]);
    std::io::Write::write_all(&mut producer.input(), b"b\n").expect("the producer reads");
    wait_until("the status to name the disk", || {
        observe::check(site.address())
            .is_err_and(|it| it.contains("the disk of broker 1 is stalled"))
    });
    assert_eq!(observe::gauge(&site, "ready"), 1);
    assert_eq!(readable(), 100);
    disk.resume();
    producer.finish();
    wait_until("a healthy node", || observe::check(site.address()).is_ok());
    assert_eq!(readable(), 101);
    assert!(!observe::log(&site).contains("broker fenced"));
    "the node kept serving reads".to_owned()
}
