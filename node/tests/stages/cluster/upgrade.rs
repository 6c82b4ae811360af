//! Rolling upgrades from the binary of the previous release.

use std::{
    env, fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use seedlog_test_support::{
    broker::{Process, Site, free_ports},
    features::{self, eventually},
    node::start_all,
    paths,
    tiering::{self, EARLIEST_LOCAL, LATEST, Store},
};

use crate::{
    corruption,
    load::Load,
    observe,
    raw::Connection,
    recovery,
    scenarios::{Run, Scenario, Setting},
    trio::{PARTITIONS, TOPIC, Trio},
};

const ALL: [(&str, Scenario); 6] = [
    ("forced quorum before finalization", forced_quorum),
    ("rolling upgrade", rolling_upgrade),
    ("old dedicated controller", old_controller),
    ("bootstrap with mixed releases", mixed_bootstrap),
    (
        "corrupt checkpoints before finalization",
        corrupt_checkpoints,
    ),
    ("tiered cluster", tiered_cluster),
];

/// The highest level of the previous release.
const PREVIOUS_LEVEL: i16 = 8;

/// An older release needs a full stop.
pub(crate) fn scenarios() -> &'static [(&'static str, Scenario)] {
    match OLD_LEVELS[0] {
        PREVIOUS_LEVEL.. => &ALL,
        _ => &crate::upgrade_full_stop::ALL,
    }
}

/// The levels of the first release, which does not report them itself.
const FIRST_LEVELS: [i16; 4] = [1, 0, 0, 0];
const NEW_LEVELS: [i16; 4] = [9, 1, 2, 2];
const START_TIMEOUT: Duration = Duration::from_secs(60);

fn levels(address: SocketAddr) -> [i16; 4] {
    features::levels_of(
        address,
        [
            "seedlog.metadata.version",
            "group.version",
            "transaction.version",
            "share.version",
        ],
    )
}

pub(crate) fn old_binary() -> PathBuf {
    env::var_os("SEEDLOG_OLD_BIN")
        .expect("SEEDLOG_OLD_BIN names the old release; `.ci/long upgrade` builds it")
        .into()
}

/// The levels at which the old release starts a cluster.
static OLD_LEVELS: LazyLock<[i16; 4]> = LazyLock::new(|| {
    let directory = paths::temp_dir();
    let mut site = Site::new(directory.path(), None, "");
    site.install(&old_binary());
    let process = site.start();
    levels(process.address()).max(FIRST_LEVELS)
});

/// Runs `seedlog cluster upgrade`; the error is its standard error.
pub(crate) fn finalize(address: SocketAddr) -> Result<(), String> {
    let output = Command::new(paths::binary())
        .args(["cluster", "upgrade", "-b", &address.to_string()])
        .output()
        .expect("the binary runs");
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}

fn restart(trio: &mut Trio, load: &Load, id: usize, binary: &Path) {
    assert!(trio.stop(id).success());
    trio.install(id, binary);
    trio.start(&[id]);
    trio.await_in_sync();
    load.await_acks(20);
}

fn assert_not_finalized(address: SocketAddr) {
    assert_eq!(levels(address), *OLD_LEVELS);
}

fn forced_quorum(setting: &Setting) -> String {
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    (1..=3).for_each(|id| trio.install(id, &old_binary()));
    trio.begin();
    for id in 1..=3 {
        assert!(trio.stop(id).success());
        trio.install(id, &paths::binary());
        trio.start(&[id]);
        trio.await_in_sync();
    }
    assert_not_finalized(trio.addresses()[0]);
    recovery::produce(trio.addresses()[0], TOPIC, 0);
    recovery::return_old_disks(setting, trio)
}

fn corrupt_checkpoints(setting: &Setting) -> String {
    corruption::epoch_checkpoint(setting, &old_binary());
    corruption::log_start(setting, &old_binary())
}

fn rolling_upgrade(setting: &Setting) -> String {
    let (old, new) = (old_binary(), paths::binary());
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    (1..=3).for_each(|id| trio.install(id, &old));
    let mut run = Run::on(setting, trio);
    let addresses = run.trio.addresses();
    run.round("upgrade of each node", |trio, load| {
        for id in 1..=3 {
            // Until one node is upgraded, a later release has nothing to finalize.
            if id > 1 {
                finalize(addresses[0]).expect_err("a node runs the old release");
            }
            restart(trio, load, id, &new);
            assert_not_finalized(addresses[id - 1]);
        }
    });
    run.round(
        "outage, then rollback of each node and another upgrade",
        |trio, load| {
            // The old release must read whatever the new one writes before finalization, also during a recovery.
            features::producer_id(addresses[0]);
            features::commit(addresses[0], TOPIC, 5);
            trio.kill(&[1, 2, 3]);
            trio.start(&[1, 2, 3]);
            trio.await_in_sync();
            (1..=3).for_each(|id| restart(trio, load, id, &old));
            assert_eq!(features::committed(addresses[0]), Some(5));
            (1..=3).for_each(|id| restart(trio, load, id, &new));
        },
    );
    run.round("kill -9 of one node, then its rollback", |trio, load| {
        trio.kill(&[3]);
        load.await_acks(20);
        trio.install(3, &old);
        trio.start(&[3]);
        trio.await_in_sync();
        restart(trio, load, 3, &new);
    });
    run.round("rollback of one node, then kill -9", |trio, load| {
        restart(trio, load, 2, &old);
        trio.kill(&[2]);
        load.await_acks(20);
        let error = finalize(addresses[0]).expect_err("node 2 last ran the old release");
        assert!(error.contains("Broker 2"), "{error}");
        trio.install(2, &new);
        trio.start(&[2]);
    });
    run.round("finalization and another restart", |trio, load| {
        assert_eq!(finalize(addresses[0]), Ok(()));
        let ids = [0, 1, 2].map(|index| features::producer_id(addresses[index]));
        assert!(ids[0] < ids[1] && ids[1] < ids[2], "{ids:?}");
        features::commit(addresses[0], TOPIC, 7);
        for id in 1..=3 {
            restart(trio, load, id, &new);
            assert_eq!(levels(addresses[id - 1]), NEW_LEVELS);
        }
        assert_eq!(features::committed(addresses[0]), Some(7));
    });
    run.end()
}

/// Waits until all present records are in the store alone, so that each round ends by reading them from there.
fn await_offloaded(trio: &Trio) {
    let addresses = trio.addresses();
    let offset = |index, timestamp| tiering::offset_in(&addresses, (TOPIC, index), timestamp);
    let ends: Vec<i64> = (0..PARTITIONS).map(|it| offset(it, LATEST)).collect();
    for (index, end) in (0..).zip(ends) {
        trio.wait_for("uploads and local retention", || {
            (offset(index, EARLIEST_LOCAL) >= end).then_some(())
        });
    }
}

fn tiered_cluster(setting: &Setting) -> String {
    let (old, new) = (old_binary(), paths::binary());
    let _absent = fs::remove_dir_all(&setting.dir);
    let store = Store::directory(&setting.dir.join("store"));
    let defaults = "log.local.retention.bytes=1\nremote.fetch.max.wait.ms=30000\n";
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, defaults);
    for id in 1..=3 {
        store.attach(trio.site_mut(id));
        trio.install(id, &old);
    }
    let mut run = Run::on(setting, trio);
    let address = run.trio.addresses()[0];
    Connection::to(address).configure_topic(TOPIC, "remote.storage.enable", "true");
    run.round("uploads of the old release", |trio, _| {
        await_offloaded(trio);
    });
    for (what, binary) in [
        ("upgrade", &new),
        ("rollback", &old),
        ("second upgrade", &new),
    ] {
        run.round(what, |trio, load| {
            for id in 1..=3 {
                restart(trio, load, id, binary);
                await_offloaded(trio);
            }
            assert_not_finalized(address);
        });
    }
    run.round("finalization", |trio, _| {
        assert_eq!(finalize(address), Ok(()));
        eventually("the new levels", || {
            (levels(address) == NEW_LEVELS).then_some(())
        });
        await_offloaded(trio);
    });
    run.round("restart at the new level", |trio, load| {
        (1..=3).for_each(|id| restart(trio, load, id, &new));
        await_offloaded(trio);
    });
    run.trio
        .wait_for("a healthy cluster", || observe::check(address).ok());
    "every step uploads, and reads the objects of all earlier steps".to_owned()
}

/// Three dedicated controllers and one broker.
fn separate_roles(setting: &Setting) -> [Site; 4] {
    let ports: [SocketAddr; 4] = free_ports();
    let voters = format!("1@{},2@{},3@{}", ports[0], ports[1], ports[2]);
    [1, 2, 3, 4].map(|id| {
        let (role, listener) = if id < 4 {
            ("controller", "CONTROLLER")
        } else {
            ("broker", "PLAINTEXT")
        };
        let address = ports[id - 1];
        let settings = format!(
            "process.roles={role}\nnode.id={id}\nlisteners={listener}://{address}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.voters={voters}\n"
        );
        Site::with(&setting.dir.join(format!("node-{id}")), address, &settings)
    })
}

fn old_controller(setting: &Setting) -> String {
    let mut sites = separate_roles(setting);
    sites[..3]
        .iter_mut()
        .for_each(|site| site.install(&old_binary()));
    let [first, second, third, _broker] = start_all(sites.each_ref(), START_TIMEOUT);
    let broker = sites[3].address();
    let assert_rejected = |reason: &str| {
        let error = finalize(broker).expect_err(reason);
        assert!(error.contains(reason), "{error}");
        assert_not_finalized(broker);
    };
    assert_rejected("Local controller");
    let _upgraded = [(0, first), (1, second)].map(|(index, process)| {
        assert!(process.stop().success());
        sites[index].install(&paths::binary());
        sites[index].start()
    });
    assert!(third.stop().success());
    assert_rejected("Controller 3 did not respond");
    let third = sites[2].start();
    assert_rejected("Controller 3 only supports");
    assert!(third.stop().success());
    sites[2].install(&paths::binary());
    let third = sites[2].start();
    assert_eq!(finalize(broker), Ok(()));
    eventually("the new levels", || {
        (levels(broker) == NEW_LEVELS).then_some(())
    });

    assert!(third.stop().success());
    sites[2].install(&old_binary());
    let mut third = sites[2].launch();
    eventually("the old release to exit", || (!third.alive()).then_some(()));
    let log = sites[2].read_log();
    let message = format!("this release knows up to {}", OLD_LEVELS[0]);
    assert!(log.contains(&message), "{log}");
    sites[2].install(&paths::binary());
    sites[2].start();
    "finalized only after the last voter was upgraded; the old release then exits".to_owned()
}

fn mixed_bootstrap(setting: &Setting) -> String {
    // Elections are random: repeat until a node of the new release has led the bootstrap.
    eventually("a new node to win the first election", || {
        let mut sites = separate_roles(setting);
        sites[2].install(&old_binary());
        let mut processes = start_all(sites.each_ref(), START_TIMEOUT);
        assert_not_finalized(sites[3].address());
        assert!(processes.iter_mut().all(Process::alive));
        let error = finalize(sites[3].address()).expect_err("a voter runs the old release");
        error.contains("Controller 3").then_some(())
    });
    "the cluster starts at the old release's level".to_owned()
}
