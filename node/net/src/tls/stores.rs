//! Key stores and trust stores, in PEM, PKCS#12 or JKS. The content decides the format. Errors never quote it.

use std::{borrow::Cow, collections::BTreeMap, fs::File, io::Read};

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy, error::Error as Pkcs12Error};
use pkcs8::der::Decode as _;
use pkcs12::pfx::Pfx;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{
    jks::{Jks, JksError},
    key_choice::{Candidate, choose},
    key_password::with_plain_keys,
    pem,
    trust::{Side, Trust},
};
use crate::text_file::decode;

/// The settings that both sides of a connection read.
pub const SETTINGS: [&str; 15] = [
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

const FILE_BYTES_MAX: usize = 4 << 20;

pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Settings without their listener prefix, and the files that they name. Equal sources need no reload.
#[derive(PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "it holds private keys")]
pub struct Sources {
    pub(super) settings: BTreeMap<&'static str, String>,
    files: BTreeMap<&'static str, Vec<u8>>,
    /// The names that this node advertises, which choose among several keys. A client has none.
    hosts: Vec<String>,
}

enum Store<'a> {
    Pem(Cow<'a, str>),
    Pkcs12(KeyStore),
    Jks(Jks<'a>),
}

impl Sources {
    pub(super) fn read<'a>(
        setting: impl Fn(&str) -> Option<&'a str>,
        hosts: &[String],
    ) -> Result<Self, String> {
        let settings = SETTINGS
            .into_iter()
            .filter_map(|name| Some((name, setting(name)?.trim().to_owned())));
        let mut sources = Self {
            settings: settings.collect(),
            files: BTreeMap::new(),
            hosts: hosts.to_vec(),
        };
        for store in ["keystore", "truststore"] {
            let kind = sources.get(&format!("ssl.{store}.type")).unwrap_or("JKS");
            if !["PEM", "PKCS12", "JKS", "JCEKS"]
                .iter()
                .any(|known| known.eq_ignore_ascii_case(kind))
            {
                return Err(format!(
                    "ssl.{store}.type={kind} is not supported; use PEM, PKCS12 or JKS"
                ));
            }
            let Some(path) = sources.get(&format!("ssl.{store}.location")) else {
                continue;
            };
            if path.contains("-----BEGIN") {
                return Err(format!("ssl.{store}.location must be a path, not PEM text"));
            }
            let mut bytes = Vec::new();
            File::open(path)
                .and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
                .map_err(|error| format!("ssl.{store}.location: cannot read {path}: {error}"))?;
            if bytes.len() > FILE_BYTES_MAX {
                return Err(format!(
                    "ssl.{store}.location: {path} exceeds {FILE_BYTES_MAX} bytes"
                ));
            }
            sources.files.insert(store, bytes);
        }
        Ok(sources)
    }

    /// Returns a setting unless it is unset or empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.settings
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    /// Returns this side's certificate chain and private key, if they are configured.
    pub(super) fn identity(&self, side: Side) -> Result<Option<Identity>, String> {
        let inline = (
            self.get("ssl.keystore.certificate.chain"),
            self.get("ssl.keystore.key"),
        );
        let store = self.open("keystore", Pkcs12ImportPolicy::Strict)?;
        let (chain, key) = match (&store, inline) {
            (None, (None, None)) => return Ok(None),
            (None, (Some(chain), Some(key))) => (chain, key),
            (Some(Store::Pem(text)), (None, None)) => (&**text, &**text),
            (Some(Store::Jks(store)), (None, None)) => return self.jks_identity(store, side).map(Some),
            (Some(Store::Pkcs12(store)), (None, None)) => return self.pkcs12_identity(store, side).map(Some),
            _ => return Err("set either ssl.keystore.location, or both ssl.keystore.key and ssl.keystore.certificate.chain".to_owned()),
        };
        let keys = pem::keys(chain, key, self.get("ssl.key.password"))?;
        let chosen = choose(keys, side, &self.hosts)?;
        Ok(Some((chosen.chain, chosen.key)))
    }

    /// Returns the trusted certificates, if they are configured.
    pub(super) fn trust(&self) -> Result<Option<Trust>, String> {
        self.trusted()?.map(Trust::new).transpose()
    }

    pub(super) fn trusted(&self) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
        let trusted = match (
            self.open("truststore", Pkcs12ImportPolicy::Raw)?,
            self.get("ssl.truststore.certificates"),
        ) {
            (None, None) => return Ok(None),
            (None, Some(text)) => pem::certificates(text, "trust store")?,
            (Some(Store::Pem(text)), None) => pem::certificates(&text, "trust store")?,
            (Some(Store::Jks(store)), None) => store.trusted(),
            (Some(Store::Pkcs12(store)), None) => self.trusted_entries(store)?,
            (Some(_), Some(_)) => {
                return Err(
                    "set either ssl.truststore.location or ssl.truststore.certificates".to_owned(),
                );
            }
        };
        Ok(Some(trusted))
    }

    /// Like Java, does not trust the issuers in a private key's chain. A file of certificates alone is trusted whole.
    fn trusted_entries(&self, mut store: KeyStore) -> Result<Vec<CertificateDer<'static>>, String> {
        if store.private_key_chain().is_some()
            && let Some(Store::Pkcs12(linked)) =
                self.open("truststore", Pkcs12ImportPolicy::Strict)?
        {
            store = linked;
        }
        let trusted = store.entries().filter_map(|(_, entry)| match entry {
            KeyStoreEntry::Certificate(certificate) => Some(certificate),
            KeyStoreEntry::PrivateKeyChain(chain) => chain.certs().first(),
            KeyStoreEntry::Secret(_) => None,
        });
        Ok(trusted
            .map(|certificate| certificate.as_der().to_vec().into())
            .collect())
    }

    fn pkcs12_identity(&self, store: &KeyStore, side: Side) -> Result<Identity, String> {
        let keys = store.entries().filter_map(|(alias, entry)| {
            let KeyStoreEntry::PrivateKeyChain(entry) = entry else {
                return None;
            };
            let chain = entry.certs().iter().map(|it| it.as_der().to_vec().into());
            Some(Candidate {
                alias: alias.clone(),
                chain: chain.collect(),
                key: PrivatePkcs8KeyDer::from(entry.key().as_der().to_vec()),
            })
        });
        let chosen = choose(keys.collect(), side, &self.hosts)?;
        Ok((chosen.chain, chosen.key.into()))
    }

    fn jks_identity(&self, store: &Jks<'_>, side: Side) -> Result<Identity, String> {
        let chosen = choose(store.keys(), side, &self.hosts)?;
        let password = self
            .get("ssl.key.password")
            .or_else(|| self.get("ssl.keystore.password"));
        let key = Jks::decrypt_key(chosen.key, password.unwrap_or(""))
            .map_err(|error| self.jks_error("keystore", &error))?;
        Ok((chosen.chain, key))
    }

    fn jks_error(&self, store: &str, error: &JksError) -> String {
        let path = self.get(&format!("ssl.{store}.location")).unwrap_or("");
        let quoted = path.replace('\'', r"'\''");
        match error {
            JksError::StorePassword => format!("ssl.{store}.password does not open {path}"),
            JksError::KeyPassword => {
                format!("ssl.key.password does not decrypt the private key in {path}")
            }
            JksError::Unreadable => format!(
                "ssl.{store}.location: the file is malformed JKS, or JCEKS with keys; convert it with: \
                 keytool -importkeystore -srckeystore '{quoted}' -destkeystore '{quoted}.p12' -deststoretype PKCS12"
            ),
        }
    }

    fn open(&self, store: &str, policy: Pkcs12ImportPolicy) -> Result<Option<Store<'_>>, String> {
        let Some((bytes, path)) = self
            .files
            .get(store)
            .zip(self.get(&format!("ssl.{store}.location")))
        else {
            return Ok(None);
        };
        if Jks::has_magic(bytes) {
            let opened = Jks::open(bytes, self.get(&format!("ssl.{store}.password")));
            return Ok(Some(Store::Jks(
                opened.map_err(|error| self.jks_error(store, &error))?,
            )));
        }
        if let (text, false) = decode(bytes) {
            return Ok(Some(Store::Pem(text)));
        }
        let password = self.get(&format!("ssl.{store}.password")).unwrap_or("");
        let error = match KeyStore::from_pkcs12(bytes, password, policy) {
            Ok(opened) => return Ok(Some(Store::Pkcs12(opened))),
            Err(Pkcs12Error::MacError(_)) => {
                return Err(format!("ssl.{store}.password does not open {path}"));
            }
            Err(error) => error,
        };

        // The reader verifies the MAC before it decrypts, and a wrong password gives it bad padding or malformed content.
        let is_past_mac = matches!(
            error,
            Pkcs12Error::Pkcs5Error(_)
                | Pkcs12Error::UnpadError
                | Pkcs12Error::DerError(_)
                | Pkcs12Error::InvalidPrivateKey
        );
        if !is_past_mac || Pfx::from_der(bytes).is_err() {
            return Err(format!(
                "ssl.{store}.location: {path} is not PEM, JKS or readable PKCS#12: {error}"
            ));
        }
        let plain = self
            .get("ssl.key.password")
            .and_then(|it| with_plain_keys(bytes, it));
        let opened = plain.and_then(|it| KeyStore::from_pkcs12(&it, password, policy).ok());
        opened.map(|it| Some(Store::Pkcs12(it))).ok_or_else(|| {
            format!(
                "neither ssl.key.password nor ssl.{store}.password decrypts the content of {path}"
            )
        })
    }
}

/// Returns the subject of a client's certificate.
pub(crate) fn own_subject<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let (chain, _) = Sources::read(setting, &[])
        .ok()?
        .identity(Side::Client)
        .ok()??;
    super::principal::subject(chain.first()?)
}
