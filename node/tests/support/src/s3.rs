//! An S3 server in memory, with one bucket, that can be full or overloaded. It checks no signature.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard},
    thread,
};

use crate::{data::Rng, tiering::Store};

const BUCKET: &str = "/bucket/";

/// Serves until the process exits.
#[derive(Debug)]
pub struct MockS3 {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl MockS3 {
    pub fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let state = Arc::new(Mutex::new(State::default()));
        let served = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&served);
                thread::spawn(move || serve(&stream, &state));
            }
        });
        Self { address, state }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the server does not panic")
    }

    pub fn store(&self) -> Store {
        Store {
            url: "s3://bucket/main".to_owned(),
            settings: format!("seedlog.remote.storage.endpoint=http://{}", self.address),
            environment: vec![
                ("AWS_ACCESS_KEY_ID", "test-key".into()),
                ("AWS_SECRET_ACCESS_KEY", "secret-of-the-test-bucket".into()),
            ],
        }
    }
}

/// The requests that get `503 SlowDown`.
#[derive(Clone, Copy, Debug, Default)]
pub enum SlowDowns {
    #[default]
    Never,
    /// Each request whose number is a multiple of this.
    Every(u64),
    /// A random share.
    Percent(u64),
}

#[derive(Debug, Default)]
pub struct State {
    /// Every PUT is rejected, as by MinIO at a bucket's quota.
    pub is_full: bool,
    pub slow_downs: SlowDowns,
    pub requests: u64,
    pub rejected: u64,
    /// The bytes of chunks that were served.
    pub downloaded: usize,
    pub objects: BTreeMap<String, Vec<u8>>,
}

impl State {
    fn respond(&mut self, request: Request) -> Response {
        self.requests += 1;
        let is_overloaded = match self.slow_downs {
            SlowDowns::Never => false,
            SlowDowns::Every(period) => self.requests.is_multiple_of(period),
            SlowDowns::Percent(share) => Rng(self.requests).roll() % 100 < share,
        };
        if is_overloaded {
            self.rejected += 1;
            return Response::error(503, "SlowDown");
        }
        match (request.method.as_str(), request.key.as_str()) {
            ("PUT", _) if self.is_full => {
                self.rejected += 1;
                Response::error(400, "XMinioAdminBucketQuotaExceeded")
            }
            ("PUT", _) if !request.headers.contains_key("x-amz-copy-source") => {
                self.objects.insert(request.key, request.body);
                Response::new(200, "")
            }
            ("DELETE", key) => {
                self.objects.remove(key);
                Response::new(200, "")
            }
            ("GET", "") => self.list(&request),
            ("GET", _) => self.read(&request),
            _ => Response::error(501, "NotImplemented"),
        }
    }

    fn list(&self, request: &Request) -> Response {
        let parameter = |name| request.query.get(name).map_or("", String::as_str);
        let (prefix, after) = (parameter("prefix"), parameter("start-after"));
        let keys = self.objects.keys();
        let keys = keys.filter(|key| key.starts_with(prefix) && key.as_str() > after);
        let entries = keys.flat_map(|key| ["<Contents><Key>", key, "</Key></Contents>"]);
        let entries: String = entries.collect();
        let body = format!(
            "<ListBucketResult><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>"
        );
        Response::new(200, body)
    }

    fn read(&mut self, request: &Request) -> Response {
        let Some(object) = self.objects.get(&request.key) else {
            return Response::error(404, "NoSuchKey");
        };
        let range = request.headers["range"].trim_start_matches("bytes=");
        let (first, last) = range.split_once('-').expect("a range has two ends");
        let [first, last] = [first, last].map(|end| end.parse::<usize>().expect("a position"));
        if first >= object.len() {
            return Response::error(416, "InvalidRange");
        }
        let last = last.min(object.len() - 1);
        if request.key.ends_with(".chunk") {
            self.downloaded += last + 1 - first;
        }
        Response {
            headers: format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len()),
            ..Response::new(206, &object[first..=last])
        }
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    while let Some(request) = Request::read(&mut reader) {
        let mut state = state.lock().expect("the server does not panic");
        let response = state.respond(request);
        // A paused broker reads nothing, which must not hold the others up.
        drop(state);
        stream.write_all(&response.encode())?;
    }
    Ok(())
}

struct Request {
    method: String,
    /// Empty for the bucket itself.
    key: String,
    query: BTreeMap<String, String>,
    /// The names are in lower case.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    /// Returns `None` once the client is gone.
    fn read(reader: &mut BufReader<&TcpStream>) -> Option<Self> {
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let (method, target) = head.first()?.split_once(' ')?;
        let (path, query) = target.split_once(' ')?.0.split_once('?')?;
        let headers = head.iter().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<_, _> = headers
            .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
            .collect();
        let length = headers.get("content-length");
        let mut body = vec![0; length.map_or(Some(0), |text| text.parse().ok())?];
        reader.read_exact(&mut body).ok()?;
        // The slash is the only character of a key that is escaped.
        let query = query.split('&').filter_map(|pair| pair.split_once('='));
        let query = query.map(|(name, value)| (name.to_owned(), value.replace("%2F", "/")));
        Some(Self {
            method: method.to_owned(),
            key: path.strip_prefix(BUCKET)?.to_owned(),
            query: query.collect(),
            headers,
            body,
        })
    }
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

impl Response {
    fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: String::new(),
            body: body.into(),
        }
    }

    fn error(status: u16, code: &str) -> Self {
        Self::new(status, format!("<Error><Code>{code}</Code></Error>"))
    }

    fn encode(&self) -> Vec<u8> {
        let (status, headers, length) = (self.status, &self.headers, self.body.len());
        let head = format!("HTTP/1.1 {status} -\r\n{headers}Content-Length: {length}\r\n\r\n");
        [head.as_bytes(), &self.body].concat()
    }
}
