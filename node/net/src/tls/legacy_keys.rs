//! Decrypts PKCS#8 keys under PBE-SHA1-3DES. Java reads no newer scheme, so Kafka's documentation prescribes this one.

use cbc::cipher::{BlockModeDecrypt as _, KeyIvInit as _, block_padding::Pkcs7};
use pkcs8::der::Decode as _;
use pkcs12::{
    PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC,
    kdf::{Pkcs12KeyType, derive_key_utf8},
    pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams},
};

/// Returns `None` for another scheme, and usually for a wrong password.
pub(super) fn decrypt(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let info = EncryptedPrivateKeyInfo::from_der(der).ok()?;
    if info.encryption_algorithm.oid != PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC {
        return None;
    }
    let Pkcs12PbeParams { salt, iterations } =
        info.encryption_algorithm.parameters?.decode_as().ok()?;
    let derive = |kind: Pkcs12KeyType, length: usize| {
        derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), kind, iterations, length).ok()
    };
    let (key, iv) = (
        derive(Pkcs12KeyType::EncryptionKey, 24)?,
        derive(Pkcs12KeyType::Iv, 8)?,
    );
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    cipher
        .decrypt_padded_vec::<Pkcs7>(info.encrypted_data.as_bytes())
        .ok()
}
