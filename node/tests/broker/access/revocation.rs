//! Revoked credentials and ACLs on a node that was down, partitioned or paused.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    thread,
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use seedlog_core::{
    client::{Address, ClientInput, ClientMachine, ClientOutput},
    ids::ConnectionId,
    protocol::{
        encode_request,
        messages::{
            alter_user_scram_credentials_request::ScramCredentialDeletion,
            describe_quorum_request::{PartitionData, TopicData},
        },
    },
    security::{Authenticated, Login},
    time::{Instant, Now, Timestamp},
};
use seedlog_test_support::{
    links::Links,
    paths::temp_dir,
    raw::Reply,
    security::jaas,
    trio::{Trio, WITH_ACLS},
};

use super::*;

pub(super) const SCRAM: &str = "SCRAM-SHA-256";
/// Adds SCRAM to [`WITH_ACLS`], with the super users `former` and `staying`.
pub(super) const WITH_SCRAM: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n\
    super.users=User:admin;User:ANONYMOUS;User:node;User:former;User:staying\n\
    seedlog.scram.initial.users=SCRAM-SHA-256=[name=former,password=secret],SCRAM-SHA-256=[name=staying,password=secret],\
    SCRAM-SHA-256=[name=node,password=secret]\n";
pub(super) const LIMIT: &str = "seedlog.access.max.staleness.ms";
pub(super) const WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq)]
pub(super) enum Failure {
    /// Clients retry.
    Closed,
    /// Clients give up.
    Rejected,
}

/// A machine that opens one connection.
struct Dial(bool);

impl ClientMachine for Dial {
    type Event = ();

    fn handle(&mut self, _: Now, _: ClientInput) {}

    fn poll_output(&mut self) -> Option<ClientOutput<()>> {
        std::mem::take(&mut self.0).then(|| ClientOutput::Connect {
            connection: ConnectionId(1),
            to: Address::new("broker", 1),
        })
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

/// Authenticates a connection, or re-authenticates it.
fn scram(mut socket: Connection, user: &str) -> Result<Connection, Failure> {
    let login = Login::new(SCRAM, user, "secret").unwrap();
    let mut client = Authenticated::new(Dial(true), Some(login), [0; 32]);
    let now = Now {
        instant: Instant::ORIGIN,
        wall: Timestamp::from_millis(0),
    };
    while let Some(output) = client.poll_output() {
        let input = match output {
            ClientOutput::Connect { connection, .. } => ClientInput::Connected { connection },
            ClientOutput::Send { connection, frame } => {
                let response = socket.send_bytes(&frame).and_then(|()| socket.read_frame());
                let bytes = response.map_err(|_| Failure::Closed)?.into();
                ClientInput::Frame { connection, bytes }
            }
            _ => return Err(Failure::Rejected),
        };
        client.handle(now, input);
    }
    Ok(socket)
}

pub(super) fn scram_at(address: SocketAddr, user: &str) -> Result<Connection, Failure> {
    scram(
        eventually("the listener", || Connection::open(address).ok()),
        user,
    )
}

pub(super) fn plain(trio: &Trio, id: usize, user: &str) -> Connection {
    login(Connection::to(trio.addresses()[id - 1]), user)
}

pub(super) fn delete_former(mut admin: Connection) {
    let deletion = ScramCredentialDeletion::default()
        .with_name(text("former"))
        .with_mechanism(1);
    let request = m::AlterUserScramCredentialsRequestData::default().with_deletions(vec![deletion]);
    assert_eq!(admin.call(0, &request).unwrap().results[0].error_code, 0);
}

fn send_grant(connection: &mut Connection, user: &str) {
    let creation = AclCreation {
        resource_type: CLUSTER.0,
        resource_name: text(CLUSTER.1),
        resource_pattern_type: 3,
        principal: text(&format!("User:{user}")),
        host: text("*"),
        operation: ALL,
        permission_type: 3,
        ..Default::default()
    };
    let request = m::CreateAclsRequestData::default().with_creations(vec![creation]);
    let frame = encode_request(3, 1, "raw", &request).unwrap();
    connection.send_bytes(&frame).unwrap();
}

pub(super) fn all_acls() -> m::DescribeAclsRequestData {
    m::DescribeAclsRequestData {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        resource_name_filter: None,
        principal_filter: None,
        host_filter: None,
        ..Default::default()
    }
}

/// Returns the error code of a request that needs Describe on the cluster, or `None` if the connection is closed.
pub(super) fn describe(connection: &mut Connection) -> Option<i16> {
    Some(connection.call(3, &all_acls()).ok()?.error_code)
}

/// Returns the quorum leader and a follower.
pub(super) fn roles(trio: &Trio) -> (usize, usize) {
    let topic = TopicData::default()
        .with_topic_name(text("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let request = m::DescribeQuorumRequestData::default().with_topics(vec![topic]);
    let leader = eventually("a quorum leader", || {
        let response = plain(trio, 1, "admin").call(0, &request).ok()?;
        let partition = response.topics.first()?.partitions.first()?;
        usize::try_from(partition.leader_id)
            .ok()
            .filter(|_| partition.error_code == 0)
    });
    (leader, leader % 3 + 1)
}

fn isolate(links: &Links, id: usize) {
    for other in (1..=3).filter(|other| *other != id) {
        links.block((id, other));
        links.block((other, id));
    }
}

#[test]
fn a_starting_controller_accepts_no_stored_credential_and_a_cold_start_works() {
    let dir = temp_dir();
    let login = format!(
        "scram-sha-256.sasl.jaas.config={}",
        jaas(SCRAM, "node", "secret", "")
    );
    let settings = format!(
        "{WITH_ACLS}{WITH_SCRAM}metadata.log.max.record.bytes.between.snapshots=1\n\
         listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         listener.name.inside.sasl.enabled.mechanisms={SCRAM}\nlistener.name.controller.sasl.enabled.mechanisms={SCRAM}\n\
         sasl.mechanism.inter.broker.protocol={SCRAM}\nsasl.mechanism.controller.protocol={SCRAM}\n\
         listener.name.inside.{login}\nlistener.name.controller.{login}\n"
    );
    let mut trio = Trio::with(dir.path(), 2_000, None, &settings);
    trio.start(&[1, 2, 3]);
    let settings = fs::read_to_string(dir.path().join("node-3/server.properties")).unwrap();
    let (_, rest) = settings.split_once(",3@").unwrap();
    let controller: SocketAddr = rest.lines().next().unwrap().parse().unwrap();
    eventually("a login", || scram_at(controller, "former").ok());
    let metadata = trio.site_mut(3).partition("__cluster_metadata", 0);
    eventually("a snapshot with the user", || {
        let mut files = fs::read_dir(&metadata)
            .unwrap()
            .flatten()
            .map(|it| it.path());
        files.find(|file| {
            let bytes = fs::read(file).unwrap_or_default();
            file.extension().is_some_and(|it| it == "checkpoint")
                && bytes.windows(6).any(|it| it == b"former")
        })
    });
    trio.kill(&[3]);
    delete_former(plain(&trio, 1, "admin"));
    trio.kill(&[1, 2]);

    // Without the others, node 3 stays at its snapshot.
    let alone = trio.site_mut(3).launch();
    eventually("the nodes' own login", || scram_at(controller, "node").ok());
    for _ in 0..5 {
        assert_eq!(scram_at(controller, "former").err(), Some(Failure::Closed));
    }
    alone.kill();

    trio.start(&[1, 2, 3]);
    eventually("a login", || scram_at(controller, "staying").ok());
    assert_eq!(
        scram_at(controller, "former").err(),
        Some(Failure::Rejected)
    );
}

#[test]
fn a_login_that_missed_its_revocation_changes_nothing_and_ends_with_the_partition() {
    let (dir, links) = (temp_dir(), Links::default());
    let settings = format!("{WITH_ACLS}{WITH_SCRAM}");
    let mut trio = Trio::with(dir.path(), 9_000, Some(&links), &settings);
    trio.start(&[1, 2, 3]);
    let (leader, follower) = roles(&trio);
    let address = trio.addresses()[follower - 1];
    // The response to a change proves that the login is confirmed.
    let mut earlier = scram_at(address, "former").unwrap();
    send_grant(&mut earlier, "earlier");
    earlier.read_frame().unwrap();

    isolate(&links, follower);
    delete_former(plain(&trio, leader, "admin"));
    let [mut idle, mut former, mut staying] =
        ["former", "former", "staying"].map(|user| scram_at(address, user).unwrap());
    send_grant(&mut former, "former");
    send_grant(&mut staying, "staying");
    links.heal();

    assert!(matches!(former.reply(WAIT), Reply::Closed));
    assert!(matches!(idle.reply(WAIT), Reply::Closed));
    assert!(matches!(staying.reply(WAIT), Reply::Frame(_)));
    let acls = plain(&trio, leader, "admin").call(3, &all_acls()).unwrap();
    let acls = acls.resources.iter().flat_map(|it| &it.acls);
    let mut principals: Vec<&str> = acls.map(|it| it.principal.as_str()).collect();
    principals.sort_unstable();
    assert_eq!(principals, ["User:earlier", "User:staying"]);
    assert!(matches!(earlier.reply(WAIT), Reply::Closed));
}

#[test]
fn a_partitioned_node_stops_using_credentials_and_acls_until_it_is_back() {
    let (dir, links) = (temp_dir(), Links::default());
    let settings = format!(
        "{WITH_ACLS}{WITH_SCRAM}{LIMIT}=2000\nseedlog.schema.registry.listener=127.0.0.1:0\n\
         seedlog.schema.registry.security.listener=PLAINTEXT\n"
    );
    let mut trio = Trio::with(dir.path(), 9_000, Some(&links), &settings);
    trio.start(&[1, 2, 3]);
    let (leader, follower) = roles(&trio);
    let address = trio.addresses()[follower - 1];
    let registry: SocketAddr = eventually("the registry's address", || {
        let log = trio.site_mut(follower).read_log();
        let (_, rest) = log.rsplit_once("schema registry started address=")?;
        rest.split_once(' ')?.0.parse().ok()
    });
    let rest_status = || {
        let (mut stream, mut response) = (TcpStream::connect(registry).unwrap(), String::new());
        let login = BASE64_STANDARD.encode("staying:secret");
        let request = format!("GET / HTTP/1.0\r\nAuthorization: Basic {login}\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        response.split(' ').nth(1).unwrap().to_owned()
    };
    let await_service = || {
        eventually("an ACL and a REST login", || {
            let is_allowed = describe(&mut plain(&trio, follower, "alice")) == Some(0);
            (is_allowed && rest_status() == "200").then_some(())
        });
    };
    grant(plain(&trio, leader, "admin"), &[(DESCRIBE, CLUSTER)]);
    await_service();
    let mut alice = plain(&trio, follower, "alice");
    let session = eventually("a login", || scram_at(address, "staying").ok());

    isolate(&links, follower);
    eventually("a closed connection", || {
        describe(&mut alice).is_none().then_some(())
    });
    assert_eq!(scram_at(address, "staying").err(), Some(Failure::Closed));
    assert_eq!(scram(session, "staying").err(), Some(Failure::Closed));
    assert_eq!(rest_status(), "503");
    // Neither the password nor the rights of this user are stored.
    assert_eq!(describe(&mut plain(&trio, follower, "admin")), Some(0));

    links.heal();
    await_service();
    scram_at(address, "staying").unwrap();
    let reason = format!("for over 2000 ms ({LIMIT})");
    assert!(trio.site_mut(follower).read_log().contains(&reason));
}

#[test]
fn a_paused_controller_does_not_apply_a_deleted_acl_when_it_resumes() {
    let dir = temp_dir();
    let settings = format!("{WITH_ACLS}{LIMIT}=2000\ncontroller.quorum.fetch.timeout.ms=1000\n");
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.start(&[1, 2, 3]);
    let (leader, follower) = roles(&trio);
    grant(plain(&trio, leader, "admin"), &[(DESCRIBE, CLUSTER)]);
    let mut alice = eventually("the ACL", || {
        let mut alice = plain(&trio, leader, "alice");
        (describe(&mut alice) == Some(0)).then_some(alice)
    });

    trio.pause(leader);
    thread::sleep(Duration::from_millis(2_500));
    grant(plain(&trio, follower, "admin"), &[(READ, TOPIC)]);
    let frame = encode_request(3, 1, "raw", &all_acls()).unwrap();
    alice.send_bytes(&frame).unwrap();
    trio.resume(leader);
    match alice.reply(WAIT) {
        Reply::Closed => {}
        Reply::Frame(frame) => {
            let decoded = decode_response::<m::DescribeAclsRequestData>(3, &frame.into());
            assert_eq!(decoded.unwrap().1.error_code, CLUSTER.2);
        }
        Reply::Silence => panic!("no response"),
    }
}
