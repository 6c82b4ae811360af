//! A backup that `cp -al` has made of a log directory.

use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_test_support::{
    broker::Site,
    paths::{self, temp_dir},
    raw::Connection,
};

const SEGMENT: &str = "00000000000000000000.log";

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// Writes three records, kills the node, and edits the segment. Returns the site and its backup.
fn backed_up(dir: &Path, edit: fn(&Path)) -> (Site, PathBuf) {
    let site = Site::standalone(dir, "");
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    client.await_topic("orders");
    for _ in 0..3 {
        client.append("orders", b"old").unwrap();
    }
    broker.kill();
    edit(&site.partition("orders", 0).join(SEGMENT));

    let (backup, mut copy) = (dir.join("backup"), Command::new("cp"));
    copy.arg("-al").arg(site.log_dir()).arg(&backup);
    assert!(copy.status().unwrap().success());
    (site, backup)
}

fn assert_unchanged(backup: &Path, before: &BTreeMap<PathBuf, Vec<u8>>) {
    let after = contents(backup);
    let changed = before.keys().filter(|it| before.get(*it) != after.get(*it));
    assert_eq!(Vec::from_iter(changed), [] as [&PathBuf; 0]);
}

#[test]
fn recovery_and_appends_leave_the_backup_alone() {
    let dir = temp_dir();
    let (site, backup) = backed_up(dir.path(), |segment| {
        let mut file = fs::File::options().append(true).open(segment).unwrap();
        file.write_all(b"torn").unwrap();
    });
    let before = contents(&backup);

    for offset in 3..5 {
        let broker = site.start();
        let mut client = Connection::to(broker.address());
        assert_eq!(client.values("orders").len(), offset);
        assert_eq!(client.append("orders", b"new").unwrap(), offset as i64);
        assert!(broker.stop().success());
    }
    assert_unchanged(&backup, &before);
}

#[test]
fn recover_command_leaves_the_backup_alone() {
    let dir = temp_dir();
    // The journal restores these bytes, or else the command truncates them.
    let (site, backup) = backed_up(dir.path(), |segment| {
        let mut bytes = fs::read(segment).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(segment, bytes).unwrap();
    });
    let before = contents(&backup);

    let mut recover = Command::new(paths::binary());
    recover.args("recover -t orders -p 0 --accept-data-loss --log-dir".split(' '));
    let output = recover.arg(site.log_dir()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_unchanged(&backup, &before);
    let segment = |dir: &Path| fs::read(dir.join("orders-0").join(SEGMENT)).unwrap();
    assert_ne!(segment(&site.log_dir()), segment(&backup));
}
