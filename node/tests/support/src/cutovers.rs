//! Moves that go wrong, from any source to Seedlog. Each takes the source, and a cluster without a link.
//!
//! Each has topics and a group of its own, and ends without its link, so that one pair of clusters can serve them all.

use std::{thread, time::Duration};

use seedlog_core::protocol::messages::{
    OffsetCommitRequestData,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};

use crate::{
    application::wait_until,
    features::text,
    linking::{Side, Writer},
};

/// Creates the link for the topics and groups whose names start with `name`, and waits until it has caught up.
fn link(old: &Side, new: &Side, name: &str) {
    let source = old.servers();
    new.ok(&format!(
        "link create old --source {source} --topics '{name}.*' --groups '{name}.*'"
    ));
    new.ok("link status old --watch --check");
}

/// Commits an offset of partition 0 as a consumer does that assigns its own partitions.
pub fn commit(side: &Side, group: &str, topic: &str, offset: i64) {
    let row = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(text(topic));
    let request = OffsetCommitRequestData::default()
        .with_group_id(text(group))
        .with_topics(vec![topic.with_partitions(vec![row])]);
    side.call(8, &request, |it| it.topics[0].partitions[0].error_code);
}

fn await_note(new: &Side, part: &str) {
    wait_until(part, || new.ok("link status old").contains(part));
}

/// A group deletes what it has processed, while a transaction elsewhere holds its offsets back.
pub fn failover_keeps_the_purged_records_of_a_trailing_group(old: &Side, new: &Side) {
    old.ok("topic create purged purged-other --config retention.ms=-1");
    old.produce("purged", "a b c d e");
    assert_eq!(old.read("purged -g purged -n 2"), "a b");
    link(old, new, "purged");
    Writer::new(old, "purged-other", Some("purged")).write("open");
    await_note(
        new,
        "purged-other-0 has yet to reach offset 1 with no open transaction",
    );

    assert_eq!(old.read("purged -g purged"), "c d e");
    old.ok("topic trim purged --all");
    // The next purge overtakes the link, in the middle of a transaction.
    let mut cut_off = Writer::new(old, "purged", Some("purged-2"));
    cut_off.write("f");
    new.await_status("purged", "end_offset", 6);
    new.ok("link pause old");
    cut_off.transact("g", true);
    assert_eq!(old.read("purged -g purged"), "f g");
    old.ok("topic trim purged --all");
    old.produce("purged", "h");
    new.ok("link resume old");
    let status = new.await_status("purged", "end_offset", 9);
    assert_eq!(
        [&status["start_offset"], &status["skipped_offsets"]],
        [0, 2]
    );

    new.ok("link failover old");
    assert_eq!(new.read("purged -g purged"), "c d e h");
    new.ok("link delete old");
}

pub fn promotion_waits_for_a_group_that_still_runs(old: &Side, new: &Side) {
    old.produce("running", "a b");
    let member = || {
        let member = old.spawn("consume -t running -g running --from-beginning");
        wait_until("the member", || {
            let described = old.shell("seedlog group describe running");
            described.is_ok_and(|text| text.contains("Stable"))
        });
        member
    };
    let forgotten = member();
    link(old, new, "running");
    new.fails(
        "link promote old --wait 7",
        "group running still reads running at the source",
    );
    new.await_status("running", "state", "mirroring");

    forgotten.interrupt();
    new.ok("link promote old");
    assert_eq!(new.read("running -g running"), "");
    let restarted = member();
    new.await_checks(Some("still reads running at the source after its cutover"));
    new.fails("link delete old", "clients have used the source");
    restarted.interrupt();
    new.ok("link delete old");
}

/// `restart` kills and starts the broker that syncs the link.
pub fn promotion_waits_for_commits_to_a_group_that_once_had_a_member(
    old: &Side,
    new: &Side,
    restart: impl FnOnce(),
) {
    old.produce("assigned", "a b c d e");
    assert_eq!(old.read("assigned -g assigned -n 1"), "a");
    link(old, new, "assigned");
    commit(old, "assigned", "assigned", 2);
    thread::sleep(Duration::from_secs(15));
    commit(old, "assigned", "assigned", 3);
    let named = "group assigned commits regularly without members";
    new.fails("link promote old --wait 7", named);
    restart();
    new.ok("link status old --watch --check");
    new.fails("link promote old --wait 7", named);

    new.ok("link promote old");
    assert_eq!(new.read("assigned -g assigned"), "d e");
    new.ok("link delete old");
}

/// The operator has written a glob.
pub fn promotion_names_a_group_that_the_pattern_misses(old: &Side, new: &Side) {
    old.produce("bills", "a b");
    assert_eq!(old.read("bills -g billing-us -n 1"), "a");
    let member = old.spawn("consume -t bills -g billing-eu --from-beginning");
    wait_until("the member", || {
        let described = old.shell("seedlog group describe billing-eu");
        described.is_ok_and(|text| text.contains("Stable"))
    });
    let printed = new.ok(&format!(
        "link create old --source {} --topics bills --groups 'billing-*|audit'",
        old.servers()
    ));
    assert!(printed.contains("billing-eu, billing-us"), "{printed}");
    new.ok("link status old --watch --check");
    new.fails("link promote old", "group billing-eu still reads bills");

    member.interrupt();
    new.fails("link promote old", "--groups='billing-*|audit|billing-us'`");
    new.ok("link alter old --groups billing-us --exclude-groups billing-eu");
    let printed = new.ok("link promote old");
    assert!(printed.contains("\"billing-eu\" are excluded"), "{printed}");
    assert_eq!(new.read("bills -g billing-us"), "b");
    new.ok("link delete old");
}

pub fn promotion_refuses_a_group_with_other_offsets_here(old: &Side, new: &Side) {
    old.produce("tried", "a b c d e");
    assert_eq!(old.read("tried -g tried -n 2"), "a b");
    link(old, new, "tried");
    assert_eq!(new.read("tried -g tried"), "c d e");
    let both = "group tried is in use here with offset 5 in tried-0, but has 2 at the source";
    new.await_checks(Some(both));
    for part in [
        both,
        "--exclude-groups=tried`",
        "`seedlog group delete tried`",
    ] {
        new.fails("link promote old", part);
    }

    new.ok("group delete tried");
    new.ok("link promote old");
    assert_eq!(new.read("tried -g tried"), "c d e");
    new.ok("link delete old");
}

/// The source stands still throughout, so only the deadline can stop the promotion.
pub fn promotion_ends_although_its_command_is_gone(old: &Side, new: &Side) {
    old.produce("abandoned", "a");
    link(old, new, "abandoned");
    let killed = new.spawn("link promote old --wait 3");
    new.await_status("abandoned", "state", "promoting");
    drop(killed);
    new.await_status("abandoned", "state", "mirroring");
    let interrupted = new.spawn("link promote old");
    new.await_status("abandoned", "state", "promoting");
    interrupted.interrupt();

    thread::sleep(Duration::from_secs(7));
    new.fails("produce -t abandoned", "POLICY_VIOLATION");
    new.ok("link failover old");
    new.ok("link delete old");
}

/// The source deletes the first copy, so the second succeeds only if it reads none of that again.
pub fn final_copy_back_moves_only_what_followed_the_live_one(old: &Side, new: &Side) {
    old.produce("back", "a");
    link(old, new, "back");
    new.ok("link failover old");
    let mut writer = Writer::new(new, "back", Some("back"));
    for words in ["b c", "d e", "f g"] {
        writer.transact(words, true);
    }
    assert_eq!(new.read("back -g back -n 2"), "a b");
    let running = new.spawn("consume -t back -g back-2");
    writer.write("h");
    let copied = |printed: String| {
        let row = printed.lines().find(|line| line.starts_with("back "));
        row.and_then(|row| row.split_whitespace().nth(2))
            .map(str::to_owned)
    };
    assert_eq!(
        copied(new.ok("link copy-back old --live")).as_deref(),
        Some("6")
    );
    new.await_checks(None);

    old.ok("topic trim back -p 0 --before-offset 3");
    writer.transact("i", true);
    assert_eq!(new.read("back -g back -n 2"), "c d");
    running.interrupt();
    assert_eq!(copied(new.ok("link copy-back old")).as_deref(), Some("2"));
    assert_eq!(old.read("back -g back"), "e f g h i");
    old.produce("back", "j");
    new.ok("link delete old");
}
