//! Key stores and trust stores, in PEM, PKCS#12 or JKS. The content decides the format. Errors never quote it.

use std::{collections::BTreeMap, fs::File, io::Read};

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy, error::Error as Pkcs12Error};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, pem::PemObject};

use super::{
    jks::{Jks, JksError},
    legacy_keys,
    trust::Trust,
};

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
}

enum Store<'a> {
    Pem(&'a str),
    Pkcs12(KeyStore),
    Jks(Jks<'a>),
}

impl Sources {
    pub(super) fn read<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Result<Self, String> {
        let settings = SETTINGS
            .into_iter()
            .filter_map(|name| Some((name, setting(name)?.trim().to_owned())));
        let mut sources = Self {
            settings: settings.collect(),
            files: BTreeMap::new(),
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
            // PEM text in UTF-16, as Windows PowerShell saves it. No binary store begins like this.
            if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] = bytes[..] {
                bytes = crate::text_file::decode(&bytes).into_bytes();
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
    pub(super) fn identity(&self) -> Result<Option<Identity>, String> {
        let inline = (
            self.get("ssl.keystore.certificate.chain"),
            self.get("ssl.keystore.key"),
        );
        let (chain, key) = match (self.open("keystore", Pkcs12ImportPolicy::Strict)?, inline) {
            (None, (None, None)) => return Ok(None),
            (None, (Some(chain), Some(key))) => (chain, key),
            (Some(Store::Pem(text)), (None, None)) => (text, text),
            (Some(Store::Jks(store)), (None, None)) => return self.jks_identity(&store).map(Some),
            (Some(Store::Pkcs12(store)), (None, None)) => {
                let (_, entry) = store.private_key_chain().ok_or("the key store has no private key with a certificate")?;
                let chain = entry.certs().iter().map(|certificate| certificate.as_der().to_vec().into());
                return Ok(Some((chain.collect(), PrivatePkcs8KeyDer::from(entry.key().as_der().to_vec()).into())));
            }
            _ => return Err("set either ssl.keystore.location, or both ssl.keystore.key and ssl.keystore.certificate.chain".to_owned()),
        };
        Ok(Some((
            certificates(chain, "key store")?,
            private_key(key, self.get("ssl.key.password"))?,
        )))
    }

    /// Returns the trusted certificates, if they are configured.
    pub(super) fn trust(&self) -> Result<Option<Trust>, String> {
        let trusted = match (
            self.open("truststore", Pkcs12ImportPolicy::Raw)?,
            self.get("ssl.truststore.certificates"),
        ) {
            (None, None) => return Ok(None),
            (None, Some(text)) | (Some(Store::Pem(text)), None) => {
                certificates(text, "trust store")?
            }
            (Some(Store::Jks(store)), None) => store.trusted(),
            (Some(Store::Pkcs12(store)), None) => self.trusted_entries(store)?,
            (Some(_), Some(_)) => {
                return Err(
                    "set either ssl.truststore.location or ssl.truststore.certificates".to_owned(),
                );
            }
        };
        Trust::new(trusted).map(Some)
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

    fn jks_identity(&self, store: &Jks<'_>) -> Result<Identity, String> {
        let password = self
            .get("ssl.key.password")
            .or_else(|| self.get("ssl.keystore.password"));
        store
            .identity(password.unwrap_or(""))
            .map_err(|error| self.jks_error("keystore", &error))
    }

    fn jks_error(&self, store: &str, error: &JksError) -> String {
        let path = self.get(&format!("ssl.{store}.location")).unwrap_or("");
        let quoted = path.replace('\'', r"'\''");
        match error {
            JksError::StorePassword => format!("ssl.{store}.password does not open {path}"),
            JksError::KeyPassword => {
                format!("ssl.key.password does not decrypt the private key in {path}")
            }
            JksError::NoKey => format!("{path} has no private key"),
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
        if let Ok(text) = str::from_utf8(bytes) {
            return Ok(Some(Store::Pem(text)));
        }
        let password = self.get(&format!("ssl.{store}.password")).unwrap_or("");
        match KeyStore::from_pkcs12(bytes, password, policy) {
            Ok(opened) => Ok(Some(Store::Pkcs12(opened))),
            Err(Pkcs12Error::MacError(_)) => {
                Err(format!("ssl.{store}.password does not open {path}"))
            }
            Err(error) => Err(format!(
                "ssl.{store}.location: {path} is not PEM, JKS or readable PKCS#12: {error}"
            )),
        }
    }
}

/// Returns the subject of a client's certificate.
pub(crate) fn own_subject<'a>(setting: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let (chain, _) = Sources::read(setting).ok()?.identity().ok()??;
    super::principal::subject(chain.first()?)
}

/// Restores the line breaks around PEM boundaries, which a properties file or an environment variable loses.
fn with_lines(text: &str) -> String {
    let sections = text.split("-----BEGIN ").skip(1).map(|section| {
        let (label, rest) = section.split_once("-----").unwrap_or((section, ""));
        match rest.split_once("-----END ") {
            Some((body, _)) => {
                let body: String = body.split_whitespace().collect();
                format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
            }
            // A truncated section stays an error.
            None => format!("-----BEGIN {label}-----\n"),
        }
    });
    sections.collect()
}

fn certificates(text: &str, store: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_slice_iter(with_lines(text).as_bytes()).collect::<Result<Vec<_>, _>>()
    {
        Ok(found) if found.is_empty() => Err(format!("the {store} has no certificate")),
        Ok(found) => Ok(found),
        Err(_) => Err(format!("the {store} is malformed PEM")),
    }
}

fn private_key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, &'static str> {
    const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";
    // The PEM reader skips that label.
    let pem = with_lines(text).replace(ENCRYPTED, "PRIVATE KEY");
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| "the key store has no readable private key")?;
    if !text.contains(ENCRYPTED) {
        return Ok(key);
    }
    let password =
        password.ok_or("the private key is encrypted, but ssl.key.password is not set")?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(key.secret_der()).ok();
    let decrypted =
        encrypted.and_then(|encrypted| Some(encrypted.decrypt(password).ok()?.as_bytes().to_vec()));
    let decrypted = decrypted.or_else(|| legacy_keys::decrypt(key.secret_der(), password)).ok_or(
        "ssl.key.password does not decrypt the private key; if it is correct, re-encrypt the key with: \
         openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD -out NEW",
    )?;
    Ok(PrivatePkcs8KeyDer::from(decrypted).into())
}
