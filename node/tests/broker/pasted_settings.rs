//! Settings with the leftovers of other setups, and with the slips of copying and pasting.

use std::fs;

use seedlog_server::config::NodeConfig;
use seedlog_test_support::{
    broker::{Site, free_ports},
    paths::temp_dir,
    security::{Certificates, PASSWORD, assert_rejected, jaas, login, secured_site},
    shell,
};

/// Returns the warnings about a file, or its errors.
fn load(lines: &str) -> Result<String, String> {
    let dir = temp_dir();
    let file = dir.path().join("server.properties");
    let base = format!(
        "listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs={}",
        dir.path().display()
    );
    fs::write(&file, format!("{base}\n{lines}\n")).unwrap();
    let loaded = NodeConfig::load(&file, &[]);
    loaded
        .map(|it| it.notes.join("\n"))
        .map_err(|it| it.to_string())
}

fn secured(files: &Certificates, protocol: &str, lines: &str) -> Result<String, String> {
    load(&format!(
        "listeners=SECURE://127.0.0.1:0\nlistener.security.protocol.map=SECURE:{protocol}\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512\n{}{}{lines}",
        files.key_store("node"),
        files.trust_store("ca")
    ))
}

#[test]
fn lines_that_kafka_ignores_get_a_warning_each() {
    let files = Certificates::generate();
    let own = jaas(
        "PLAIN",
        "bob",
        PASSWORD,
        &format!("user_bob=\"{PASSWORD}\""),
    );
    let other = jaas(
        "PLAIN",
        "eve",
        PASSWORD,
        &format!("user_eve=\"{PASSWORD}\""),
    );
    let ignored = [
        ("sasl.jaas.config", other.as_str()),
        ("sasl.mechanism", "PLAIN"),
        ("listener.name.secure.sasl.mechanism", "PLAIN"),
        ("listener.name.secure.sasl.jaas.config", &other),
        (
            "listener.name.secure.gssapi.sasl.server.callback.handler.class",
            "a.B",
        ),
        ("listener.name.gone.plain.sasl.jaas.config", &other),
        ("listener.name.gone.ssl.keystore.location", "/gone.jks"),
        ("zookeeper.connect", "localhost:2181"),
    ];
    let (site, address) = secured_site(&files, "SASL_PLAINTEXT", "");
    let [controller] = free_ports();
    site.configure(&format!(
        "\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{plain},SECURE://{address},CONTROLLER://{controller}\nadvertised.listeners=PLAINTEXT://{plain}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURE:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\nlistener.name.secure.plain.sasl.jaas.config={own}",
        plain = site.address()
    ));
    for (name, value) in ignored {
        site.configure(&format!("{name}={value}"));
    }
    let _node = site.start();

    let create = |user| {
        let client = login("PLAIN", user, PASSWORD) + "security.protocol=SASL_PLAINTEXT";
        files.run(address, &client, "topic create t", "")
    };
    assert_rejected(create("eve"), "cannot connect");
    create("bob").unwrap();
    let log = site.read_log();
    for (name, _) in ignored {
        let warnings = [
            format!(" {name} has no effect"),
            format!(" {name} is ignored"),
        ];
        assert!(warnings.iter().any(|it| log.contains(it)), "{name}: {log}");
    }
    assert!(log.contains("advertised.listeners lacks SECURE") && !log.contains(PASSWORD));
}

#[test]
fn a_leftover_that_guards_access_or_data_stops_the_start() {
    let files = Certificates::generate();
    for (protocol, line, cause) in [
        (
            "SSL",
            "listener.name.renamed.ssl.client.auth=required",
            "no listener has this name",
        ),
        (
            "SSL",
            "listener.name.secrue.ssl.enabled.protocols=TLSv1.3",
            "no listener has this name",
        ),
        (
            "SSL",
            "listener.name.secure.security.protocol=SASL_SSL",
            "unknown security setting",
        ),
        ("SSL", "advertised.listeners=", "advertised.listeners"),
        ("PLAINTEXT", "zookeeper.connect=localhost:2181", "ZooKeeper"),
    ] {
        assert_rejected(secured(&files, protocol, line), cause);
    }
    let mutual = "ssl.client.auth=required\nlistener.name.renamed.ssl.client.auth=required";
    assert!(
        secured(&files, "SSL", mutual)
            .unwrap()
            .contains("no such listener")
    );
}

#[test]
fn invisible_characters_beside_a_setting_do_not_change_it() {
    let dir = temp_dir();
    let site = Site::standalone(
        dir.path(),
        "\u{a0}log.retention.hours\u{200b}=\u{a0}720\u{200b}",
    );
    let node = site.start();
    let list = shell::run(
        &node.address().to_string(),
        "config list --broker 1 --all",
        b"",
    );
    let list = String::from_utf8(list.stdout).unwrap();
    let row = ["log.retention.hours", "static", "720"];
    assert!(
        list.lines().any(|it| it.split_whitespace().eq(row)),
        "{list}"
    );

    // This note shows that the name was recognised, and the lack of an error that its value is a number.
    for blank in [
        '\u{a0}', '\u{200b}', '\u{2060}', '\u{3000}', '\u{feff}', '\u{200e}',
    ] {
        for form in [
            "~N=720",
            "N~=720",
            "N ~= 720",
            "N=~720",
            "N=720~ ",
            "~# note\nN=7\\~\n~20",
        ] {
            let line = form
                .replace('N', "log.retention.hours")
                .replace('~', &blank.to_string());
            let notes = load(&format!("log.retention.ms=1\n{line}")).unwrap();
            assert_eq!(
                notes,
                "log.retention.hours has no effect because log.retention.ms is set too"
            );
        }
    }
    for (line, shown) in [
        ("log.retention.hours=7\u{200b}20", "U+200B"),
        ("log.retention.hours=1\u{a0}720", r"1\u{a0}720"),
        ("log.retention.hours＝720", "U+FF1D"),
        ("log.retention.h\u{43e}urs=720", r"h\u{43e}urs"),
        ("ssl.client.auth＝required", "U+FF1D"),
    ] {
        assert_rejected(load(line), shown);
    }
}

#[test]
fn a_near_miss_that_would_keep_more_data_stops_the_start() {
    for line in [
        "log.retention.hour=720",
        "log.retention.days=30",
        "LOG_RETENTION_HOURS=720",
        "export KAFKA_LOG_RETENTION_HOURS=720",
        "retention.ms=-1",
        "log.retention.hours=1\nretention.ms=7200000",
        "cleanup.policy=compact",
        "min.in.sync.replicas=2",
        "delete.topics.enable=false",
    ] {
        assert_rejected(load(line), "could lose data");
    }
    for line in ["authorizer.class.nam=x", "ssl.client.auht=required"] {
        assert_rejected(load(line), "unknown security setting");
    }
    for line in [
        "retention.ms=5",
        "retention.bytes=5",
        "log.retention.days=7",
        "log.retention.ms=5\nlog.retention.hour=720",
        "cleanup.policy=delete",
        "num.partitons=3",
    ] {
        assert_ne!(load(line).unwrap(), "", "{line}");
    }
}

#[test]
fn an_unresolved_placeholder_is_no_password() {
    let user = |password| {
        format!("seedlog.scram.initial.users=SCRAM-SHA-512=[name=a,password={password}]")
    };
    for (line, cause) in [
        (user("${env:hunter2}"), "does not declare"),
        (user("${ADMIN_PASSWORD}"), "is not expanded"),
        (
            "super.users=User:${env:ADMIN}".to_owned(),
            "does not declare",
        ),
        (
            "listener.name.a.ssl.key.password=${env:hunter2}".to_owned(),
            "does not declare",
        ),
    ] {
        let error = load(&line).unwrap_err();
        assert!(
            error.contains(cause) && !error.contains("hunter2"),
            "{error}"
        );
    }
    assert!(
        load("broker.rack=${env:RACK}")
            .unwrap()
            .contains("used literally")
    );
}

#[test]
fn curly_quotes_do_not_become_part_of_a_password() {
    let files = Certificates::generate();
    let entry = |value: &str| jaas("PLAIN", "a", "b", &format!("user_a={value}"));
    for value in ["“x”", "‘x’", "„x y“", "\"x”", "“x\""] {
        let lines = format!(
            "sasl.enabled.mechanisms=PLAIN\nlistener.name.secure.plain.sasl.jaas.config={}",
            entry(value)
        );
        assert_rejected(secured(&files, "SASL_SSL", &lines), "curly quotes");
    }
    let users = "seedlog.scram.initial.users=SCRAM-SHA-512=[name=a,password=“x”]";
    assert_rejected(secured(&files, "SASL_SSL", users), "curly quotes");

    // Within straight quotes they are meant.
    let (site, address) = secured_site(&files, "SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN\n");
    site.configure(&format!(
        "\nlistener.name.secure.plain.sasl.jaas.config={}",
        entry("\"“x”\"")
    ));
    let _node = site.start();
    let client = login("PLAIN", "a", "“x”") + "security.protocol=SASL_PLAINTEXT";
    files.run(address, &client, "topic list", "").unwrap();
    let curly = client.replace("\"“x”\"", "“x”");
    assert_rejected(files.run(address, &curly, "topic list", ""), "curly quotes");
}

#[test]
fn no_message_repeats_a_pasted_key_or_password() {
    let files = Certificates::generate();
    let pem = fs::read_to_string(files.pem("node")).unwrap();
    let pasted = format!("ssl.keystore.key={pem}{PASSWORD}\npass.phrase\n");
    let parts = pem
        .lines()
        .filter(|it| !it.starts_with('-'))
        .map(|it| it.trim_end_matches('='));
    let parts = Vec::from_iter(
        parts
            .filter(|it| it.len() > 7)
            .chain([PASSWORD, "pass.phrase"]),
    );
    let check = |text: &str, hint: &str| {
        assert!(
            text.contains(hint) && !parts.iter().any(|it| text.contains(it)),
            "{text}"
        );
    };

    let dir = temp_dir();
    let site = Site::standalone(dir.path(), &pasted);
    let node = site.start();
    check(&site.read_log(), "ignoring line 3, 4, 5");

    let address = node.address().to_string();
    let file = files.file(&format!("security.protocol=PLAINTEXT\n{pasted}"));
    for (line, hint) in [
        ("topic list --command-config", "line 3"),
        ("config set --broker 1 --file", "line 3 is not"),
    ] {
        let output = shell::run(&address, &format!("{line} {}", file.display()), b"");
        check(&shell::errors(&output), hint);
    }
    for line in [
        "kafka-topics @ --list --command-config",
        "kafka-configs @ --alter --broker 1 --add-config-file",
    ] {
        let output = shell::tool(&address, &format!("{line} {}", file.display()), "");
        check(&shell::errors(&output), "line 3");
    }

    let swallowed = format!("\\\nssl.key.password={PASSWORD}");
    let client = files.client("SSL", &format!("ssl.keystore.location=a{swallowed}"));
    check(
        &files
            .run(node.address(), &client, "topic list", "")
            .unwrap_err(),
        "runs on into",
    );
    for (lines, hint) in [
        (format!("num.partitions=3{swallowed}"), "runs on into"),
        (
            format!("node.id=1 ssl.key.password={PASSWORD}"),
            "runs on into",
        ),
        (format!("ssl.key.password{PASSWORD}"), "line 3"),
        (
            format!("ssl.client.auth={}", pem.replace('\n', " ")),
            "private key",
        ),
        (
            format!("listeners=SSL://127.0.0.1:0\nssl.keystore.certificate.chain={pem}\n{pasted}"),
            "backslash",
        ),
    ] {
        check(&load(&lines).unwrap_err(), hint);
    }
    let overrides = [format!("ssl.key.password:{PASSWORD}")];
    let error = NodeConfig::load(&files.file(""), &overrides).unwrap_err();
    check(&error.to_string(), "--override ssl.key.password: expected");
}
