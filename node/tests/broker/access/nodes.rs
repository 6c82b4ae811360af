//! Authorization between nodes.

use seedlog_core::{
    forwarding::{Principal, seal},
    protocol::{ApiKey, ErrorCode},
};
use seedlog_test_support::{
    paths::temp_dir,
    trio::{Trio, WITH_ACLS},
};

use super::*;

/// Forwards a CreateTopics of `alice` to a controller, and returns the topic's error code or else the envelope's.
fn forward(controller: &mut Connection) -> i16 {
    let frame = Generator::run(ApiKey::CreateTopics, 4, Style::Valid(0), Default::default()).frame;
    let alice = Principal {
        name: "alice".to_owned(),
        ..Principal::anonymous()
    };
    let response = controller
        .call(
            0,
            &seal(frame[4..].to_vec().into(), &alice, [127, 0, 0, 1].into()).unwrap(),
        )
        .unwrap();
    match response.error_code {
        0 => {
            decode_response::<m::CreateTopicsRequestData>(4, &response.response_data.unwrap())
                .unwrap()
                .1
                .topics[0]
                .error_code
        }
        code => code,
    }
}

#[test]
fn brokers_create_internal_topics_as_themselves_and_followers_load_the_acls() {
    let dir = temp_dir();
    let settings = format!(
        "{WITH_ACLS}offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1"
    );
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.start(&[1, 2, 3]);
    let connect = |at: usize, user| login(Connection::to(trio.addresses()[at]), user);
    grant(
        connect(0, "admin"),
        &[(ALL, TOPIC), (READ, GROUP), (WRITE, TXN)],
    );
    // At least one of the two brokers is not the active controller.
    for (at, key) in [GROUP.1, TXN.1].into_iter().enumerate() {
        let request = m::FindCoordinatorRequestData::default()
            .with_key(text(key))
            .with_key_type(at as i8);
        eventually("a coordinator", || {
            (connect(at, "alice").call(3, &request).unwrap().error_code == 0).then_some(())
        });
    }
    let settings = fs::read_to_string(dir.path().join("node-1/server.properties")).unwrap();
    let voters = settings
        .lines()
        .find_map(|line| line.strip_prefix("controller.quorum.voters="))
        .unwrap();
    for voter in voters.split(',') {
        let mut controller = Connection::to(voter[2..].parse().unwrap());
        eventually("a permitted request", || {
            [0, ErrorCode::NotController.code()]
                .contains(&forward(&mut controller))
                .then_some(())
        });
    }
}

#[test]
fn a_controller_without_a_quorum_admits_only_super_users() {
    let dir = temp_dir();
    let [own] = free_ports();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://{own}\ncontroller.listener.names=CONTROLLER\n\
         controller.quorum.voters=1@{own},2@{}\nsuper.users=User:ANONYMOUS\nallow.everyone.if.no.acl.found=true\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        silent.local_addr().unwrap()
    );
    let _process = Site::with(dir.path(), own, &settings).launch();
    assert_eq!(
        forward(&mut eventually("the listener", || Connection::open(own).ok())),
        TOPIC.2
    );
}
