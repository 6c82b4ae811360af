//! TLS; and SCRAM and ACLs through Kafka's tools.

use std::fs;

use seedlog_test_support::{
    broker::{Site, free_ports},
    security::{Certificates, PASSWORD, assert_rejected, login, secured_site},
    shell::{errors, tool},
};

#[test]
fn a_client_certificate_is_verified_and_names_the_principal() {
    let files = Certificates::generate();
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ALICE\n\
        ssl.principal.mapping.rules=RULE:CN=(a.*),O=Tests/$1/U,DEFAULT";
    for (mode, without_certificate) in [
        ("required", "CertificateRequired"),
        ("requested", "uthoriz"),
    ] {
        let (site, address) = secured_site(
            &files,
            "SSL",
            &format!("listener.name.secure.ssl.client.auth={mode}\n{acls}"),
        );
        let _broker = site.start();
        let create =
            |more: &str| files.run(address, &files.client("SSL", more), "topic create t", "");
        assert_rejected(create(""), without_certificate);
        assert_rejected(create(&files.key_store("expired")), "CertificateExpired");
        assert_rejected(create(&files.key_store("foreign")), "fatal alert");
        assert_rejected(create(&files.key_store("bob")), "uthoriz");
        assert_rejected(files.run(address, "", "topic list", ""), "requires TLS");
        let inline = fs::read_to_string(files.pem("alice"))
            .unwrap()
            .replace('\n', " ");
        create(&format!(
            "ssl.keystore.key={inline}\nssl.keystore.certificate.chain={inline}"
        ))
        .unwrap();
    }
}

#[test]
fn a_created_user_gets_only_the_granted_access() {
    let (files, [plain, secure]) = (Certificates::generate(), free_ports());
    let settings = format!(
        "listeners=PLAINTEXT://{plain},SASL_PLAINTEXT://{secure}\nsasl.enabled.mechanisms=SCRAM-SHA-512\nsuper.users=User:ANONYMOUS\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    );
    let site = Site::with(&files.directory().join("node"), plain, &settings);
    let _node = site.start();
    for line in [
        &format!(
            "kafka-configs @ --alter --user alice --add-config SCRAM-SHA-512=[iterations=4097,password={PASSWORD}]"
        ),
        "kafka-acls @ --add --allow-principal User:alice --producer --topic shop --resource-pattern-type PREFIXED",
        "kafka-acls @ --add --deny-principal User:alice --operation Write --operation DescribeConfigs --topic shop2",
    ] {
        let output = tool(&plain.to_string(), line, "");
        assert!(output.status.success(), "{output:?}");
    }
    for (password, status) in [(PASSWORD, 0), ("wrong", 1)] {
        let file = files.file(
            &(login("SCRAM-SHA-512", "alice", password) + "security.protocol=SASL_PLAINTEXT"),
        );
        let line = format!("kafka-cluster cluster-id @ --config {}", file.display());
        let output = tool(&secure.to_string(), &line, "");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert_eq!(errors(&output).contains("invalid credentials"), status == 1);
    }
    let client = files.file(&login("SCRAM-SHA-512", "alice", PASSWORD));
    for (topic, status) in [("shop1", 0), ("shop2", 1), ("other", 1)] {
        let line = format!(
            "kafka-console-producer @ --topic {topic} --producer.config {} --producer-property security.protocol=SASL_PLAINTEXT",
            client.display()
        );
        let output = tool(&secure.to_string(), &line, "x\n");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
    }
}
