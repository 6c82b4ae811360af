//! An S3 server on the loopback address. `weed` and `curl` must be on the `PATH`.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use seedlog_test_support::{
    application::wait_until,
    broker::{Process, free_ports},
    tiering::Store,
};
use serde_json::json;

const KEY: &str = "test-key";
pub(crate) const SECRET: &str = "secret-of-the-test-bucket";
const SERVICES: [&str; 4] = ["s3", "master", "volume", "filer"];
const ARGUMENTS: &str = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.peers=none \
    -master.volumeSizeLimitMB=64 -volume.max=32 -volume.minFreeSpace=0 -filer.localSocket=filer.sock \
    -s3 -s3.config=s3.json -s3.port.iceberg=0 -s3.iam=false -s3.localSocket=s3.sock";

pub(crate) struct SeaweedFs {
    dir: PathBuf,
    /// HTTP and gRPC, for each of [`SERVICES`].
    ports: [SocketAddr; 8],
    process: Option<Process>,
}

impl SeaweedFs {
    /// Starts a server with a new bucket.
    pub(crate) fn new(dir: &Path) -> Self {
        let _absent = fs::remove_dir_all(dir);
        fs::create_dir_all(dir).expect("target/ is writable");
        let identity = json!({
            "name": "test", "credentials": [{ "accessKey": KEY, "secretKey": SECRET }], "actions": ["Admin", "Read", "Write", "List"],
        });
        fs::write(
            dir.join("s3.json"),
            json!({ "identities": [identity] }).to_string(),
        )
        .expect("target/ is writable");
        let mut server = Self {
            dir: dir.to_owned(),
            ports: free_ports(),
            process: None,
        };
        server.start();
        assert!(
            !server.put("bucket/probe", "x", "wrong"),
            "keys are not enforced"
        );
        server
    }

    pub(crate) fn store(&self) -> Store {
        Store {
            url: "s3://bucket/prefix".to_owned(),
            settings: format!("seedlog.remote.storage.endpoint=http://{}", self.ports[0]),
            environment: vec![
                ("AWS_ACCESS_KEY_ID", KEY.into()),
                ("AWS_SECRET_ACCESS_KEY", SECRET.into()),
            ],
        }
    }

    pub(crate) fn start(&mut self) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.join("weed.log"));
        let mut command = Command::new("weed");
        command.args(ARGUMENTS.split(' ')).current_dir(&self.dir);
        for (service, ports) in SERVICES.iter().zip(self.ports.chunks(2)) {
            command.arg(format!("-{service}.port={}", ports[0].port()));
            command.arg(format!("-{service}.port.grpc={}", ports[1].port()));
        }
        self.process = Some(Process::spawn(
            command.stderr(log.expect("target/ is writable")),
        ));
        wait_until("SeaweedFS to accept writes", || {
            self.put("bucket", "", SECRET);
            self.put("bucket/probe", "x", SECRET)
        });
    }

    pub(crate) fn kill(&mut self) {
        if self.process.take().is_some() {
            // No flag moves these sockets.
            for (service, ports) in SERVICES.iter().zip(self.ports.chunks(2)) {
                let _absent = fs::remove_file(format!(
                    "/tmp/seaweedfs-{service}-grpc-{}.sock",
                    ports[1].port()
                ));
            }
        }
    }

    fn put(&self, path: &str, body: &str, secret: &str) -> bool {
        let output = Command::new("curl")
            .args("-sf -m 5 --noproxy * -X PUT --aws-sigv4 aws:amz:us-east-1:s3".split(' '))
            .args([
                "-H",
                "x-amz-content-sha256:UNSIGNED-PAYLOAD",
                "-H",
                "content-type:text/plain",
            ])
            .args(["-u", &format!("{KEY}:{secret}"), "-d", body])
            .arg(format!("http://{}/{path}", self.ports[0]))
            .output();
        output.expect("curl runs").status.success()
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        self.kill();
    }
}
