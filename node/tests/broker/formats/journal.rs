//! Records that are durable only in the journal.
//!
//! `journal.tar.gz` is the directory of [`write`], archived by setting `SEEDLOG_FIXTURE`. It is never regenerated.

use std::{env, fs, path::Path, process::Command};

use seedlog_test_support::{broker::Site, paths, raw::Connection};

use super::run;

const RECORDS: usize = 50;

fn value(number: usize) -> Vec<u8> {
    format!("record {number:03}").into_bytes()
}

/// Kills a broker and simulates a power loss: removes all journaled records from its segment.
fn write(site: &Site) {
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    client.await_topic("t");
    let find = |bytes: &[u8], value: &[u8]| bytes.windows(value.len()).position(|it| it == value);
    let segment = site.partition("t", 0).join("00000000000000000000.log");
    // A segment's first batch is written before its acknowledgement.
    client.append("t", &value(0)).unwrap();
    let batch_bytes = fs::metadata(&segment).unwrap().len();
    for number in 1..RECORDS {
        client.append("t", &value(number)).unwrap();
    }
    broker.kill();
    let journal = fs::read(site.log_dir().join("journal")).unwrap();
    let last_in_place = (0..RECORDS)
        .rfind(|it| find(&journal, &value(*it)).is_none())
        .unwrap();
    assert!(last_in_place < RECORDS - 1, "the journal was not used");
    let file = fs::File::options().write(true).open(segment).unwrap();
    file.set_len((last_in_place as u64 + 1) * batch_bytes + 10)
        .unwrap();
}

fn verify(site: &Site) {
    let broker = site.start();
    let values = Connection::to(broker.address()).values("t");
    assert!(values.into_values().eq((0..RECORDS).map(value)));
}

fn tar(option: &str, archive: &Path, site: &Site) {
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", option]).arg(archive).arg(".");
    run(tar.current_dir(site.log_dir()), "");
}

#[test]
fn archived_journal_is_replayed() {
    let dir = paths::temp_dir();
    let site = Site::standalone(dir.path(), "");
    tar(
        "-xzf",
        &paths::workspace().join("node/tests/broker/formats/journal.tar.gz"),
        &site,
    );
    verify(&site);
}

#[test]
fn own_journal_is_replayed() {
    let dir = paths::temp_dir();
    let site = Site::standalone(dir.path(), "");
    write(&site);
    if let Some(archive) = env::var_os("SEEDLOG_FIXTURE") {
        tar("-czf", archive.as_ref(), &site);
    }
    verify(&site);
}

#[test]
fn recover_counts_no_journaled_record_as_lost() {
    let dir = paths::temp_dir();
    let site = Site::standalone(dir.path(), "");
    write(&site);
    let mut recover = Command::new(paths::binary());
    recover.args(["recover", "-t", "t", "-p", "0", "--log-dir"]);
    let output = recover.arg(site.log_dir()).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        report.contains("valid records: offsets 0 to 49"),
        "{output:?}"
    );
    verify(&site);
}
