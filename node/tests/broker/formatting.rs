//! What Kafka's format step and JAAS files say, as compose files and start scripts pass it.

use std::{
    fs::{self, File},
    net::SocketAddr,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Output, Stdio},
    time::Duration,
};

use seedlog_test_support::{
    broker::{Process, Site, free_ports, http},
    paths::{binary, temp_dir},
    raw::Connection,
    security::{PASSWORD, login},
};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";
const DIRECTORY_ID: &str = "JEXY6aqzQY-32P5TStzaFg";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

fn command(line: &str) -> Command {
    let (mut command, mut words) = (Command::new(binary()), line.split(' '));
    command.arg0(words.next().unwrap()).args(words);
    command
}

fn run(line: &str) -> Output {
    command(line).output().unwrap()
}

#[track_caller]
fn ok(line: &str) -> String {
    let output = run(line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Formats and starts a node from variables, with its log directory and its log in `dir`.
fn launch(dir: &Path, variables: &[(&str, &str)]) -> Process {
    fs::create_dir_all(dir).unwrap();
    let [mut format, mut start] = ["seedlog format", "seedlog start"].map(|line| {
        let mut command = command(line);
        command
            .env("KAFKA_LOG_DIRS", dir.join("data"))
            .envs(variables.iter().copied());
        command
    });
    // The start reports invalid settings too.
    format.output().unwrap();
    Process::spawn(
        start
            .stdout(Stdio::piped())
            .stderr(File::create(dir.join("log")).unwrap()),
    )
}

fn log(dir: &Path) -> String {
    fs::read_to_string(dir.join("log")).unwrap()
}

fn voters(address: SocketAddr) -> usize {
    let status = ok(&format!(
        "kafka-metadata-quorum --bootstrap-server {address} describe --status"
    ));
    let line = status.lines().find(|it| it.starts_with("CurrentVoters:"));
    line.unwrap().matches(r#""id""#).count()
}

fn can_log_in(dir: &Path, address: SocketAddr, [mechanism, user, password]: [&str; 3]) -> bool {
    let file = dir.join("client");
    fs::write(
        &file,
        login(mechanism, user, password) + "security.protocol=SASL_PLAINTEXT",
    )
    .unwrap();
    let output = run(&format!(
        "kafka-cluster cluster-id -b {address} -c {}",
        file.display()
    ));
    let is_rejected = String::from_utf8_lossy(&output.stderr).contains("Authentication failed");
    assert_ne!(output.status.success(), is_rejected, "{output:?}");
    !is_rejected
}

#[test]
fn the_variables_of_the_format_step_set_the_voters_the_id_and_the_users() {
    let (dir, ports) = (temp_dir(), free_ports::<9>());
    let controllers = [0, 1, 2]
        .map(|id| format!("{id}@{}:{DIRECTORY_ID}", ports[id]))
        .join(",");
    let arguments = format!(
        "--initial-controllers \"{controllers}\" -S SCRAM-SHA-512=[name=alice,password={PASSWORD}]"
    );
    let mut nodes = [0, 1, 2].map(|id| {
        let listeners = format!(
            "CONTROLLER://{},PLAINTEXT://{},SASL_PLAINTEXT://{}",
            ports[id],
            ports[3 + id],
            ports[6 + id]
        );
        let variables = [
            ("CLUSTER_ID", CLUSTER_ID),
            ("STORAGE_FORMAT_ARGS", &arguments),
            ("KAFKA_NODE_ID", &id.to_string()),
            ("KAFKA_LISTENERS", &listeners),
            ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
            (
                "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
                "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            ),
            ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
            (
                "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
                &format!("{},{},{}", ports[0], ports[1], ports[2]),
            ),
        ];
        launch(&dir.path().join(id.to_string()), &variables)
    });
    for (id, node) in nodes.iter_mut().enumerate() {
        assert!(
            node.ready(Duration::from_secs(60)),
            "{}",
            log(&dir.path().join(id.to_string()))
        );
    }
    assert_eq!(voters(ports[3]), 3);
    assert_eq!(
        ok(&format!("kafka-cluster cluster-id -b {}", ports[4])),
        format!("Cluster ID: {CLUSTER_ID}\n")
    );
    assert!(can_log_in(
        dir.path(),
        ports[8],
        ["SCRAM-SHA-512", "alice", PASSWORD]
    ));
}

#[test]
fn the_format_command_leaves_its_flags_to_the_start_without_a_password() {
    let (dir, ports) = (temp_dir(), free_ports::<6>());
    let sites = [0, 1].map(|id| {
        let settings = format!(
            "node.id={id}\ncontroller.listener.names=CONTROLLER\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT\n\
             listeners=CONTROLLER://{},PLAINTEXT://{},SASL_PLAINTEXT://{}\ncontroller.quorum.bootstrap.servers={},{}",
            ports[id], ports[2 + id], ports[4 + id], ports[0], ports[1]
        );
        Site::with(&dir.path().join(id.to_string()), ports[2 + id], &settings)
    });
    let format = |id: usize, flags: &str| {
        ok(&format!(
            "kafka-storage format -c {}/{id}/server.properties {flags}",
            dir.path().display()
        ))
    };
    let flags = format!(
        "--cluster-id {CLUSTER_ID} --initial-controllers 0@{}:{DIRECTORY_ID},1@{}:{DIRECTORY_ID} \
         --add-scram SCRAM-SHA-256=[name=\"a,b\",password={PASSWORD}] --add-scram SCRAM-SHA-256=[name=bob,password=other]",
        ports[0], ports[1]
    );
    for (id, site) in sites.iter().enumerate() {
        assert!(format(id, &flags).starts_with("Formatting metadata directory"));
        assert!(format(id, "-t later --standalone").contains("already formatted"));
        let info = ok(&format!(
            "kafka-storage info -c {}/{id}/server.properties",
            dir.path().display()
        ));
        assert!(
            info.contains(&format!("{{cluster.id={CLUSTER_ID}, node.id={id}")),
            "{info}"
        );
        let stored = fs::read_to_string(site.log_dir().join("bootstrap.properties")).unwrap();
        assert!(
            stored.starts_with("version=1\n") && !stored.contains("password"),
            "{stored}"
        );
    }
    for again in [false, true] {
        let mut nodes = sites.each_ref().map(Site::launch);
        assert!(
            nodes.iter_mut().all(|it| it.ready(Duration::from_secs(60))),
            "{}",
            sites[0].read_log()
        );
        assert_eq!(voters(ports[2]), 2);
        assert!(
            ok(&format!("seedlog cluster status -b {}", ports[2]))
                .starts_with(&format!("Cluster {CLUSTER_ID}\n"))
        );
        let accepts =
            |user, password| can_log_in(dir.path(), ports[4], ["SCRAM-SHA-256", user, password]);
        assert!(accepts("a,b", PASSWORD));
        assert!(!accepts("bob", PASSWORD));
        // The stored flags do not bring a deleted user back.
        assert_eq!(accepts("bob", "other"), !again);
        if !again {
            ok(&format!(
                "kafka-configs --bootstrap-server {} --alter --user bob --delete-config SCRAM-SHA-256",
                ports[2]
            ));
        }
        assert!(
            format(0, "-t later --ignore-formatted --no-initial-controllers")
                .contains("already formatted")
        );
    }
}

#[test]
fn a_variable_with_another_id_stops_the_start() {
    let (dir, [port]) = (temp_dir(), free_ports());
    let listeners = format!("PLAINTEXT://{port}");
    let launch = |id| {
        launch(
            dir.path(),
            &[("KAFKA_LISTENERS", &listeners), ("KAFKA_CLUSTER_ID", id)],
        )
    };
    for (id, message) in [
        ("first", ""),
        ("second", "belongs to cluster first,"),
        ("not\tvalid", "cluster id has no effect"),
    ] {
        let mut node = launch(id);
        assert_eq!(node.ready(Duration::from_secs(60)), id != "second");
        assert!(log(dir.path()).contains(message), "{}", log(dir.path()));
        if id != "second" {
            let reported = ok(&format!("kafka-cluster cluster-id -b {port}"));
            assert_eq!(reported, "Cluster ID: first\n");
        }
    }
}

/// Start scripts for Confluent's image format with a new random id each time.
#[test]
fn the_variable_outranks_the_format_steps_id_at_every_start() {
    let dir = temp_dir();
    let file = dir.path().join("server.properties");
    fs::write(&file, format!("log.dirs={}/data", dir.path().display())).unwrap();
    let line = format!("kafka-storage format -c {}", file.display());
    let variables = [
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
        ("CLUSTER_ID", "prod"),
    ];
    for random in ["one", "other"] {
        ok(&format!("{line} --ignore-formatted -t {random}"));
        let mut node = launch(dir.path(), &variables);
        assert!(node.ready(Duration::from_secs(60)), "{}", log(dir.path()));
        let reported = ok(&format!("kafka-cluster cluster-id -b {}", node.address()));
        assert_eq!(reported, "Cluster ID: prod\n");
    }

    ok(&format!("{line} -t prod"));
    assert_eq!(run(&format!("{line} -t staging")).status.code(), Some(1));
}

/// Releases before 0.3.0 ignored the variable, and had no format step.
#[test]
fn a_cluster_that_has_always_ignored_the_variable_still_starts() {
    let dir = temp_dir();
    assert!(
        Process::dev(&dir.path().join("data"), &[], Stdio::null())
            .stop()
            .success()
    );
    let variables = [
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
        ("CLUSTER_ID", CLUSTER_ID),
    ];
    let mut node = launch(dir.path(), &variables);
    assert!(node.ready(Duration::from_secs(60)), "{}", log(dir.path()));
    assert!(log(dir.path()).contains("this cluster has generated its id"));
}

/// Starts a broker and controller with one bootstrap server. `ports` has the controllers' addresses, and then the brokers'.
fn launch_with(dir: &Path, id: usize, ports: &[SocketAddr; 6], arguments: &str) -> Process {
    let variables = [
        ("STORAGE_FORMAT_ARGS", arguments),
        ("KAFKA_NODE_ID", &id.to_string()),
        (
            "KAFKA_LISTENERS",
            &format!("CONTROLLER://{},PLAINTEXT://{}", ports[id], ports[3 + id]),
        ),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        (
            "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS",
            &ports[0].to_string(),
        ),
    ];
    launch(&dir.join(id.to_string()), &variables)
}

#[track_caller]
fn assert_one_cluster(dir: &Path, nodes: &mut [Process]) {
    let mut ids = Vec::new();
    for (id, node) in nodes.iter_mut().enumerate() {
        assert!(
            node.ready(Duration::from_secs(60)),
            "{}",
            log(&dir.join(id.to_string()))
        );
        ids.push(ok(&format!(
            "kafka-cluster cluster-id -b {}",
            node.address()
        )));
    }
    ids.dedup();
    assert_eq!(ids.len(), 1, "{ids:?}");
}

#[test]
fn nodes_that_each_list_only_themselves_form_one_cluster() {
    let (dir, ports) = (temp_dir(), free_ports());
    let mut nodes = [0, 1].map(|id| {
        launch_with(
            dir.path(),
            id,
            &ports,
            &format!("-I {id}@{}:{DIRECTORY_ID}", ports[id]),
        )
    });
    assert_one_cluster(dir.path(), &mut nodes);
    assert!(log(&dir.path().join("1")).contains("--initial-controllers has no effect"));
}

#[test]
fn the_initial_controllers_stop_neither_a_later_node_nor_a_restart() {
    let (dir, ports) = (temp_dir(), free_ports());
    let listed = |addresses: &[SocketAddr]| {
        format!(
            "-I 0@{}:{DIRECTORY_ID},1@{}:{DIRECTORY_ID}",
            addresses[0], addresses[1]
        )
    };
    // The second list is outdated, and the last value is malformed.
    for arguments in [
        listed(&ports),
        listed(&free_ports::<2>()),
        listed(&ports) + " --unknown",
    ] {
        let mut nodes = [0, 1, 2].map(|id| launch_with(dir.path(), id, &ports, &arguments));
        assert_one_cluster(dir.path(), &mut nodes);
        assert_eq!(voters(ports[3]), 2);
    }
}

/// Kafka's broker would follow the new controller, and lose its topics.
#[test]
fn a_broker_does_not_join_a_wiped_controller_with_the_same_id() {
    let (dir, [port, client]) = (temp_dir(), free_ports());
    let [controller, broker] = [(0, "controller", format!("CONTROLLER://{port}")), (1, "broker", format!("PLAINTEXT://{client}"))].map(
        |(id, role, listener)| {
            let settings = format!(
                "node.id={id}\nprocess.roles={role}\nlisteners={listener}\ncontroller.listener.names=CONTROLLER\n\
                 controller.quorum.voters=0@{port}\nseedlog.initial.cluster.id={CLUSTER_ID}"
            );
            Site::with(&dir.path().join(role), client, &settings)
        },
    );
    let nodes = (controller.launch(), broker.start());
    ok(&format!("seedlog topic create kept -b {client}"));
    let mut connection = Connection::to(client);
    connection.await_topic("kept");
    connection.append("kept", b"record").unwrap();
    drop(nodes);
    fs::remove_dir_all(controller.log_dir()).unwrap();
    let _controller = controller.start();
    let (status, log) = broker.start_rejected();
    let is_named = log.contains("INCONSISTENT_CLUSTER_ID") || log.contains("another cluster");
    assert!(status == Some(1) && is_named, "{log}");
    assert!(broker.partition("kept", 0).exists());
}

#[test]
fn mistakes_in_the_format_flags_stop_the_start_without_showing_a_password() {
    let dir = temp_dir();
    for (arguments, problem) in [
        (
            "--add-scram SCRAM-SHA-256=[name=a,pasword=hunter2]",
            "--add-scram: expected",
        ),
        (
            "-S SCRAM-SHA-256=[name=a,password=x] hunter2",
            "expected only the flags",
        ),
        ("-I 1@localhost:9093", "ID@HOST:PORT:DIRECTORY_ID"),
        ("--initial-controllers", "needs a value"),
        (
            "-I --add-scram=SCRAM-SHA-256=[password=hunter2,name=a]",
            "-I needs a value",
        ),
    ] {
        let variables = [
            ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
            ("KAFKA_NODE_ID", "1"),
            ("STORAGE_FORMAT_ARGS", arguments),
        ];
        assert!(!launch(dir.path(), &variables).ready(Duration::from_secs(60)));
        let log = log(dir.path());
        assert!(log.contains(problem) && !log.contains("hunter2"), "{log}");
    }
}

#[test]
fn the_users_of_a_jaas_file_log_in_and_their_passwords_stay_secret() {
    let (dir, [outside, inside, controller]) = (temp_dir(), free_ports());
    let settings = format!(
        "listeners=OUTSIDE://{outside},INSIDE://{inside},CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=OUTSIDE:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         inter.broker.listener.name=INSIDE\nsasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         sasl.mechanism.controller.protocol=PLAIN\nseedlog.http.listener=127.0.0.1:0"
    );
    let mut site = Site::with(&dir.path().join("node"), outside, &settings);
    let file = dir.path().join("jaas.conf");
    let options = format!(
        "-Xmx1g -Djava.security.auth.login.config={}",
        file.display()
    );
    site.set_environment(&[("KAFKA_OPTS", options.clone().into())]);
    let text = format!(
        "\u{feff}// The node's users\nKafkaServer {{\n  {PLAIN} required\n  username=\"admin\" password=\"{PASSWORD}\"\n  \
         user_admin=\"{PASSWORD}\"\n  /* user_gone=\"{PASSWORD}\" */;\n}};\n\
         outside.KafkaServer {{ {PLAIN} required user_alice=\"{PASSWORD}\"; }};\n\
         KafkaClient {{ {PLAIN} required username=\"admin\" password=\"{PASSWORD}\"; }};\n\
         Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required username=\"z\"; }};\n"
    );
    for (text, problem) in [
        (None, "jaas.conf: No such file"),
        (Some(text.replace("*/;", "*/")), "jaas.conf: line 7"),
    ] {
        text.inspect(|it| fs::write(&file, it).unwrap());
        let (status, log) = site.start_rejected();
        assert!(status == Some(2) && log.contains(problem), "{log}");
    }
    fs::write(&file, text.replace('\n', "\r\n")).unwrap();
    let _node = site.start();
    for (address, user, is_known) in [
        (outside, "alice", true),
        (outside, "admin", false),
        (inside, "admin", true),
        (inside, "gone", false),
    ] {
        assert_eq!(
            can_log_in(dir.path(), address, ["PLAIN", user, PASSWORD]),
            is_known,
            "{user}"
        );
    }
    let client = dir.path().join("client");
    fs::write(
        &client,
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
    )
    .unwrap();
    let line = format!(
        "kafka-configs --bootstrap-server {inside} --command-config {} --describe --all --broker 1",
        client.display()
    );
    let configs = String::from_utf8(
        command(&line)
            .env("KAFKA_OPTS", options)
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap();
    assert!(
        configs.contains("listener.name.inside.plain.sasl.jaas.config=null sensitive=true"),
        "{configs}"
    );
    assert!(
        [configs, http(&site, "/"), site.read_log()]
            .iter()
            .all(|it| !it.contains(PASSWORD))
    );
}
