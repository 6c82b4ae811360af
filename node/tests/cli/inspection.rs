//! `seedlog dump` and `seedlog replay` on the directories that a node leaves.

use std::{path::Path, process::Command};

use seedlog_test_support::{
    broker::Site,
    paths::{self, temp_dir},
};

use crate::run;

#[track_caller]
fn prints(line: &str, directory: &Path, status: i32, texts: &[&str]) {
    let output = Command::new(paths::binary())
        .args(line.split(' '))
        .arg(directory)
        .output()
        .unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(
        output.status.code() == Some(status) && texts.iter().all(|it| printed.contains(it)),
        "{line}: {printed}"
    );
}

#[test]
fn directories_show_groups_and_clients_across_a_restart() {
    let (dir, recordings) = (temp_dir(), temp_dir());
    let settings = format!(
        "seedlog.record.dir={}\noffsets.topic.num.partitions=1\nshare.coordinator.state.topic.num.partitions=1\n\
         group.initial.rebalance.delay.ms=0\n",
        recordings.path().display()
    );
    let site = Site::standalone(dir.path(), &settings);
    for lines in [
        ["produce t", "consume t -g billing --from-beginning -n 1"],
        [
            "group reset-offsets jobs --share -t t --to-earliest --execute",
            "consume t --share-group jobs -n 1",
        ],
    ] {
        let broker = site.start();
        for line in lines {
            assert!(
                run(&broker.address().to_string(), line, b"x\n")
                    .status
                    .success(),
                "{line}"
            );
        }
        assert!(broker.stop().success());
    }

    check_dump(&site);
    check_replay(recordings.path());
}

fn check_dump(site: &Site) {
    let offsets = site.partition("__consumer_offsets", 0);
    prints(
        "dump --records",
        &offsets,
        0,
        &[
            r#"group="billing" topic="t" partition=0 committed_offset=1"#,
            "generation=1",
        ],
    );
    prints(
        "dump --records --json",
        &offsets,
        0,
        &[r#""committed_offset":1"#, r#""key":"#],
    );
    prints(
        "dump --records",
        &site.partition("__share_group_state", 0),
        0,
        &["start_offset=1"],
    );
    prints("dump", &site.log_dir(), 1, &["no .log file"]);
}

fn check_replay(recordings: &Path) {
    prints(
        "replay --partition t-0 --offset 0",
        recordings,
        0,
        &[
            "acknowledged to",
            "from 127.0.0.1:",
            r#""jobs" acquired it (delivery 1)"#,
            r#""jobs" accepted it"#,
        ],
    );
    prints(
        "replay --requests",
        recordings,
        0,
        &["connected from 127.0.0.1:"],
    );
    prints(
        "replay --partition typo-0 --offset 0",
        recordings,
        2,
        &["typo-0 does not exist"],
    );
}
