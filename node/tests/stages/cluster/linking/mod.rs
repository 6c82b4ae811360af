//! Cluster links whose source is Apache Kafka.
#![expect(clippy::unwrap_used, reason = "a failed step fails the scenario")]

mod acls;
mod changes;
mod groups;
mod migration;
mod mirroring;
mod mistakes;

use std::{fs, net::SocketAddr, path::PathBuf};

use seedlog_test_support::{
    application::{Applications, wait_until},
    broker::{Site, free_ports},
    linking::{Side, Writer},
    security::{Certificates, PASSWORD, jaas, login},
    tools,
};

use crate::{
    scenarios::{Scenario, Setting},
    trio::Trio,
};

pub(crate) const ALL: [(&str, Scenario); 12] = [
    ("ACLs of every form", acls::same_decisions),
    ("ACLs at an open source", acls::open_source),
    ("a link follows the ACLs", acls::followed),
    ("equal batches under kills", mirroring::under_kills),
    ("promotion and copy-back", migration::there_and_back),
    ("failover after a new password", changes::failover),
    ("changes at the source", changes::each_cause),
    ("mistakes in a cutover", mistakes::from_three_brokers),
    ("groups that a gate could miss", groups::of_each_kind),
    ("Streams fails over under lag", mistakes::streams_under_lag),
    ("two gigabytes go back", mistakes::large_way_back),
    ("copy rate", mirroring::rate),
];

const SESSION_TIMEOUT_MS: u64 = 4_000;
const COMMON: &str = "offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n\
    log.cleaner.backoff.ms=200\nlog.cleaner.dedupe.buffer.size=4194304\nauto.leader.rebalance.enable=false\n";
const COMPACTED: &str =
    "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
const SCRAM: &str = "SCRAM-SHA-512";

fn jars() -> PathBuf {
    tools::install("kafka-jars", "kafka-4.4.0")
}

fn kafka_node(setting: &Setting) -> (Site, Side) {
    let site = Site::new(&setting.dir.join("kafka"), None, COMMON);
    let side = Side(vec![site.address()]);
    (site, side)
}

fn seedlog(setting: &Setting, more: &str) -> (Trio, Side) {
    let settings = format!("{COMMON}seedlog.link.sync.interval.ms=500\n{more}");
    let mut trio = Trio::with(
        &setting.dir.join("seedlog"),
        SESSION_TIMEOUT_MS,
        None,
        &settings,
    );
    trio.start(&[1, 2, 3]);
    let side = Side(trio.addresses());
    (trio, side)
}

fn clients(setting: &Setting, name: &str, side: &Side) -> Applications {
    Applications::new(
        &tools::install("client-tools", "clients"),
        &side.0,
        &setting.dir.join(name),
    )
}

/// Writes to a topic with the configs [`COMPACTED`] until Kafka has left a gap in it.
fn make_gaps(kafka: &Side, topic: &str) {
    let mut writer = Writer::new(kafka, topic, None);
    for words in [
        "kept again",
        "again",
        "again twice",
        "twice",
        "again",
        "last",
    ] {
        writer.write(words);
    }
    wait_until("a gap", || {
        writer.write(&writer.state.base_sequence.to_string());
        let batches = kafka.batches(topic, 0);
        let repeated = batches
            .iter()
            .flat_map(|it| it.values())
            .filter(|it| it == b"again" || it == b"twice");
        repeated.count() == 2
    });
}

/// A listener with TLS and SCRAM on each Kafka broker, and the file with which a link uses them.
struct Secured {
    files: Certificates,
    servers: Side,
}

impl Secured {
    fn add_to(sites: &[&Site]) -> Self {
        let (files, addresses) = (Certificates::generate(), free_ports::<3>());
        let servers: Vec<SocketAddr> = addresses[..sites.len()].to_vec();
        for (site, address) in sites.iter().zip(&servers) {
            let settings =
                fs::read_to_string(site.log().with_file_name("server.properties")).unwrap();
            for line in settings.lines() {
                match line.split('=').next() {
                    Some("listeners" | "advertised.listeners") => {
                        site.configure(&format!("{line},SASL_SSL://{address}"))
                    }
                    Some("listener.security.protocol.map") => {
                        site.configure(&format!("{line},SASL_SSL:SASL_SSL"))
                    }
                    _ => {}
                }
            }
            site.configure(&format!(
                "{}sasl.enabled.mechanisms={SCRAM}\nlistener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={}\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS",
                files.key_store("node"), jaas(SCRAM, "unused", "unused", "")
            ));
        }
        Self {
            files,
            servers: Side(servers),
        }
    }

    /// Gives the link's user only the rights that the book names, and starts the Seedlog cluster.
    fn start(&self, setting: &Setting, kafka: &Side, more: &str) -> (Trio, Side) {
        Self::set_password(kafka, PASSWORD);
        self.write_file(PASSWORD);
        kafka.ok("acl add link --topic '*' --operation read,describe-configs");
        kafka.ok("acl add link --group '*' --operation describe");
        kafka.ok("acl add link --cluster --operation describe");
        seedlog(
            setting,
            &format!(
                "seedlog.link.config.dir={}\nsuper.users=User:ANONYMOUS\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n{more}",
                self.files.directory().display()
            ),
        )
    }

    fn set_password(kafka: &Side, password: &str) {
        kafka
            .shell(&format!(
                "echo {password} | seedlog user set link --mechanism {SCRAM}"
            ))
            .unwrap();
    }

    fn write_file(&self, password: &str) -> PathBuf {
        let (path, settings) = (
            self.files.directory().join("old.properties"),
            self.files
                .client("SASL_SSL", &login(SCRAM, "link", password)),
        );
        fs::write(
            &path,
            format!("bootstrap.servers={}\n{settings}", self.servers.servers()),
        )
        .unwrap();
        path
    }
}
