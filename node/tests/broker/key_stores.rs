//! Key stores with several keys, or with a key that has its own password.

use std::fs;

use p12_keystore::{
    Certificate, EncryptionAlgorithm, KeyStore, KeyStoreEntry, PrivateKey, PrivateKeyChain,
};
use pkcs8::der::{Any, Decode as _, Encode as _, Tag};
use pkcs12::{AuthenticatedSafe, pfx::Pfx};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
use seedlog_test_support::security::{Certificates, PASSWORD, secured_site};

/// Builds a store from aliases and the names of their PEM files.
fn store(files: &Certificates, entries: &[(&str, &str)]) -> KeyStore {
    let mut store = KeyStore::new();
    for (alias, name) in entries {
        let key = PrivateKeyDer::from_pem_file(files.pem(name)).unwrap();
        let certificate = CertificateDer::from_pem_file(files.pem(name)).unwrap();
        let chain = PrivateKeyChain::new(
            alias.as_bytes().to_vec(),
            PrivateKey::from_der(key.secret_der()).unwrap(),
            [Certificate::from_der(&certificate).unwrap()],
        );
        store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(chain));
    }
    store
}

fn write(store: &KeyStore, password: &str, algorithm: EncryptionAlgorithm) -> Vec<u8> {
    let writer = store.writer(password).encryption_algorithm(algorithm);
    let writer = writer.encryption_iterations(10).mac_iterations(10);
    writer.write().unwrap()
}

fn pkcs12(files: &Certificates, entries: &[(&str, &str)]) -> Vec<u8> {
    let algorithm = EncryptionAlgorithm::PbeWithHmacSha256AndAes256;
    write(&store(files, entries), PASSWORD, algorithm)
}

/// Writes a key store, and returns its settings.
fn settings(files: &Certificates, content: &[u8]) -> String {
    let path = files.directory().join("store");
    fs::write(&path, content).unwrap();
    format!(
        "ssl.keystore.location={}\nssl.keystore.password={PASSWORD}\n",
        path.display()
    )
}

#[test]
fn a_store_with_several_keys_serves_the_one_that_fits_the_listener() {
    let files = Certificates::generate();
    files.self_signed("own", Some(true)).unwrap();
    let pem = |names: [&str; 2]| names.map(|it| fs::read(files.pem(it)).unwrap()).concat();
    for (content, authority) in [
        (pkcs12(&files, &[("a", "own"), ("b", "own-admin")]), "own"),
        (pkcs12(&files, &[("b", "own"), ("a", "own-admin")]), "own"),
        (
            pkcs12(
                &files,
                &[("a", "elsewhere"), ("b", "expired"), ("c", "node")],
            ),
            "ca",
        ),
        (pem(["elsewhere", "node"]), "ca"),
    ] {
        let (site, address) = secured_site(&files, "SSL", &settings(&files, &content));
        let _node = site.start();

        // The CA's own certificate names this host too, so only trust in the leaf tells them apart.
        let trusted = if authority == "own" {
            "own-admin"
        } else {
            authority
        };
        let client = files.client("SSL", &files.trust_store(trusted));
        files.run(address, &client, "topic list", "").unwrap();
    }
}

#[test]
fn a_choice_between_keys_stops_the_start_with_their_aliases() {
    let files = Certificates::generate();
    let entries = [("old", "alice"), ("new", "bob"), ("other", "elsewhere")];
    let (site, _) = secured_site(&files, "SSL", &settings(&files, &pkcs12(&files, &entries)));

    let (status, log) = site.start_rejected();
    assert!(
        status == Some(2) && log.contains(r#"["new", "old"]"#),
        "{log}"
    );
}

#[test]
fn a_pkcs12_key_may_have_a_password_of_its_own() {
    let files = Certificates::generate();
    let store = store(&files, &[("node", "node")]);
    for algorithm in [
        EncryptionAlgorithm::PbeWithHmacSha256AndAes256,
        EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc,
    ] {
        // The writer takes one password, so the certificates come from one file and the keys from another.
        let [mut joined, keys] = [PASSWORD, "of-the-key"]
            .map(|password| Pfx::from_der(&write(&store, password, algorithm)).unwrap());
        let safes = |it: &Pfx| AuthenticatedSafe::from_der(it.auth_safe.content.value()).unwrap();
        let both = vec![safes(&joined).remove(0), safes(&keys).remove(1)];
        joined.auth_safe.content = Any::new(Tag::OctetString, both.to_der().unwrap()).unwrap();
        joined.mac_data = None;

        let settings = settings(&files, &joined.to_der().unwrap());
        let (site, address) = secured_site(&files, "SSL", &settings);
        for wrong in ["", "ssl.key.password=wrong"] {
            site.configure(&format!("\n{wrong}"));
            let (_, log) = site.start_rejected();
            assert!(log.contains("neither ssl.key.password nor"), "{log}");
        }
        site.configure("ssl.key.password=of-the-key");
        let _node = site.start();
        let client = files.client("SSL", "");
        files.run(address, &client, "topic list", "").unwrap();
    }
}
