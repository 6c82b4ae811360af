//! Configuration from files, variables and providers, in the forms that deployments have it.

use std::{
    fs::{self, File},
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use seedlog_core::protocol::messages::MetadataRequestData;
use seedlog_server::config::NodeConfig;
use seedlog_test_support::{
    broker::Process,
    paths::{binary, temp_dir},
    raw::Connection,
};
use tempfile::TempDir;

const LOOPBACK: &str = "PLAINTEXT://127.0.0.1:0";
const PROVIDERS: &str = "config.providers=e, f, d
config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider";

/// A working directory with a properties file named `conf`.
struct Dir(TempDir);

impl Dir {
    fn new(settings: &str) -> Self {
        let dir = Self(temp_dir());
        dir.write("conf", &format!("listeners={LOOPBACK}\n{settings}"));
        dir
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    /// Formats first, and returns the log if the node does not start.
    fn start(&self, line: &str, variables: &[(&str, &str)]) -> Result<Process, String> {
        if let Some(flags) = line.strip_prefix("start") {
            let mut format = Command::new(binary());
            format.arg("format").args(flags.split_whitespace());
            format.envs(variables.iter().copied());
            // The start reports invalid settings too.
            format.current_dir(self.0.path()).output().unwrap();
        }
        let mut command = Command::new("nohup");
        command
            .arg(binary())
            .args(line.split(' '))
            .envs(variables.iter().copied())
            .current_dir(self.0.path());
        let log = File::create(self.0.path().join("log")).unwrap();
        let mut process = Process::spawn(command.stdout(Stdio::piped()).stderr(log));
        match process.ready(Duration::from_secs(60)) {
            true => Ok(process),
            false => Err(self.read("log")),
        }
    }
}

fn id_and_rack(process: &Process) -> (i32, String) {
    let metadata = Connection::to(process.address())
        .call(9, &MetadataRequestData::default())
        .unwrap();
    let broker = &metadata.brokers[0];
    (
        broker.node_id,
        broker
            .rack
            .as_ref()
            .map_or("", |rack| rack.as_str())
            .to_owned(),
    )
}

#[test]
fn every_encoding_and_line_end_gives_the_same_settings() {
    let dir = temp_dir();
    let file = dir.path().join("conf");
    let lines = [
        "broker.rack=Zürich\\ud83c\\udf31 \t",
        "# größer",
        "log.dirs=/a/\\",
        "  b ",
        "metadata.log.dir=/a/b ",
        "listeners=PLAINTEXT://127.0.0.1:0",
    ];
    for end in ["\n", "\r\n", "\r"] {
        let text = lines.join(end);
        let marked = format!("\u{feff}{text}");
        let latin_1 = |text: &str| Vec::from_iter(text.chars().map(|it| u8::try_from(it).unwrap()));
        fs::write(&file, latin_1(&text)).unwrap();
        let error = NodeConfig::load(&file, &[]).unwrap_err().to_string();
        assert!(error.contains("line 1 is not UTF-8"), "{error}");

        let encodings: [Vec<u8>; 5] = [
            [latin_1(&format!("# größer{end}")), text.clone().into()].concat(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
            text.into(),
        ];
        for bytes in encodings {
            fs::write(&file, &bytes).unwrap();
            let config = NodeConfig::load(&file, &[]).unwrap();
            assert_eq!(
                config.broker_config(&[]).rack.unwrap(),
                "Zürich🌱",
                "{bytes:?}"
            );
            assert_eq!(config.log_dirs[0].to_str(), Some("/a/b"));
            assert_eq!(config.notes, [""; 0]);
        }
    }
}

#[test]
fn variables_configure_a_node_unless_it_has_a_file() {
    let dir = Dir::new("log.dirs=first\nlog.dirs=from-file\nbroker.tag='1'");
    assert!(dir.start("start", &[]).unwrap_err().contains("--config"));
    let variables = [
        ("KAFKA_LISTENERS", LOOPBACK),
        ("KAFKA_NODE_ID", "7"),
        ("KAFKA_LOG_DIRS", "from-env"),
        ("KAFKA_BROKER_RACK", "\\u0041 "),
        ("KAFKA_A_B__C___D", "hunter2"),
        ("KAFKA_FORGED\nLINE", "1"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g"),
    ];
    assert_eq!(
        id_and_rack(&dir.start("start", &variables).unwrap()),
        (7, "A".into())
    );
    assert!(dir.read("from-env/meta.properties").contains("node.id=7"));
    let mut log = dir.read("log");
    assert_eq!(
        id_and_rack(&dir.start("start --config conf", &variables).unwrap()),
        (1, String::new())
    );
    log += &dir.read("log");
    for warning in [
        "unknown setting a.b_c-d",
        "the quotes are part of the value",
        "KAFKA_HEAP_OPTS has no effect",
        "KAFKA_LOG_DIRS, KAFKA_NODE_ID",
        "log.dirs is set more than once; line 3",
        "unknown setting forged\\nline",
    ] {
        assert!(
            log.contains(warning) && !log.contains("hunter2"),
            "{warning}: {log}"
        );
    }
}

#[test]
fn no_spelling_of_a_security_setting_gives_an_open_node() {
    const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let dir = Dir::new("log.dirs=data\nLISTENER.SECURITY.PROTOCOL.MAP=PLAINTEXT:SASL_PLAINTEXT");
    let log = dir.start("start --config conf", &[]).unwrap_err();
    assert!(
        log.contains("LISTENER.SECURITY.PROTOCOL.MAP: unknown security"),
        "{log}"
    );

    let dir = Dir::new("log.dirs=data");
    for (line, variable, value, cause) in [
        (
            "start",
            "KAFKA_CFG_AUTHORIZER_CLASS_NAME",
            AUTHORIZER,
            "remove CFG_",
        ),
        (
            "start",
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
            "PLAINTEXT:SASL_SSL",
            "remove CFG_",
        ),
        (
            "start",
            "KAFKA_AUTHORIZER_CLASSNAME",
            AUTHORIZER,
            "unknown security",
        ),
        (
            "start --config conf",
            "KAFKA_AUTHORIZER_CLASS_NAME",
            AUTHORIZER,
            "move it to the file",
        ),
    ] {
        let variables = [
            ("KAFKA_LISTENERS", LOOPBACK),
            ("KAFKA_LOG_DIRS", "data"),
            (variable, value),
        ];
        let log = dir.start(line, &variables).unwrap_err();
        assert!(log.contains(cause), "{variable}: {log}");
    }
}

#[test]
fn variables_of_bitnami_apply_or_stop_the_start() {
    let dir = Dir::new("");
    let plain = [
        ("KAFKA_CFG_LISTENERS", LOOPBACK),
        ("KAFKA_CFG_NODE_ID", "7"),
        ("KAFKA_CFG_BROKER_RACK", "west"),
        ("KAFKA_LOGS_DIRS", "data"),
        ("KAFKA_CLIENT_USERS", "unused"),
    ];
    assert_eq!(
        id_and_rack(&dir.start("start", &plain).unwrap()),
        (7, "west".into())
    );
    assert!(dir.read("data/meta.properties").contains("node.id=7"));

    let sasl = [
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
        ("KAFKA_LOG_DIRS", "secured"),
    ];
    for (base, variable, value, cause) in [
        (&plain[..], "KAFKA_NODE_ID", "8", "node.id has one value"),
        (
            &plain,
            "KAFKA_NODE_ID_COMMAND",
            "echo 8",
            "set KAFKA_NODE_ID",
        ),
        (
            &plain,
            "KAFKA_EXTRA_FLAGS",
            "--override a=b",
            "pass the flags",
        ),
        (&plain, "KAFKA_MOUNTED_CONF_DIR", "config", "--config"),
        (
            &plain,
            "KAFKA_INITIAL_CONTROLLERS",
            "7@a:1:x,8@b:1:y",
            "one voter",
        ),
        (
            &plain,
            "ALLOW_PLAINTEXT_LISTENER",
            "no",
            "secure a listener",
        ),
        (
            &sasl,
            "KAFKA_CLIENT_PASSWORDS",
            "hunter2",
            "seedlog.scram.initial.users",
        ),
        (
            &sasl,
            "KAFKA_CONTROLLER_PASSWORD_FILE",
            "secret",
            "sasl.jaas.config",
        ),
    ] {
        let log = dir
            .start("start", &[base, &[(variable, value)]].concat())
            .unwrap_err();
        assert!(
            log.contains(cause) && !log.contains("hunter2"),
            "{variable}: {log}"
        );
    }
}

#[test]
fn service_links_of_kubernetes_are_no_settings() {
    let dir = Dir::new("");
    let variables = [
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
        ("KAFKA_LOG_DIRS", "data"),
        ("KAFKA_SSL_SERVICE_HOST", "127.0.0.1"),
        ("KAFKA_SSL_SERVICE_PORT", "9093"),
        ("KAFKA_SSL_PORT", "tcp://127.0.0.1:9093"),
        ("KAFKA_SSL_PORT_9093_TCP_PROTO", "tcp"),
    ];
    let _node = dir.start("start", &variables).unwrap();
    assert!(!dir.read("log").contains("ssl."));
}

#[test]
fn providers_resolve_placeholders_or_stop_the_start() {
    let dir = Dir::new(&format!(
        "{PROVIDERS}\nlog.dirs=${{e:DATA}}\nbroker.rack=${{f:more:zone}}-${{d:.:row}}"
    ));
    dir.write("more", "zone=west");
    dir.write("row", "4\n");
    let start = |variables: &[(&str, &str)]| dir.start("start --config conf", variables);
    assert!(
        start(&[])
            .unwrap_err()
            .contains("log.dirs: cannot resolve ${e:DATA}")
    );
    assert_eq!(
        id_and_rack(&start(&[("DATA", "data")]).unwrap()).1,
        "west-4"
    );
    assert!(!dir.read("log").contains("config.providers"));

    // Where release 0.1.0 put the data.
    fs::rename(dir.0.path().join("data"), dir.0.path().join("${e:DATA}")).unwrap();
    assert!(
        start(&[("DATA", "data")])
            .unwrap_err()
            .contains("move that directory to data")
    );
}

#[test]
fn hangup_does_not_stop_a_node_under_nohup() {
    let dir = Dir::new("log.dirs=data");
    let process = dir.start("start --config conf", &[]).unwrap();
    kill_process(
        Pid::from_raw(process.pid().cast_signed()).unwrap(),
        Signal::HUP,
    )
    .unwrap();
    thread::sleep(Duration::from_millis(300));
    assert_eq!(id_and_rack(&process).0, 1);
    assert!(process.stop().success());
}

#[test]
fn dev_advertises_the_given_address() {
    let dir = Dir::new("");
    let process = dir
        .start(
            "dev --listen 127.0.0.1:0 --brokers 2 --advertise 127.0.0.9:100",
            &[],
        )
        .unwrap();
    assert_eq!(
        format!("{:?}", process.addresses()),
        "[127.0.0.9:100, 127.0.0.9:101]"
    );
    let process = dir
        .start(
            "dev --listen 127.0.0.1:0 --data one --advertise 127.0.0.9",
            &[],
        )
        .unwrap();
    let mut client = Connection::to(([127, 0, 0, 1], process.address().port()).into());
    let metadata = client.call(9, &MetadataRequestData::default()).unwrap();
    assert_eq!(metadata.brokers[0].host.as_str(), "127.0.0.9");
}

#[test]
fn empty_file_gets_a_warning() {
    let dir = temp_dir();
    let file = dir.path().join("server.properties");
    for text in ["", "\u{feff}# rendered\r\n\r\n"] {
        fs::write(&file, text).unwrap();
        let notes = NodeConfig::load(&file, &[]).unwrap().notes;
        assert!(notes[0].contains("is empty; anyone"), "{notes:?}");
    }
}

#[test]
fn socket_buffer_sizes_apply_unless_they_are_kafkas_default() {
    let size = |bytes: &str| {
        let settings = [
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("socket.receive.buffer.bytes", bytes),
        ];
        let config = NodeConfig::from_settings(
            settings.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        rustix::net::sockopt::socket_recv_buffer_size(&config.unwrap().bind().unwrap()[0]).unwrap()
    };
    assert_eq!(size("102400"), size("-1"));
    assert!(size("8192") < size("-1"));
}

#[test]
fn harmless_slips_of_compose_files_do_not_stop_the_start() {
    let dir = Dir::new("");
    let variables = [
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0,"),
        ("KAFKA_LOG_DIRS", "data,"),
        ("KAFKA_SECURITY_PROTOCOL", "SSL"),
        ("KAFKA_CFG_SECURITY_PROTOCOL", "SSL"),
        ("KAFKA_SSL_CLIENT_AUTH", "NONE"),
    ];
    let _node = dir.start("start", &variables).unwrap();
    assert!(dir.read("data/meta.properties").contains("node.id=1"));
    let log = dir.read("log");
    assert!(
        log.contains("is a client setting") && log.contains("neither TLS nor SASL: PLAINTEXT"),
        "{log}"
    );
}
