//! The open connections of a credential that is deleted or changed.

use std::io::{Read as _, Write as _};

use seedlog_core::protocol::{
    encode_request, messages::alter_user_scram_credentials_request::ScramCredentialDeletion,
};
use seedlog_test_support::{
    application::wait_until,
    data::now_ms,
    paths::temp_dir,
    raw::{Batch, Reply},
    schemas::{Client, ON},
    security::{Certificates, PASSWORD, assert_rejected, login as client_login, secured_site},
    trio::{Trio, WITH_ACLS},
};

use super::{
    revocation::{
        SCRAM, WAIT, WITH_SCRAM, all_acls, delete_former, describe, plain, roles, scram_at,
    },
    rotation::node_login,
    *,
};

#[track_caller]
fn assert_closed(mut connection: Connection) {
    assert!(matches!(connection.reply(WAIT), Reply::Closed));
}

/// Sends a Fetch that waits for longer than the test.
fn park(connection: &mut Connection) {
    let partition = m::fetch_request::FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = m::fetch_request::FetchTopic::default()
        .with_topic(text(TOPIC.1))
        .with_partitions(vec![partition]);
    let request = m::FetchRequestData::default()
        .with_max_wait_ms(600_000)
        .with_min_bytes(1 << 20)
        .with_topics(vec![topic]);
    let frame = encode_request(11, 1, "raw", &request).unwrap();
    connection.send_bytes(&frame).unwrap();
}

/// Returns the broker that has acknowledged a record with `acks=all`.
fn write(trio: &Trio) -> SocketAddr {
    eventually("a write", || {
        trio.addresses().into_iter().find(|at| {
            let mut client = scram_at(*at, "staying").unwrap();
            let batch = Batch::of(&[b"record".to_vec()], now_ms());
            client
                .produce(TOPIC.1, -1, &[(0, batch.bytes)])
                .is_ok_and(|it| it[0].error == 0)
        })
    })
}

#[test]
fn a_deleted_or_changed_credential_closes_its_connections_on_every_node() {
    let (dir, files) = (temp_dir(), Certificates::generate());
    let mut trio = Trio::with(dir.path(), 9_000, None, &format!("{WITH_ACLS}{WITH_SCRAM}"));
    trio.start(&[1, 2, 3]);
    let created = plain(&trio, 1, "admin").create_replicated(TOPIC.1, (1, 3), &[]);
    assert_eq!(created.unwrap(), 0);
    let leader = write(&trio);
    let everywhere = |user| {
        let addresses = trio.addresses().into_iter();
        Vec::from_iter(addresses.map(|at| scram_at(at, user).unwrap()))
    };
    let (former, mut staying) = (everywhere("former"), everywhere("staying"));
    let mut parked = scram_at(leader, "former").unwrap();
    park(&mut parked);
    // Only a login that is confirmed gets the response to a change.
    let confirm = |mut connection: Connection| {
        let nothing = m::AlterUserScramCredentialsRequestData::default();
        connection.call(0, &nothing).unwrap();
        connection
    };
    let former = Vec::from_iter(former.into_iter().map(confirm));

    delete_former(plain(&trio, 1, "admin"));
    former.into_iter().chain([parked]).for_each(assert_closed);
    for connection in &mut staying {
        assert_eq!(describe(connection), Some(0));
    }

    let admin = client_login("PLAIN", "admin", "secret");
    let admin = format!("security.protocol=SASL_PLAINTEXT\n{admin}");
    let changed = files.run(leader, &admin, "user set staying", "changed\n");
    changed.unwrap();
    staying.into_iter().for_each(assert_closed);
}

#[test]
fn a_user_who_deletes_their_own_credential_gets_that_response_and_no_other() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 9_000, None, &format!("{WITH_ACLS}{WITH_SCRAM}"));
    trio.start(&[1, 2, 3]);
    let (leader, follower) = roles(&trio);
    for (id, user) in [(leader, "former"), (follower, "staying")] {
        let deletion = ScramCredentialDeletion::default()
            .with_name(text(user))
            .with_mechanism(1);
        let request =
            m::AlterUserScramCredentialsRequestData::default().with_deletions(vec![deletion]);
        let mut frames = vec![encode_request(0, 1, "raw", &request).unwrap()];
        // Only the active controller is sure to know of the change by the time of its response.
        if id == leader {
            frames.push(encode_request(3, 2, "raw", &all_acls()).unwrap());
        }
        let address = trio.addresses()[id - 1];
        let mut own = eventually("a login", || scram_at(address, user).ok());
        own.send_bytes(&frames.concat()).unwrap();

        let frame = own.read_frame().unwrap().into();
        let response = decode_response::<m::AlterUserScramCredentialsRequestData>(0, &frame);
        assert_eq!(response.unwrap().1.results[0].error_code, 0);
        assert_closed(own);
    }
}

#[test]
fn commands_change_every_credential_of_their_own_user() {
    const MECHANISMS: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
    let files = Certificates::generate();
    let both = format!("sasl.enabled.mechanisms={}", MECHANISMS.join(","));
    let (site, address) = secured_site(&files, "SASL_SSL", &both);
    let _broker = site.start();
    let run = |(mechanism, password), command: &str, input: &str| {
        let client = files.client("SASL_SSL", &client_login(mechanism, "alice", password));
        files.run(address, &client, command, input)
    };

    let [weak, strong] = MECHANISMS;
    run((strong, PASSWORD), "user set alice", "second\n").unwrap();
    run((weak, "second"), "user set alice", "third\n").unwrap();
    for mechanism in MECHANISMS {
        let old = run((mechanism, "second"), "user list", "");
        assert_rejected(old, "Authentication failed");
        run((mechanism, "third"), "user list", "").unwrap();
    }

    run((weak, "third"), "user delete alice", "").unwrap();
    let users = files.run(site.address(), "", "user list", "").unwrap();
    assert!(!users.contains("alice"), "{users}");
}

#[test]
fn a_change_of_the_nodes_password_closes_its_clients_and_replication_goes_on() {
    let (dir, files) = (temp_dir(), Certificates::generate());
    let settings = format!(
        "{WITH_ACLS}{WITH_SCRAM}listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         listener.name.inside.sasl.enabled.mechanisms={SCRAM}\nlistener.name.controller.sasl.enabled.mechanisms={SCRAM}\n\
         sasl.mechanism.inter.broker.protocol={SCRAM}\nsasl.mechanism.controller.protocol={SCRAM}\n{}",
        node_login("node", "secret")
    );
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings);
    trio.start(&[1, 2, 3]);
    let all = [("min.insync.replicas", "3")];
    let created = plain(&trio, 1, "admin").create_replicated(TOPIC.1, (1, 3), &all);
    assert_eq!(created.unwrap(), 0);
    let leader = write(&trio);
    let file = fs::read_to_string(dir.path().join("node-1/server.properties")).unwrap();
    let listeners = file.lines().find(|it| it.starts_with("listeners="));
    let (_, rest) = listeners.unwrap().split_once("INSIDE://").unwrap();
    let inside = rest.split(',').next().unwrap().parse().unwrap();
    let client = scram_at(inside, "node").unwrap();

    let node = client_login(SCRAM, "node", "secret");
    let node = format!("security.protocol=SASL_PLAINTEXT\n{node}");
    let changed = files.run(leader, &node, "user set node", "changed\n");
    changed.unwrap();
    assert_closed(client);
    for address in trio.addresses() {
        wait_until("the change", || scram_at(address, "node").is_err());
    }
    write(&trio);
}

#[test]
fn a_certificate_that_leaves_the_trust_store_loses_its_connections() {
    let files = Certificates::generate();
    let [own, other] = ["ca", "other-ca"].map(|it| fs::read_to_string(files.pem(it)).unwrap());
    let store = files.file(&format!("{own}{other}"));
    let settings = format!(
        "ssl.client.auth=required\nssl.truststore.location={}\n{ON}seedlog.schema.registry.security.listener=SECURE",
        store.display()
    );
    let (site, address) = secured_site(&files, "SSL", &settings);
    let _broker = site.start();
    let [mut staying, mut former] = ["alice", "foreign"]
        .map(|name| Connection::over_tls(files.connect_as(name, address).unwrap()).unwrap());
    assert!(staying.has_broker() && former.has_broker());
    let registry = files.connect_as("foreign", Client::of(&site).address);
    let mut registry = registry.unwrap();
    let mut is_served = || {
        let (request, mut response) = (b"HEAD / HTTP/1.1\r\nHost: localhost\r\n\r\n", [0; 4096]);
        registry.write_all(request).unwrap();
        registry.read(&mut response).is_ok_and(|length| length > 0)
    };
    assert!(is_served());

    fs::write(&store, own).unwrap();
    assert_closed(former);
    assert!(!is_served());
    assert!(staying.has_broker());
}
