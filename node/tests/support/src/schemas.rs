//! An HTTP client that is independent of the product's, and runs tables of requests.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    broker::{Process, Site},
    features::eventually,
    paths::temp_dir,
    security::Certificates,
};

#[derive(Clone, Debug)]
pub struct Client<'a> {
    pub address: SocketAddr,
    pub tls: Option<&'a Certificates>,
    headers: String,
}

impl Client<'_> {
    /// Takes the address from the log of the node's last start.
    pub fn of(site: &Site) -> Self {
        let address = eventually("the registry's address", || {
            let log = site.read_log();
            let (_, rest) = log.rsplit_once("schema registry started address=")?;
            rest.split_once(' ')?.0.parse().ok()
        });
        Self {
            address,
            tls: None,
            headers: String::new(),
        }
    }

    pub fn with_header(&self, header: &str) -> Self {
        Self {
            headers: format!("{}{header}\r\n", self.headers),
            ..self.clone()
        }
    }

    /// Sends text on a new connection, and reads until the server closes it.
    pub fn send(&self, request: &str) -> String {
        fn exchange(mut stream: impl Read + Write, request: &str) -> String {
            stream.write_all(request.as_bytes()).unwrap();
            let mut response = Vec::new();
            // A reset may follow the response to a rejected request.
            let _ = stream.read_to_end(&mut response);
            String::from_utf8_lossy(&response).into_owned()
        }
        if let Some(files) = self.tls {
            return exchange(files.connect(self.address).unwrap(), request);
        }
        let stream = TcpStream::connect(self.address).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(90)))
            .unwrap();
        exchange(stream, request)
    }

    /// Sends `METHOD PATH [BODY]`, and returns the response's body after checking it against the HTTP status.
    ///
    /// The body `int` is short for that Avro schema, and `int@7` adds the id 7.
    pub fn call(&self, request: &str) -> Value {
        let (method, rest) = request.split_once(' ').unwrap();
        let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let body = if body.starts_with(char::is_alphabetic) {
            let (kind, id) = body.split_once('@').unwrap_or((body, ""));
            json!({ "schema": json!(kind).to_string(), "id": id.parse::<i32>().ok() }).to_string()
        } else {
            body.to_owned()
        };
        let response = self.send(&format!(
            "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n{}\r\n{body}",
            body.len(),
            self.headers
        ));
        let (head, body) = response.split_once("\r\n\r\n").expect(path);
        let body: Value = serde_json::from_str(body).expect(&response);
        let code = body["error_code"].as_u64().unwrap_or(200).to_string();
        assert!(
            head.starts_with(&format!("HTTP/1.1 {code:.3} ")),
            "{response}"
        );
        body
    }

    /// Runs lines of `REQUEST => RESPONSE`. A response is JSON, `ok`, `id N`, or `error CODE [PART OF THE MESSAGE]`.
    #[track_caller]
    pub fn check(&self, table: &str) {
        let mut failures = Vec::new();
        for line in table.lines().map(str::trim) {
            let (request, expected) = line.split_once(" => ").unwrap();
            let response = self.call(request);
            if !is_expected(&response, expected) {
                failures.push(format!(
                    "{request:.200}: expected {expected}, got {response}"
                ));
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }
}

fn is_expected(response: &Value, expected: &str) -> bool {
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    match expected.split_once(' ').unwrap_or((expected, "")) {
        ("ok", _) => response["error_code"].is_null(),
        ("id", id) => response["id"] == parse(id),
        ("error", rest) => {
            let (code, part) = rest.split_once(' ').unwrap_or((rest, ""));
            response["error_code"] == parse(code)
                && response["message"].as_str().unwrap().contains(part)
        }
        _ => *response == parse(expected),
    }
}

pub const ON: &str = "seedlog.schema.registry.listener=127.0.0.1:0\n";

/// Starts a single node, which runs until the first value is dropped.
pub fn start() -> ((Process, TempDir), Client<'static>) {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), ON);
    ((site.start(), dir), Client::of(&site))
}
