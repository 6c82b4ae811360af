//! Test certificates, and client settings that use them.

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
    date_time_ymd,
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _},
};
use tempfile::{NamedTempFile, TempDir};

use crate::{
    broker::{Site, free_ports},
    paths,
};

/// The password of every test user and store.
pub const PASSWORD: &str = "hunter2-secret";

pub type TlsStream = StreamOwned<ClientConnection, TcpStream>;

/// PEM files in a temporary directory: the authorities `ca` and `other-ca`, and keys with their certificates.
///
/// `node`, `alice` and `bob` are valid for 127.0.0.1. `expired`, `foreign` (issued by `other-ca`) and `elsewhere` (another
/// host) each have one flaw.
#[derive(Debug)]
pub struct Certificates(TempDir);

impl Certificates {
    pub fn generate() -> Self {
        let certificates = Self(paths::temp_dir());
        certificates.write().expect("certificates can be generated");
        certificates
    }

    fn write(&self) -> Result<(), Box<dyn std::error::Error>> {
        let named = |name: &str, mut params: CertificateParams| {
            params.distinguished_name = DistinguishedName::new();
            params
                .distinguished_name
                .push(DnType::OrganizationName, "Tests");
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        for (authority, names) in [
            ("ca", &["node", "alice", "bob", "expired", "elsewhere"][..]),
            ("other-ca", &["foreign"]),
        ] {
            // One name for both: Java and Go withhold a certificate whose issuer's name the broker does not list.
            let mut params = named("ca", CertificateParams::default());
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
            fs::write(self.pem(authority), issuer.pem())?;
            for &name in names {
                let hosts = if name == "elsewhere" {
                    ["a.invalid", "b.invalid"]
                } else {
                    ["127.0.0.1", "localhost"]
                };
                let mut params = named(name, CertificateParams::new(hosts.map(str::to_owned))?);
                if name == "expired" {
                    params.not_after = date_time_ymd(2001, 1, 1);
                }
                let key = KeyPair::generate()?;
                fs::write(
                    self.pem(name),
                    key.serialize_pem() + &params.signed_by(&key, &issuer)?.pem(),
                )?;
            }
        }
        Ok(())
    }

    /// Writes the self-signed `name`, and `<name>-admin`, which `name` has signed for `CN=admin`.
    ///
    /// `is_ca` is the basic constraint of `name`; `None` leaves that extension out.
    pub fn self_signed(
        &self,
        name: &str,
        is_ca: Option<bool>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let named = |name: &str| {
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::CommonName, name);
            Ok::<_, rcgen::Error>(params)
        };
        let mut params = named(name)?;
        params.is_ca = match is_ca {
            None => IsCa::NoCa,
            Some(false) => IsCa::ExplicitNoCa,
            Some(true) => IsCa::Ca(BasicConstraints::Unconstrained),
        };
        let (own_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
        let own_pem = own_key.serialize_pem();
        let issuer = CertifiedIssuer::self_signed(params, own_key)?;
        fs::write(self.pem(name), own_pem + &issuer.pem())?;
        let admin = named("admin")?.signed_by(&key, &issuer)?;
        fs::write(
            self.pem(&format!("{name}-admin")),
            key.serialize_pem() + &admin.pem(),
        )?;
        Ok(())
    }

    /// Opens a blocking TLS connection that trusts `ca`, and completes the handshake.
    pub fn connect(&self, address: SocketAddr) -> Result<TlsStream, Box<dyn std::error::Error>> {
        let mut stream = self.begin_handshake(address)?;
        stream.conn.complete_io(&mut stream.sock)?;
        Ok(stream)
    }

    /// Like [`Self::connect`], with the certificate `name`.
    pub fn connect_as(
        &self,
        name: &str,
        address: SocketAddr,
    ) -> Result<TlsStream, Box<dyn std::error::Error>> {
        let mut stream = self.begin_handshake_as(Some(name), address)?;
        stream.conn.complete_io(&mut stream.sock)?;
        Ok(stream)
    }

    /// Like [`Self::connect`], but only sends the ClientHello.
    pub fn begin_handshake(
        &self,
        address: SocketAddr,
    ) -> Result<TlsStream, Box<dyn std::error::Error>> {
        self.begin_handshake_as(None, address)
    }

    fn begin_handshake_as(
        &self,
        name: Option<&str>,
        address: SocketAddr,
    ) -> Result<TlsStream, Box<dyn std::error::Error>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.pem("ca"))?)?;
        #[expect(deprecated, reason = "the node uses the same provider")]
        let provider = rustls::crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let config = match name.map(|it| self.pem(it)) {
            Some(file) => config.with_client_auth_cert(
                vec![CertificateDer::from_pem_file(&file)?],
                PrivateKeyDer::from_pem_file(&file)?,
            )?,
            None => config.with_no_client_auth(),
        };
        let name = ServerName::IpAddress(address.ip().into());
        let mut session = ClientConnection::new(Arc::new(config), name)?;
        let mut socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(Duration::from_secs(60)))?;
        session.write_tls(&mut socket)?;
        Ok(StreamOwned::new(session, socket))
    }

    pub fn directory(&self) -> &Path {
        self.0.path()
    }

    pub fn pem(&self, name: &str) -> String {
        format!("{}/{name}.pem", self.directory().display())
    }

    pub fn key_store(&self, name: &str) -> String {
        format!(
            "ssl.keystore.type=PEM\nssl.keystore.location={}\n",
            self.pem(name)
        )
    }

    pub fn trust_store(&self, name: &str) -> String {
        format!(
            "ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            self.pem(name)
        )
    }

    /// Client properties for a TLS protocol with `ca` as the trust store.
    pub fn client(&self, protocol: &str, more: &str) -> String {
        format!(
            "security.protocol={protocol}\n{}{more}",
            self.trust_store("ca")
        )
    }

    /// Writes a new file beside the certificates.
    pub fn file(&self, content: &str) -> PathBuf {
        let file = NamedTempFile::new_in(self.directory()).expect("a file can be created");
        fs::write(&file, content).expect("a file can be written");
        file.keep().expect("a file can be kept").1
    }

    /// Runs a `seedlog` command with `--command-config`. Returns its standard output, or its standard error if it fails.
    pub fn run(
        &self,
        broker: SocketAddr,
        properties: &str,
        command: &str,
        input: &str,
    ) -> Result<String, String> {
        let output = Command::new(paths::binary())
            .args(command.split(' '))
            .args(["-b", &broker.to_string(), "--command-config"])
            .arg(self.file(properties))
            .stdin(Stdio::from(
                fs::File::open(self.file(input)).expect("the input was written"),
            ))
            .output()
            .expect("seedlog starts");
        let [out, errors] = [output.stdout, output.stderr]
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        assert!(!errors.contains(PASSWORD), "{errors}");
        output.status.success().then_some(out).ok_or(errors)
    }
}

/// The value of `sasl.jaas.config`, with further options.
pub fn jaas(mechanism: &str, user: &str, password: &str, more: &str) -> String {
    let module = if mechanism == "PLAIN" {
        "plain.Plain"
    } else {
        "scram.Scram"
    };
    format!(
        "org.apache.kafka.common.security.{module}LoginModule required username=\"{user}\" password=\"{password}\" {more};"
    )
}

/// Client properties for a SASL login.
pub fn login(mechanism: &str, user: &str, password: &str) -> String {
    format!(
        "sasl.mechanism={mechanism}\nsasl.jaas.config={}\n",
        jaas(mechanism, user, password, "")
    )
}

/// A node with a plaintext listener, and one with this security protocol, whose address it returns.
/// A node whose listener `SECURE` is at the returned address, beside a plaintext one.
pub fn secured_site(files: &Certificates, protocol: &str, more: &str) -> (Site, SocketAddr) {
    let [plain, secure] = free_ports();
    let settings = format!(
        "node.id=1\nlisteners=PLAINTEXT://{plain},SECURE://{secure}\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:{protocol}\n\
         sasl.enabled.mechanisms=SCRAM-SHA-512\nseedlog.scram.initial.users=SCRAM-SHA-512=[name=alice,password={PASSWORD}]\n{}{}{more}",
        files.key_store("node"),
        files.trust_store("ca")
    );
    (
        Site::with(&files.directory().join("node"), plain, &settings),
        secure,
    )
}

#[track_caller]
pub fn assert_rejected(result: Result<String, String>, cause: &str) {
    assert!(
        result.as_ref().is_err_and(|error| error.contains(cause)),
        "expected {cause}: {result:?}"
    );
}
