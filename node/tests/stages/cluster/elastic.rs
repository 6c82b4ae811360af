//! A cluster grows, shrinks and has its disks replaced; Kafka's tools move replicas.

use std::{
    collections::BTreeMap,
    fs,
    process::Command,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::{
    KafkaUuid,
    messages::{self as m, describe_quorum_request as quorum},
};
use seedlog_test_support::{
    application::{Applications, Running, wait_until},
    paths, tools,
};

use crate::{
    java,
    raw::Connection,
    scenarios::Setting,
    trio::{TOPIC, Trio},
    verify,
};

fn start(setting: &Setting) -> (Trio, Applications) {
    let tools = tools::install("client-tools", "clients");
    let mut trio = Trio::new(&setting.dir, setting.session_timeout_ms, None);
    trio.begin();
    let applications = Applications::new(&tools, &trio.addresses(), &setting.dir.join("clients"));
    (trio, applications)
}

/// Runs `seedlog cluster`; returns standard output on success and standard error otherwise.
fn cluster(applications: &Applications, arguments: &str) -> Result<String, String> {
    let mut command = Command::new("timeout");
    command
        .arg("180")
        .arg(paths::binary())
        .arg("cluster")
        .args(arguments.split(' '))
        .args(["-b", applications.bootstrap()]);
    let output = command.output().expect("the command starts");
    let [out, err] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
    print!("$ seedlog cluster {arguments}\n{out}{err}");
    if output.status.success() {
        Ok(out)
    } else {
        Err(err)
    }
}

/// Waits until all replicas of all topics are in sync, and replicas and preferred leaders are even over the first `brokers`.
fn await_balance(trio: &Trio, brokers: i32) -> Vec<usize> {
    let request = m::MetadataRequestData::default().with_topics(None);
    trio.wait_for("a balanced cluster", || {
        let metadata = Connection::to(trio.addresses()[0])
            .call(12, &request)
            .ok()?;
        let partitions = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let [replicas, leaders]: [Vec<usize>; 2] = [3, 1].map(|first| {
            (1..=brokers)
                .map(|id| {
                    partitions()
                        .filter(|it| it.replica_nodes[..first].contains(&id))
                        .count()
                })
                .collect()
        });
        let is_even = |counts: &[usize]| {
            counts
                .iter()
                .all(|one| counts.iter().all(|other| one.abs_diff(*other) <= 1))
        };
        let is_whole = partitions()
            .all(|it| it.replica_nodes.len() == 3 && it.isr_nodes.len() == 3)
            && replicas.iter().sum::<usize>() == 3 * partitions().count();
        (is_whole && is_even(&replicas) && is_even(&leaders)).then_some(replicas)
    })
}

/// Returns the directory id of each voter, if there are three and all have caught up.
fn voters(trio: &Trio) -> Option<BTreeMap<usize, KafkaUuid>> {
    let topic = quorum::TopicData::default()
        .with_topic_name("__cluster_metadata".to_owned().into())
        .with_partitions(vec![quorum::PartitionData::default()]);
    let request = m::DescribeQuorumRequestData::default().with_topics(vec![topic]);
    let response = Connection::to(trio.addresses()[0]).call(2, &request).ok()?;
    let state = response.topics.first()?.partitions.first()?;
    let voters = &state.current_voters;
    (voters.len() == 3
        && voters
            .iter()
            .all(|it| it.log_end_offset == state.high_watermark))
    .then(|| {
        voters
            .iter()
            .map(|it| (it.replica_id as usize, it.replica_directory_id))
            .collect()
    })
}

fn await_registered(trio: &Trio, count: usize) {
    let request = m::DescribeClusterRequestData::default().with_include_fenced_brokers(true);
    trio.wait_for("brokers to be unregistered", || {
        (Connection::to(trio.addresses()[0])
            .call(2, &request)
            .ok()?
            .brokers
            .len()
            == count)
            .then_some(())
    });
}

pub(crate) fn grow_shrink_and_replace_disks(setting: &Setting) -> String {
    let (mut trio, applications) = start(setting);
    let mut member = applications.start("java", "consume", &[TOPIC, "elastic"]);
    let mut producer = applications.start("java", "produce", &[TOPIC]);
    let (running, stopped) = mpsc::channel();
    let input = producer.input();
    let feeder = thread::spawn(move || java::feed(input, &stopped));
    await_records(&mut member);

    let error =
        cluster(&applications, "decommission 3").expect_err("three replicas need three brokers");
    assert!(
        error.contains("replication factor 3, but only 2 live"),
        "{error}"
    );
    let added = [trio.add_broker(), trio.add_broker()];
    trio.start(&added);
    let grown = await_balance(&trio, 5);
    let plan = cluster(&applications, "rebalance --dry-run").expect("a plan");
    assert!(plan.contains("Plan: 0 partition(s)"));
    for id in added {
        await_records(&mut member);
        let output =
            cluster(&applications, &format!("decommission {id}")).expect("the broker is drained");
        assert!(output.contains("has no replicas"));
        assert!(trio.stop(id).success());
    }
    await_registered(&trio, 3);
    for id in 1..=3 {
        await_balance(&trio, 3);
        let old = trio.wait_for("three voters", || voters(&trio))[&id];
        trio.kill(&[id]);
        trio.replace_disk(id);
        trio.start(&[id]);
        trio.wait_for("the voter's replacement", || {
            voters(&trio).filter(|voters| voters[&id] != old)
        });
        println!("  replaced the disk of node {id}");
        await_records(&mut member);
    }
    let last = await_balance(&trio, 3);

    // The next member resumes from offsets that are on none of their original disks.
    member.stop();
    let mut successor = applications.start("java", "consume", &[TOPIC, "elastic"]);
    await_records(&mut successor);
    drop(running);
    let sent = feeder.join().expect("the producer reads its input");
    producer.finish();
    let (log, mut acknowledged) = (java::read_log(&trio), producer.deliveries());
    acknowledged.sort();
    assert!(
        log.len() == sent && log == acknowledged,
        "sent {sent}, acknowledged {}, stored {}",
        acknowledged.len(),
        log.len()
    );
    let mut received = Vec::new();
    wait_until("the group to receive the whole log", || {
        received = [member.deliveries(), successor.deliveries()].concat();
        received.len() >= sent
    });
    received.sort();
    assert!(received == log, "the group skipped or repeated records");
    successor.stop();
    verify::replicas(&mut trio);
    format!("{sent} records stored and consumed once; replicas per broker {grown:?}, then {last:?}")
}

fn await_records(member: &mut Running) {
    let before = member.deliveries().len();
    wait_until("more records", || member.deliveries().len() >= before + 200);
}

pub(crate) fn reassignment_tool(setting: &Setting) -> String {
    let (mut trio, applications) = start(setting);
    add_idle_broker_and_fill(&mut trio);
    let records = trio.log_bytes(trio.leader(0), 0);
    let file = setting.dir.join("plan.json");
    let run = |json: &str, arguments: &str, expected: &str| {
        fs::write(&file, json).expect("a file under target/ can be written");
        let output = applications
            .tool(
                "reassign.ReassignPartitionsCommand",
                &arguments.replace("FILE", &file.to_string_lossy()),
            )
            .finish();
        assert!(output.contains(expected), "{arguments}: {output}");
        output
    };
    let tool = |replicas: &[i32], arguments: &str, expected: &str| {
        let json = format!(
            r#"{{"version":1,"partitions":[{{"topic":"{TOPIC}","partition":0,"replicas":{replicas:?}}}]}}"#
        );
        run(
            &json,
            &format!("--reassignment-json-file FILE {arguments}"),
            expected,
        )
    };
    run(
        &format!(r#"{{"version":1,"topics":[{{"topic":"{TOPIC}"}}]}}"#),
        "--generate --broker-list 2,3,4 --topics-to-move-json-file FILE",
        "Proposed partition",
    );
    tool(&[4], "--execute --throttle 1000", "Successfully started");
    run(
        "",
        "--list",
        "load-0: replicas: 4,1,2,3. adding: 4. removing: 1,2,3.",
    );
    tool(&[4], "--cancel", "Successfully cancelled");
    wait_until("the cancelled replica's deletion", || !trio.has_log(4, 0));

    let begin = Instant::now();
    let output = tool(&[4], "--execute --throttle 400000", "Successfully started");
    await_isr(&trio, 1);
    let took = begin.elapsed();
    assert!(
        took > Duration::from_secs(8),
        "4 MB at 400 kB/s took {took:?}"
    );
    tool(&[4], "--verify", "is completed");
    wait_until("the old replicas' deletion", || {
        (1..=3).all(|id| !trio.has_log(id, 0))
    });
    let rollback = output
        .lines()
        .find(|line| line.starts_with('{'))
        .expect("a rollback plan");
    run(
        rollback,
        "--reassignment-json-file FILE --execute",
        "Successfully started",
    );
    wait_until("the move back", || !trio.has_log(4, 0));
    await_isr(&trio, 3);
    assert!(
        (1..=3).all(|id| trio.log_bytes(id, 0) == records),
        "the replicas differ"
    );

    unregister_added_broker(&mut trio, &applications);
    format!("4 MB at 400 kB/s moved in {took:.1?}, including the tool's start")
}

fn add_idle_broker_and_fill(trio: &mut Trio) {
    Connection::to(trio.addresses()[0]).configure_brokers("seedlog.balance.auto.enable", "false");
    let added = trio.add_broker();
    trio.start(&[added]);
    let mut leader = Connection::to(trio.addresses()[trio.leader(0) - 1]);
    for _ in 0..80 {
        leader.append(TOPIC, &[7; 50_000]).expect("a response");
    }
}

fn unregister_added_broker(trio: &mut Trio, applications: &Applications) {
    trio.kill(&[4]);
    applications
        .offline_tool(
            "ClusterTool",
            &["unregister", "--id", "4", "-b", applications.bootstrap()],
        )
        .finish();
    await_registered(trio, 3);
}

fn await_isr(trio: &Trio, size: usize) {
    trio.wait_for("the new ISR", || {
        (trio.metadata()?.partitions[&0].in_sync.len() == size).then_some(())
    });
}
