//! Checks that data directories of every format level open without loss.
//!
//! `level-1.tar.gz` was written by commit 22da387. Archives are never regenerated. To add one for a new level, extend `populate`,
//! then run `SEEDLOG_FIXTURE=$PWD/node/tests/broker/formats/level-N.tar.gz cargo test --test broker formats::this_build`.

mod journal;
mod level_3;
mod level_4;

use std::{
    env, fs,
    io::Write as _,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::{Command, Stdio},
};

use seedlog_core::{
    controller::records::METADATA_VERSION_MAX,
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, DescribeConfigsRequestData, DescribeConfigsResource,
        IncrementalAlterConfigsRequestData, MetadataRequestData,
    },
};
use seedlog_test_support::{
    broker::{Process, Site},
    features::{self, eventually, text},
    paths,
    raw::{Batch, Connection},
};

/// The directories of an archive: name, brokers, and whether they ended with kill -9.
const DIRECTORIES: [(&str, i16, bool); 3] = [
    ("stopped", 1, false),
    ("killed", 1, true),
    ("three-killed", 3, true),
];
const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];
const TOPIC: &str = "events";
const TIME: i64 = 1_700_000_000_000;
const GROUP_RESOURCE: i8 = 32;

#[test]
fn directories_of_every_level_open_whole() {
    for level in 1..=METADATA_VERSION_MAX {
        let root = paths::temp_dir();
        let archive =
            paths::workspace().join(format!("node/tests/broker/formats/level-{level}.tar.gz"));
        run(
            Command::new("tar")
                .arg("-xzf")
                .arg(archive)
                .current_dir(&root),
            "",
        );
        verify(root.path(), level);
    }
}

#[test]
fn this_build_opens_what_it_wrote() {
    let root = paths::temp_dir();
    for (name, brokers, is_killed) in DIRECTORIES {
        let dir = root.path().join(name);
        // The single brokers also write metadata snapshots.
        let site = Site::standalone(
            &dir,
            &format!(
                "metadata.log.max.record.bytes.between.snapshots=1024\noffsets.topic.num.partitions=2\n\
                 log.cleaner.backoff.ms=200\n{}",
                level_3::SETTINGS
            ),
        );
        let mut process = if brokers == 1 {
            site.start()
        } else {
            dev(&dir, brokers)
        };
        level_4::populate(process.address(), brokers);
        if brokers == 1 {
            process = level_4::force_quorum(&site, process);
        }
        level_3::populate(process.address(), brokers);
        populate(process.address(), brokers);
        fs::write(dir.join("expected.txt"), observe(process.address())).unwrap();
        if is_killed {
            process.kill();
        } else {
            assert!(process.stop().success());
        }
    }
    if let Some(archive) = env::var_os("SEEDLOG_FIXTURE") {
        let options = [
            "--numeric-owner",
            "--exclude=broker.log",
            "--exclude=server.properties",
            "-czf",
        ];
        run(
            Command::new("tar")
                .args(options)
                .arg(archive)
                .arg(".")
                .current_dir(&root),
            "",
        );
    }
    verify(root.path(), METADATA_VERSION_MAX);
}

fn run(command: &mut Command, input: &str) {
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    assert!(child.wait().unwrap().success(), "{command:?}");
}

fn dev(dir: &Path, brokers: i16) -> Process {
    let log = fs::File::create(dir.join("broker.log")).unwrap();
    // Some of the directories have ACLs.
    let flags = [
        "--brokers",
        &brokers.to_string(),
        "--override=authorizer.class.name=",
    ];
    Process::dev(&dir.join("data"), &flags, log)
}

fn leader(address: SocketAddr, partition: i32) -> Connection {
    leader_of(TOPIC, address, partition)
}

/// Connects to a partition's leader once all replicas are in the ISR and it serves offsets.
fn leader_of(topic: &str, address: SocketAddr, partition: i32) -> Connection {
    eventually("a leader", || {
        let found = seedlog_test_support::trio::metadata_of(topic, address).ok()?;
        let state = found
            .partitions
            .get(&partition)
            .filter(|state| state.in_sync.len() == state.replicas.len())?;
        let port = *found.brokers.get(&state.leader?)?;
        let mut connection = Connection::open((Ipv4Addr::LOCALHOST, port).into()).ok()?;
        (connection.offset_at(topic, partition, -1).ok()?.0 == 0).then_some(connection)
    })
}

fn produce(address: SocketAddr, partition: i32, batch: &Batch) -> i64 {
    let produced = leader(address, partition)
        .produce(TOPIC, -1, &[(partition, batch.bytes.clone())])
        .unwrap();
    assert_eq!(produced[0].error, 0);
    produced[0].base_offset
}

/// Partition 0 gets a batch of each codec, partition 1 several segments and a log start offset, partition 2 nothing.
fn populate(address: SocketAddr, brokers: i16) {
    let mut admin = Connection::to(address);
    admin.configure_brokers("log.retention.bytes", "123456789");
    let configs = [("retention.ms", "-1"), ("segment.bytes", "1048576")];
    assert_eq!(admin.create_topic("deleted", 1, &[]).unwrap(), 0);
    assert_eq!(admin.delete_topic("deleted").unwrap(), 0);
    assert_eq!(
        admin
            .create_replicated(TOPIC, (3, brokers), &configs)
            .unwrap(),
        0
    );
    for offset in 0..7 {
        assert_eq!(
            produce(address, 1, &Batch::of(&[vec![0; 300_000]], TIME + offset)),
            offset
        );
    }
    assert_eq!(
        leader(address, 1).delete_records(TOPIC, 1, 4).unwrap(),
        (4, 0)
    );
    for codec in CODECS {
        let mut command = Command::new(paths::binary());
        command.args([
            "produce",
            "-q",
            "-t",
            TOPIC,
            "-p",
            "0",
            "-H",
            "h=v",
            "-b",
            &address.to_string(),
        ]);
        run(
            command.args(["--compression-type", codec]),
            &codec.repeat(100),
        );
    }
    if features::levels(address)[0] >= 2 {
        let config = AlterableConfig::default()
            .with_name(text("consumer.session.timeout.ms"))
            .with_value(Some(text("50000")));
        let group = AlterConfigsResource::default()
            .with_resource_type(GROUP_RESOURCE)
            .with_resource_name(text("g"))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![group]);
        assert_eq!(admin.call(1, &request).unwrap().responses[0].error_code, 0);
        features::commit(address, TOPIC, 3);
    }
}

/// Everything that a client can see of the stored state, as text.
fn observe(address: SocketAddr) -> String {
    let mut admin = Connection::to(address);
    let metadata = admin
        .call(12, &MetadataRequestData::default().with_topics(None))
        .unwrap();
    let mut lines = vec![format!("cluster {}", metadata.cluster_id.unwrap().as_str())];
    for topic in metadata
        .topics
        .into_iter()
        .filter(|topic| !topic.is_internal)
    {
        let id = u128::from_be_bytes(topic.topic_id.to_bytes());
        lines.push(format!(
            "topic {} {id:x} {}",
            topic.name.unwrap().as_str(),
            topic.partitions.len()
        ));
    }
    let resources = [(2, TOPIC), (4, ""), (GROUP_RESOURCE, "g")].map(|(kind, name)| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
    });
    let described = admin
        .call(
            4,
            &DescribeConfigsRequestData::default().with_resources(resources.into()),
        )
        .unwrap();
    for config in described
        .results
        .into_iter()
        .flat_map(|result| result.configs)
    {
        // Dynamic topic, cluster and group configs.
        if [1, 3, 8].contains(&config.config_source) {
            lines.push(format!(
                "{}={}",
                config.name.as_str(),
                config.value.unwrap().as_str()
            ));
        }
    }
    for partition in 0..3 {
        let mut leader = leader(address, partition);
        let offsets =
            [-2, -1, TIME + 5].map(|time| leader.offset_at(TOPIC, partition, time).unwrap().2);
        lines.push(format!(
            "partition {partition}: start, end, by time {offsets:?}"
        ));
        for batch in leader
            .read_after_start(TOPIC, partition, offsets[0])
            .unwrap()
        {
            lines.push(format!(
                "{} {} {:08x}",
                batch.base_offset(),
                batch.codec(),
                crc32c::crc32c(&batch.bytes)
            ));
        }
    }
    lines.join("\n")
}

fn verify(root: &Path, level: u16) {
    for (name, brokers, _) in DIRECTORIES {
        let dir = root.join(name);
        let process = dev(&dir, brokers);
        let address = process.address();
        let newest = [METADATA_VERSION_MAX.cast_signed(), 1];
        if brokers > 1 {
            eventually("the upgrade", || {
                (features::levels(address) == newest).then_some(())
            });
        }
        assert_eq!(
            features::levels(address),
            newest,
            "`dev` finalizes by itself"
        );
        let expected = fs::read_to_string(dir.join("expected.txt")).unwrap();
        assert_eq!(observe(address), expected, "level {level}, {name}");
        if level >= 2 {
            for batch in leader(address, 0).read_after_start(TOPIC, 0, 0).unwrap() {
                let mut retry = batch.clone();
                retry.bytes[..8].fill(0);
                assert_eq!(
                    produce(address, 0, &retry),
                    batch.base_offset(),
                    "a duplicate"
                );
            }
        }
        assert_eq!(
            features::producer_id(address) >= 1000,
            level >= 2,
            "used blocks are skipped"
        );
        assert_eq!(features::committed(address), (level >= 2).then_some(3));
        features::commit(address, TOPIC, 4);
        for (partition, end) in [(0, 5), (1, 7), (2, 0)] {
            assert_eq!(
                produce(address, partition, &Batch::of(&[vec![1]], TIME)),
                end
            );
        }
        if level >= 4 {
            level_4::verify(address, &dir, brokers);
        }
        if level >= 3 {
            level_3::verify(process, &dir, brokers);
        }
    }
}
