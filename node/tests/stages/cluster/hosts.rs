//! Slow and changing name servers, a file system without `sendfile`, and key stores made for Java.

use std::{
    fs,
    io::Read,
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
    time::Duration,
};

use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::{Process, Site, free_ports},
    paths,
    preload::{self, Names},
    security::{Certificates, PASSWORD},
    tools,
};

use crate::{observe, raw::Connection, scenarios::Setting, starts::Records, trio::TOPIC};

/// Three nodes that know each other as `node-1.test` and so on. `quorum` is the setting that lists them.
struct Named {
    sites: [Site; 3],
    names: Names,
    ports: [SocketAddr; 6],
}

impl Named {
    fn new(setting: &Setting, quorum: &str) -> Self {
        let ports: [SocketAddr; 6] = free_ports();
        let own = |id: usize| (ports[id - 1].port(), ports[id + 2].port());
        let list = [1, 2, 3].map(|id| {
            let prefix = if quorum == "voters" {
                format!("{id}@")
            } else {
                String::new()
            };
            format!("{prefix}node-{id}.test:{}", own(id).1)
        });
        let mut sites = [1, 2, 3].map(|id| {
            let (client, controller) = own(id);
            let settings = format!(
                "node.id={id}\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n\
                 listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}\n\
                 advertised.listeners=PLAINTEXT://node-{id}.test:{client}\ncontroller.quorum.{quorum}={}\n\
                 default.replication.factor=3\nmin.insync.replicas=3",
                list.join(",")
            );
            Site::with(&setting.directory(id), ports[id - 1], &settings)
        });
        let names = Names::install(&mut sites);
        Self {
            sites,
            names,
            ports,
        }
    }

    fn resolve(&self, delay_ms: u32, addresses: &str) {
        let names = [1, 2, 3].map(|id| format!("node-{id}.test"));
        self.names.set(
            &names
                .each_ref()
                .map(|name| (name.as_str(), delay_ms, addresses)),
        );
    }

    /// The command line resolves the same names, and its record needs all three replicas.
    fn expect_cluster(&self, nodes: &mut [Process]) {
        assert!(
            nodes
                .iter_mut()
                .all(|node| node.ready(Duration::from_mins(2)))
        );
        let bootstrap = format!("node-1.test:{}", self.ports[0].port());
        wait_until("three brokers", || {
            Connection::to(self.ports[0])
                .brokers()
                .is_ok_and(|count| count == 3)
        });
        let mut command = Command::new("sh");
        command.args([
            "-c",
            r#"echo x | "$0" produce t -b "$1" --timeout-ms 100000"#,
        ]);
        command
            .arg(paths::binary())
            .arg(bootstrap)
            .envs(self.sites[0].environment());
        let output = command.output().expect("sh starts");
        assert!(output.status.success(), "{output:?}");
    }
}

pub(crate) fn slow_lookups(setting: &Setting) -> String {
    let cluster = Named::new(setting, "voters");
    cluster.resolve(3_000, "127.0.0.1");
    cluster.expect_cluster(&mut cluster.sites.each_ref().map(Site::launch));
    "a cluster, although every lookup takes 3 s".to_owned()
}

pub(crate) fn late_names(setting: &Setting) -> String {
    let cluster = Named::new(setting, "bootstrap.servers");
    let mut nodes = cluster.sites.each_ref().map(Site::launch);
    assert!(!nodes[0].ready(Duration::from_secs(3)));
    cluster.resolve(0, "127.0.0.1");
    cluster.expect_cluster(&mut nodes);
    "a cluster, although no name resolved at the start".to_owned()
}

pub(crate) fn silent_first_address(setting: &Setting) -> String {
    let cluster = Named::new(setting, "voters");
    // With a backlog of one, the system accepts the first connections and then ignores the others.
    let _silent = cluster.ports.map(|address| {
        let listener = TcpListener::bind(("127.0.0.2", address.port())).expect("a free port");
        rustix::net::listen(&listener, 1).expect("the backlog can be changed");
        listener
    });
    // The client ports ignore connections from the start.
    let _queued = cluster.ports[..3]
        .iter()
        .map(|address| {
            [(); 2].map(|()| TcpStream::connect(("127.0.0.2", address.port())).expect("a backlog"))
        })
        .collect::<Vec<_>>();
    cluster.resolve(0, "127.0.0.2 127.0.0.1");
    cluster.expect_cluster(&mut cluster.sites.each_ref().map(Site::launch));
    "a cluster on the second address of each name".to_owned()
}

pub(crate) fn canonical_name(setting: &Setting) -> String {
    let [address] = free_ports();
    let mut sites = [Site::with(
        &setting.directory(1),
        address,
        &format!("listeners=PLAINTEXT://:{}", address.port()),
    )];
    let uname = rustix::system::uname();
    let name = uname.nodename().to_string_lossy();
    Names::install(&mut sites).set(&[(&name, 0, "127.0.0.1")]);
    let _node = sites[0].start();
    let expected = format!("advertises {name}{}", preload::DOMAIN);
    assert!(
        observe::log(&sites[0]).contains(&expected),
        "{}",
        observe::log(&sites[0])
    );
    expected
}

pub(crate) fn missing_system_calls(setting: &Setting) -> String {
    let site = Site::new(&setting.directory(1), None, "");
    let records = Records::new(setting, &[site.address()]);
    let lines: Vec<String> = (0..300)
        .map(|line| format!("{line:05}").repeat(1_000))
        .collect();
    for (round, calls) in ["sendfile", "sendfile,preadv2,fadvise64,syncfs"]
        .into_iter()
        .enumerate()
    {
        let trace = site.log().with_file_name("trace");
        let options = [
            format!("-o{}", trace.display()),
            format!("-etrace={calls}"),
            format!("-einject={calls}:error=EINVAL"),
        ];
        let _node = site.start_under(&["strace", "-f", &options[0], &options[1], &options[2]]);
        if round == 0 {
            Connection::to(site.address()).await_topic(TOPIC);
            records
                .0
                .start("franz-go", "produce", &[TOPIC])
                .feed(&lines);
        }
        let mut member =
            records
                .0
                .start("franz-go", "consume", &[TOPIC, &format!("group-{round}")]);
        wait_until("all records", || {
            member.deliveries().iter().map(|it| &it.value).eq(&lines)
        });
        let trace = fs::read_to_string(trace).expect("a trace");
        assert!(
            trace
                .lines()
                .any(|line| line.contains("sendfile") && line.contains("INJECTED")),
            "{trace}"
        );
    }
    "every record arrives".to_owned()
}

fn shell(files: &Certificates, script: &str) {
    let mut command = Command::new("bash");
    command
        .args(["-ec", script])
        .env("P", PASSWORD)
        .current_dir(files.directory());
    let output = command.output().expect("bash starts");
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Java reads both from Kafka too. The command line finds no host name in X.509 v1, and says how to reissue it.
pub(crate) fn old_key_formats(setting: &Setting) -> String {
    let files = Certificates::generate();
    shell(
        &files,
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=old-ca -keyout old-ca.key -out old-ca.pem
         openssl req -new -newkey rsa:2048 -nodes -subj /CN=localhost -keyout old.key -out old.csr
         version=$(openssl req -help 2>&1 | grep -o -- -x509v1 || :)
         openssl req -x509 $version -config /dev/null -in old.csr -CA old-ca.pem -CAkey old-ca.key -out old.crt
         openssl x509 -in old.crt -text | grep 'Version: 1'
         openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES -in old.key -passout env:P -out 3des.key
         cat 3des.key old.crt >old.pem",
    );
    let [address] = free_ports();
    let settings = format!(
        "listeners=SSL://localhost:{}\n{}ssl.key.password=wrong",
        address.port(),
        files.key_store("old")
    );
    let mut site = Site::with(&setting.directory(1), address, &settings);
    assert_eq!(site.start_rejected().0, Some(2));
    site.configure(&format!("ssl.key.password={PASSWORD}"));
    // A single node needs no CA certificates.
    let nothing = [
        ("SSL_CERT_FILE", files.file("")),
        ("SSL_CERT_DIR", setting.directory(1)),
    ];
    site.set_environment(&nothing);
    let _node = site.start();
    let client = format!("security.protocol=SSL\n{}", files.trust_store("old-ca"));
    Applications::new(
        &tools::install("client-tools", "clients"),
        &[address],
        &setting.directory(0),
    )
    .with_config(files.file(&format!(
        "{client}bootstrap.servers=localhost:{}",
        address.port()
    )))
    .start("java", "topics", &[])
    .finish();

    reissue_as_advised(&files, address, &client);

    let mut command = Command::new(paths::binary());
    command.args([
        "topic",
        "list",
        "-b",
        &address.to_string(),
        "--command-config",
    ]);
    let output = command
        .arg(files.file("security.protocol=SSL"))
        .envs(nothing)
        .output();
    let error = String::from_utf8(output.expect("seedlog starts").stderr).expect("text");
    assert!(
        error.contains("the system has no CA certificates"),
        "{error}"
    );
    "Java reads an X.509 v1 certificate with a 3DES key; the printed command reissues it".to_owned()
}

fn reissue_as_advised(files: &Certificates, address: SocketAddr, client: &str) {
    let error = files
        .run(address, client, "topic list", "")
        .expect_err("X.509 v1 has no subjectAltName");
    let (_, command) = error.split_once("with: ").expect("a command");
    let (command, _) = command.split_once(')').expect("a command");
    let names = [
        ("DNS:HOST", "DNS:localhost,IP:127.0.0.1"),
        ("OLD", "old.crt"),
        ("CA_CERTIFICATE", "old-ca.pem"),
        ("CA_KEY", "old-ca.key"),
        ("OWN_KEY", "old.key"),
        ("NEW", "new.crt"),
    ];
    let command = names
        .iter()
        .fold(command.to_owned(), |command, (from, to)| {
            command.replace(from, to)
        });
    shell(files, &format!("{command}; cat 3des.key new.crt >old.pem"));
    wait_until("the new certificate", || {
        files.run(address, client, "topic list", "").is_ok()
    });
}

/// The only voter may start without CA certificates. A broker that joins later must still get a TLS handshake, and never a password.
pub(crate) fn no_system_certificates(setting: &Setting) -> String {
    let files = Certificates::generate();
    let [first, second, own, other, controller] = free_ports();
    let peer = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let advertised = peer.local_addr().expect("an address");
    let shared = format!(
        "controller.quorum.voters=1@{controller}\ncontroller.listener.names=CONTROLLER\ninter.broker.listener.name=NODE\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NODE:SSL\n{}",
        files.key_store("node")
    );
    let settings = format!(
        "{shared}node.id=1\nlisteners=PLAINTEXT://{first},NODE://{own},CONTROLLER://{controller}"
    );
    let mut voter = Site::with(&setting.directory(1), first, &settings);
    voter.set_environment(&[
        ("SSL_CERT_FILE", files.file("")),
        ("SSL_CERT_DIR", setting.directory(1)),
    ]);
    let settings = format!(
        "{shared}{}node.id=2\nprocess.roles=broker\nlisteners=PLAINTEXT://{second},NODE://{other}\n\
         advertised.listeners=PLAINTEXT://{second},NODE://{advertised}",
        files.trust_store("ca")
    );
    let broker = Site::with(&setting.directory(2), second, &settings);
    let _nodes = (voter.start(), broker.start());
    wait_until("a topic", || {
        files.run(first, "", "topic create t -p 2 -r 2", "").is_ok()
    });
    // The connection that detects a dead broker carries no bytes.
    let mut first_bytes = peer.incoming().filter_map(|connection| {
        let mut byte = [0];
        connection.ok()?.read_exact(&mut byte).ok().map(|()| byte)
    });
    assert_eq!(first_bytes.next(), Some([22]), "expected a TLS handshake");
    "a follower without trusted certificates uses TLS".to_owned()
}
