//! TLS and SASL on one broker, with the command line as the client.

use std::{fs, time::Duration};

use seedlog::client::ClientSecurity;
use seedlog_core::{
    client::{Admin, AdminCall, ClientConfig},
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequestData,
        SaslAuthenticateRequestData, SaslHandshakeRequestData,
    },
};
use seedlog_server::{
    client::{Driver, DriverEvent},
    config::NodeConfig,
};
use seedlog_test_support::{
    application::wait_until,
    broker::Site,
    raw::{Connection, Reply},
    security::{Certificates, PASSWORD, assert_rejected, jaas, login, secured_site},
};

/// Sets a dynamic config of the broker, and returns the error code.
fn alter(site: &Site, name: &str, value: &str) -> i16 {
    let config = AlterableConfig::default()
        .with_name(name.to_owned().into())
        .with_value(Some(value.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".to_owned().into())
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    Connection::to(site.address())
        .call(1, &request)
        .unwrap()
        .responses[0]
        .error_code
}

#[test]
fn records_of_all_sizes_pass_through_tls_and_scram() {
    let files = Certificates::generate();
    let (site, address) = secured_site(&files, "SASL_SSL", "");
    let client = |password| files.client("SASL_SSL", &login("SCRAM-SHA-512", "alice", password));
    let lines: String = (0..80)
        .map(|line: usize| format!("{line}.").repeat(1 + line.pow(3) / 3) + "\n")
        .collect();
    let broker = site.start();
    files
        .run(address, &client(PASSWORD), "produce -t t", &lines)
        .unwrap();
    for command in [
        "topic list",
        "group list",
        "cluster status",
        "produce -t t",
        "consume -t t",
        "consume -t t -g g",
    ] {
        assert_rejected(
            files.run(address, &client("wrong"), command, "x\n"),
            "invalid credentials",
        );
    }
    broker.kill();
    // After a restart the records come from files; portable I/O treats all of them as uncached.
    for (variable, version) in [("UNUSED", "TLSv1.3"), ("SEEDLOG_PORTABLE_IO", "TLSv1.2")] {
        let _broker = site.start_under(&["timeout", "600", "env", &format!("{variable}=1")]);
        let properties = format!("{}ssl.enabled.protocols={version}", client(PASSWORD));
        assert!(
            files
                .run(
                    address,
                    &properties,
                    "consume -t t --from-beginning --exit-at-end",
                    ""
                )
                .unwrap()
                == lines
        );
    }
    let log = site.read_log();
    assert!(
        log.contains("wrong password for user alice") && !log.contains(PASSWORD),
        "{log}"
    );
}

#[test]
fn a_trusted_certificate_vouches_for_others_only_if_it_is_a_ca() {
    for is_ca in [None, Some(false), Some(true)] {
        let files = Certificates::generate();
        files.self_signed("own", is_ca).unwrap();
        let mutual = format!("{}ssl.client.auth=required", files.trust_store("own"));
        let (site, address) = secured_site(&files, "SSL", &mutual);
        let broker = site.start();
        let list = |more: &str| files.run(address, &files.client("SSL", more), "topic list", "");
        list(&files.key_store("own")).unwrap();
        assert_rejected(list(&files.key_store("alice")), "fatal alert");
        let signed = list(&files.key_store("own-admin"));
        assert_eq!(signed.is_ok(), is_ca == Some(true), "{signed:?}");
        broker.kill();

        // The same holds for a client's trust in a broker.
        site.configure(&format!(
            "\nssl.client.auth=none\n{}",
            files.key_store("own-admin")
        ));
        let _broker = site.start();
        let signed = list(&files.trust_store("own"));
        assert_eq!(signed.is_ok(), is_ca == Some(true), "{signed:?}");
    }
}

#[test]
fn a_listed_certificate_needs_no_ca_but_still_expires() {
    let files = Certificates::generate();
    let both = ["alice", "expired"].map(|name| fs::read_to_string(files.pem(name)).unwrap());
    fs::write(files.pem("listed"), both.concat()).unwrap();
    let mutual = format!("{}ssl.client.auth=required", files.trust_store("listed"));
    let (site, address) = secured_site(&files, "SSL", &mutual);
    let _broker = site.start();
    let list = |name| {
        files.run(
            address,
            &files.client("SSL", &files.key_store(name)),
            "topic list",
            "",
        )
    };
    list("alice").unwrap();
    assert_rejected(list("expired"), "CertificateExpired");
    assert_rejected(list("bob"), "fatal alert");
}

#[test]
fn certificates_reload_and_the_client_verifies_them() {
    let files = Certificates::generate();
    let (site, address) = secured_site(&files, "SSL", "");
    let _broker = site.start();
    let list = |more: &str| files.run(address, &files.client("SSL", more), "topic list", "");
    fs::write(files.pem("node"), "half a file").unwrap();
    wait_until("the failed reload", || {
        site.read_log().contains("keeping the previous")
    });
    list("").unwrap();
    for (name, cause) in [
        ("expired", "expired"),
        ("foreign", "BadSignature"),
        ("elsewhere", "subjectAltName"),
    ] {
        fs::copy(files.pem(name), files.pem("node")).unwrap();
        wait_until(cause, || list("").is_err_and(|error| error.contains(cause)));
        assert_eq!(
            list("ssl.endpoint.identification.algorithm=").is_ok(),
            name == "elsewhere"
        );
    }
    for (name, value, code) in [
        ("ssl.client.auth", "required", 42),
        ("listener.name.secure.ssl.client.auth", "required", 42),
        ("listener.name.SECURE.ssl.truststore.location", "new", 42),
        ("sasl.kerberos.service.name", "kafka", 0),
        (
            "listener.name.secure.ssl.keystore.location",
            &files.pem("bob"),
            0,
        ),
    ] {
        assert_eq!(alter(&site, name, value), code, "{name}");
    }
    wait_until("the new key store", || list("").is_ok());
}

#[test]
fn a_plaintext_broker_stores_security_configs_and_warns_at_every_start() {
    let files = Certificates::generate();
    let (site, _) = secured_site(
        &files,
        "PLAINTEXT",
        "super.users=admin\nauthorizer.class.name=",
    );
    let configs = [
        ("ssl.client.auth", "required"),
        ("listener.name.secure.plain.sasl.jaas.config", PASSWORD),
        ("listener.name.secure.ssl.keystore.password", PASSWORD),
    ];
    let log = || site.read_log();
    let warnings = || log().matches("dynamic broker config has no effect").count();
    let broker = site.start();
    for (name, value) in configs {
        assert_eq!(alter(&site, name, value), 0, "{name}");
    }
    wait_until("the warnings", || warnings() == configs.len());
    broker.kill();
    let _broker = site.start();
    wait_until("the startup warnings", || warnings() == 2 * configs.len());
    assert!(!log().contains(PASSWORD));
}

#[test]
fn a_misspelt_setting_does_not_leave_a_secured_node_open() {
    let files = Certificates::generate();
    let load = |more: &str| {
        secured_site(&files, "SSL", more);
        let loaded = NodeConfig::load(&files.directory().join("node/server.properties"), &[]);
        loaded
            .map(|_| String::new())
            .map_err(|error| error.to_string())
    };
    for name in [
        "listener.name.ssl.client.auth",
        "listener.secure.ssl.client.auth",
        "listeners.name.secure.ssl.client.auth",
        "listener.name.secure.authorizer.class.name",
        "authorizer.class",
        "authoriser.class.name",
    ] {
        assert_rejected(load(&format!("{name}=x")), "unknown security setting");
    }
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    assert_rejected(
        load(&format!("{authorizer}\nsuper.users=admin")),
        "User:alice",
    );
    load("listener.name.ssl.max.connections=5\nreporter.ssl.protocol=TLS").unwrap();
}

#[tokio::test]
async fn a_client_that_was_not_polled_renews_its_session_before_it_sends() {
    let files = Certificates::generate();
    let (site, address) = secured_site(&files, "SASL_PLAINTEXT", "connections.max.reauth.ms=2000");
    let _broker = site.start();
    let properties = login("SCRAM-SHA-512", "alice", PASSWORD) + "security.protocol=SASL_PLAINTEXT";
    let config = ClientConfig::new(vec![address.to_string().parse().unwrap()], "test", 1);
    let mut driver = Driver::with_security(
        Admin::new(config, 30_000),
        1 << 20,
        &ClientSecurity::load(files.file(&properties)).unwrap(),
    );
    for idle_ms in [0, 2_100] {
        tokio::time::sleep(Duration::from_millis(idle_ms)).await;
        let (admin, now) = driver.machine_now();
        admin.call(now, AdminCall::DescribeTopics { topics: None });
        assert!(matches!(driver.next().await, DriverEvent::Event(event) if event.result.is_ok()));
    }
    assert!(!site.read_log().contains("session expired"));
}

#[test]
fn unauthenticated_peers_get_little_memory_and_time() {
    let closes = |peer: &mut Connection, seconds| {
        matches!(peer.reply(Duration::from_secs(seconds)), Reply::Closed)
    };
    let stalled = [("SSL", [0x16, 3, 1]), ("SASL_PLAINTEXT", [0; 3])].map(|(protocol, start)| {
        let files = Certificates::generate();
        let (site, address) = secured_site(&files, protocol, "max.connections.per.ip=1");
        let broker = site.start();
        if protocol != "SSL" {
            let mut large = Connection::to(address);
            large.send_bytes(&16_385_u32.to_be_bytes()).unwrap();
            assert!(closes(&mut large, 5));
        }
        let mut peer = Connection::to(address);
        peer.send_bytes(&start).unwrap();
        assert!(
            closes(&mut Connection::to(address), 5) && !closes(&mut peer, 0),
            "the stalled peer counts against the limit"
        );
        (broker, peer, files)
    });
    for (broker, mut peer, _files) in stalled {
        assert!(closes(&mut peer, 30));
        assert!(Connection::to(broker.address()).has_broker());
    }
}

/// The Java consumer advances a login only inside `poll`.
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn login_may_pause_between_its_steps() {
    let files = Certificates::generate();
    let plain = "sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN\nlistener.name.secure.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required user_bob=\"secret\";\n";
    let (site, address) = secured_site(&files, "SASL_SSL", plain);
    let _broker = site.start();
    let work = || std::thread::sleep(Duration::from_secs(12));
    let mut tls = files.begin_handshake(address).unwrap();
    work();
    tls.conn.complete_io(&mut tls.sock).unwrap();
    let mut client = Connection::over_tls(tls).unwrap();
    work();
    let handshake = SaslHandshakeRequestData::default().with_mechanism("PLAIN".to_owned().into());
    assert_eq!(client.call(1, &handshake).unwrap().error_code, 0);
    work();
    let login = SaslAuthenticateRequestData::default().with_auth_bytes("\0bob\0secret".into());
    assert_eq!(client.call(1, &login).unwrap().error_code, 0);
    assert!(client.has_broker());
}

#[test]
fn a_security_setting_that_cannot_take_effect_stops_the_start() {
    let files = Certificates::generate();
    let load = |more: &str| {
        secured_site(&files, "SASL_SSL", more);
        let loaded = NodeConfig::load(&files.directory().join("node/server.properties"), &[]);
        assert!(!format!("{loaded:?}").contains(PASSWORD));
        loaded
            .map(|config| config.notes.join("\n"))
            .map_err(|error| error.to_string())
    };
    assert!(
        load("ssl.client.auth=required")
            .unwrap()
            .contains("set listener.name.secure.ssl.client.auth")
    );
    fs::write(files.pem("jks"), [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]).unwrap();
    let entry = jaas("PLAIN", "a", PASSWORD, "");
    let plain = "sasl.enabled.mechanisms=PLAIN\nlistener.name.secure.plain.sasl.jaas.config";
    for (setting, cause) in [
        (files.key_store("jks").as_str(), "keytool -importkeystore"),
        (&files.key_store("missing"), "cannot read"),
        (&files.key_store("ca"), "no readable private key"),
        (
            &format!("sasl.enabled.mechanisms=PLAIN\nsasl.jaas.config={entry}"),
            "plain.sasl.jaas.config is missing",
        ),
        (
            &format!("{plain}={}", entry.trim_end_matches(';')),
            "expected one entry",
        ),
        (
            &format!("{plain}={}", jaas("PLAIN", "a", "b", "user_a=\"${env:A}\"")),
            "placeholder",
        ),
        (
            &format!("seedlog.scram.initial.users=alice:{PASSWORD}"),
            "SCRAM-SHA-256=[",
        ),
        ("ssl.keystore.type=PKCS11", "not supported"),
        ("ssl.enabled.protocols=TLSv1.1", "must include"),
        (
            "ssl.cipher.suites=TLS_RSA_WITH_NULL_MD5",
            "TLS_AES_128_GCM_SHA256",
        ),
        ("ssl.provider=BCJSSE", "not supported"),
        ("ssl.client.auht=required", "unknown security setting"),
        ("ssl.principal.mapping.rules=RULE:x", "expected DEFAULT"),
        (
            "listener.name.SECURE.ssl.client.auth=required",
            "lower case",
        ),
        ("listener.name.secure.ssl.client.auth=yes", "must be one of"),
        (
            "listener.name.secure.ssl.client.auth=required\nssl.truststore.location=",
            "needs ssl.truststore",
        ),
        (
            "listener.name.secure.scram-sha-512.sasl.server.callback.handler.class=Ldap",
            "not supported",
        ),
        ("sasl.enabled.mechanisms=SCRAM-SHA-512,GSSAPI", "GSSAPI"),
        (
            "sasl.enabled.mechanisms=PLAIN",
            "plain.sasl.jaas.config is missing",
        ),
    ] {
        assert_rejected(load(setting), cause);
    }
}
