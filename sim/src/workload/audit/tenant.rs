//! A SCRAM user who is no super user: it is served where ACLs allow that, and denied elsewhere.
//!
//! Its DENY is never deleted, and without ACLs it may do nothing. So no metadata, however old, permits the denied requests.

use seedlog_core::protocol::{
    ErrorCode,
    messages::{self as m, create_acls_request::AclCreation},
};

use super::{
    Auditor,
    credentials::authenticate,
    partition::Partition,
    script::{Connection, Step, Stop, check, equal, only, succeeded},
    text, topics,
    writes::plain,
};

/// The other clients and the nodes use listeners without authentication.
pub(crate) const PROPERTIES: [(&str, &str); 5] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("super.users", "User:ANONYMOUS"),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL:SASL_PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
    (
        "seedlog.scram.initial.users",
        "SCRAM-SHA-256=[name=tenant,password=secret]",
    ),
];

const OWN_TOPIC: &str = "tenant";

// Kafka's codes.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const ALL_OPERATIONS: i8 = 2;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let admin = auditor.any_broker().await?;
    // Later runs change nothing, so they need no quorum.
    if topics::describe(&admin, OWN_TOPIC).await?.is_empty() {
        set_up(auditor, &admin).await?;
    }
    let foreign = Partition {
        broker: log_in(auditor, admin.node).await?,
        topic: auditor.plan.target.topic.clone(),
        index: 0,
        epoch: -1,
    };
    equal(
        [
            foreign.produce(plain(8, 0)).await?.0,
            foreign.fetch(0, 1).await?.error_code,
        ],
        [ErrorCode::TopicAuthorizationFailed.code(); 2],
        "a user neither writes nor reads a topic that is denied to it",
    )?;
    let partitions = topics::describe(&foreign.broker, OWN_TOPIC).await?;
    let leader = partitions
        .first()
        .and_then(|partition| crate::workload::wire::node(partition.leader_id))
        .ok_or_else(|| Stop::Interrupted("no leader".to_owned()))?;
    let own = Partition {
        broker: log_in(auditor, leader).await?,
        topic: OWN_TOPIC.to_owned(),
        ..foreign
    };
    let offset = own.append(plain(8, 0)).await?;
    own.read(offset, 1).await.map(drop)
}

/// The topic comes last, so a broker that knows it has the ACLs.
async fn set_up(auditor: &Auditor, admin: &Connection) -> Step {
    let rules = [(DENY, auditor.plan.target.topic.as_str()), (ALLOW, "*")];
    let creations = rules.map(|(permission_type, topic)| {
        message!(AclCreation {
            resource_type: TOPIC,
            resource_name: text(topic),
            resource_pattern_type: LITERAL,
            principal: text("User:tenant"),
            host: text("*"),
            operation: ALL_OPERATIONS,
            permission_type
        })
    });
    for creation in creations {
        let creations = vec![creation];
        let request = message!(m::CreateAclsRequestData { creations });
        succeeded(only(admin.call(3, &request).await?.results)?.error_code)?;
    }
    let factor = auditor.plan.nodes.min(3);
    let min_isr = factor.min(2).to_string();
    let configs = [
        ("min.insync.replicas", min_isr.as_str()),
        ("flush.messages", "1"),
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
    ];
    let request = topics::creation(OWN_TOPIC, 1, factor as i16, &configs);
    succeeded(topics::create(admin, &request).await?)?;
    topics::await_partitions(admin, OWN_TOPIC, 1).await
}

async fn log_in(auditor: &Auditor, node: usize) -> Step<Connection> {
    let broker = auditor.io.connect_with_sasl(node).await?;
    let is_accepted = authenticate(&broker, "tenant", "secret").await?;
    check(is_accepted, "a valid password is not rejected", "an error")?;
    Ok(broker)
}
