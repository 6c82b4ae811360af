//! The cluster of a run: its settings and listeners, and the admin requests that it gets.

use std::{collections::BTreeMap, error::Error, net::SocketAddr, path::Path, sync::Arc};

use clap::ValueEnum;
use seedlog_commands::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    session::{Session, check, wire},
    user::{Mechanism, set_password},
};
use seedlog_core::{
    client::{AdminCall, AdminResult},
    protocol::messages::{
        AlterPartitionReassignmentsRequestData, ElectLeadersRequestData,
        IncrementalAlterConfigsRequestData, LeaveGroupRequestData,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        leave_group_request::MemberIdentity,
    },
};
use seedlog_server::{
    client::Admin,
    embedded::{Cluster, FIRST_EXTRA_LISTENER},
    faults::SchemaPorts,
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use super::{TestArgs, history::Partition, incarnation::Member, recorder::Recorder};

/// Failovers and the sessions that brokers define are shorter than by default, so that each fault takes only seconds.
const SETTINGS: [(&str, &str); 4] = [
    // A follower that left the ISR early would stay out for seconds after its fault.
    ("seedlog.replica.stall.timeout.ms", "0"),
    ("broker.session.timeout.ms", "2000"),
    ("broker.heartbeat.interval.ms", "300"),
    ("group.initial.rebalance.delay.ms", "1000"),
];
const SESSION_SETTINGS: [(&str, &str); 2] = [
    ("session.timeout.ms", "6000"),
    ("heartbeat.interval.ms", "500"),
];
const ADMIN_TIMEOUT_MS: u64 = 10_000;
const SCRAM_ITERATIONS: u16 = 4096;
const GROUP_RESOURCE: i8 = 32;

/// Each instance has its own listener, which identifies its requests. Number 0 serves --setup, --feed and --check.
pub(crate) const fn listener(instance: u16) -> u16 {
    FIRST_EXTRA_LISTENER + instance
}

pub(crate) async fn start(
    args: &TestArgs,
    recorder: Arc<Recorder>,
    recordings: &Path,
) -> Result<Cluster, Box<dyn Error>> {
    let listeners = args.instances + 1;
    let mut settings = Vec::from(SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    for kind in ["consumer", "consumer.min", "share", "share.min"] {
        settings.extend(
            SESSION_SETTINGS
                .map(|(name, value)| (format!("group.{kind}.{name}"), value.to_owned())),
        );
    }
    settings.push((
        "seedlog.record.dir".to_owned(),
        recordings.display().to_string(),
    ));
    if args.workload.has_registry() {
        settings.push((SchemaPorts::PROPERTY.to_owned(), "127.0.0.1:0".to_owned()));
        // --sasl applies only to Kafka clients.
        let security = "seedlog.schema.registry.security.listener";
        settings.push((security.to_owned(), "PLAINTEXT".to_owned()));
    }
    // A table that --setup creates by writing to it must be partitioned like the input.
    if args.setup.is_some() {
        settings.push((
            "num.partitions".to_owned(),
            args.workload.partitions.to_string(),
        ));
    }
    settings.extend(
        args.login()
            .into_iter()
            .flat_map(|login| sasl_settings(login, listeners)),
    );
    let settings: Vec<_> = settings
        .iter()
        .chain(&args.overrides)
        .map(|(name, value)| (&**name, &**value))
        .collect();
    let cluster = Cluster::start_observed(args.brokers, &settings, listeners, Some(recorder))?;
    if let Some(login) = args.login() {
        set_password(
            &mut Session::new(&bootstrap(&cluster))?,
            login,
            Mechanism::value_variants(),
            SCRAM_ITERATIONS,
        )
        .await?;
    }
    Ok(cluster)
}

fn sasl_settings((user, password): (&str, &str), listeners: u16) -> Vec<(String, String)> {
    let [user, password] = [user, password].map(jaas_escaped);
    let jaas = format!(
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required "user_{user}"="{password}";"#
    );
    let mut settings = vec![(
        "sasl.enabled.mechanisms".to_owned(),
        "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
    )];
    let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
    for number in 1..=listeners {
        protocols += &format!(",INSTANCE{number}:SASL_PLAINTEXT");
        settings.push((
            format!("listener.name.instance{number}.plain.sasl.jaas.config"),
            jaas.clone(),
        ));
    }
    settings.push(("listener.security.protocol.map".to_owned(), protocols));
    settings
}

/// Returns the text of a --command-config file for this login.
pub(crate) fn command_config((user, password): (&str, &str)) -> String {
    // A properties file has escapes of its own.
    let [user, password] = [user, password].map(|it| jaas_escaped(it).replace('\\', r"\\"));
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"{password}\";\n"
    )
}

fn jaas_escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#)
}

pub(crate) fn bootstrap(cluster: &Cluster) -> Bootstrap {
    Bootstrap::of_own(&cluster.bootstrap(), ADMIN_TIMEOUT_MS)
}

/// Forwards the connections of --listen to the first of these brokers that runs. Its metadata leads the client to the others.
pub(crate) async fn forward(socket: TcpListener, addresses: String) {
    let brokers: Arc<[SocketAddr]> = addresses
        .split(',')
        .filter_map(|it| it.parse().ok())
        .collect();
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = socket.accept().await {
        while connections.try_join_next().is_some() {}
        let brokers = Arc::clone(&brokers);
        connections.spawn(async move {
            let mut broker = TcpStream::connect(&*brokers).await?;
            client.set_nodelay(true)?;
            broker.set_nodelay(true)?;
            copy_bidirectional(&mut client, &mut broker).await
        });
    }
}

/// Ends a member's session now. If that fails, its session timeout does it.
pub(crate) async fn expire(bootstrap: Bootstrap, member: Member) {
    let attempt = || async {
        let (mut session, group) = (Session::new(&bootstrap)?, member.group.clone());
        let AdminResult::Group(group) = session.call(AdminCall::DescribeGroup { group }).await?
        else {
            return Err(unexpected());
        };
        let identity = MemberIdentity::default().with_member_id(wire(&member.id));
        let request = LeaveGroupRequestData::default()
            .with_group_id(wire(&member.group))
            .with_members(vec![identity]);
        session
            .request(Some(group.coordinator), &request, |it| {
                check(it.error_code, None)
            })
            .await
    };
    for _ in 0..3 {
        if attempt().await.is_ok() {
            break;
        }
    }
}

/// Spreads the leaderships, which faults on brokers gather on one.
pub(crate) async fn elect_preferred_leaders(bootstrap: Bootstrap) -> Result<(), CommandError> {
    let (mut session, request) = (
        Session::new(&bootstrap)?,
        ElectLeadersRequestData::default(),
    );
    session
        .request(None, &request, |it| check(it.error_code, None))
        .await
        .map(drop)
}

/// Makes the brokers the preferred leaders of a topic's partitions in turn. No replica moves.
pub(crate) async fn prefer_leaders_in_turn(
    bootstrap: Bootstrap,
    admin: &Admin,
    topic: &str,
) -> Result<(), Box<dyn Error>> {
    let partitions = admin
        .partitions(topic)
        .await?
        .into_iter()
        .map(|(index, partition)| {
            let mut replicas = Vec::from_iter(partition.replicas.iter().map(|it| it.0));
            replicas.sort();
            let turn = index.unsigned_abs() as usize % replicas.len().max(1);
            replicas.rotate_left(turn);
            ReassignablePartition::default()
                .with_partition_index(index)
                .with_replicas(Some(replicas))
        });
    let topic = ReassignableTopic::default()
        .with_name(wire(topic))
        .with_partitions(partitions.collect());
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);

    let mut session = Session::new(&bootstrap)?;
    session
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    Ok(())
}

/// A share group starts at the log end when a broker first loads its partition, which may be after the first input.
/// Its isolation level is no setting of the application either.
pub(crate) async fn configure_share_group(
    bootstrap: Bootstrap,
    group: &str,
) -> Result<(), CommandError> {
    let configs = [
        ("share.auto.offset.reset", "earliest"),
        ("share.isolation.level", "read_committed"),
    ]
    .map(|(name, value)| {
        AlterableConfig::default()
            .with_name(wire(name))
            .with_value(Some(wire(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(wire(group))
        .with_configs(configs.into());
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    let mut session = Session::new(&bootstrap)?;
    let response = session.request(None, &request, |response| {
        response
            .responses
            .iter()
            .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.await.map(drop)
}

/// Returns the offset below which a share group has finished each partition of a topic.
pub(crate) async fn share_offsets(
    bootstrap: Bootstrap,
    group: String,
    topic: &str,
) -> Option<BTreeMap<i32, i64>> {
    let mut session = Session::new(&bootstrap).ok()?;
    let AdminResult::ShareOffsets(offsets) = session
        .call(AdminCall::FetchShareOffsets { group })
        .await
        .ok()?
    else {
        return None;
    };
    let offsets = offsets
        .into_iter()
        .filter(|(name, _)| name.topic.as_str() == topic);
    // The stored start offset can trail the finished records.
    Some(
        offsets
            .map(|(name, it)| {
                (
                    name.partition,
                    if it.lag == Some(0) {
                        i64::MAX
                    } else {
                        it.start_offset
                    },
                )
            })
            .collect(),
    )
}

/// Returns the partitions that the members of a stable group own.
pub(crate) async fn owned_partitions(
    bootstrap: Bootstrap,
    group: String,
) -> Option<Vec<Partition>> {
    let mut session = Session::new(&bootstrap).ok()?;
    let AdminResult::Group(group) = session
        .call(AdminCall::DescribeGroup { group })
        .await
        .ok()?
    else {
        return None;
    };
    let owned = group
        .members
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| Partition {
            topic: it.topic.as_str().into(),
            index: it.partition,
        });
    (group.state == "Stable").then(|| owned.collect())
}
