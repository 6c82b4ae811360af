//! Decrypts private keys with `ssl.key.password`, also inside a PKCS#12 store, whose reader takes only one password.

use pkcs8::{
    EncryptedPrivateKeyInfoRef,
    der::{Any, AnyRef, Decode as _, Encode as _, Tag},
};
use pkcs12::{
    AuthenticatedSafe, PKCS_12_KEY_BAG_OID, PKCS_12_PKCS8_KEY_BAG_OID, pfx::Pfx,
    safe_bag::SafeContents,
};

use super::legacy_keys;

/// Decrypts a PKCS#8 key. Returns `None` for an unknown scheme, and usually for a wrong password.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Option<Vec<u8>> {
    match EncryptedPrivateKeyInfoRef::try_from(der)
        .ok()
        .and_then(|it| it.decrypt(password).ok())
    {
        Some(key) => Some(key.as_bytes().to_vec()),
        None => legacy_keys::decrypt(der, password),
    }
}

/// Returns the store with its keys decrypted, and without its MAC, which the caller must have verified.
pub(super) fn with_plain_keys(store: &[u8], password: &str) -> Option<Vec<u8>> {
    let octets = |bytes: Vec<u8>| Any::new(Tag::OctetString, bytes).ok();
    let mut store = Pfx::from_der(store).ok()?;
    let mut safes = AuthenticatedSafe::from_der(store.auth_safe.content.value()).ok()?;

    // Keys lie in a safe that is not encrypted as a whole, like the outer one.
    let unencrypted = store.auth_safe.content_type;
    for safe in safes.iter_mut().filter(|it| it.content_type == unencrypted) {
        let mut bags = SafeContents::from_der(safe.content.value()).ok()?;
        for bag in &mut bags {
            // The crate keeps a value's tag when it decodes, and adds one when it encodes.
            bag.bag_value = AnyRef::from_der(&bag.bag_value).ok()?.value().to_vec();
            if bag.bag_id == PKCS_12_PKCS8_KEY_BAG_OID {
                bag.bag_value = decrypt_key(&bag.bag_value, password)?;
                bag.bag_id = PKCS_12_KEY_BAG_OID;
            }
        }
        safe.content = octets(bags.to_der().ok()?)?;
    }

    store.auth_safe.content = octets(safes.to_der().ok()?)?;
    store.mac_data = None;
    store.to_der().ok()
}
