//! ACLs, quotas and abusive requests, against a process whose listeners require SASL.

mod abuse;
mod every_api;
mod generator;
mod http;
mod nodes;
mod open_connections;
mod outages;
mod quotas;
mod revocation;
mod rotation;
mod share;
mod visibility;

use std::{fs, net::SocketAddr, path::Path};

use seedlog_core::protocol::{
    ClientRequest, Listener, decode_response,
    messages::{
        self as m, create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
    },
};
use seedlog_test_support::{
    broker::{Process, Site, free_ports},
    features::{eventually, text},
    raw::Connection,
};

use self::generator::{Generator, Style};

const TOPICS: [&str; 2] = ["orders0", "orders1"];
const GROUPS: [&str; 2] = ["group0", "group1"];
const TRANSACTIONS: [&str; 2] = ["txn0", "txn1"];

/// Kafka's resource type, a name, and the error code of a denial.
type Resource = (i8, &'static str, i16);
const TOPIC: Resource = (2, TOPICS[0], 29);
const GROUP: Resource = (3, GROUPS[0], 30);
const CLUSTER: Resource = (4, "kafka-cluster", 31);
const TXN: Resource = (5, TRANSACTIONS[0], 53);

const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;

/// A node with the super user `admin` and the user `alice`.
struct Node {
    process: Process,
    site: Site,
    controller: SocketAddr,
    topic_ids: [[u8; 16]; 2],
}

impl Node {
    fn start(dir: &Path, more: &str) -> Self {
        let [broker, controller] = free_ports();
        let jaas = "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                    username=\"admin\" password=\"secret\" user_admin=\"secret\" user_alice=\"secret\";";
        let settings = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
             listeners=CLIENT://{broker},CONTROLLER://{controller}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\ninter.broker.listener.name=CLIENT\n\
             sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.client.{jaas}\nlistener.name.controller.{jaas}\nconnection.failed.authentication.delay.ms=0\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin\n\
             offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
             offsets.topic.num.partitions=2\ntransaction.state.log.num.partitions=2\ngroup.initial.rebalance.delay.ms=0\n\
             share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
             share.coordinator.state.topic.num.partitions=2\n\
             group.consumer.assignment.interval.ms=0\nlog.retention.ms=-1\n{more}"
        );
        let site = Site::with(dir, broker, &settings);
        let mut node = Self {
            process: site.start(),
            site,
            controller,
            topic_ids: Default::default(),
        };
        node.create_topics();
        for key_type in [0, 1] {
            let request = m::FindCoordinatorRequestData::default()
                .with_key(text("any"))
                .with_key_type(key_type);
            eventually("a coordinator", || {
                (node.client("admin").call(3, &request).unwrap().error_code == 0).then_some(())
            });
        }
        eventually("loaded coordinators", || {
            let groups = node.send::<m::ListGroupsRequestData>("admin", 0, Style::Valid(0));
            let transactions =
                node.send::<m::ListTransactionsRequestData>("admin", 0, Style::Valid(0));
            (groups.error_code == 0 && transactions.error_code == 0).then_some(())
        });
        node
    }

    /// Creates those of [`TOPICS`] that are missing.
    fn create_topics(&mut self) {
        let response = self.send::<m::MetadataRequestData>("admin", 12, Style::Both);
        self.topic_ids = [0, 1].map(|at| response.topics[at].topic_id.to_bytes());
    }

    /// Makes the first of [`GROUPS`] a share group that starts at offset 0 of both topics.
    fn create_share_group(&self) {
        eventually("a share group", || {
            let response =
                self.send::<m::AlterShareGroupOffsetsRequestData>("admin", 0, Style::Both);
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            (response.error_code == 0 && partitions.all(|it| it.error_code == 0)).then_some(())
        });
    }

    fn connect(&self, listener: Listener) -> Connection {
        Connection::to(match listener {
            Listener::Broker => self.site.address(),
            Listener::Controller => self.controller,
        })
    }

    fn login(&self, listener: Listener, user: &str) -> Connection {
        login(self.connect(listener), user)
    }

    fn client(&self, user: &str) -> Connection {
        self.login(Listener::Broker, user)
    }

    /// Sends a generated request.
    fn send<R: ClientRequest>(&self, user: &str, version: i16, style: Style) -> R::Response {
        let mut connection = self.client(user);
        connection
            .send_bytes(&Generator::run(R::API, version, style, self.topic_ids).frame)
            .unwrap();
        decode_response::<R>(version, &connection.read_frame().unwrap().into())
            .unwrap()
            .1
    }

    /// Replaces all ACLs with these permissions for `alice`.
    fn grant(&self, permissions: &[(i8, Resource)]) {
        grant(self.client("admin"), permissions);
    }

    fn log(&self) -> String {
        self.site.read_log()
    }
}

fn login(mut connection: Connection, user: &str) -> Connection {
    connection
        .call(
            1,
            &m::SaslHandshakeRequestData::default().with_mechanism(text("PLAIN")),
        )
        .unwrap();
    let token = m::SaslAuthenticateRequestData::default()
        .with_auth_bytes(format!("\0{user}\0secret").into());
    assert_eq!(connection.call(1, &token).unwrap().error_code, 0);
    connection
}

fn grant(mut admin: Connection, permissions: &[(i8, Resource)]) {
    let all = DeleteAclsFilter {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let deleted = admin
        .call(
            3,
            &m::DeleteAclsRequestData::default().with_filters(vec![all]),
        )
        .unwrap();
    assert_eq!(deleted.filter_results[0].error_code, 0);
    let creations = permissions
        .iter()
        .map(|&(operation, (resource_type, name, _))| AclCreation {
            resource_type,
            resource_name: text(name),
            resource_pattern_type: 3,
            principal: text("User:alice"),
            host: text("127.0.0.1"),
            operation,
            permission_type: 3,
            ..Default::default()
        });
    let created = admin
        .call(
            3,
            &m::CreateAclsRequestData::default().with_creations(creations.collect()),
        )
        .unwrap();
    assert!(created.results.iter().all(|result| result.error_code == 0));
}
