//! A node starts with a wall clock that is two hours ahead, and an operator corrects it.

use std::{fs, path::Path, time::Duration};

use seedlog_core::protocol::messages::{SaslAuthenticateRequestData, SaslHandshakeRequestData};
use seedlog_test_support::{
    broker::{Site, free_ports},
    data::now_ms,
    features::{eventually, text},
    issuer::{Issuer, Key},
    paths::temp_dir,
    preload::Clock,
    raw::{Batch, Connection},
    status::{HTTP, Status, assert_ready, has_condition},
    trio::Trio,
};

const TOPIC: &str = "stamped";

fn settings(issuer: &Issuer) -> String {
    format!(
        "{HTTP}listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         connection.failed.authentication.delay.ms=0\n{}",
        issuer.broker_settings("plaintext")
    )
}

/// Presents a fresh token.
fn log_in(site: &Site, issuer: &Issuer) -> Option<Connection> {
    let mut connection = Connection::to(site.address());
    let handshake = SaslHandshakeRequestData::default().with_mechanism(text("OAUTHBEARER"));
    connection.call(1, &handshake).unwrap();
    let message = format!(
        "n,,\x01auth=Bearer {}\x01\x01",
        issuer.state().token("alice")
    );
    let request = SaslAuthenticateRequestData::default().with_auth_bytes(message.into());
    let response = connection.call(1, &request).ok()?;
    // A rejection comes as a challenge.
    (response.error_code == 0 && response.auth_bytes.is_empty()).then_some(connection)
}

/// `site` is that of node 1.
fn correct(dir: &Path, site: &Site, clock: &Clock, issuer: &Issuer) {
    // A node is ready before it has fetched the keys, and rejects every token until then.
    eventually("the issuer's keys", || {
        let log = site.read_log();
        log.contains("loaded the issuer's keys").then_some(())
    });
    let early = log_in(site, issuer);
    assert!(early.is_none(), "the token has expired by the node's clock");

    clock.set(0);
    let mut client = log_in(site, issuer).expect("the corrected clock counts at once");
    let configs = [("message.timestamp.type", "LogAppendTime")];
    assert_eq!(client.create_topic(TOPIC, 3, &configs).unwrap(), 0);
    let file = dir.join("client.properties");
    let login = issuer.login("alice");
    fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\n{login}")).unwrap();
    let index = eventually("a write to node 1", || {
        let metadata = client.metadata(TOPIC, Duration::from_secs(60)).unwrap();
        let mut partitions = metadata.partitions.into_iter();
        let (index, _) = partitions.find(|(_, state)| state.leader == Some(1))?;
        let batch = Batch::of(&[b"value".to_vec()], now_ms());
        let produced = client.produce(TOPIC, -1, &[(index, batch.bytes)]).unwrap();
        (produced[0].error == 0).then_some(index)
    });
    let stamp = client.read_all(TOPIC, index, 0).unwrap()[0].max_timestamp();
    assert!(
        stamp.abs_diff(now_ms()) < 60_000,
        "{} ms ahead",
        stamp - now_ms()
    );
    Status::await_passed(
        site.address(),
        &["--command-config", file.to_str().unwrap()],
    );
    assert_ready([site]);
}

#[test]
fn tokens_and_timestamps_follow_the_corrected_clock_of_a_single_node() {
    let (dir, issuer) = (temp_dir(), Issuer::start(Key::ec));
    let [address] = free_ports();
    let settings = format!("listeners=PLAINTEXT://{address}\n{}", settings(&issuer));
    let mut site = Site::with(&dir.path().join("node"), address, &settings);
    let clock = Clock::install(&mut site);
    clock.set(2);
    let _process = site.start();
    correct(dir.path(), &site, &clock, &issuer);
}

#[test]
fn tokens_and_timestamps_follow_the_corrected_clock_of_one_node_in_three() {
    let (dir, issuer) = (temp_dir(), Issuer::start(Key::ec));
    let mut trio = Trio::with(dir.path(), 9_000, None, &settings(&issuer));
    let clock = Clock::install(trio.site_mut(1));
    clock.set(2);
    trio.start(&[1, 2, 3]);
    eventually("the condition", || {
        has_condition(trio.site(1), "clock").then_some(())
    });
    correct(dir.path(), trio.site(1), &clock, &issuer);
}
