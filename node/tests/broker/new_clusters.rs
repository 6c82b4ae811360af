//! A new cluster is asked for: the format step, and the directories on which a node does not start.

use std::{
    fs,
    net::SocketAddr,
    path::Path,
    process::{Command, Output},
    time::Duration,
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, free_ports},
    node::Node,
    paths::{binary, temp_dir, workspace},
    raw::Connection,
    security::login,
};

const MINUTE: Duration = Duration::from_secs(60);
const COMMAND: &str = "seedlog format --config";
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS";

fn run(line: &str) -> Output {
    Command::new(binary())
        .args(line.split(' '))
        .output()
        .unwrap()
}

#[track_caller]
fn ok(line: &str) -> String {
    let output = run(line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn format_line(site: &Site) -> String {
    format!("format --config {}", site.settings_file().display())
}

#[track_caller]
fn assert_rejected(site: &Site, cause: &str) {
    let (status, log) = site.start_rejected();
    assert!(status == Some(1) && log.contains(cause), "{log}");
}

#[track_caller]
fn await_ready(site: &Site, process: &mut Process) {
    assert!(process.ready(MINUTE), "{}", site.read_log());
}

fn cluster_line(address: SocketAddr) -> String {
    let status = ok(&format!("cluster status -b {address}"));
    status.lines().next().unwrap().to_owned()
}

#[test]
fn an_unmounted_volume_is_no_new_cluster_and_formatting_again_does_no_harm() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    assert_rejected(&site, COMMAND);
    assert!(ok(&format_line(&site)).starts_with("Formatted"));
    assert!(ok(&format_line(&site)).contains("already formatted"));

    let mut node = site.launch_unformatted();
    await_ready(&site, &mut node);
    let mut client = Connection::to(node.address());
    client.await_topic("orders");
    client.append("orders", b"kept").unwrap();
    assert!(ok(&format_line(&site)).contains("already formatted"));
    assert!(node.stop().success());

    let volume = dir.path().join("volume");
    fs::rename(site.log_dir(), &volume).unwrap();
    fs::create_dir(site.log_dir()).unwrap();
    for _ in 0..2 {
        assert_rejected(&site, COMMAND);
    }

    // That the mount point is still empty lets this succeed.
    fs::rename(volume, site.log_dir()).unwrap();
    assert!(ok(&format_line(&site)).contains("already formatted"));
    let node = site.start();
    assert_eq!(Connection::to(node.address()).values("orders").len(), 1);
}

#[test]
fn unformatted_voters_wait_for_the_command_and_a_new_disk_needs_none() {
    let dir = temp_dir();
    let sites = Vec::from_iter(
        Node::voters(dir.path(), 3, "")
            .into_iter()
            .map(|it| it.site),
    );
    let mut nodes = Vec::from_iter(sites.iter().map(Site::launch_unformatted));
    for (site, node) in sites.iter().zip(&mut nodes) {
        wait_until("the warning", || site.read_log().contains(COMMAND));
        assert!(node.alive() && !node.ready(Duration::ZERO));
    }

    ok(&format_line(&sites[0]));
    for (site, node) in sites.iter().zip(&mut nodes) {
        await_ready(site, node);
    }

    nodes.pop().unwrap().kill();
    fs::remove_dir_all(sites[2].log_dir()).unwrap();
    let mut replaced = sites[2].launch_unformatted();
    await_ready(&sites[2], &mut replaced);
    assert_eq!(
        cluster_line(sites[2].address()),
        cluster_line(sites[0].address())
    );
}

#[test]
fn bootstrap_servers_form_one_cluster_whether_the_first_or_all_are_formatted() {
    for formatted in [1, 3] {
        let (dir, mut controllers, clients) = (temp_dir(), free_ports::<3>(), free_ports::<3>());
        controllers.sort_by_key(ToString::to_string);
        let servers = controllers.map(|it| it.to_string()).join(",");
        let sites = [0, 1, 2].map(|id| {
            let settings = format!(
                "node.id={id}\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={servers}\n\
                 listeners=PLAINTEXT://{},CONTROLLER://{}",
                clients[id], controllers[id]
            );
            Site::with(&dir.path().join(id.to_string()), clients[id], &settings)
        });
        for site in &sites[..formatted] {
            ok(&format_line(site));
        }

        let mut nodes = sites.each_ref().map(Site::launch_unformatted);
        for (site, node) in sites.iter().zip(&mut nodes) {
            await_ready(site, node);
            assert_eq!(cluster_line(site.address()), cluster_line(clients[0]));
        }
    }
}

/// Unpacks one of the directories that Kafka's own tool has formatted, with the id below and the user `admin`.
fn unpack(name: &str, to: &Path) {
    let archive = workspace().join("node/tests/broker/formats/kafka-formatted.tar.gz");
    let mut tar = Command::new("tar");
    tar.arg("-xzf")
        .arg(archive)
        .args(["--strip-components=1", name]);
    assert!(tar.current_dir(to).status().unwrap().success());
}

const KAFKAS_CLUSTER: &str = "Cluster MkU3OEVBNTcwNTJENDM2Qg";

#[test]
fn a_directory_that_kafka_has_formatted_starts_with_its_id_and_users() {
    for name in ["3.9.1", "4.4.0", "4.4.0-standalone"] {
        let (dir, [open, secured]) = (temp_dir(), free_ports());
        let settings = format!(
            "listeners=PLAINTEXT://{open},SASL_PLAINTEXT://{secured}\nsasl.enabled.mechanisms=SCRAM-SHA-256"
        );
        let site = Site::with(&dir.path().join("node"), open, &settings);
        unpack(name, &site.log_dir());
        let client = dir.path().join("client");
        let admin = login("SCRAM-SHA-256", "admin", "secret");
        fs::write(&client, admin + "security.protocol=SASL_PLAINTEXT").unwrap();

        for _ in 0..2 {
            let mut node = site.launch_unformatted();
            await_ready(&site, &mut node);
            assert_eq!(cluster_line(open), KAFKAS_CLUSTER);
            ok(&format!(
                "topic list -b {secured} --command-config {}",
                client.display()
            ));
            assert!(node.stop().success());
        }
        assert!(!site.read_log().contains("corrupt"), "{}", site.read_log());
    }
}

#[test]
fn the_initial_controllers_of_kafkas_format_step_become_a_voter_list() {
    let dir = temp_dir();
    let settings = "node.id=1\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:19191,127.0.0.1:19192\n\
                    listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:19191";
    let site = Site::standalone(dir.path(), settings);
    unpack("4.4.0-two-controllers", &site.log_dir());
    let config = seedlog_server::config::NodeConfig::load(&site.settings_file(), &[]).unwrap();
    let voters = config.voters.iter().map(|it| (it.node_id.0, it.port));
    assert_eq!(Vec::from_iter(voters), [(1, 19191), (2, 19192)]);
}

#[test]
fn another_clusters_volume_stops_the_format_step_and_the_start() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "seedlog.initial.cluster.id=prod");
    assert!(site.start().stop().success());

    site.configure("seedlog.initial.cluster.id=staging");
    assert_eq!(run(&format_line(&site)).status.code(), Some(1));
    assert_rejected(&site, "belongs to cluster prod,");

    site.unset("seedlog.initial.cluster.id");
    assert_eq!(cluster_line(site.start().address()), "Cluster prod");
}

#[test]
fn stored_acls_need_an_authorizer_or_an_empty_setting() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), AUTHORIZER);
    let node = site.start();
    ok(&format!(
        "acl add hr --operation read --topic salaries -b {}",
        node.address()
    ));
    assert!(node.stop().success());

    site.unset("authorizer.class.name");
    assert_rejected(&site, "the cluster has ACLs");
    site.configure("authorizer.class.name=");
    assert!(site.start().stop().success());
}

#[test]
fn super_users_need_an_authorizer_or_an_empty_setting() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "super.users=User:admin");
    ok(&format_line(&site));
    assert_rejected(&site, "super.users is set");
    site.configure("authorizer.class.name=");
    assert!(site.start().stop().success());
}

#[test]
fn a_mistyped_directory_of_an_import_is_no_new_cluster() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "seedlog.import.kafka=true");
    assert_rejected(&site, "Kafka has not run on");

    // As in a start script that formats first.
    ok(&format_line(&site));
    assert_rejected(&site, "Kafka has not run on");
}

#[test]
fn the_image_formats_by_itself_unless_it_should_import() {
    let dir = temp_dir();
    let mut site = Site::standalone(dir.path(), "seedlog.import.kafka=true");
    site.set_environment(&[("SEEDLOG_IMAGE", "1".into())]);
    assert_rejected(&site, "Kafka has not run on");

    site.unset("seedlog.import.kafka");
    await_ready(&site, &mut site.launch_unformatted());
}

/// Kafka's default directory must hold no cluster on the test's machine.
#[test]
fn a_node_needs_log_dirs() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    site.unset("log.dirs");
    let (status, log) = site.start_rejected();
    assert!(
        status == Some(2) && log.contains("log.dirs is not set"),
        "{log}"
    );
    assert_eq!(run(&format_line(&site)).status.code(), Some(2));
}
