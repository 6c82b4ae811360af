//! HTTPS, authentication and ACLs.

use base64::{Engine, prelude::BASE64_STANDARD};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    issuer::{FLAWED, Issuer, Key},
    security::{Certificates, PASSWORD, jaas, login},
};
use serde_json::json;

use super::{Client, ON, address_and_order, record};

const ACLS: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:alice\n";

/// Each is also the name of a PLAIN user.
const OPERATIONS: [&str; 6] = [
    "describe",
    "read",
    "write",
    "delete",
    "describe-configs",
    "alter-configs",
];

/// A node with ACLs and the one listener `SECURE`. Its super user is alice.
struct Setup {
    files: Certificates,
    site: Site,
}

impl Setup {
    fn new(protocol: &str, more: &str) -> Self {
        let (files, [address]) = (Certificates::generate(), free_ports());
        let users = OPERATIONS
            .map(|it| format!("user_{it}=\"{PASSWORD}\""))
            .join(" ");
        let settings = format!(
            "{ON}{ACLS}listeners=SECURE://{address}\ninter.broker.listener.name=SECURE\n\
             listener.security.protocol.map=SECURE:{protocol},PLAINTEXT:PLAINTEXT\n\
             sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512\nlistener.name.secure.plain.sasl.jaas.config={}\n\
             seedlog.scram.initial.users=SCRAM-SHA-512=[name=alice,password={PASSWORD}]\n{}{}{more}",
            jaas("PLAIN", "read", PASSWORD, &users),
            files.key_store("node"),
            files.trust_store("ca")
        );
        let site = Site::with(&files.directory().join("node"), address, &settings);
        Self { files, site }
    }

    fn anonymous(&self) -> Client<'_> {
        let mut client = Client::of(&self.site);
        client.tls = Some(&self.files);
        client
    }

    fn user(&self, name: &str, password: &str) -> Client<'_> {
        let encoded = BASE64_STANDARD.encode(format!("{name}:{password}"));
        self.anonymous()
            .with_header(&format!("Authorization: Basic {encoded}"))
    }

    fn run(&self, protocol: &str, more: &str, command: &str) -> Result<String, String> {
        let mut command = command.to_owned();
        if command.starts_with("schema ") {
            command = format!(
                "{command} --schema-registry https://{}",
                self.anonymous().address
            );
        }
        self.files.run(
            self.site.address(),
            &self.files.client(protocol, more),
            &command,
            "",
        )
    }

    fn admin(&self, command: &str) -> String {
        self.run(
            "SASL_SSL",
            &login("SCRAM-SHA-512", "alice", PASSWORD),
            command,
        )
        .unwrap()
    }
}

#[test]
fn a_secured_node_starts_only_if_the_registrys_listener_is_unambiguous() {
    const SETTING: &str = "seedlog.schema.registry.security.listener";
    let [plain, secure] = free_ports();
    let both = format!("listeners=PLAINTEXT://{plain},SECURE://{secure}\n");
    for (protocol, more) in [
        ("PLAINTEXT", String::new()),
        ("SASL_PLAINTEXT", String::new()),
        ("SASL_SSL", format!("{both}authorizer.class.name=")),
        ("SASL_SSL", format!("{SETTING}=OTHER")),
    ] {
        let (status, log) = Setup::new(protocol, &more).site.start_rejected();
        assert!(
            status == Some(2) && log.contains(SETTING),
            "{protocol} {more}: {status:?} {log}"
        );
    }
    let setup = Setup::new("SASL_SSL", &format!("{both}{SETTING}=SECURE"));
    let _broker = setup.site.start();
    setup.anonymous().check("GET /subjects => error 401");
    setup.user("alice", PASSWORD).check("GET /subjects => []");
}

#[test]
fn basic_authentication_accepts_only_current_plain_and_scram_passwords() {
    let setup = Setup::new("SASL_SSL", "");
    let _broker = setup.site.start();
    for name in ["alice", "read"] {
        setup.user(name, PASSWORD).check("GET /subjects => []");
        setup
            .user(name, "wrong")
            .check("GET /subjects => error 401");
        setup.user(name, "").check("GET /subjects => error 401");
    }
    setup.user("bob", PASSWORD).check("GET / => error 401");
    for value in ["", "Basic", "Basic !", "Bearer a.b.c"] {
        setup
            .anonymous()
            .with_header(&format!("Authorization: {value}"))
            .check("GET / => error 401");
    }
    assert!(
        !Client::of(&setup.site)
            .send("GET / HTTP/1.0\r\n\r\n")
            .contains("HTTP")
    );

    let accepts = |password| setup.user("bob", password).call("GET /") == json!({});
    for password in ["first-secret", "second-secret"] {
        setup.admin(&format!(
            "user set bob --password-file {}",
            setup.files.file(password).display()
        ));
        wait_until("the new password", || accepts(password));
    }
    assert!(!accepts("first-secret"));
    setup.admin("user delete bob");
    wait_until("the deletion", || !accepts("second-secret"));
    let log = setup.site.read_log();
    assert!(
        log.contains("schema registry request denied") && !log.contains("-secret"),
        "{log}"
    );
}

#[test]
fn a_valid_bearer_token_names_the_principal() {
    let issuer = Issuer::start(Key::ec);
    let setup = Setup::new("SASL_SSL", &issuer.broker_settings("secure"));
    let _broker = setup.site.start();
    let bearer = |name| {
        let token = issuer.state().token(name);
        setup
            .anonymous()
            .with_header(&format!("Authorization: Bearer {token}"))
    };
    wait_until("the issuer's keys", || {
        bearer("alice").call("GET /") == json!({})
    });
    bearer("alice").check("POST /subjects/a/versions int => id 1");
    bearer("bob").check("GET /schemas/ids/1 => error 40301 User:bob");
    for (flaw, _) in FLAWED {
        bearer(flaw).check("GET / => error 401");
    }
    // These users exist, but the listener offers neither of their mechanisms.
    for name in ["alice", "read"] {
        setup.user(name, PASSWORD).check("GET / => error 401");
    }
    assert!(!setup.site.read_log().contains("eyJ"));
}

#[test]
fn a_valid_client_certificate_names_the_principal() {
    let setup = Setup::new(
        "SSL",
        "ssl.client.auth=requested\nssl.principal.mapping.rules=RULE:CN=(.*),O=Tests/$1/",
    );
    let broker = setup.site.start();
    let command = format!(
        "schema register a {} --type avro",
        setup.files.file("\"int\"").display()
    );
    let register = |name| setup.run("SSL", &setup.files.key_store(name), &command);
    register("alice").unwrap();
    let denied = register("bob").unwrap_err();
    assert!(denied.contains("User:bob lacks Write"), "{denied}");
    setup
        .user("alice", PASSWORD)
        .check("GET /schemas/ids/1 => error 40301 User:ANONYMOUS");
    broker.kill();

    setup.site.configure("ssl.client.auth=required");
    let _broker = setup.site.start();
    // A list needs no permission, so only the handshake can fail it.
    let list = |more: &str| setup.run("SSL", more, "schema list --timeout-ms 5000");
    list(&setup.files.key_store("bob")).unwrap();
    list(&setup.files.key_store("expired")).unwrap_err();
    list(&setup.files.key_store("foreign")).unwrap_err();
    list("").unwrap_err();
}

#[test]
fn schema_command_uses_the_sasl_login_and_the_trust_store() {
    let setup = Setup::new("SASL_SSL", "");
    let _broker = setup.site.start();
    setup.admin(&format!(
        "schema register a {} --type avro",
        setup.files.file("\"int\"").display()
    ));
    assert_eq!(setup.admin("schema show --id 1").trim(), "\"int\"");
    for (more, cause) in [
        ("basic.auth.user.info=alice:wrong", "Unauthorized"),
        (&login("PLAIN", "read", PASSWORD), "User:read lacks Read"),
        (&setup.files.trust_store("other-ca"), "certificate"),
    ] {
        let more = login("SCRAM-SHA-512", "alice", PASSWORD) + more;
        let error = setup.run("SASL_SSL", &more, "schema show a").unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn every_endpoint_needs_its_permission() {
    let setup = Setup::new("SASL_SSL", "");
    let _broker = setup.site.start();
    for name in OPERATIONS {
        setup.admin(&format!("acl add {name} --subject a --operation {name}"));
    }
    setup
        .user("alice", PASSWORD)
        .check("POST /subjects/a/versions int => id 1");
    let only = |users: &[&str], requests: &str| {
        for (request, name) in requests
            .lines()
            .flat_map(|it| OPERATIONS.map(|name| (it, name)))
        {
            let expected = if users.contains(&name) {
                "ok"
            } else {
                "error 40301"
            };
            setup
                .user(name, PASSWORD)
                .check(&format!("{request} => {expected}"));
        }
    };
    only(&["write"], "POST /subjects/a/versions long");
    only(
        &["describe", "read", "write", "delete"],
        "GET /subjects/a/versions
        GET /subjects/a/versions/1/referencedby
        GET /schemas/ids/1/subjects
        GET /schemas/ids/1/versions",
    );
    only(
        &["read"],
        "GET /subjects/a/versions/1
        GET /subjects/a/versions/1/schema
        GET /schemas/ids/1
        GET /schemas/ids/1/schema
        POST /subjects/a int
        POST /compatibility/subjects/a/versions int
        POST /compatibility/subjects/a/versions/1 int",
    );
    only(
        &["delete"],
        "DELETE /subjects/a/versions/1\nDELETE /subjects/a\nDELETE /subjects/a?permanent=true",
    );

    let settings = |scope: &str, readers: &[&str], writers: &[&str]| {
        for (kind, body) in [
            ("config", r#"{"compatibility":"NONE"}"#),
            ("mode", r#"{"mode":"READONLY"}"#),
        ] {
            only(writers, &format!("PUT /{kind}{scope} {body}"));
            only(readers, &format!("GET /{kind}{scope}"));
            only(writers, &format!("DELETE /{kind}{scope}"));
        }
    };
    let readers = ["describe-configs", "alter-configs"];
    settings("/a", &readers, &["alter-configs"]);
    settings("", &[], &[]);
    for name in readers {
        setup.admin(&format!("acl add {name} --cluster --operation {name}"));
    }
    settings("", &readers, &["alter-configs"]);
    settings("/b", &[], &[]);
}

#[test]
fn lists_ids_and_references_reveal_only_permitted_subjects() {
    let (setup, (address, order)) = (Setup::new("SASL_SSL", ""), address_and_order());
    let _broker = setup.site.start();
    setup.admin("acl add write --operation read,write --subject shop- --prefixed");
    setup.admin("acl add write --operation all --topic address");
    let [alice, user] = ["alice", "write"].map(|name| setup.user(name, PASSWORD));
    // A lookup by id must find the one permitted subject behind many others.
    for number in 0..20 {
        alice.check(&format!(
            "POST /subjects/hidden-{number}/versions int => id 1"
        ));
    }
    alice.check(&format!(
        r#"POST /subjects/shop-keys/versions int => id 1
        POST /subjects/address/versions {address} => id 2
        PUT /mode/shop-old {{"mode":"IMPORT"}} => ok"#
    ));
    user.check(&format!(
        r#"GET /subjects => ["shop-keys"]
        GET /schemas => [{{"subject":"shop-keys","deleted":false,"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32","schemaType":"AVRO","version":1,"id":1,"schema":"\"int\""}}]
        GET /schemas/ids/1/schema => "int"
        GET /schemas/ids/1/subjects => ["shop-keys"]
        GET /schemas/ids/1/versions => [{{"subject":"shop-keys","version":1}}]
        GET /schemas/ids/2?subject=shop-keys => error 40301
        GET /subjects/address/versions => error 40301
        GET /subjects/unknown/versions => error 40301
        POST /subjects/shop-orders/versions {order} => error 40301 Read on subject address
        POST /subjects/shop-keys {order} => error 40301
        POST /compatibility/subjects/shop-keys/versions?verbose=true {order} => error 40301
        POST /subjects/shop-old/versions long@9 => error 40301 AlterConfigs on the cluster"#
    ));
    setup.admin("acl add write --operation read --subject *");
    user.check(&format!(
        "POST /subjects/shop-orders/versions {order} => id 3"
    ));
    setup.admin("acl add write --deny --operation read --subject shop-orders");
    user.check("GET /schemas/ids/3 => error 40301");
}

#[test]
fn a_readable_schema_does_not_reveal_the_types_that_it_references() {
    let (setup, (address, order)) = (Setup::new("SASL_SSL", ""), address_and_order());
    let _broker = setup.site.start();
    setup.admin("acl add write --operation read,write --subject shop- --prefixed");
    let [alice, user] = ["alice", "write"].map(|name| setup.user(name, PASSWORD));
    alice.check(&format!("POST /subjects/address/versions {address} => id 1\nPOST /subjects/shop-orders/versions {order} => id 2"));
    let mut indirect = record("Invoice", "to", "Address");
    indirect["references"] = json!([{ "name": "Order", "subject": "shop-orders", "version": 1 }]);
    let expect = |result: &str| {
        user.check(&format!(
            "GET /schemas/ids/2 => ok
            GET /schemas/ids/2?format=resolved => {result}
            GET /subjects/shop-orders/versions/1?format=resolved => {result}
            POST /compatibility/subjects/shop-orders/versions?verbose=true int => {result}
            POST /subjects/shop-invoices/versions {indirect} => {result}"
        ))
    };
    expect("error 40301 Read on subject address");
    setup.admin("acl add write --operation read --subject address");
    expect("ok");
}

#[test]
fn an_incompatibility_reveals_its_reasons_only_with_read() {
    let setup = Setup::new("SASL_SSL", "");
    let _broker = setup.site.start();
    setup.admin("acl add write --operation write --subject pay");
    let user = setup.user("write", PASSWORD);
    let stored = record("Salary", "amount", "long");
    user.check(&format!("POST /subjects/pay/versions {stored} => id 1"));
    let request = "POST /subjects/pay/versions int";
    user.check(&format!("{request} => error 409 need Read"));
    assert!(!user.call(request).to_string().contains("Salary"));
    setup.admin("acl add write --operation read --subject pay");
    user.check(&format!("{request} => error 409 Salary"));
}
