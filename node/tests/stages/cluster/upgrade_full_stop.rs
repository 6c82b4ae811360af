//! Upgrades from a release before the previous one: a rolling restart is refused, and a full stop loses nothing.

use seedlog_test_support::{features::eventually, paths, status::Status};

use crate::{
    scenarios::{Run, Scenario, Setting},
    trio::Trio,
    upgrade::{finalize, old_binary},
};

pub(crate) const ALL: [(&str, Scenario); 2] = [
    (
        "refused rolling upgrade and a full stop",
        refused_then_full_stop,
    ),
    ("forgotten old node", forgotten_node),
];

const WAY: &str = "runs a release before 0.4.0, which cannot run beside this one; upgrade the cluster to 0.4.0 first, or stop every node";

fn old_cluster(setting: &Setting) -> Run {
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    (1..=3).for_each(|id| trio.install(id, &old_binary()));
    Run::on(setting, trio)
}

fn refused_then_full_stop(setting: &Setting) -> String {
    let mut run = old_cluster(setting);
    run.round("one new node exits, and is rolled back", |trio, load| {
        assert!(trio.stop(1).success());
        trio.install(1, &paths::binary());
        let mut new = trio.site(1).launch();
        eventually("the new node to exit", || (!new.alive()).then_some(()));
        let log = trio.site(1).read_log();
        assert!(log.contains(WAY), "{log}");

        load.await_acks(20);
        trio.install(1, &old_binary());
        trio.start(&[1]);
    });
    run.round("kill -9 of all nodes, and the upgrade", |trio, _| {
        trio.kill(&[1, 2, 3]);
        (1..=3).for_each(|id| trio.install(id, &paths::binary()));
        trio.start(&[1, 2, 3]);
    });
    run.round("finalization", |trio, _| {
        trio.wait_for("finalization", || finalize(trio.addresses()[0]).ok());
    });
    run.end()
}

fn forgotten_node(setting: &Setting) -> String {
    let mut run = old_cluster(setting);
    run.round("an old node beside two new ones", |trio, load| {
        trio.kill(&[1, 2, 3]);
        (1..=2).for_each(|id| trio.install(id, &paths::binary()));
        trio.start(&[1, 2]);

        let old = trio.site(3).launch();
        Status::await_failed(trio.addresses()[0], &[], &["node 3 ", WAY]);
        load.await_acks(20);
        old.kill();

        trio.install(3, &paths::binary());
        trio.start(&[3]);
        trio.await_in_sync();
        Status::poll("the end of the condition", trio.addresses()[0], &[], |it| {
            (!it.has_line(&[WAY])).then_some(())
        });
    });
    run.end()
}
