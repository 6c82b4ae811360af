//! Both sides of SASL, and the credential APIs, on a whole broker.

use bytes::Bytes;

use super::{
    Call,
    single::{CLIENT, CONTROLLER, Disk, Host},
};
use crate::{
    event::Event,
    ids::ConnectionId,
    protocol::{
        ApiKey, ErrorCode, KafkaString, encode_call, encode_request,
        messages::{
            self as m,
            alter_user_scram_credentials_request::{
                ScramCredentialDeletion, ScramCredentialUpsertion,
            },
        },
    },
    security::{ClientStep, Login, SaslClient, Scram, generator},
};

const SHA_256: &str = "SCRAM-SHA-256";
const SETTINGS: [(&str, &str); 6] = [
    (
        "listener.security.protocol.map",
        "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    (
        "listener.name.plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=bob password=hunter3 user_alice=hunter2 user_bob=hunter3;",
    ),
    (
        "seedlog.scram.initial.users",
        "SCRAM-SHA-256=[name=alice,password=hunter2]",
    ),
    ("connections.max.reauth.ms", "1000"),
];

fn start() -> Host {
    Host::start(Disk::default(), 1, &SETTINGS)
}

fn client(mechanism: &str, user: &str, password: &str) -> SaslClient {
    let mut client = SaslClient::new(
        Login::new(mechanism, user, password).unwrap(),
        generator([2; 32], "test"),
    );
    client.authenticate(CLIENT);
    client
}

fn reconnect(host: &mut Host) {
    // Lets a delayed failure finish before the id is used again.
    host.wait(100);
    host.sent.clear();
    host.handle(Call::Closed { connection: CLIENT });
    host.handle(Call::connected(CLIENT, ([127, 0, 0, 1], 1).into()));
}

fn send(host: &mut Host, bytes: Bytes) -> Option<Bytes> {
    host.handle(Call::Frame {
        connection: CLIENT,
        bytes,
    });
    if host.sent.is_empty() {
        host.wait(100);
    }
    Some(host.sent.pop_front()?.slice(4..))
}

/// Relays frames, with responses passing through `alter`. Returns the requests.
fn relay(
    host: &mut Host,
    client: &mut SaslClient,
    alter: impl Fn(Bytes) -> Bytes,
) -> Result<Vec<Bytes>, String> {
    let mut requests = Vec::new();
    while let Some((_, step)) = client.poll() {
        match step {
            ClientStep::Send(frame) => {
                requests.push(frame.slice(4..));
                let response = alter(send(host, frame.slice(4..)).ok_or("closed")?);
                client.on_frame(host.now.instant, CLIENT, &response);
            }
            ClientStep::Ready => {}
            ClientStep::Failed(reason) => return Err(reason),
        }
    }
    Ok(requests)
}

fn log_in(
    host: &mut Host,
    mechanism: &str,
    user: &str,
    password: &str,
) -> Result<Vec<Bytes>, String> {
    reconnect(host);
    let result = relay(host, &mut client(mechanism, user, password), |frame| frame);
    assert_eq!(is_served(host, CLIENT), result.is_ok());
    result
}

fn is_served(host: &mut Host, connection: ConnectionId) -> bool {
    host.round_trip_on(connection, 1, &m::DescribeClusterRequestData::default())
        .is_some()
}

fn handshake(host: &mut Host, version: i16) {
    let request =
        m::SaslHandshakeRequestData::default().with_mechanism(KafkaString::from_static("PLAIN"));
    assert_eq!(host.round_trip(version, &request).error_code, 0);
}

#[test]
fn only_the_right_password_authenticates_and_none_is_printed() {
    let host = &mut start();
    for mechanism in ["PLAIN", SHA_256] {
        let wrong = log_in(host, mechanism, "alice", "hunter3").unwrap_err();
        assert!(wrong.starts_with("Authentication failed"), "{wrong}");
        assert_eq!(log_in(host, mechanism, "hunter2", "alice"), Err(wrong));
        log_in(host, mechanism, "alice", "hunter2").unwrap();
    }
    let resource = m::DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(KafkaString::from_static("1"));
    let configs = host.round_trip(
        4,
        &m::DescribeConfigsRequestData::default()
            .with_resources(vec![resource])
            .with_include_synonyms(true),
    );
    assert!(format!("{configs:?}").contains("plain.sasl.jaas.config"));
    assert!(!format!("{configs:?} {:?} {:?}", host.broker, host.events).contains("hunter"));
    assert!(
        log_in(host, "SCRAM-SHA-512", "alice", "hunter2")
            .unwrap_err()
            .ends_with("offers PLAIN, SCRAM-SHA-256")
    );
}

#[test]
fn every_other_api_is_closed_before_it_is_decoded() {
    let host = &mut start();
    for (in_exchange, allowed) in [
        (false, &[ApiKey::ApiVersions, ApiKey::SaslHandshake][..]),
        (true, &[ApiKey::SaslAuthenticate]),
    ] {
        for api in ApiKey::ALL.iter().filter(|api| !allowed.contains(api)) {
            reconnect(host);
            if in_exchange {
                handshake(host, 1);
            }
            host.events.clear();
            let frame = encode_call((api.key(), api.spec().served.max), 1, "", &[]).unwrap();
            assert_eq!(send(host, frame.slice(4..)), None, "{api:?}");
            assert!(
                matches!(host.events[0], Event::AuthenticationFailed { .. }),
                "{api:?}"
            );
            assert_eq!(host.pending_requests(), 0);
        }
    }
}

#[test]
fn a_failure_is_delayed_and_allows_no_second_attempt() {
    let host = &mut start();
    handshake(host, 1);
    for token in ["bob\0alice\0hunter2", "\0alice\0hunter2"] {
        assert_eq!(
            host.round_trip_on(
                CLIENT,
                1,
                &m::SaslAuthenticateRequestData::default().with_auth_bytes(token.into())
            ),
            None
        );
    }
    host.wait(99);
    assert!(host.sent.is_empty());
    host.wait(1);
    assert_eq!(
        host.sent.pop_front().unwrap()[8..10],
        ErrorCode::SaslAuthenticationFailed.code().to_be_bytes()
    );
    assert!(!is_served(host, CLIENT));
}

#[test]
fn handshake_v0_is_followed_by_bare_tokens() {
    let host = &mut start();
    for (token, is_valid) in [
        ("\0alice\0hunter2", true),
        ("\0alice\0wrong", false),
        ("\0\0", false),
    ] {
        reconnect(host);
        handshake(host, 0);
        assert_eq!(send(host, token.into()), is_valid.then(Bytes::new));
        assert_eq!(is_served(host, CLIENT), is_valid);
    }
}

#[test]
fn a_recorded_exchange_cannot_be_replayed() {
    let host = &mut start();
    let recorded = log_in(host, SHA_256, "alice", "hunter2").unwrap();
    reconnect(host);
    for request in recorded {
        send(host, request).unwrap();
    }
    assert!(!is_served(host, CLIENT));
}

#[test]
fn the_client_checks_the_servers_nonce_iterations_and_signature() {
    let host = &mut start();
    for (attribute, error) in [
        (b"r=", "malformed"),
        (b"i=", "iterations"),
        (b"v=", "signature"),
    ] {
        reconnect(host);
        let alter = |frame: Bytes| {
            let mut bytes = frame.to_vec();
            if let Some(index) = bytes.windows(2).position(|pair| pair == attribute) {
                bytes[index + 2] = if bytes[index + 2] == b'1' { b'2' } else { b'1' };
            }
            bytes.into()
        };
        let reason = relay(host, &mut client(SHA_256, "alice", "hunter2"), alter).unwrap_err();
        assert!(reason.contains(error), "{reason}");
    }
}

#[test]
fn a_session_expires_unless_the_same_user_renews_it() {
    let (host, alice) = (&mut start(), &mut client("PLAIN", "alice", "hunter2"));
    relay(host, alice, |frame| frame).unwrap();
    for (idle_ms, requests) in [(700, 1), (100, 3), (1500, 3)] {
        host.wait(idle_ms);
        alice.send(
            host.now.instant,
            CLIENT,
            encode_request(1, 5, "", &m::DescribeClusterRequestData::default()).unwrap(),
        );
        assert_eq!(relay(host, alice, |frame| frame).unwrap().len(), requests);
    }
    host.wait(1001);
    assert!(!is_served(host, CLIENT));
    for mut other in [
        client("PLAIN", "bob", "hunter3"),
        client(SHA_256, "alice", "hunter2"),
    ] {
        log_in(host, "PLAIN", "alice", "hunter2").unwrap();
        relay(host, &mut other, |frame| frame).unwrap_err();
        assert!(!is_served(host, CLIENT));
    }
}

#[test]
fn credential_changes_survive_a_crash_and_initial_users_do_not_return() {
    let mut host = start();
    let salted = Bytes::from(Scram::Sha256.salted_password("new", b"salt", 4096));
    let upsert = |(name, mechanism, iterations)| {
        let upsertion =
            ScramCredentialUpsertion::default().with_name(KafkaString::from_static(name));
        upsertion
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salt("salt".into())
            .with_salted_password(salted.clone())
    };
    let delete = |name| {
        ScramCredentialDeletion::default()
            .with_name(KafkaString::from_static(name))
            .with_mechanism(1)
    };
    let request = m::AlterUserScramCredentialsRequestData::default()
        .with_deletions(["alice", "b"].map(delete).into())
        .with_upsertions(
            [
                ("c,=", 1, 4096),
                ("d", 1, 4095),
                ("e", 3, 4096),
                ("f", 1, 4096),
                ("f", 2, 4096),
            ]
            .map(upsert)
            .into(),
        );
    let results = host.round_trip_on(CONTROLLER, 0, &request).unwrap().results;
    assert_eq!(
        results
            .iter()
            .map(|result| result.error_code)
            .collect::<Vec<_>>(),
        [0, 91, 0, 93, 33, 92]
    );

    let host = &mut Host::start(host.kill(), 2, &SETTINGS);
    log_in(host, SHA_256, "alice", "hunter2").unwrap_err();
    log_in(host, SHA_256, "c,=", "new").unwrap();
    assert_eq!(
        host.round_trip(0, &m::DescribeUserScramCredentialsRequestData::default())
            .results
            .len(),
        1
    );
    let image = host.broker.cluster.as_ref().unwrap().image();
    let mut restored = crate::controller::image::MetadataImage::new();
    for record in image.to_snapshot_records() {
        let _ = restored.replay(&record).unwrap();
    }
    assert_eq!(restored.credentials, image.credentials);
}

#[test]
fn a_tls_listener_needs_a_handshake_and_a_certificate_does_not_replace_sasl() {
    let mut settings = SETTINGS;
    settings[0].1 = "PLAINTEXT:SASL_SSL,CONTROLLER:SSL";
    let host = &mut Host::start(Disk::default(), 1, &settings);
    assert!(!is_served(host, CONTROLLER));
    host.handle(Call::PeerCertificate {
        connection: CLIENT,
        name: "alice".to_owned(),
    });
    assert!(!is_served(host, CLIENT));
}
