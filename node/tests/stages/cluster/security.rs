//! Third-party clients and Kafka's tools against three nodes without any open listener.

use std::{
    collections::BTreeSet, net::SocketAddr, path::PathBuf, process::Command, time::Duration,
};

use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::{Process, Site, free_ports},
    issuer::{FLAWED, Issuer, Key},
    node::start_all,
    paths,
    security::{Certificates, PASSWORD, jaas, login},
    tools,
};

use crate::scenarios::{Scenario, Setting};

pub(crate) const ALL: [(&str, Scenario); 9] = [
    (
        "secured without system certificates",
        crate::hosts::no_system_certificates,
    ),
    (
        "secured with old key formats",
        crate::hosts::old_key_formats,
    ),
    ("secured with bearer tokens", bearer_tokens),
    ("secured java", |setting| client(setting, "java")),
    ("secured librdkafka", |setting| {
        client(setting, "confluent-kafka")
    }),
    ("secured kcat", |setting| client(setting, "kcat")),
    ("secured franz-go", |setting| client(setting, "franz-go")),
    ("secured admin tools", admin_tools),
    ("secured links and key stores", links_and_stores),
];

const LISTENERS: [&str; 5] = ["TLS", "MTLS", "SASL", "INSIDE", "CONTROLLER"];
const SHA_256: &str = "SCRAM-SHA-256";
const SHA_512: &str = "SCRAM-SHA-512";
const SCRAM_BETWEEN_BROKERS: &str = "INSIDE:SASL_SSL,CONTROLLER:SSL";

#[derive(Clone, Copy, Debug)]
enum Access {
    Plaintext,
    Tls,
    Certificate(&'static str),
    /// Mechanism, user and password.
    Sasl(&'static str, &'static str, &'static str),
}

const ALICE: Access = Access::Sasl(SHA_256, "alice", PASSWORD);

struct Cluster {
    processes: Vec<Process>,
    sites: Vec<Site>,
    ports: [SocketAddr; 15],
    files: Certificates,
    directory: PathBuf,
}

impl Cluster {
    fn new(setting: &Setting, files: Certificates, links: &str, more: [&str; 3]) -> Self {
        let ports: [SocketAddr; 15] = free_ports();
        let node = jaas(SHA_512, "node", PASSWORD, "");
        let users = [(SHA_512, "node"), (SHA_256, "alice"), (SHA_512, "alice")]
            .map(|(mechanism, user)| format!("{mechanism}=[name={user},password={PASSWORD}]"));
        let common = format!(
            "process.roles=broker,controller\ncontroller.listener.names=CONTROLLER\ninter.broker.listener.name=INSIDE\n\
             controller.quorum.voters=1@{},2@{},3@{}\nlistener.security.protocol.map=TLS:SSL,MTLS:SSL,SASL:SASL_SSL,{links}\n\
             default.replication.factor=3\nmin.insync.replicas=2\nnum.partitions=3\noffsets.topic.num.partitions=3\n\
             group.initial.rebalance.delay.ms=0\n{}{}ssl.client.auth=required\nlistener.name.tls.ssl.client.auth=none\n\
             ssl.principal.mapping.rules=RULE:CN=(.*),O=Tests/$1/\nsasl.enabled.mechanisms={SHA_512}\n\
             listener.name.sasl.sasl.enabled.mechanisms=PLAIN,{SHA_256},{SHA_512}\nlistener.name.sasl.plain.sasl.jaas.config={}\n\
             sasl.mechanism.inter.broker.protocol={SHA_512}\nlistener.name.inside.scram-sha-512.sasl.jaas.config={node}\n\
             sasl.mechanism.controller.protocol={SHA_512}\nlistener.name.controller.scram-sha-512.sasl.jaas.config={node}\n\
             listener.name.inside.connections.max.reauth.ms=4000\nseedlog.scram.initial.users={}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:node;User:alice\n",
            ports[4],
            ports[9],
            ports[14],
            files.key_store("node"),
            files.trust_store("ca"),
            jaas(
                "PLAIN",
                "node",
                PASSWORD,
                &format!("user_alice=\"{PASSWORD}\"")
            ),
            users.join(","),
        );
        let sites = (1..)
            .zip(ports.chunks(LISTENERS.len()))
            .zip(more)
            .map(|((id, own), more)| {
                let listeners: Vec<String> = LISTENERS
                    .iter()
                    .zip(own)
                    .map(|(name, address)| format!("{name}://{address}"))
                    .collect();
                let settings = format!(
                    "{common}node.id={id}\nlisteners={}\n{more}",
                    listeners.join(",")
                );
                Site::with(&setting.dir.join(format!("node-{id}")), own[0], &settings)
            });
        let mut cluster = Self {
            processes: Vec::new(),
            sites: sites.collect(),
            ports,
            files,
            directory: setting.dir.clone(),
        };
        cluster.restart();
        wait_until("a topic on three brokers", || {
            cluster.run(ALICE, "topic create t", "").is_ok()
        });
        cluster
    }

    /// Kills any running nodes and starts all.
    fn restart(&mut self) {
        self.processes.drain(..).for_each(Process::kill);
        let sites = [0, 1, 2].map(|at| &self.sites[at]);
        self.processes = start_all(sites, Duration::from_mins(1)).into();
    }

    fn logs(&self) -> String {
        let logs: String = self.sites.iter().map(Site::read_log).collect();
        assert!(!logs.contains(PASSWORD), "a log contains the password");
        logs
    }

    const fn address(&self, access: Access) -> SocketAddr {
        match access {
            Access::Plaintext | Access::Tls => self.ports[0],
            Access::Certificate(_) => self.ports[1],
            Access::Sasl(..) => self.ports[2],
        }
    }

    fn java_properties(&self, access: Access) -> String {
        match access {
            Access::Plaintext => "request.timeout.ms=5000\ndefault.api.timeout.ms=5000".to_owned(),
            Access::Tls => self.files.client("SSL", ""),
            Access::Certificate(name) => self.files.client("SSL", &self.files.key_store(name)),
            Access::Sasl(mechanism, user, password) => self
                .files
                .client("SASL_SSL", &login(mechanism, user, password)),
        }
    }

    fn librdkafka_properties(&self, access: Access) -> String {
        let tls = format!(
            "ssl.ca.location={}\nsecurity.protocol=",
            self.files.pem("ca")
        );
        match access {
            Access::Plaintext => "security.protocol=PLAINTEXT\n".to_owned(),
            Access::Tls => format!("{tls}SSL\n"),
            Access::Certificate(name) => format!(
                "{tls}SSL\nssl.key.location={0}\nssl.certificate.location={0}\n",
                self.files.pem(name)
            ),
            Access::Sasl(mechanism, user, password) => format!(
                "{tls}SASL_SSL\nsasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}\n"
            ),
        }
    }

    fn applications(&self, name: &str, access: Access) -> Applications {
        let properties = if name == "java" {
            self.java_properties(access)
        } else {
            self.librdkafka_properties(access)
        };
        let tools = tools::install("client-tools", "clients");
        Applications::new(
            &tools,
            &[self.address(access)],
            &self.directory.join("clients"),
        )
        .with_config(self.files.file(&properties))
    }

    fn run(&self, access: Access, command: &str, input: &str) -> Result<String, String> {
        self.files.run(
            self.address(access),
            &self.java_properties(access),
            command,
            input,
        )
    }
}

/// Produces and consumes in a group with each kind of access, then tries each invalid one.
fn client(setting: &Setting, name: &str) -> String {
    // A listener without client certificates has only anonymous users.
    let more = ["super.users=User:node;User:alice;User:ANONYMOUS"; 3];
    let cluster = Cluster::new(
        setting,
        Certificates::generate(),
        SCRAM_BETWEEN_BROKERS,
        more,
    );
    let mut written = BTreeSet::new();
    let valid = [
        Access::Tls,
        Access::Certificate("alice"),
        Access::Sasl("PLAIN", "alice", PASSWORD),
        ALICE,
        Access::Sasl(SHA_512, "alice", PASSWORD),
    ];
    for (round, access) in valid.into_iter().enumerate() {
        let applications = cluster.applications(name, access);
        let lines: Vec<String> = (0..200)
            .map(|line| format!("{round}.{line}.").repeat(line + 1))
            .collect();
        applications.start(name, "produce", &["t"]).feed(&lines);
        written.extend(lines);
        let mut consumer = applications.start(name, "consume", &["t", &format!("g{round}")]);
        wait_until(&format!("all records with {access:?}"), || {
            consumer
                .deliveries()
                .into_iter()
                .map(|delivery| delivery.value)
                .collect::<BTreeSet<_>>()
                == written
        });
        consumer.stop();
    }
    assert!(
        !cluster.logs().contains("cannot authenticate"),
        "{}",
        cluster.logs()
    );
    let invalid = [
        (
            Access::Sasl("PLAIN", "alice", "wrong"),
            "PLAIN: wrong password",
        ),
        (Access::Certificate("expired"), "certificate expired"),
        (
            Access::Sasl(SHA_512, "alice", "wrong"),
            "SCRAM-SHA-512: wrong password",
        ),
        (Access::Certificate("foreign"), "BadSignature"),
        (Access::Plaintext, "received plaintext"),
    ];
    for (access, cause) in invalid {
        // Log lines are rate-limited, so the cause may take a second attempt to show.
        wait_until(cause, || {
            cluster
                .applications(name, access)
                .start(name, "topics", &[])
                .expect_failure();
            cluster.logs().contains(cause)
        });
    }
    format!(
        "{} kinds of access work, {} are rejected",
        valid.len(),
        invalid.len()
    )
}

/// Java contacts only the issuer URLs that this option lists.
pub(crate) fn allowed_url(url: &str) -> String {
    format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}")
}

fn bearer_tokens(setting: &Setting) -> String {
    let issuer = Issuer::start(Key::rsa);
    // Every session is renewed several times.
    let more = issuer.broker_settings("tls") + "listener.name.tls.connections.max.reauth.ms=3000";
    let links = format!("{SCRAM_BETWEEN_BROKERS},TLS:SASL_SSL");
    let cluster = Cluster::new(setting, Certificates::generate(), &links, [&more; 3]);
    let mut written = BTreeSet::new();
    for name in ["java", "confluent-kafka", "franz-go"] {
        let applications = |client: &str| {
            let properties = match name {
                "java" => cluster.files.client("SASL_SSL", &issuer.login(client)),
                _ => format!(
                    "security.protocol=SASL_SSL\nssl.ca.location={}\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\n\
                     sasl.oauthbearer.token.endpoint.url={}\nsasl.oauthbearer.client.id={client}\nsasl.oauthbearer.client.secret={PASSWORD}\n",
                    cluster.files.pem("ca"),
                    issuer.url("token")
                ),
            };
            let applications = cluster
                .applications(name, Access::Tls)
                .with_config(cluster.files.file(&properties));
            applications.with_java_option(allowed_url(&issuer.url("token")))
        };
        let alice = applications("alice");
        let mut consumer = alice.start(name, "consume", &["t", name]);
        for round in 0..2 {
            std::thread::sleep(Duration::from_secs(4 * round));
            let line = format!("{name}-{round}");
            alice
                .start(name, "produce", &["t"])
                .feed(std::slice::from_ref(&line));
            written.insert(line);
            wait_until("all records", || {
                consumer
                    .deliveries()
                    .into_iter()
                    .map(|it| it.value)
                    .collect::<BTreeSet<_>>()
                    == written
            });
        }
        consumer.stop();
        for (client, cause) in FLAWED {
            let before = cluster.logs().matches(cause).count();
            // Log lines are rate-limited. librdkafka does not send a token that has expired.
            wait_until(&format!("{cause} for {name}"), || {
                applications(client)
                    .start(name, "topics", &[])
                    .expect_failure();
                (name, client) == ("confluent-kafka", "expired")
                    || cluster.logs().matches(cause).count() > before
            });
        }
    }
    format!(
        "three clients log in and re-authenticate; {} flawed tokens fail with each",
        FLAWED.len()
    )
}

fn admin_tools(setting: &Setting) -> String {
    let cluster = Cluster::new(
        setting,
        Certificates::generate(),
        SCRAM_BETWEEN_BROKERS,
        [""; 3],
    );
    let applications = cluster.applications("java", ALICE);
    let clients = tools::install("client-tools", "clients");
    let tool = |class: &str, arguments: &str| {
        let mut command = Command::new("java");
        command.args([
            "-XX:TieredStopAtLevel=1",
            "-cp",
            &format!("{}/jars/*", clients.display()),
            class,
        ]);
        command.args([
            "--bootstrap-server",
            applications.bootstrap(),
            "--command-config",
        ]);
        command
            .arg(cluster.files.file(&cluster.java_properties(ALICE)))
            .args(arguments.split(' '));
        applications.spawn(class, command).finish()
    };
    let configs = |arguments: &str| {
        tool(
            "org.apache.kafka.tools.ConfigCommand",
            &format!("--entity-type users {arguments}"),
        )
    };
    let bob = Access::Sasl(SHA_512, "bob", PASSWORD);
    let fails = |access: Access, cause: &str| {
        cluster
            .run(access, "topic create denied", "")
            .is_err_and(|error| error.contains(cause))
    };
    assert!(fails(bob, "invalid credentials"));
    configs(&format!(
        "--entity-name bob --alter --add-config {SHA_512}=[iterations=8192,password={PASSWORD}]"
    ));
    wait_until("bob's login", || fails(bob, "uthoriz"));
    let described = configs("--describe");
    assert!(
        described.contains("'bob' are SCRAM-SHA-512=iterations=8192"),
        "{described}"
    );
    tool(
        "org.apache.kafka.tools.AclCommand",
        "--add --allow-principal User:bob --producer --topic t",
    );
    for access in [bob, Access::Certificate("bob")] {
        wait_until("bob's write", || {
            cluster.run(access, "produce -t t", "x\n").is_ok()
        });
    }
    assert!(cluster.run(Access::Tls, "produce -t t", "x\n").is_err());
    configs(&format!(
        "--entity-name bob --alter --delete-config {SHA_512}"
    ));
    wait_until("bob's removal", || fails(bob, "invalid credentials"));
    cluster.logs();
    "kafka-configs adds, describes and deletes a user; kafka-acls authorizes it".to_owned()
}

/// Each node has another store format. SCRAM on the controller listener must work while no metadata is committed.
fn links_and_stores(setting: &Setting) -> String {
    let files = Certificates::generate();
    let shell = |script: &str| {
        let output = Command::new("sh")
            .args(["-ec", script])
            .env("P", PASSWORD)
            .current_dir(files.directory())
            .output()
            .expect("sh starts");
        assert!(output.status.success(), "{script}: {output:?}");
    };
    shell(
        "openssl pkcs12 -export -in node.pem -certfile ca.pem -name node -passout env:P -out node.p12
         openssl pkcs8 -topk8 -in node.pem -passout env:P -out encrypted.pem; openssl x509 -in node.pem >>encrypted.pem
         keytool -importcert -noprompt -file ca.pem -keystore ca.p12 -storepass $P
         keytool -importkeystore -srckeystore node.p12 -destkeystore \"node's.jks\" -deststoretype JCEKS -srcstorepass $P -deststorepass $P
         keytool -importkeystore -srckeystore node.p12 -srcalias node -destkeystore node.jks -deststoretype JKS -srcstorepass $P -deststorepass $P -destkeypass key-secret
         keytool -importcert -noprompt -file ca.pem -keystore ca.jks -storetype JKS -storepass $P",
    );
    let store = |kind: &str, file: &str| {
        format!(
            "ssl.{kind}.type=PKCS12\nssl.{kind}.location={}/{file}\nssl.{kind}.password={PASSWORD}\n",
            files.directory().display()
        )
    };
    let start_error = |settings: String| {
        let config = files.file(&format!(
            "listeners=SSL://127.0.0.1:0\nlog.dirs={}/unused\n{settings}",
            files.directory().display()
        ));
        let output = Command::new("timeout")
            .arg("60")
            .arg(paths::binary())
            .args(["start", "--config"])
            .arg(config)
            .output()
            .expect("seedlog starts");
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let error = start_error(store("keystore", "node's.jks"));
    let (_, conversion) = error.split_once("with: ").expect("a command");
    shell(&format!(
        "{} -srcstorepass $P -deststorepass $P",
        conversion.trim()
    ));
    let jks = store("keystore", "node.jks").replace("PKCS12", "JKS");
    assert!(start_error(jks.clone()).contains("ssl.key.password does not decrypt"));
    for store in [store("keystore", "node.p12"), jks.clone()] {
        let error = start_error(store + "ssl.keystore.password=wrong");
        assert!(error.contains("password does not open"));
    }
    let stores = [
        jks + &store("truststore", "ca.jks")
            + "ssl.key.password=key-secret\nssl.truststore.password=\n",
        store("keystore", "node's.jks.p12") + &store("truststore", "ca.p12"),
        format!(
            "{}ssl.key.password={PASSWORD}",
            files.key_store("encrypted")
        ),
    ];
    let mut cluster = Cluster::new(
        setting,
        files,
        "INSIDE:SSL,CONTROLLER:SASL_SSL",
        stores.each_ref().map(String::as_str),
    );
    records_survive_a_restart(&mut cluster);
    cluster.logs();
    "PKCS#12, JKS, converted JCEKS and encrypted PEM; 10 MB survive a kill of all nodes".to_owned()
}

fn records_survive_a_restart(cluster: &mut Cluster) {
    let lines: String = (0..20_000).map(|line| format!("{line:0500}\n")).collect();
    cluster
        .run(ALICE, "produce -t t -p 0", &lines)
        .expect("the write succeeds");
    cluster.restart();
    wait_until("the records", || {
        cluster
            .run(ALICE, "consume -t t --from-beginning --exit-at-end", "")
            .is_ok_and(|read| read == lines)
    });
}
