//! The last node of three reports that it has lost the quorum.

use std::{thread, time::Duration};

use seedlog_test_support::application::wait_until;

use crate::{
    observe::{self, HTTP},
    scenarios::Setting,
    starts::Records,
    trio::Trio,
};

pub(crate) fn names_no_leader(setting: &Setting) -> String {
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, HTTP);
    trio.begin();
    let records = Records::new(setting, &trio.addresses());
    records.produce("a");
    let leader = observe::gauge(trio.site_mut(1), "quorum_leader") as usize;
    let (survivor, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    assert!(!observe::http(trio.site_mut(survivor), "/").contains("stale"));

    // The follower first, so that no election can succeed.
    trio.kill(&[other, leader]);
    let site = trio.site_mut(survivor);
    wait_until("no leader", || observe::gauge(site, "quorum_leader") == -1);
    // Longer than a round of pre-votes, after which the voter follows the dead leader again.
    for _ in 0..40 {
        assert_eq!(observe::gauge(site, "quorum_leader"), -1);
        thread::sleep(Duration::from_millis(250));
    }
    let page = observe::http(site, "/");
    assert!(
        page.contains("may be stale") && page.contains("<dt>Quorum leader</dt><dd>none"),
        "{page}"
    );

    trio.start(&[other, leader]);
    let site = trio.site_mut(survivor);
    wait_until("a current page", || {
        !observe::http(site, "/").contains("stale")
    });
    records.consume("group", "a");
    "no leader was named for 10 s".to_owned()
}
