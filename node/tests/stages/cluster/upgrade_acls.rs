//! ACLs that an earlier release has stored and ignored.

use std::{fs, net::SocketAddr, path::Path};

use seedlog_core::protocol::messages::{
    CreateAclsRequestData, MetadataRequestData, MetadataRequestTopic, SaslAuthenticateRequestData,
    SaslHandshakeRequestData, create_acls_request::AclCreation,
};
use seedlog_test_support::{
    broker::{Site, free_ports},
    features::{eventually, text},
    linking::Side,
    paths,
    raw::Connection,
    status::Status,
    trio::{TOPIC, Trio},
};

use crate::{scenarios::Setting, upgrade::old_binary};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Adds a listener on which `alice` logs in with PLAIN.
fn add_user_listener(site: &Site, address: SocketAddr) {
    let settings = fs::read_to_string(site.log().with_file_name("server.properties"));
    for line in settings.expect("the site has settings").lines() {
        match line.split('=').next() {
            Some("listeners" | "advertised.listeners") => {
                site.configure(&format!("{line},USERS://{address}"))
            }
            Some("listener.security.protocol.map") => {
                site.configure(&format!("{line},USERS:SASL_PLAINTEXT"))
            }
            _ => {}
        }
    }
    site.configure(
        "sasl.enabled.mechanisms=PLAIN\nlistener.name.users.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"secret\";",
    );
}

fn log_in(address: SocketAddr) -> Option<Connection> {
    let mut connection = Connection::open(address).ok()?;
    let handshake = SaslHandshakeRequestData::default().with_mechanism(text("PLAIN"));
    connection.call(1, &handshake).ok()?;
    let token = SaslAuthenticateRequestData::default().with_auth_bytes("\0alice\0secret".into());
    (connection.call(1, &token).ok()?.error_code == 0).then_some(connection)
}

/// The old release stores a DENY for a subnet and ignores it. All brokers decide alike at each step.
pub(crate) fn stored_subnet(setting: &Setting) -> String {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                      allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS\n";
    let mut trio = Trio::with(&setting.dir, setting.session_timeout_ms, None, authorizer);
    let listeners: [SocketAddr; 3] = free_ports();
    for (id, listener) in (1..=3).zip(listeners) {
        add_user_listener(trio.site(id), listener);
        trio.install(id, &old_binary());
    }
    trio.begin();
    let side = Side(trio.addresses());
    side.ok(&format!("acl add 'User:*' -t {TOPIC} --operation all"));
    let deny = AclCreation {
        resource_type: 2,
        resource_name: text(TOPIC),
        resource_pattern_type: 3,
        principal: text("User:*"),
        host: text("127.0.0.0/8"),
        operation: 2,
        permission_type: 2,
        ..Default::default()
    };
    let request = CreateAclsRequestData::default().with_creations(vec![deny]);
    side.call(3, &request, |it| it.results[0].error_code);
    let await_code = |code: i16| {
        let request = MetadataRequestData::default().with_topics(Some(vec![
            MetadataRequestTopic::default().with_name(Some(text(TOPIC))),
        ]));
        for listener in listeners {
            eventually(&format!("error code {code} at {listener}"), || {
                let response = log_in(listener)?.call(9, &request).ok()?;
                (response.topics[0].error_code == code).then_some(())
            });
        }
    };
    let mut restart = |id, binary: &Path| {
        assert!(trio.stop(id).success());
        trio.install(id, binary);
        trio.start(&[id]);
        trio.await_in_sync();
        eventually("the rolling check", || {
            side.shell("seedlog cluster status --check --rolling").ok()
        });
    };

    for id in 1..=3 {
        await_code(0);
        let another = "acl add bob -t t --operation read --deny --host 10.0.0.0/8";
        side.fails(another, "seedlog.metadata.version=8");
        restart(id, &paths::binary());
    }
    await_code(TOPIC_AUTHORIZATION_FAILED);
    Status::await_passed(side.0[0], &[]);

    restart(2, &old_binary());
    await_code(0);
    Status::await_failed(side.0[0], &[], &["1 DENY ACL(s) name a subnet"]);
    "denied by all brokers or by none".to_owned()
}
