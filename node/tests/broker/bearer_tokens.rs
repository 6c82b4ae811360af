//! SASL OAUTHBEARER on one broker, with the command line and the Rust client.

use std::{fs, net::SocketAddr, time::Duration};

use seedlog::client::{ClientSecurity, Record, connect_with};
use seedlog_core::protocol::{
    ErrorCode,
    messages::{MetadataRequestData, SaslAuthenticateRequestData, SaslHandshakeRequestData},
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    issuer::{FLAWED, Issuer, Key},
    raw::Connection,
    security::{Certificates, PASSWORD},
};

use crate::replay::{recordings, reproduced};
use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};

struct Setup {
    issuer: Issuer,
    files: Certificates,
    site: Site,
    address: SocketAddr,
}

impl Setup {
    fn new(more: &str) -> Self {
        let (issuer, files, [address]) = (
            Issuer::start(Key::ec),
            Certificates::generate(),
            free_ports(),
        );
        let settings = format!(
            "listeners=SASL_PLAINTEXT://{address}\n{}super.users=User:alice\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n{more}",
            issuer.broker_settings("sasl_plaintext")
        );
        let site = Site::with(&files.directory().join("node"), address, &settings);
        Self {
            issuer,
            files,
            site,
            address,
        }
    }

    fn properties(&self, client: &str) -> String {
        format!(
            "security.protocol=SASL_PLAINTEXT\n{}",
            self.issuer.login(client)
        )
    }

    fn run(&self, properties: &str, command: &str) -> Result<String, String> {
        self.files.run(self.address, properties, command, "")
    }

    /// Client properties that read this token from a file.
    fn holding(&self, token: &str) -> String {
        let file = self.files.file(&format!("{token}\n"));
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}",
            file.display()
        )
    }

    fn is_rejected(&self, properties: &str) -> bool {
        self.run(properties, "topic list")
            .is_err_and(|error| error.contains("invalid_token"))
    }

    fn log(&self) -> String {
        let log = self.site.read_log();
        assert!(!log.contains("eyJ"), "the log contains a token");
        log
    }
}

#[test]
fn subject_of_a_valid_token_is_the_principal_and_no_flawed_token_logs_in() {
    let setup = Setup::new("");
    let _broker = setup.site.start();
    setup
        .run(&setup.properties("alice"), "topic create t")
        .unwrap();
    let denied = setup
        .run(&setup.properties("bob"), "topic create u")
        .unwrap_err();
    assert!(denied.contains("AUTHORIZATION_FAILED") && setup.log().contains("User:bob"));
    for (client, cause) in FLAWED {
        assert!(setup.is_rejected(&setup.properties(client)), "{client}");
        assert!(setup.log().contains(cause), "{client}: {}", setup.log());
    }
    let unsigned = setup.issuer.state().token("unsigned");
    for token in [unsigned.trim_end_matches('A'), "a.b.c", ".."] {
        assert!(setup.is_rejected(&setup.holding(token)), "{token}");
    }
    let wrong_secret = setup.properties("alice").replace(PASSWORD, "wrong");
    assert!(
        setup
            .run(&wrong_secret, "topic list")
            .unwrap_err()
            .contains("status 401")
    );
}

#[test]
fn a_recording_replays_logins_without_the_issuer() {
    let directory = seedlog_test_support::paths::temp_dir();
    let setup = Setup::new(&format!(
        "seedlog.record.dir={}",
        directory.path().display()
    ));
    let broker = setup.site.start();
    setup
        .run(&setup.properties("alice"), "topic create t")
        .unwrap();
    assert!(setup.is_rejected(&setup.properties("foreign")) && broker.stop().success());
    drop(setup);
    let output = reproduced(&recordings(directory.path())[0], "--requests");
    assert!(
        output.contains(": CreateTopics v") && !output.contains("eyJ"),
        "{output}"
    );
}

#[test]
fn keys_follow_a_rotation_and_outlast_an_outage_of_the_issuer() {
    let setup = Setup::new("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=200");
    let token = || setup.holding(&setup.issuer.state().token("alice"));
    let old = token();
    setup.issuer.state().is_down = true;
    let _broker = setup.site.start();
    assert!(setup.run(&old, "topic list --timeout-ms 500").is_err());
    assert!(setup.log().contains("cannot fetch the issuer's keys"));
    setup.issuer.state().is_down = false;
    setup.run(&old, "topic list").unwrap();

    setup.issuer.state().is_down = true;
    // A token signed with an unknown key makes the broker try to fetch the keys.
    let foreign = setup.holding(&setup.issuer.state().token("foreign"));
    wait_until("a second failed fetch", || {
        setup
            .run(&foreign, "topic list --timeout-ms 500")
            .unwrap_err();
        setup.log().matches("cannot fetch").count() == 2
    });
    setup.run(&old, "topic list").unwrap();
    let unavailable = setup.run(&setup.properties("alice"), "topic list --timeout-ms 500");
    assert!(
        unavailable
            .unwrap_err()
            .contains("503 Service Unavailable; retrying")
    );

    setup.issuer.state().rotate(Key::ec());
    setup.issuer.state().is_down = false;
    setup.run(&token(), "topic list").unwrap();
    assert!(setup.is_rejected(&old));
}

#[test]
fn key_file_is_checked_at_the_start_and_read_again() {
    let setup = Setup::new("");
    setup.site.configure("sasl.oauthbearer.jwks.endpoint.url=");
    assert!(
        setup
            .site
            .start_rejected()
            .1
            .contains("unsigned tokens are not supported")
    );
    let keys = setup.files.file(r#"{"keys":[]}"#);
    setup.site.configure(&format!(
        "sasl.oauthbearer.jwks.endpoint.url=file://{}",
        keys.display()
    ));
    assert!(
        setup
            .site
            .start_rejected()
            .1
            .contains("no RSA, EC or Ed25519 key")
    );
    fs::write(&keys, setup.issuer.state().keys()).unwrap();
    let _broker = setup.site.start();
    let old = setup.holding(&setup.issuer.state().token("alice"));
    setup.run(&old, "topic list").unwrap();
    setup.issuer.state().rotate(Key::ec());
    fs::write(&keys, setup.issuer.state().keys()).unwrap();
    wait_until("the old key to go", || setup.is_rejected(&old));
    setup.run(&setup.properties("alice"), "topic list").unwrap();
}

#[test]
fn session_ends_with_its_token_unless_the_client_presents_a_new_one() {
    let setup = Setup::new("sasl.oauthbearer.clock.skew.seconds=0");
    let _broker = setup.site.start();
    setup
        .run(&setup.properties("alice"), "topic create t")
        .unwrap();
    setup.issuer.state().lifetime_seconds = 4;

    let mut raw = Connection::to(setup.address);
    let handshake =
        SaslHandshakeRequestData::default().with_mechanism("OAUTHBEARER".to_owned().into());
    assert_eq!(
        raw.call(1, &handshake).unwrap().error_code,
        ErrorCode::None.code()
    );
    let message = format!(
        "n,,\x01auth=Bearer {}\x01\x01",
        setup.issuer.state().token("alice")
    );
    let request = SaslAuthenticateRequestData::default().with_auth_bytes(message.into());
    assert!((1..=4_000).contains(&raw.call(1, &request).unwrap().session_lifetime_ms));

    let security = ClientSecurity::load(setup.files.file(&setup.properties("alice"))).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let issued = setup.issuer.state().tokens_issued;
    runtime.block_on(async {
        let client = connect_with(&setup.address.to_string(), &security).unwrap();
        let producer = client.producer().unwrap();
        while setup.issuer.state().tokens_issued < issued + 3 {
            producer.send(Record::new("t", "value")).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    assert!(!setup.log().contains("session expired"), "{}", setup.log());
    wait_until("the session to end", || {
        raw.call(1, &MetadataRequestData::default()).is_err()
    });
    wait_until("its log line", || setup.log().contains("session expired"));
}

#[test]
fn size_of_a_token_is_limited_only_by_its_setting() {
    for (settings, is_admitted) in [("", true), ("sasl.server.max.receive.size=20000", false)] {
        let setup = Setup::new(settings);
        let _broker = setup.site.start();
        setup.run(&setup.properties("alice"), "topic list").unwrap();
        let command = if is_admitted {
            "topic list"
        } else {
            "topic list --timeout-ms 500"
        };
        let result = setup.run(&setup.properties("many-groups"), command);
        assert_eq!(result.is_ok(), is_admitted, "{result:?}");
    }
}

#[test]
fn keys_load_in_any_base64_and_outlast_a_set_of_unusable_ones() {
    let setup = Setup::new("");
    setup.issuer.state().rotate(Key::rsa());
    let mut set: serde_json::Value = setup.issuer.state().keys().parse().unwrap();
    let modulus = &mut set["keys"][2]["n"];
    let bytes = URL_SAFE_NO_PAD.decode(modulus.as_str().unwrap()).unwrap();
    *modulus = STANDARD.encode([vec![0], bytes].concat()).into();
    let keys = setup.files.file(&set.to_string());
    setup.site.configure(&format!(
        "sasl.oauthbearer.jwks.endpoint.url=file://{}",
        keys.display()
    ));
    let _broker = setup.site.start();
    let alice = setup.properties("alice");
    setup.run(&alice, "topic list").unwrap();
    assert!(
        setup
            .log()
            .lines()
            .any(|it| it.contains("skipped keys") && it.contains("shared"))
    );

    fs::write(&keys, r#"{"keys":[{"kty":"RSA","kid":"garbled","n":"!"}]}"#).unwrap();
    wait_until("the warning", || setup.log().contains("garbled"));
    setup.run(&alice, "topic list").unwrap();
    fs::write(&keys, r#"{"keys":[]}"#).unwrap();
    wait_until("the withdrawal", || setup.is_rejected(&alice));
}
