//! Reads Java's JKS files, and the certificates of JCEKS files, which have the same layout.

use bytes::Buf;
use pkcs8::der::Decode;
use pkcs12::pbe_params::EncryptedPrivateKeyInfo;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::{Digest, Sha1};

use super::key_choice::Candidate;

const DIGEST_BYTES: usize = 20;
/// The format hashes this text between the password and the content.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";
const KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";
const PRIVATE_KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;

pub(super) enum JksError {
    StorePassword,
    KeyPassword,
    /// Malformed, or a JCEKS key.
    Unreadable,
}

pub(super) struct Jks<'file>(Vec<Entry<'file>>);

struct Entry<'file> {
    alias: &'file [u8],
    encrypted_key: Option<&'file [u8]>,
    chain: Vec<CertificateDer<'static>>,
}

impl<'file> Jks<'file> {
    pub(super) const fn has_magic(file: &[u8]) -> bool {
        matches!(
            file,
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..]
        )
    }

    /// As in Java, the file's digest is verified only with a password.
    pub(super) fn open(file: &'file [u8], password: Option<&str>) -> Result<Self, JksError> {
        let mut rest = file;
        let entries = entries(&mut rest).ok_or(JksError::Unreadable)?;
        let content = &file[..file.len() - rest.len()];
        if password
            .is_some_and(|it| !rest.starts_with(&digest(it, &[DIGEST_SALT, content].concat())))
        {
            return Err(JksError::StorePassword);
        }
        Ok(Self(entries))
    }

    /// Like Java, does not trust the issuers in a private key's chain.
    pub(super) fn trusted(&self) -> Vec<CertificateDer<'static>> {
        self.0
            .iter()
            .filter_map(|it| it.chain.first().cloned())
            .collect()
    }

    /// Returns the private keys, still encrypted.
    pub(super) fn keys(&self) -> Vec<Candidate<&'file [u8]>> {
        let keys = self.0.iter().filter_map(|it| {
            Some(Candidate {
                alias: String::from_utf8_lossy(it.alias).into_owned(),
                chain: it.chain.clone(),
                key: it.encrypted_key?,
            })
        });
        keys.collect()
    }

    /// Decrypts one of [`Self::keys`].
    pub(super) fn decrypt_key(
        key: &[u8],
        password: &str,
    ) -> Result<PrivateKeyDer<'static>, JksError> {
        let info = EncryptedPrivateKeyInfo::from_der(key)
            .ok()
            .filter(|it| it.encryption_algorithm.oid.to_string() == KEY_PROTECTOR);
        let key = decrypt(
            info.ok_or(JksError::Unreadable)?.encrypted_data.as_bytes(),
            password,
        );
        Ok(PrivatePkcs8KeyDer::from(key.ok_or(JksError::KeyPassword)?).into())
    }
}

fn entries<'file>(input: &mut &'file [u8]) -> Option<Vec<Entry<'file>>> {
    let (_magic, version) = (input.try_get_u32().ok()?, input.try_get_u32().ok()?);
    let mut entries = Vec::new();
    for _ in 0..input.try_get_u32().ok().filter(|_| version == 2)? {
        let (tag, alias, _created) = (
            input.try_get_u32().ok()?,
            field(input, 2)?,
            input.try_get_u64().ok()?,
        );
        let (encrypted_key, certificates) = match tag {
            PRIVATE_KEY_ENTRY => (Some(field(input, 4)?), input.try_get_u32().ok()?),
            CERTIFICATE_ENTRY => (None, 1),
            _ => return None,
        };
        let mut chain = Vec::new();
        for _ in 0..certificates {
            let _format = field(input, 2)?;
            chain.push(field(input, 4)?.to_vec().into());
        }
        entries.push(Entry {
            alias,
            encrypted_key,
            chain,
        });
    }
    Some(entries)
}

fn field<'file>(input: &mut &'file [u8], length_bytes: usize) -> Option<&'file [u8]> {
    let len = input.try_get_uint(length_bytes).ok()?.try_into().ok()?;
    input.split_off(..len)
}

/// The key lies between a salt and a checksum, XORed with a chain of digests that starts from the salt.
fn decrypt(protected: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = protected.split_first_chunk::<DIGEST_BYTES>()?;
    let (encrypted, checksum) = rest.split_last_chunk()?;
    let pad = std::iter::successors(Some(*salt), |it| Some(digest(password, it)))
        .skip(1)
        .flatten();
    let key: Vec<u8> = encrypted.iter().zip(pad).map(|(a, b)| a ^ b).collect();
    (digest(password, &key) == *checksum).then_some(key)
}

fn digest(password: &str, data: &[u8]) -> [u8; DIGEST_BYTES] {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    Sha1::new_with_prefix(password)
        .chain_update(data)
        .finalize()
        .into()
}
