//! Reads certificates and private keys from PEM text, as people paste it. Errors never quote it.

use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, pem::PemObject};
use seedlog_wire::properties::is_invisible;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{configs::ring_provider, key_choice::Candidate, key_password::decrypt_key};

const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";

/// One `-----BEGIN LABEL-----` section.
struct Section<'a> {
    label: &'a str,
    body: &'a str,
}

impl Section<'_> {
    /// Restores the line breaks around the boundaries, which a properties file or an environment variable loses.
    fn text(&self) -> String {
        let is_blank = |it: char| it.is_whitespace() || is_invisible(it);
        let body: String = self.body.split(is_blank).collect();
        // The PEM reader skips that label.
        let label = self.label.replace(ENCRYPTED, "PRIVATE KEY");
        format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
    }

    fn private_key(&self, password: Option<&str>) -> Result<PrivateKeyDer<'static>, &'static str> {
        if self.body.contains("Proc-Type:") {
            return Err(
                "the private key has OpenSSL's old encryption; convert it with: \
                        openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD -out NEW",
            );
        }
        let key = PrivateKeyDer::from_pem_slice(self.text().as_bytes()).map_err(|_| NO_KEY)?;
        if self.label != ENCRYPTED {
            return Ok(key);
        }
        let password =
            password.ok_or("the private key is encrypted, but ssl.key.password is not set")?;
        let decrypted = decrypt_key(key.secret_der(), password).ok_or(
            "ssl.key.password does not decrypt the private key; if it is correct, re-encrypt the key with: \
             openssl pkcs8 -topk8 -v2 aes-256-cbc -in OLD -out NEW",
        )?;
        Ok(PrivatePkcs8KeyDer::from(decrypted).into())
    }
}

const NO_KEY: &str = "the key store has no readable private key";

fn sections<'a>(text: &'a str, store: &str) -> Result<Vec<Section<'a>>, String> {
    let sections = text.split("-----BEGIN ").skip(1).map(|section| {
        let (label, rest) = section.split_once("-----")?;
        let (body, _) = rest.split_once("-----END ")?;
        Some(Section { label, body })
    });
    sections.collect::<Option<_>>().ok_or_else(|| {
        format!(
            "the {store} is malformed PEM: a section has no END line. In a properties file, end all lines of the value but the \
             last with a backslash"
        )
    })
}

pub(super) fn certificates(
    text: &str,
    store: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    // The headers of an encrypted key are no concern here.
    let sections = sections(text, store)?.into_iter();
    let sections = sections.filter(|it| it.label == "CERTIFICATE");
    let found = sections.map(|it| CertificateDer::from_pem_slice(it.text().as_bytes()));
    match found.collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(format!("the {store} has no certificate")),
        Ok(found) => Ok(found),
        Err(_) => Err(format!("the {store} is malformed PEM")),
    }
}

/// Returns each key with the certificates, its own first. Its alias is that certificate's subject.
pub(super) fn keys(
    chain: &str,
    keys: &str,
    password: Option<&str>,
) -> Result<Vec<Candidate<PrivateKeyDer<'static>>>, String> {
    let all = certificates(chain, "key store")?;
    let mut sections = sections(keys, "key store")?;
    sections.retain(|it| it.label.ends_with("PRIVATE KEY"));
    if sections.is_empty() {
        return Err(NO_KEY.to_owned());
    }

    let mut candidates = Vec::new();
    for section in &sections {
        let (key, mut chain) = (section.private_key(password)?, all.clone());
        match position_of_certificate(&key, &all) {
            Some(own) => chain[..=own].rotate_right(1),
            // The caller explains why an only key is unusable.
            None if sections.len() == 1 => {}
            None => continue,
        }
        let alias = super::principal::subject(&chain[0]).unwrap_or_default();
        candidates.push(Candidate { alias, chain, key });
    }
    Ok(candidates)
}

fn position_of_certificate(
    key: &PrivateKeyDer<'static>,
    all: &[CertificateDer<'_>],
) -> Option<usize> {
    let key = ring_provider()
        .key_provider
        .load_private_key(key.clone_key())
        .ok()?;
    let public = key.public_key()?;
    all.iter().position(|it| {
        X509Certificate::from_der(it).is_ok_and(|(_, it)| *public == *it.public_key().raw)
    })
}
