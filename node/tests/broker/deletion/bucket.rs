//! The object store of a test: a directory, or MinIO on the loopback address if `SEEDLOG_MINIO_BIN` names its binary.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, free_ports},
    tiering::Store,
};

const KEY: &str = "test-key";
const SECRET: &str = "secret-of-the-test-bucket";
/// The prefix of the cluster under test.
pub(super) const PREFIX: &str = "main";

pub(super) enum Bucket {
    Directory(PathBuf),
    Minio {
        api: SocketAddr,
        console: SocketAddr,
        _process: Process,
    },
}

impl Bucket {
    pub(super) fn new(parent: &Path) -> Self {
        let dir = parent.join("bucket");
        fs::create_dir(&dir).unwrap();
        let Some(binary) = env::var_os("SEEDLOG_MINIO_BIN") else {
            return Self::Directory(dir);
        };
        let [api, console] = free_ports();
        let mut command = Command::new(binary);
        command
            .args(["server", "--quiet", "--certs-dir", "certs", "data"])
            .args(["--address", &api.to_string()])
            .args(["--console-address", &console.to_string()])
            .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_CALLHOME_ENABLE", "off")])
            .stderr(File::create(dir.join("minio.log")).unwrap())
            .current_dir(dir);
        let _process = Process::spawn(&mut command);
        wait_until("MinIO to create a bucket", || {
            request(api, "PUT", "").is_some()
        });
        Self::Minio {
            api,
            console,
            _process,
        }
    }

    /// Configures a node with a prefix of this bucket.
    pub(super) fn attach(&self, site: &mut Site, prefix: &str) {
        site.unset("seedlog.remote.storage.endpoint");
        match self {
            Self::Directory(dir) => Store::directory(&dir.join(prefix)).attach(site),
            Self::Minio { api, .. } => s3(*api, prefix).attach(site),
        }
        site.configure("seedlog.remote.sweep.interval.ms=200");
    }

    /// The store at a port that returns status 200 and a web page for every presigned request.
    pub(super) fn console(&self) -> Store {
        let Self::Minio { console, .. } = self else {
            return s3(web_server(), PREFIX);
        };
        wait_until("the console", || TcpStream::connect(console).is_ok());
        s3(*console, PREFIX)
    }

    /// Returns the keys of the chunks and indexes below a prefix.
    pub(super) fn objects(&self, prefix: &str) -> BTreeSet<String> {
        let mut keys = self.list(prefix, "segments");
        keys.retain(|it| it.ends_with(".chunk") || it.ends_with(".index"));
        keys
    }

    /// Returns the number of the latest claim.
    pub(super) fn claim(&self) -> Option<u64> {
        let number = |key: &String| key.split_once("/claim-")?.1.split('-').next()?.parse().ok();
        self.list(PREFIX, "clusters")
            .iter()
            .filter_map(number)
            .max()
    }

    pub(super) fn list(&self, prefix: &str, kind: &str) -> BTreeSet<String> {
        match self {
            Self::Directory(dir) => files(dir, &format!("{prefix}/{kind}")),
            Self::Minio { api, .. } => {
                let query = format!("?prefix={prefix}%2F{kind}");
                let listing = request(*api, "GET", &query).unwrap();
                assert!(listing.contains("<IsTruncated>false<"), "{listing}");
                let keys = listing.split("<Key>").skip(1);
                keys.map(|it| it.split('<').next().unwrap().to_owned())
                    .collect()
            }
        }
    }

    /// Replaces an object with an empty one.
    pub(super) fn corrupt(&self, key: &str) {
        match self {
            Self::Directory(dir) => fs::write(dir.join(key), "").unwrap(),
            Self::Minio { api, .. } => drop(request(*api, "PUT", &format!("/{key}")).unwrap()),
        }
    }

    pub(super) fn delete(&self, key: &str) {
        match self {
            Self::Directory(dir) => fs::remove_file(dir.join(key)).unwrap(),
            Self::Minio { api, .. } => drop(request(*api, "DELETE", &format!("/{key}")).unwrap()),
        }
    }
}

fn files(root: &Path, key: &str) -> BTreeSet<String> {
    let Ok(entries) = fs::read_dir(root.join(key)) else {
        return BTreeSet::from([key.to_owned()]);
    };
    let below = |it: fs::DirEntry| files(root, &format!("{key}/{}", it.file_name().display()));
    entries.flatten().flat_map(below).collect()
}

fn s3(endpoint: SocketAddr, prefix: &str) -> Store {
    Store {
        url: format!("s3://bucket/{prefix}"),
        settings: format!("seedlog.remote.storage.endpoint=http://{endpoint}"),
        environment: vec![
            ("AWS_ACCESS_KEY_ID", KEY.into()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.into()),
        ],
    }
}

/// Sends a signed request for the bucket, and returns the body of a success.
fn request(server: SocketAddr, method: &str, rest: &str) -> Option<String> {
    let output = Command::new("curl")
        .args("-sf -m 30 --noproxy * --aws-sigv4 aws:amz:us-east-1:s3".split(' '))
        .args(["-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD", "-X", method])
        .args(["-H", "Content-Length:0", "-u", &format!("{KEY}:{SECRET}")])
        .arg(format!("http://{server}/bucket{rest}"))
        .output()
        .expect("curl runs");
    let body = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(body)
}

fn web_server() -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            thread::spawn(move || serve_page(&stream));
        }
    });
    address
}

fn serve_page(mut stream: &TcpStream) -> io::Result<()> {
    const PAGE: &str = "<!doctype html><html lang=\"en\"><body>Console</body></html>";
    let mut reader = BufReader::new(stream);
    let head = reader.by_ref().lines().map_while(Result::ok);
    let length = head
        .take_while(|line| !line.is_empty())
        .filter_map(|line| {
            line.to_lowercase()
                .strip_prefix("content-length: ")?
                .parse::<u64>()
                .ok()
        })
        .sum();
    io::copy(&mut reader.take(length), &mut io::sink())?;
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close";
    write!(
        stream,
        "{head}\r\nContent-Length: {}\r\n\r\n{PAGE}",
        PAGE.len()
    )
}
