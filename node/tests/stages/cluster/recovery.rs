//! Forced quorums and restores, with the commands of the book's backup page and kcat with its defaults.

use std::{
    env, fs,
    io::Write as _,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    thread,
    time::Duration,
};

use seedlog_core::protocol::messages::{DescribeQuorumRequestData, describe_quorum_request};
use seedlog_test_support::{
    application::Applications,
    broker::Site,
    features::{self, eventually, text},
    paths,
};

use crate::{
    raw::Connection,
    scenarios::Setting,
    trio::{TOPIC, Trio},
};

const NODES: [usize; 3] = [1, 2, 3];
const UNCHANGED: &str = "Nothing was changed.";

/// A node's directory, as the book's commands see it.
struct Host(PathBuf);

impl Host {
    fn of(setting: &Setting, id: usize) -> Self {
        Self(setting.dir.join(format!("node-{id}")))
    }

    fn log_dir(&self) -> PathBuf {
        self.0.join("data")
    }

    /// Runs the `sh` block with this index under a heading of the page.
    fn try_run(&self, heading: &str, index: usize) -> Output {
        let page = paths::workspace().join("book/src/operations/backup.md");
        let page = fs::read_to_string(page).expect("the page exists");
        let section = page.split("\n## ").find(|it| it.starts_with(heading));
        let block = section.and_then(|it| it.split("```sh\n").nth(index + 1)?.split("```").next());
        let binary = paths::binary();
        let directory = binary.parent().expect("the binary is in a directory");
        let path = env::var("PATH").unwrap_or_default();
        Command::new("sh")
            .args(["-euc", block.expect("the page has this block")])
            .env("PATH", format!("{}:{path}", directory.display()))
            .env("LOG_DIR", self.log_dir())
            .env("BACKUP", self.0.join("backup.tar.gz"))
            .env("NODES", "1,2,3")
            .output()
            .expect("sh runs")
    }

    fn run(&self, heading: &str, index: usize) -> String {
        let output = self.try_run(heading, index);
        assert!(output.status.success(), "{heading}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn empty(&self) {
        fs::remove_dir_all(self.log_dir()).expect("the directory can be removed");
        fs::create_dir(self.log_dir()).expect("the directory can be created");
    }
}

fn contents(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let Ok(entries) = fs::read_dir(path) else {
        return vec![(path.to_owned(), fs::read(path).expect("a readable file"))];
    };
    let mut found: Vec<_> = entries
        .flat_map(|entry| contents(&entry.expect("an entry").path()))
        .collect();
    found.sort();
    found
}

fn kcat(address: SocketAddr, arguments: &[&str], input: &str) -> String {
    let mut child = Command::new("timeout")
        .args(["120", "kcat", "-b", &address.to_string()])
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("timeout runs");
    let mut stdin = child.stdin.take().expect("a pipe");
    stdin.write_all(input.as_bytes()).expect("kcat reads");
    drop(stdin);
    let output = child.wait_with_output().expect("kcat ends");
    assert!(output.status.success(), "kcat {arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Writes the hundred numbers from `100 * hundred` on.
pub(crate) fn produce(address: SocketAddr, topic: &str, hundred: u32) {
    let lines: Vec<String> = (0..100)
        .map(|n| format!("{0}:{0}\n", 100 * hundred + n))
        .collect();
    kcat(address, &["-P", "-K:", "-t", topic], &lines.concat());
}

fn assert_holds(address: SocketAddr, topic: &str, hundreds: &[u32]) {
    let expected: Vec<u32> = hundreds
        .iter()
        .flat_map(|it| 100 * it..100 * (it + 1))
        .collect();
    eventually(
        &format!("{topic} to hold exactly the hundreds {hundreds:?}"),
        || {
            let lines = kcat(address, &["-C", "-e", "-q", "-t", topic], "");
            let mut found: Vec<u32> = lines
                .lines()
                .map(|it| it.parse().expect("a number"))
                .collect();
            found.sort_unstable();
            (found == expected).then_some(())
        },
    );
}

/// Waits until all three nodes vote and are in sync.
pub(crate) fn await_whole(trio: &Trio) {
    trio.await_in_sync();
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(text("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
    trio.wait_for("three voters", || {
        let response = Connection::to(trio.addresses()[0]).call(2, &request).ok()?;
        let quorum = response.topics.first()?.partitions.first()?;
        let voters = &quorum.current_voters;
        (voters.len() == 3
            && voters
                .iter()
                .all(|it| it.log_end_offset >= quorum.high_watermark))
        .then_some(())
    });
}

/// Three nodes with the first hundred records and a committed offset.
fn cluster(setting: &Setting) -> (Trio, SocketAddr) {
    let installed = Command::new(paths::workspace().join(".ci/debian"))
        .arg("kcat")
        .status();
    assert!(
        installed.is_ok_and(|status| status.success()),
        "kcat cannot be installed"
    );
    let more = "offsets.topic.num.partitions=2\n";
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, more);
    trio.begin();
    let address = trio.addresses()[2];
    produce(address, TOPIC, 0);
    features::commit(address, TOPIC, 7);
    (trio, address)
}

/// Kills all nodes so that none sees another die.
fn outage(trio: &mut Trio) {
    NODES.into_iter().for_each(|id| trio.pause(id));
    trio.kill(&NODES);
}

fn stop_all(trio: &mut Trio) {
    for id in NODES {
        assert!(trio.stop(id).success());
    }
}

pub(crate) fn two_disks_lost(setting: &Setting) -> String {
    let (mut trio, address) = cluster(setting);
    let survivor = Host::of(setting, 3);
    let running = survivor.try_run("Force a quorum", 1);
    assert!(
        String::from_utf8_lossy(&running.stderr).contains("in use"),
        "{running:?}"
    );
    outage(&mut trio);
    trio.replace_disk(1);
    trio.replace_disk(2);
    assert_eq!(
        Host::of(setting, 1)
            .try_run("Force a quorum", 1)
            .status
            .code(),
        Some(1)
    );
    let before = contents(&survivor.log_dir());
    let report = survivor.run("Force a quorum", 0);
    assert!(
        report.contains("count as lost: 1, 2.") && report.contains(UNCHANGED),
        "{report}"
    );
    assert!(
        contents(&survivor.log_dir()) == before,
        "the dry run changed a file"
    );
    for _ in 0..2 {
        survivor.run("Force a quorum", 1);
    }
    trio.start(&[3]);
    trio.start(&[1, 2]);
    assert_holds(address, TOPIC, &[0]);
    assert_eq!(features::committed(address), Some(7));
    await_whole(&trio);
    trio.kill(&[3]);
    let address = trio.addresses()[0];
    produce(address, TOPIC, 1);
    assert_holds(address, TOPIC, &[0, 1]);
    "the survivor's records are served, and the cluster then survives its loss".to_owned()
}

pub(crate) fn old_disks_return(setting: &Setting) -> String {
    return_old_disks(setting, cluster(setting).0)
}

pub(crate) fn return_old_disks(setting: &Setting, mut trio: Trio) -> String {
    let address = trio.addresses()[2];
    trio.kill(&[3]);
    produce(trio.addresses()[0], TOPIC, 1);
    trio.kill(&[1, 2]);
    Host::of(setting, 3).run("Force a quorum", 1);
    trio.start(&[3]);
    trio.wait_for("node 3 to lead every partition", || {
        let partitions = trio.metadata()?.partitions;
        partitions
            .values()
            .all(|it| it.leader == Some(3))
            .then_some(())
    });
    trio.start(&[1, 2]);
    await_whole(&trio);
    produce(address, TOPIC, 2);
    assert_holds(address, TOPIC, &[0, 2]);
    let files = contents(&Host::of(setting, 1).log_dir());
    let mut set_aside = files
        .iter()
        .filter(|(path, _)| path.to_string_lossy().contains("-truncated"));
    assert!(set_aside.any(|(_, bytes)| bytes.windows(3).any(|it| it == b"199")));
    "the old disks join the recovered cluster and set their later records aside".to_owned()
}

pub(crate) fn node_restored(setting: &Setting) -> String {
    let (mut trio, address) = cluster(setting);
    let host = Host::of(setting, 3);
    assert!(trio.stop(3).success());
    host.run("Back up a node", 0);
    trio.start(&[3]);
    await_whole(&trio);
    produce(address, TOPIC, 1);
    outage(&mut trio);
    host.empty();
    let report = host.run("Restore a node", 0);
    assert!(
        report.contains("no quorum forms")
            && !report.contains("nothing is lost")
            && !report.contains(UNCHANGED),
        "{report}"
    );
    trio.start(&[3, 1, 2]);
    assert_holds(address, TOPIC, &[0, 1]);
    await_whole(&trio);
    "no record is lost, and the restored node votes again".to_owned()
}

pub(crate) fn cluster_restored(setting: &Setting) -> String {
    let (mut trio, address) = cluster(setting);
    let hosts = NODES.map(|id| Host::of(setting, id));
    stop_all(&mut trio);
    for host in &hosts {
        host.run("Back up a node", 0);
    }
    trio.start(&NODES);
    produce(address, TOPIC, 1);
    features::commit(address, TOPIC, 8);
    let lost_producer = features::producer_id(address);
    outage(&mut trio);
    let ends = hosts.each_ref().map(|host| {
        host.empty();
        let report = host.run("Restore a cluster", 0);
        let numbers = report
            .split([' ', '.'])
            .filter_map(|it| it.parse::<i64>().ok());
        numbers.take(2).collect::<Vec<_>>()
    });
    let latest = (0..3).max_by_key(|at| &ends[*at]).expect("three nodes");
    hosts[latest].run("Restore a cluster", 1);
    trio.start(&[latest + 1]);
    trio.start(
        &NODES
            .into_iter()
            .filter(|id| *id != latest + 1)
            .collect::<Vec<_>>(),
    );
    await_whole(&trio);
    assert_eq!(features::committed(address), Some(7));
    assert!(features::producer_id(address) > lost_producer + 1_000_000);
    produce(address, TOPIC, 2);
    assert_holds(address, TOPIC, &[0, 2]);
    "the cluster is back at its backups".to_owned()
}

pub(crate) fn only_node_restored(setting: &Setting) -> String {
    let site = Site::standalone(&setting.dir, "");
    let host = Host(setting.dir.clone());
    let process = site.start();
    produce(process.address(), TOPIC, 0);
    assert!(process.stop().success());
    host.run("Back up a node", 0);
    let process = site.start();
    produce(process.address(), TOPIC, 1);
    process.kill();
    host.empty();
    let report = host.run("Restore a node", 0);
    assert!(
        report.contains("  load: 0") && report.contains(UNCHANGED),
        "{report}"
    );
    host.run("Restore a node", 1);
    let process = site.start();
    produce(process.address(), TOPIC, 2);
    assert_holds(process.address(), TOPIC, &[0, 2]);
    "the node is back at its backup".to_owned()
}

/// Reads a topic to its end with kcat and with `seedlog consume`, under both isolation levels. The high watermarks are stale
/// until the `absent` nodes start.
fn read_to_end(
    setting: &Setting,
    trio: &mut Trio,
    topic: &str,
    absent: &[usize],
    records: usize,
) -> String {
    let logs = setting.directory(0).with_file_name("clients");
    let clients = Applications::new(Path::new(""), &trio.addresses()[2..], &logs);
    let readers = [
        ("kcat".into(), "-C"),
        ("kcat".into(), "-C -X isolation.level=read_uncommitted"),
        (
            paths::binary(),
            "consume --from-beginning --isolation-level read_committed",
        ),
        (
            paths::binary(),
            "consume --from-beginning --isolation-level read_uncommitted",
        ),
    ];
    let readers = readers.map(|(program, arguments): (PathBuf, &str)| {
        let mut command = Command::new(program);
        command.args(arguments.split(' '));
        command.args(["-e", "-t", topic, "-b", clients.bootstrap()]);
        clients.spawn("reader", command)
    });
    thread::sleep(Duration::from_secs(5));
    trio.start(absent);
    assert_eq!(
        readers.map(|mut it| it.finish().lines().count()),
        [records; 4]
    );
    format!("every reader got {records} records")
}

pub(crate) fn end_after_outage(setting: &Setting) -> String {
    let (mut trio, address) = cluster(setting);
    trio.create("strict", 3, &[("min.insync.replicas", "3")]);
    produce(address, "strict", 0);
    // Only the first hundred are below the checkpointed high watermarks.
    thread::sleep(Duration::from_secs(6));
    produce(address, "strict", 1);
    outage(&mut trio);
    trio.start(&[2, 3]);
    read_to_end(setting, &mut trio, "strict", &[1], 200)
}

pub(crate) fn end_after_forced_quorum(setting: &Setting) -> String {
    let (mut trio, address) = cluster(setting);
    produce(address, TOPIC, 1);
    outage(&mut trio);
    trio.replace_disk(1);
    trio.replace_disk(2);
    Host::of(setting, 3).run("Force a quorum", 1);
    trio.start(&[3]);
    read_to_end(setting, &mut trio, TOPIC, &[1, 2], 200)
}
