//! A scripted HTTP server on a loopback port.

use std::{
    io::{BufRead as _, BufReader, Read, Write},
    net::TcpListener,
    sync::mpsc,
    thread,
};

use crate::remote::{ENABLE, ObjectStore, OverrideMap, URL, s3};

pub(super) const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "hunter2"),
    ("AWS_SECRET_ACCESS_KEY", "hunter2+more"),
];

pub(super) struct Server {
    pub(super) url: String,
    requests: mpsc::Receiver<String>,
}

impl Server {
    pub(super) fn start(responses: &[(&str, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let mut responses: Vec<_> = responses.iter().map(|it| response(it.0, it.1)).collect();
        responses.reverse();
        let (sender, requests) = mpsc::channel();
        thread::spawn(move || {
            while let Some(response) = responses.pop() {
                let (mut stream, _) = listener.accept().unwrap();
                let _ = sender.send(read_request(&mut stream).unwrap());
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        Self { url, requests }
    }

    pub(super) fn store(&self) -> ObjectStore {
        open_with(&self.url, &KEYS).unwrap()
    }

    pub(super) fn requests(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }
}

pub(super) fn response(head: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}")
}

pub(super) fn read_request(stream: impl Read) -> Option<String> {
    let (mut reader, mut text) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut text).ok()? > "\r\n".len() {}
    let length = text
        .lines()
        .find_map(|it| it.strip_prefix("content-length: "));
    let length = length.map_or(0, |it| it.parse().unwrap());
    reader.take(length).read_to_string(&mut text).ok()?;
    Some(text)
}

/// `values` are both settings and variables.
pub(super) fn open_with(endpoint: &str, values: &[(&str, &str)]) -> Result<ObjectStore, String> {
    let base = [
        (ENABLE, "true"),
        (URL, "s3://bucket/p"),
        (s3::ENDPOINT, endpoint),
    ];
    let values = base.iter().chain(values);
    let values: OverrideMap = values
        .map(|it| (it.0.to_owned(), it.1.to_owned()))
        .collect();
    ObjectStore::with_variables(&values, &|name| values.get(name).cloned()).map(Option::unwrap)
}
