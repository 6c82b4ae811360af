//! The book's recipe for changing the password with which the nodes log in to each other.

use std::{fs, time::Duration};

use seedlog::client::ClientSecurity;
use seedlog_test_support::{
    features::eventually,
    paths::temp_dir,
    security::{jaas, login},
    status::{HTTP, Status, assert_ready},
    tiering::shell,
    trio::Trio,
};

use super::revocation::{Failure, SCRAM, scram_at};
use crate::writer::{Target, Writer};

const NODES: [usize; 3] = [1, 2, 3];
/// Below the session timeout, after which a node that cannot log in would be fenced.
const WRITE_MAX: Duration = Duration::from_secs(8);

pub(super) fn node_login(user: &str, password: &str) -> String {
    let login = format!(
        "scram-sha-256.sasl.jaas.config={}",
        jaas(SCRAM, user, password, "")
    );
    format!("listener.name.inside.{login}\nlistener.name.controller.{login}\n")
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn nodes_change_their_password_through_a_second_user_without_stalling_writes() {
    let dir = temp_dir();
    let settings = format!(
        "{HTTP}listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms={SCRAM}\nsasl.mechanism.inter.broker.protocol={SCRAM}\nsasl.mechanism.controller.protocol={SCRAM}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin;User:node\n\
         seedlog.scram.initial.users={SCRAM}=[name=admin,password=secret],{SCRAM}=[name=node,password=secret]\n{}",
        node_login("node", "secret")
    );
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.start(&NODES);
    let (address, file) = (trio.addresses()[0], dir.path().join("admin.properties"));
    let admin = login(SCRAM, "admin", "secret");
    fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{admin}")).unwrap();
    let flags = ["--command-config", file.to_str().unwrap()];
    let run = |trio: &Trio, line: &str| {
        shell(
            trio.site(1),
            address,
            &format!("{line} {}", flags.join(" ")),
        )
        .expect(line);
    };
    let restart_in_turn = |trio: &mut Trio, lines: &str| {
        for id in NODES {
            trio.site(id).configure(lines);
            assert!(trio.stop(id).success());
            trio.start(&[id]);
            Status::await_passed(address, &flags);
            assert_ready(trio.running());
        }
    };
    run(&trio, "seedlog topic create orders --partitions 3");
    let addresses: Vec<_> = trio.addresses().iter().map(ToString::to_string).collect();
    let target = Target {
        bootstrap: addresses.join(","),
        security: ClientSecurity::load(&file).unwrap(),
        topic: "orders",
        partitions: 3,
    };
    let writer = Writer::start(&target);

    run(&trio, "echo changed | seedlog user set node-2");
    restart_in_turn(&mut trio, "super.users=User:admin;User:node;User:node-2");
    restart_in_turn(&mut trio, &node_login("node-2", "changed"));
    run(&trio, "seedlog user delete node");
    for address in trio.addresses() {
        eventually("the old password to be rejected", || {
            (scram_at(address, "node").err() == Some(Failure::Rejected)).then_some(())
        });
    }
    let written = writer.finish();
    println!("{written:?}");
    assert!(written.slowest < WRITE_MAX);

    // Without a quorum leader, the controllers have only their own login to go by.
    trio.kill(&NODES);
    trio.start(&NODES);
    Status::await_passed(address, &flags);
    target.assert_holds(&written);
}
