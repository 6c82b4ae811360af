//! Recording real nodes, and `seedlog replay`.

use std::{
    fs::{self, File},
    os::unix::{fs::PermissionsExt as _, process::ExitStatusExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use seedlog::{
    client::{Client, ClientSecurity, Producer, Record, Topic, connect, connect_with},
    embedded::Cluster,
};
use seedlog_core::{
    broker::{Call, Effect},
    recording::{Compressor, Entry, Reader},
    time::{Instant, Now},
};
use seedlog_server::{Machine, config::NodeConfig, recording::RecordedBroker, shard::Stop};
use seedlog_test_support::{
    broker::{EAGER_HANDOFF, Site, free_ports},
    features::eventually,
    paths::{self, temp_dir},
    raw::Connection,
    security::{Certificates, PASSWORD, jaas, login},
    trio::Trio,
};

/// Returns the exit status, and both output streams.
pub(crate) fn replay(file: &Path, options: &str) -> (i32, String) {
    let mut command = Command::new(paths::binary());
    let output = command
        .arg("replay")
        .arg(file)
        .args(options.split_whitespace())
        .env("SEEDLOG_LOG", "debug")
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stderr, output.stdout].concat()).unwrap(),
    )
}

pub(crate) fn reproduced(file: &Path, options: &str) -> String {
    let (status, output) = replay(file, options);
    assert!(
        status == 0 && output.contains("\nreproduced: "),
        "{}: {output}",
        file.display()
    );
    output
}

pub(crate) fn recordings(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    files.sort();
    files
}

fn entries(file: &Path) -> Vec<Entry> {
    let mut reader = Reader::new(File::open(file).unwrap()).unwrap();
    std::iter::from_fn(|| reader.next_entry().unwrap()).collect()
}

fn noise(seed: u32, len: u32) -> Vec<u8> {
    (0..len / 4)
        .flat_map(|at| crc32c::crc32c_append(seed, &at.to_be_bytes()).to_be_bytes())
        .collect()
}

async fn produce(producer: Producer) {
    for number in 0..=u32::MAX {
        producer
            .send(Record::new(
                "in",
                noise(number, if number % 8 == 0 { 50_000 } else { 100 }),
            ))
            .await
            .unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Copies `in` to `out` in transactions.
async fn copy(client: Client) -> seedlog::client::Result<()> {
    let mut producer = client.transactional_producer("copier").await?;
    let mut consumer = client.consumer("copiers", &["in"])?;
    loop {
        let messages = consumer.recv_batch().await?;
        let mut transaction = producer.begin().await?;
        for message in &messages {
            transaction
                .send(Record::new("out", "copy").key(format!("{}", message.offset % 3)))
                .await?;
        }
        transaction.send_offsets(&messages)?;
        transaction.commit().await?;
    }
}

#[tokio::test]
async fn three_nodes_with_tls_transactions_compaction_and_a_kill_replay_twice() {
    let (files, directory) = (Certificates::generate(), temp_dir());
    let records = directory.path().join("recordings");
    let settings = format!(
        "listener.security.protocol.map=PLAINTEXT:SSL,INSIDE:SSL,CONTROLLER:SSL\nssl.client.auth=required\n{}{}\
         seedlog.record.dir={}\nlog.cleaner.backoff.ms=50\ngroup.initial.rebalance.delay.ms=0\n\
         offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\n{EAGER_HANDOFF}",
        files.key_store("node"),
        files.trust_store("ca"),
        records.display()
    );
    let mut trio = Trio::with(directory.path(), 9_000, None, &settings);
    trio.start(&[1, 2, 3]);
    let security =
        ClientSecurity::load(files.file(&files.client("SSL", &files.key_store("alice")))).unwrap();
    let bootstrap: Vec<String> = trio.addresses().iter().map(ToString::to_string).collect();
    let client = connect_with(&bootstrap.join(","), &security)
        .unwrap()
        .with("auto.offset.reset", "earliest");
    let admin = client.admin().unwrap();
    let compacted = Topic::new("out", 1)
        .config("cleanup.policy", "compact")
        .config("max.compaction.lag.ms", 200);
    admin.create_topic(compacted).await.unwrap();
    admin.create_topic(Topic::new("in", 1)).await.unwrap();
    let (producer, copier) = (
        client.with("compression.type", "zstd").producer().unwrap(),
        client.clone(),
    );
    let load = tokio::spawn(produce(producer));
    let copier = tokio::spawn(async move { while copy(copier.clone()).await.is_err() {} });
    let copy_more = async || {
        let (target, wait) = (
            admin.end_offsets("in").await.unwrap()[&0] + 100,
            Duration::from_millis(50),
        );
        while admin
            .committed_offsets("copiers", "in")
            .await
            .unwrap()
            .get(&0)
            < Some(&target)
        {
            client.sleep(wait).await;
        }
    };
    let scenario = async {
        copy_more().await;
        let leader = admin.partitions("in").await.unwrap()[&0].leader.unwrap().0 as usize;
        trio.kill(&[leader]);
        copy_more().await;
        trio.start(&[leader]);
        while client.read_to_end("out").await.unwrap()[0].offset < 50 {
            copy_more().await;
        }
    };
    client
        .timeout(Duration::from_secs(180), scenario)
        .await
        .expect("progress and compaction");
    load.abort();
    copier.abort();
    assert!(trio.stop(1).success());
    trio.kill(&[2, 3]);

    assert_replayed_twice(&records);
}

fn assert_replayed_twice(records: &Path) {
    let files = recordings(records);
    assert_eq!(files.len(), 4);
    for file in &files {
        assert_eq!(
            fs::metadata(file).unwrap().permissions().mode() & 0o777,
            0o600
        );
        let output = reproduced(file, "");
        assert!(output == reproduced(file, "") && !output.contains("another build"));
    }
    let calls: Vec<Entry> = files.iter().flat_map(|file| entries(file)).collect();
    assert!(calls.iter().any(|entry| matches!(entry, Entry::Call(_, Call::PeerCertificate { name, .. }) if name.contains("alice"))));
    let has_threads = std::thread::available_parallelism().unwrap().get() > 1;
    assert_eq!(
        calls
            .iter()
            .any(|entry| matches!(entry, Entry::Call(_, Call::CheckedFrame { .. }))),
        has_threads
    );
}

/// A driver with a bug: a frame that names `fatal` makes it break a precondition of the broker.
struct Faulty(RecordedBroker);

impl Machine for Faulty {
    fn call(&mut self, now: Now, input: Call) {
        if matches!(&input, Call::Frame { bytes, .. } if bytes.windows(5).any(|text| text == b"fatal"))
        {
            let keys = Call::TokenKeys {
                fetched_at: now.instant,
                listener: 0,
                key_set: r#"{"keys": []}"#.to_owned(),
                verifier: None,
            };
            self.0.call(now, keys);
        }
        self.0.call(now, input);
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        self.0.poll_effect()
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
}

#[test]
fn a_panic_recurs_at_the_same_line() {
    const LISTENER: &str = "SEEDLOG_TEST_FAULTY_LISTENER";
    // The node is this test again, in a process of its own.
    if let Ok(listener) = std::env::var(LISTENER) {
        let settings = [
            ("listeners", &*listener),
            ("log.dirs", "data"),
            ("seedlog.record.dir", "recordings"),
        ];
        let config = NodeConfig::from_settings(
            settings.map(|(name, value)| (name.to_owned(), value.to_owned())),
        )
        .unwrap();
        seedlog_server::logging::end_on_panic();
        let exit = seedlog_server::run(
            &config,
            |config, identity, now| Faulty(RecordedBroker::new(config, identity, now)),
            Stop::Signals,
            None,
        );
        unreachable!("{exit:?}");
    }
    let (directory, [address]) = (temp_dir(), free_ports());
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([
            "--exact",
            "replay::a_panic_recurs_at_the_same_line",
            "--nocapture",
        ])
        .current_dir(&directory);
    let node = command
        .env(LISTENER, format!("PLAINTEXT://{address}"))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut connection = eventually("the node", || Connection::open(address).ok());
    connection.await_topic("t");
    connection.send(3, 1, b"fatal").unwrap();
    let node = node.wait_with_output().unwrap();
    assert_eq!(
        node.status.signal(),
        Some(rustix::process::Signal::ABORT.as_raw())
    );
    let errors = String::from_utf8(node.stderr).unwrap();
    let location = errors
        .split_once("panicked at ")
        .unwrap()
        .1
        .split_once(":\n")
        .unwrap()
        .0;
    assert!(location.starts_with("core/src/"), "{errors}");

    fs::remove_dir_all(directory.path().join("data")).unwrap();
    let output = reproduced(&recordings(&directory.path().join("recordings"))[0], "");
    assert!(
        output.contains(&format!("panicked at {location}:"))
            && output.ends_with(&format!("panics at {location}\n")),
        "{output}"
    );
}

#[tokio::test]
async fn changed_truncated_corrupt_and_foreign_files_are_distinguished() {
    let directory = temp_dir();
    let cluster = Cluster::start_with(
        1,
        &[("seedlog.record.dir", directory.path().to_str().unwrap())],
    )
    .unwrap();
    connect(&cluster.bootstrap())
        .unwrap()
        .producer()
        .unwrap()
        .send(Record::new("t", "value"))
        .await
        .unwrap();
    drop(cluster);
    let file = &recordings(directory.path())[0];
    // The cluster ran in the test's executable.
    assert!(reproduced(file, "").contains("this is another build"));

    let mut entries = entries(file);
    let is_produce = |entry: &Entry| matches!(entry, Entry::Call(_, Call::Frame { bytes, .. }) if bytes.ends_with(b"value\0\0\0\0"));
    let at = entries.iter().position(is_produce).unwrap();
    let Entry::Call(_, Call::Frame { bytes, .. }) = &mut entries[at] else {
        unreachable!()
    };
    bytes.truncate(10);
    let (mut encoded, mut changed) = (Vec::new(), Vec::new());
    entries.iter().for_each(|entry| entry.encode(&mut encoded));
    Compressor::new()
        .unwrap()
        .compress(&encoded, &mut changed)
        .unwrap();
    let whole = fs::read(file).unwrap();
    let with = |at: usize, byte: u8| [&whole[..at], &[whole[at] ^ byte], &whole[at + 1..]].concat();
    for (bytes, status, expected) in [
        (
            changed,
            1,
            &*format!("input #{} (a frame on connection", at / 2),
        ),
        (
            [&whole[..], &whole[20..40]].concat(),
            0,
            "the recording ends while the node runs",
        ),
        (
            with(whole.len() - 1, 1),
            1,
            "the recording is corrupt: the block at byte",
        ),
        (
            with(19, 3),
            2,
            "format version 2, and this build reads version 1",
        ),
        (whole[..25].to_vec(), 2, "ends before the node's start"),
        (b"hello".to_vec(), 2, "not a Seedlog recording"),
    ] {
        fs::write(file, bytes).unwrap();
        let result = replay(file, "");
        assert!(
            result.0 == status && result.1.contains(expected),
            "{expected}: {result:?}"
        );
    }
}

#[test]
fn replay_shows_no_password_and_no_record() {
    let (files, [address]) = (Certificates::generate(), free_ports());
    let records = files.directory().join("recordings");
    let settings = format!(
        "listeners=SASL_PLAINTEXT://{address}\nsasl.enabled.mechanisms=PLAIN\nseedlog.record.dir={}\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config={}\n",
        records.display(),
        jaas(
            "PLAIN",
            "node",
            PASSWORD,
            &format!("user_alice=\"{PASSWORD}\"")
        )
    );
    let site = Site::with(&files.directory().join("node"), address, &settings);
    let broker = site.start();
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\n{}",
        login("PLAIN", "alice", PASSWORD)
    );
    let run = |command: &str| files.run(address, &properties, command, &format!("{PASSWORD}\n"));
    run("produce -t t").unwrap();
    run("consume -t t --from-beginning -e").unwrap();
    run("topic delete t").unwrap();
    run("user set bob").unwrap();
    let _is_rejected = run(&format!(
        "config set --broker 1 listener.name.sasl_plaintext.ssl.key.password={PASSWORD}"
    ));
    assert!(broker.stop().success());
    assert!(
        site.read_log()
            .contains("including records and credentials")
    );

    let output = reproduced(
        &recordings(&records)[0],
        "--requests --until 1000s --partition t-0 --offset 0",
    );
    assert!(output.contains("appended by the leader") && output.contains("the replica is deleted"));
    for api in [
        "SaslAuthenticate",
        "Produce",
        "Fetch",
        "AlterUserScramCredentials",
        "IncrementalAlterConfigs",
    ] {
        assert!(output.contains(&format!(": {api} v")), "{api}");
    }
    assert!(
        !output.contains(&PASSWORD[..6])
            && !output.contains("b\\\"")
            && !output.contains("undecodable"),
        "{output}"
    );
}

#[tokio::test]
async fn the_broker_serves_on_beyond_the_limits_of_a_file_and_the_directory() {
    let directory = temp_dir();
    let records = directory.path().join("recordings");
    let limits = "seedlog.record.file.max.bytes=1048576\nseedlog.record.dir.max.bytes=3145728";
    let site = Site::standalone(
        &directory.path().join("node"),
        &format!("seedlog.record.dir={}\n{limits}", records.display()),
    );
    fs::write(&records, "in the way").unwrap();
    let logs = |text: &str| site.read_log().contains(text);
    assert!(site.start().stop().success() && logs("cannot record"));
    fs::remove_file(&records).unwrap();

    let broker = site.start();
    let producer = connect(&broker.address().to_string())
        .unwrap()
        .producer()
        .unwrap();
    producer
        .send_all((0..4).map(|seed| Record::new("t", noise(seed, 500_000))))
        .await
        .unwrap();
    eventually("the limit", || {
        logs("1048576 bytes: seedlog.record.file.max.bytes").then_some(())
    });
    producer.send(Record::new("t", "more")).await.unwrap();
    broker.kill();
    let first = recordings(&records).remove(0);
    assert!(fs::metadata(&first).unwrap().len() <= 1 << 20);
    reproduced(&first, "");

    let others = ["node-2-1.rec", "notes"].map(|name| records.join(name));
    others.iter().for_each(|file| fs::write(file, "").unwrap());
    (0..3).for_each(|_| site.start().kill());
    assert!(
        recordings(&records).len() == 5
            && !first.exists()
            && others.iter().all(|file| file.exists())
    );
}
