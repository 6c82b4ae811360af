//! What `seedlog link` does about an operator's mistakes, between two Seedlog clusters.

use std::{env, fs, process::Command};

use seedlog_core::protocol::private::{
    Carrier,
    linking::{
        Checkpoint, CheckpointUpdate, CopyState, LinkAction, LinkCommand, LinkQuery, LinkReport,
        OffsetPair,
    },
};
use seedlog_test_support::{
    cutovers,
    features::commit,
    linked_node::Broker,
    linking::{Side, Writer},
    paths,
    running::wait_until,
};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nallow.everyone.if.no.acl.found=true";
const SHORT_AGE: &str = "seedlog.link.offsets.max.age.ms=1500";

fn run(scenario: fn(&Side, &Side)) {
    let ((_source, old), (_target, new)) = (Broker::start(""), Broker::start(""));
    scenario(&old, &new);
}

#[test]
fn failover_keeps_the_purged_records_of_a_trailing_group() {
    run(cutovers::failover_keeps_the_purged_records_of_a_trailing_group);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn promotion_waits_for_a_group_that_still_runs() {
    run(cutovers::promotion_waits_for_a_group_that_still_runs);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn promotion_waits_for_commits_to_a_group_that_once_had_a_member() {
    let ((_source, old), (mut target, new)) = (Broker::start(""), Broker::start(""));
    cutovers::promotion_waits_for_commits_to_a_group_that_once_had_a_member(&old, &new, || {
        target.node.kill();
        target.node.start();
    });
}

#[test]
fn promotion_names_a_group_that_the_pattern_misses() {
    run(cutovers::promotion_names_a_group_that_the_pattern_misses);
}

#[test]
fn promotion_that_runs_out_of_time_says_so() {
    run(|old, new| {
        old.produce("t", "a");
        new.follow_book("Mirror", old);
        new.fails("link promote old --wait 2", "; see --wait");
    });
}

#[test]
fn promotion_refuses_a_group_with_other_offsets_here() {
    run(cutovers::promotion_refuses_a_group_with_other_offsets_here);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn promotion_ends_although_its_command_is_gone() {
    run(cutovers::promotion_ends_although_its_command_is_gone);
}

#[test]
fn final_copy_back_moves_only_what_followed_the_live_one() {
    run(cutovers::final_copy_back_moves_only_what_followed_the_live_one);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn promotion_waits_for_a_group_that_commits_without_members_unless_it_is_forced() {
    run(|old, new| {
        old.produce("t", "a b c d");
        commit(old.0[0], "t", 0);
        new.follow_book("Mirror", old);
        commit(old.0[0], "t", 1);
        std::thread::sleep(std::time::Duration::from_secs(15));
        commit(old.0[0], "t", 2);
        new.fails(
            "link promote old --wait 7",
            "commits regularly without members",
        );
        let printed = new.ok("link promote old --force --wait 2");
        assert!(
            printed.contains("commits regularly") && printed.contains("were failed over"),
            "{printed}"
        );
        new.produce("t", "e");
    });
}

#[test]
fn old_offsets_fail_both_checks_and_name_their_cause() {
    let ((_source, old), (mut target, new)) = (Broker::start(AUTHORIZER), Broker::start(SHORT_AGE));
    old.ok("topic create t unrelated");
    old.produce("t", "a b");
    assert_eq!(old.read("t -g g -n 1"), "a");
    new.follow_book("Mirror", &old);
    let mut writer = Writer::new(&old, "unrelated", Some("id"));
    writer.write("open");
    new.await_checks(Some(
        "s old: unrelated-0 has yet to reach offset 1 with no open transaction: producer",
    ));
    new.ok("cluster status --check --rolling");
    writer.transact("end", true);
    new.await_checks(None);

    // The source no longer lists the group, and a new process must still miss it.
    old.ok("acl add ANONYMOUS --deny --group g --operation describe");
    old.ok("acl add ANONYMOUS --cluster --operation alter --force");
    old.ok("acl add ANONYMOUS --deny --cluster --operation describe --force");
    target.node.kill();
    target.node.start();
    new.await_checks(Some("cannot read group g: GROUP_AUTHORIZATION_FAILED"));
    new.ok("link alter old --exclude-groups g");
    new.await_checks(Some("cannot read the source's ACLs"));
    old.ok("acl remove ANONYMOUS --deny --cluster --operation describe");
    new.await_checks(None);
}

#[test]
fn missing_topic_and_skipped_records_fail_both_checks() {
    run(|old, new| {
        old.produce("t", "a");
        old.produce("taken", "theirs");
        new.produce("taken", "ours");
        new.ok(&format!("link create old --source {}", old.servers()));
        new.await_checks(Some("topic taken is not mirrored"));
        new.ok("link alter old --exclude-topics taken");
        new.await_checks(None);

        new.ok("link pause old");
        old.produce("t", "b c");
        old.ok("topic trim t --all");
        new.ok("link resume old");
        new.await_checks(Some("the source deleted 2 offsets"));
        new.ok("link resume old --accept-skipped");
        new.await_checks(None);
    });
}

#[test]
fn promotion_goes_on_without_an_excluded_topic_that_never_rests() {
    run(|old, new| {
        old.ok("topic create t canary");
        old.produce("t", "a");
        new.follow_book("Mirror", old);
        let _canary = old.spawn("bench -t canary --rate 20 --seconds 300");
        new.fails(
            "link promote old --wait 2",
            "`seedlog link alter old --exclude-topics=canary`",
        );
        new.ok("link alter old --exclude-topics 'canary.*'");
        old.produce("canary-2", "a");
        new.follow_book("Cut over", old);
        new.produce("canary", "here");
        new.await_checks(None);
        assert!(!new.ok("topic list").contains("canary-2"));
        assert!(
            new.ok("link copy-back old")
                .contains("canary stays behind: the link excludes it")
        );
    });
}

#[test]
fn late_records_are_copied_or_set_aside_and_then_allow_the_way_back() {
    run(|old, new| {
        old.produce("t", "a");
        old.produce("u", "a");
        new.follow_book("Mirror", old);
        new.follow_book("Fail over", old);
        for topic in ["t", "u"] {
            old.produce(topic, "late");
            new.produce(topic, "b");
            assert_eq!(new.read(&format!("{topic} -g {topic} -n 1")), "a");
        }
        new.await_checks(Some("seedlog link late-records old"));
        new.fails("link delete old", "t-0 has records at the source");
        new.fails("link copy-back old", "late-records");
        new.fails("link late-records old", "--copy or --set-aside");

        new.ok("link late-records old -t t --copy");
        new.ok("link late-records old -t u --set-aside");
        assert!(
            new.ok("link late-records old --copy")
                .contains("no late records")
        );
        assert_eq!([new.read("t"), new.read("u")], ["a b late", "a b"]);
        new.await_checks(None);
        new.follow_book("Go back", old);
        assert_eq!([old.read("t -g t"), old.read("u -g u")], ["b late", "b"]);
        new.follow_book("Finish", old);
    });
}

#[test]
fn late_records_replace_no_newer_value_and_outlast_a_pause() {
    run(|old, new| {
        old.ok("topic create kv --config cleanup.policy=compact");
        new.follow_book("Mirror", old);
        new.ok("link pause old");
        Writer::new(old, "kv", None).write("k");
        new.follow_book("Fail over", old);
        new.fails("link promote old", "failed over");
        new.fails("link delete old", "kv-0 has records at the source");
        new.fails("link late-records old --copy", "--accept-overwrites");
        assert_eq!(new.read("kv"), "");
        new.ok("link late-records old --copy --accept-overwrites");
        assert_eq!(new.read("kv"), "k");

        new.follow_book("Go back", old);
        Writer::new(new, "kv", None).write("forgotten");
        new.fails("link delete old", "written here since it went back");
    });
}

/// The checkpoint is that of a command that was killed after it had written two records.
#[test]
fn copies_of_a_killed_run_are_never_taken_for_late_records() {
    run(|old, new| {
        old.ok("topic create t");
        new.follow_book("Mirror", old);
        new.follow_book("Fail over", old);
        new.produce("t", "a b");
        new.ok("link copy-back old --live");
        let response = new.call(0, &LinkQuery::default().to_request(), |it| it.error_code);
        let report = response.payload::<LinkReport>().unwrap();
        let killed = Checkpoint {
            topic_id: report.links[0].partitions[0].topic_id,
            partition: 0,
            state: CopyState::Copying,
            pairs: vec![OffsetPair { here: 0, source: 0 }],
        };
        update(new, vec![killed], true);
        new.produce("t", "c");
        new.ok("topic trim t -p 0 --before-offset 1");

        new.fails("link delete old", "interrupted");
        new.fails("link copy-back old", "--set-aside`: they may be the copies");
        new.fails("link late-records old --copy", "originals are gone here");
        new.ok("link late-records old --set-aside");
        new.ok("link copy-back old");
        assert_eq!([old.read("t"), new.read("t")], ["a b c", "b c"]);
    });
}

/// Plays a command that copies.
fn update(side: &Side, checkpoints: Vec<Checkpoint>, is_last: bool) {
    let command = LinkCommand {
        accepts_weaker: false,
        name: "old".to_owned(),
        action: LinkAction::Checkpoint(CheckpointUpdate {
            owner: 7,
            checkpoints,
            is_last,
        }),
        wait_ms: None,
    };
    side.call(0, &command.to_request(), |it| it.error_code);
}

#[test]
fn copy_back_takes_what_the_source_accepts_and_names_the_rest() {
    run(|old, new| {
        old.ok("topic create t --config max.message.bytes=20000");
        new.follow_book("Mirror", old);
        new.follow_book("Fail over", old);
        new.ok("topic alter t --partitions 2 --config retention.ms=77777777");
        // Neither a full batch nor the long record in Snappy's format fits the source's limit.
        new.shell("seq 100000 109999 | seedlog produce -t t -p 0 --batch-size 10000")
            .unwrap();
        new.shell("{ head -c 900000 /dev/zero | tr '\\0' x; echo; } | seedlog produce -t t -p 1 --compression-type gzip").unwrap();
        new.ok("topic create fresh --partitions 3 --config retention.ms=-1");
        new.produce("fresh -p 2", "a b");
        assert_eq!(new.read("fresh -g g -n 1"), "a");

        let printed = new.ok("link copy-back old");
        for part in ["topic fresh stays behind", "retention.ms=77777777 here"] {
            assert!(printed.contains(part), "{printed}");
        }
        assert!(
            ["t -p 0", "t -p 1"]
                .iter()
                .all(|it| old.read(it) == new.read(it))
        );
        new.ok("link copy-back old --all-topics");
        assert_eq!(old.read("fresh -g g"), "b");
        assert!(old.ok("topic describe fresh").contains("retention.ms=-1"));
        new.follow_book("Finish", old);
    });
}

#[test]
fn second_copy_is_refused_while_one_runs() {
    run(|old, new| {
        old.produce("t", "a");
        new.follow_book("Mirror", old);
        new.follow_book("Fail over", old);
        new.produce("t", "b");
        update(new, Vec::new(), false);
        new.fails("link copy-back old --live", "Another copy-back");
        assert_eq!(old.read("t"), "a");
        update(new, Vec::new(), true);
        new.ok("link copy-back old");
        assert_eq!(old.read("t"), "a b");
    });
}

#[test]
fn dry_run_shows_sizes_and_differences_and_acls_follow_on_request() {
    let settings = format!("{AUTHORIZER}\nnum.partitions=2\nunclean.leader.election.enable=true");
    let ((_source, old), (_target, new)) = (Broker::start(&settings), Broker::start(AUTHORIZER));
    old.produce("t", "a b c");
    let printed = new.ok(&format!(
        "link create old --source PLAINTEXT://{} --dry-run",
        old.servers()
    ));
    let row = printed.lines().find(|line| line.starts_with("t ")).unwrap();
    let [_, partitions, offsets, bytes] = Vec::from_iter(row.split_whitespace())[..] else {
        panic!("{printed}");
    };
    assert_eq!([partitions, offsets], ["2", "3"]);
    assert!(bytes.parse::<u32>().unwrap() > 60, "{printed}");
    for part in [
        "num.partitions is 2 at the source, and 1 here",
        "unclean.leader.election.enable is true",
        "an ACL for the link locks the applications out",
    ] {
        assert!(printed.contains(part), "{printed}");
    }

    old.ok("acl add alice --topic shop. --prefixed --operation read");
    old.ok("acl add bob --deny --group g --operation read");
    let copy = format!("link copy-acls --source {}", old.servers());
    assert!(
        new.ok(&format!("{copy} --dry-run"))
            .contains("Would add 2 of")
    );
    assert!(new.ok(&copy).contains("Added 2 of"));
    assert!(new.ok(&copy).contains("Added 0 of"));
    assert_eq!(new.ok("acl list"), old.ok("acl list"));
}

#[test]
fn copy_back_names_the_rights_that_it_lacks() {
    let ((_source, old), (_target, new)) = (Broker::start(AUTHORIZER), Broker::start(""));
    old.produce("t", "a");
    new.follow_book("Mirror", &old);
    new.follow_book("Fail over", &old);
    new.produce("t", "b");
    old.ok("acl add 'User:*' -t t --operation read,describe-configs");
    new.fails(
        "link copy-back old",
        "before Kafka 2.8 also IdempotentWrite",
    );
}

#[test]
fn level_6_has_the_gate_and_the_way_back_but_stores_nothing_new() {
    let ((_source, old), (_target, new)) = (
        Broker::start(""),
        Broker::start("seedlog.initial.metadata.version=6"),
    );
    old.produce("t", "a");
    new.follow_book("Mirror", &old);
    new.fails(
        "link alter old --exclude-topics x",
        "seedlog.metadata.version=7",
    );
    new.fails("link promote old --wait 1", "cancelled");
    new.follow_book("Fail over", &old);
    new.produce("t", "b");
    new.fails(
        "link late-records old --set-aside",
        "seedlog.metadata.version=7",
    );
    new.follow_book("Go back", &old);
    assert_eq!(old.read("t"), "a b");
    new.follow_book("Finish", &old);
}

/// `link-checkpoints.tar.gz` is never regenerated. This test wrote it, with `SEEDLOG_FIXTURE` set to its path.
#[test]
fn stored_link_keeps_its_exclusions_and_checkpoints() {
    let snapshots = "metadata.log.max.record.bytes.between.snapshots=1024";
    let ((_source, old), (mut target, new)) = (Broker::start(""), Broker::start(snapshots));
    old.ok("topic create t --config retention.ms=-1");
    old.produce("t", "a");
    new.ok(&format!(
        "link create old --source {} --exclude-groups 'x.*'",
        old.servers()
    ));
    new.ok("link status old --watch --check");
    new.follow_book("Fail over", &old);
    old.produce("t", "late");
    new.ok("link late-records old --set-aside");
    new.ok("link pause old");
    assert!(target.node.stop().success());
    let data = target.node.site.log_dir();
    let tar =
        |command: &mut Command| assert!(command.current_dir(&data).status().unwrap().success());
    if let Some(archive) = env::var_os("SEEDLOG_FIXTURE") {
        tar(Command::new("tar")
            .args(["--numeric-owner", "-czf"])
            .arg(archive)
            .arg("."));
    }
    fs::remove_dir_all(&data)
        .and_then(|()| fs::create_dir(&data))
        .unwrap();
    let archive = paths::workspace().join("node/tests/broker/formats/link-checkpoints.tar.gz");
    tar(Command::new("tar").arg("-xzf").arg(archive));
    target.node.start();

    let query = |checkpoints_of| {
        let query = LinkQuery {
            checkpoints_of,
            ..LinkQuery::default()
        };
        let response = new.call(0, &query.to_request(), |it| it.error_code);
        response.payload::<LinkReport>()?.links.pop()
    };
    wait_until("the link", || query(None).is_some());
    let link = query(None).unwrap();
    assert_eq!(link.spec.exclude_groups.unwrap(), "x.*");
    let checkpoints = query(Some(link.partitions[0].topic_id))
        .unwrap()
        .checkpoints
        .unwrap();
    let pairs = Vec::from_iter(checkpoints[0].pairs.iter().map(|it| (it.here, it.source)));
    assert_eq!(pairs, [(1, 1), (1, 2)]);
}
