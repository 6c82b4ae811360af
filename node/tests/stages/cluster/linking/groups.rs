//! The groups of a Kafka cluster that a promotion could overlook, or wait for in vain.

use seedlog_core::protocol::messages::{
    FindCoordinatorRequestData, ListGroupsRequestData, StreamsGroupHeartbeatRequestData,
    streams_group_heartbeat_request::{Subtopology, Topology},
};
use seedlog_test_support::{
    application::wait_until, cutovers, features::text, linking::Side, raw::Connection,
};

use super::{COMMON, SESSION_TIMEOUT_MS, jars, seedlog};
use crate::{scenarios::Setting, trio::Trio};

pub(super) fn of_each_kind(setting: &Setting) -> String {
    let settings = format!("{COMMON}share.coordinator.state.topic.num.partitions=1\n");
    let dir = setting.dir.join("kafka");
    let mut kafka = Trio::with(&dir, SESSION_TIMEOUT_MS, None, &settings);
    let old = Side(kafka.addresses());
    kafka.start_kafka(&jars());
    let (mut target, new) = seedlog(setting, "");
    old.ok("topic create assigned bills shared streamed unused twice --partitions 1");

    // The link moves to broker 2, and back to a broker 1 that remembers nothing.
    cutovers::promotion_waits_for_commits_to_a_group_that_once_had_a_member(&old, &new, || {
        target.kill(&[1]);
        target.start(&[1]);
    });
    cutovers::promotion_names_a_group_that_the_pattern_misses(&old, &new);
    share_and_streams_groups_hold_up_only_their_topics(&old, &new);
    let count = stale_copies_are_ignored(&mut kafka, &old, &new);
    format!("each group in the way is named, and {count} that two brokers list have moved")
}

fn share_and_streams_groups_hold_up_only_their_topics(old: &Side, new: &Side) {
    let sharer = old.spawn("consume -t shared --share-group sharers");
    wait_until("the share group's state", || {
        let described = old.shell("seedlog group describe sharers");
        described.is_ok_and(|text| text.contains("shared"))
    });
    let source = old.servers();
    new.ok(&format!(
        "link create old --source {source} --topics 'shared|streamed|unused' --groups none"
    ));
    new.ok("link status old --watch --check");
    new.fails(
        "link promote old -t shared --wait 7",
        "group sharers still reads shared",
    );
    sharer.interrupt();

    // The member stays for its session timeout of 45 s.
    let part = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![text("streamed")]);
    let join = StreamsGroupHeartbeatRequestData {
        group_id: text("streamers"),
        member_id: text("member"),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology::default().with_subtopologies(vec![part]).into()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(text("process")),
        ..Default::default()
    };
    old.call(0, &join, |it| it.error_code);
    new.ok("link promote old -t unused --wait 25");
    for part in [
        "group streamers still reads streamed",
        "share group sharers would lose its progress in shared",
    ] {
        new.fails("link promote old", part);
    }
    new.ok("link failover old");
    new.ok("link delete old --force");
}

/// With more partitions in its offsets topic, Kafka assigns most groups anew once it restarts, and still lists their old copies.
fn stale_copies_are_ignored(kafka: &mut Trio, old: &Side, new: &Side) -> usize {
    let groups = Vec::from_iter((0..8).map(|number| format!("twice-{number}")));
    let commit = |groups: &[String], offset| {
        for group in groups {
            cutovers::commit(old, group, "twice", offset);
        }
    };
    old.produce("twice", "a b c");
    commit(&groups, 1);
    old.ok("topic alter __consumer_offsets --partitions 7");
    kafka.kill(&[1, 2, 3]);
    kafka.start_kafka(&jars());
    let find = FindCoordinatorRequestData::default().with_key(text("any"));
    old.call(3, &find, |it| it.error_code);
    // The last two may now exist only as stale copies.
    let moved = &groups[..6];
    commit(moved, 2);

    let mut count = 0;
    wait_until("a group that two brokers list", || {
        // One broker may lead all partitions after the restart.
        let _may_fail = old.shell("seedlog cluster elect-leaders");
        let lists = Vec::from_iter(old.0.iter().filter_map(|address| {
            let request = ListGroupsRequestData::default();
            Connection::open(*address).ok()?.call(4, &request).ok()
        }));
        let is_listed_twice = |name: &&String| {
            let names = lists.iter().map(|list| list.groups.iter());
            let listers = names.filter(|it| it.clone().any(|it| it.group_id.as_str() == *name));
            listers.count() > 1
        };
        count = moved.iter().filter(is_listed_twice).count();
        count > 0
    });
    let source = old.servers();
    new.ok(&format!("link create old --source {source} --topics twice"));
    new.ok("link status old --watch --check");
    new.ok("link promote old");
    for group in moved {
        assert_eq!(new.read(&format!("twice -g {group}")), "c");
    }
    count
}
