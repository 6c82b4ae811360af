//! `seedlog dev --faults`.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    process::{Command, Stdio},
};

use rustix::process::Signal;
use seedlog_test_support::paths::temp_dir;
use serde_json::{Value, json};

use crate::{
    errors, run,
    running::{Running, wait_until},
};

fn seedlog(line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_seedlog"));
    command.args(line.split(' '));
    command
}

fn http(address: &str, request: &str, headers: &str, body: &str) -> (u16, Value) {
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    let request = format!(
        "{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).unwrap();
    stream.read_to_string(&mut response).unwrap();
    (
        response[9..12].parse().unwrap(),
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap(),
    )
}

fn assert_rejections(address: &str, host: &str, kill: &str) {
    for (request, body, status, error) in [
        ("POST /faults", "[", 400, "expected a JSON object"),
        (
            "POST /faults",
            r#"{"action": "melt"}"#,
            400,
            "action must be one of",
        ),
        (
            "POST /faults",
            r#"{"action": "kill", "brokr": 1}"#,
            400,
            "unknown field",
        ),
        (
            "POST /faults",
            r#"{"action": "kill", "broker": -1}"#,
            400,
            "whole number",
        ),
        (
            "POST /faults",
            &" ".repeat(4097),
            413,
            "limit of 4096 bytes",
        ),
        ("GET /faults/3", "", 404, "not found"),
        ("PUT /faults", "", 405, "the methods are"),
    ] {
        let response = http(address, request, host, body);
        assert!(
            response.0 == status && response.1["error"].as_str().unwrap().contains(error),
            "{request}: {response:?}"
        );
    }
    for headers in [
        "Host: page.invalid".to_owned(),
        format!("{host}\r\nOrigin: http://page.invalid"),
    ] {
        assert_eq!(http(address, "POST /faults", &headers, kill).0, 403);
    }
}

#[test]
fn faults_are_injected_counted_and_healed_over_http() {
    let data = temp_dir();
    let mut dev = seedlog("dev --listen 127.0.0.1:0 --faults 127.0.0.1:0 --data");
    let mut dev = Running(
        dev.arg(data.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    let lines = dev.lines().take(2);
    let (url, bootstrap) = lines.trim().split_once("\nready bootstrap=").unwrap();
    let address = url.strip_prefix("faults url=http://").unwrap();
    let host = format!("Host: {address}");
    let call = |request: &str, body: &str| http(address, request, &host, body);

    let (status, fault) = call(
        "POST /faults",
        r#"{"action": "drop-response", "api": "produce"}"#,
    );
    assert_eq!(
        (status, &fault["id"], &fault["hits"]),
        (201, &json!(1), &json!(0))
    );
    assert!(run(bootstrap, "produce -t t", b"a\n").status.success());
    assert_eq!(call("GET /faults/1", "").1["hits"], 1);

    let kill = r#"{"action": "kill", "broker": 1}"#;
    assert_eq!(call("POST /faults", kill).1["active"], true);
    wait_until("the broker is down", || {
        TcpStream::connect(bootstrap).is_err()
    });
    #[cfg(target_os = "linux")]
    wait_until("a connection holds the port", || {
        is_held_by_connection(bootstrap)
    });
    assert_eq!(call("DELETE /faults/2", "").1["ended"], true);
    assert_eq!(
        run(
            bootstrap,
            "consume -t t --from-beginning -e --timeout-ms 60000",
            b""
        )
        .stdout,
        b"a\n"
    );

    assert_rejections(address, &host, kill);
    assert_eq!(call("GET /faults", "").1.as_array().unwrap().len(), 2);

    call("POST /faults", r#"{"action": "pause", "broker": 1}"#);
    assert_eq!(dev.stop(Signal::TERM), Some(0));
}

#[test]
fn dev_shuts_down_cleanly_when_stdin_closes() {
    for options in ["", " --brokers 3 --faults 127.0.0.1:0"] {
        let data = temp_dir();
        let mut dev = seedlog(&format!(
            "dev --listen 127.0.0.1:0 --stop-on-stdin-close{options}"
        ));
        dev.current_dir(data.path()).stderr(Stdio::null());
        let mut dev = Running(
            dev.stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn()
                .unwrap(),
        );
        let lines = dev.lines().take(if options.is_empty() { 1 } else { 2 });
        let (_, bootstrap) = lines.trim().split_once("ready bootstrap=").unwrap();

        let mut stdin = dev.0.stdin.take().unwrap();
        stdin.write_all(b"input is ignored\n").unwrap();
        assert!(run(bootstrap, "topic list", b"").status.success());
        drop(stdin);

        assert_eq!(dev.status(), Some(0));
    }
}

/// The slowest broker of any shutdown can be left without a quorum too.
#[test]
fn dev_without_a_quorum_shuts_down_cleanly_when_stdin_closes() {
    let data = temp_dir();
    let mut dev =
        seedlog("dev --listen 127.0.0.1:0 --stop-on-stdin-close --brokers 3 --faults 127.0.0.1:0");
    dev.current_dir(data.path()).stderr(Stdio::null());
    dev.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut dev = Running(dev.spawn().unwrap());
    let lines = dev.lines().take(2);
    let (url, bootstrap) = lines.trim().split_once("\nready bootstrap=").unwrap();
    let address = url.strip_prefix("faults url=http://").unwrap();
    let host = format!("Host: {address}");
    for (broker, listener) in (1..=2).zip(bootstrap.split(',')) {
        let kill = json!({"action": "kill", "broker": broker}).to_string();
        assert_eq!(http(address, "POST /faults", &host, &kill).0, 201);
        wait_until("the broker is down", || {
            TcpStream::connect(listener).is_err()
        });
    }

    drop(dev.0.stdin.take());
    assert_eq!(dev.status(), Some(0));
}

#[test]
fn faults_need_dev_and_a_loopback_address() {
    for (line, expected) in [
        ("dev --faults 0.0.0.0:0", "expected a loopback address"),
        (
            "start --faults 127.0.0.1:0",
            "unexpected argument '--faults'",
        ),
    ] {
        let output = seedlog(line)
            .current_dir(temp_dir().path())
            .output()
            .unwrap();
        assert!(
            output.status.code() == Some(2) && errors(&output).contains(expected),
            "{line}: {}",
            errors(&output)
        );
    }
}

/// macOS drops a SYN for a socket that is only bound. Linux lists no such socket, so this tells the two apart.
#[cfg(target_os = "linux")]
fn is_held_by_connection(address: &str) -> bool {
    const ESTABLISHED: &str = "01";
    let port: u16 = address.rsplit(':').next().unwrap().parse().unwrap();
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    sockets.lines().any(|line| {
        let fields = Vec::from_iter(line.split_whitespace());
        fields[1] == format!("0100007F:{port:04X}") && fields[3] == ESTABLISHED
    })
}

#[test]
fn every_port_of_a_killed_broker_refuses_connections_and_stays_reserved() {
    let builder = seedlog::embedded::Cluster::builder(1);
    let mut cluster = builder.schema_registry().start().unwrap();
    let mut addresses = vec![cluster.addresses(0), cluster.addresses(1)];
    // Only Linux lets the registry's port stay reserved while the broker runs.
    if cfg!(target_os = "linux") {
        addresses.push(cluster.schema_addresses()[0].to_string());
    }
    for _ in 0..2 {
        cluster.kill(1).unwrap();
        for address in &addresses {
            let refusal = TcpStream::connect(address).unwrap_err();
            assert_eq!(refusal.kind(), std::io::ErrorKind::ConnectionRefused);
            let other = tokio::net::TcpSocket::new_v4().unwrap();
            assert!(other.bind(address.parse().unwrap()).is_err(), "{address}");
            #[cfg(target_os = "linux")]
            wait_until("a connection holds the port", || {
                is_held_by_connection(address)
            });
        }
        cluster.restart(1).unwrap();
        for address in &addresses {
            TcpStream::connect(address).unwrap();
        }
    }
}
