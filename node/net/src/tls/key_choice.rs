//! Chooses among the keys of a key store. Many stores hold the CA's key too, and Java's choice depends on a hash order.

use rustls::{
    client::verify_server_name,
    pki_types::{CertificateDer, ServerName},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{chain::equivalent, trust::Side};

/// A private key in whatever form its store has it, with its certificates.
pub(super) struct Candidate<K> {
    pub(super) alias: String,
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: K,
}

struct Leaf<'a> {
    index: usize,
    der: &'a CertificateDer<'static>,
    parsed: X509Certificate<'a>,
}

/// Returns the key that fits this side of a connection and one of the node's `hosts`.
pub(super) fn choose<K>(
    mut candidates: Vec<Candidate<K>>,
    side: Side,
    hosts: &[String],
) -> Result<Candidate<K>, String> {
    if candidates.len() == 1 {
        return Ok(candidates.remove(0));
    }
    let leaves = candidates.iter().enumerate().filter_map(|(index, it)| {
        let der = it.chain.first()?;
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        Some(Leaf { index, der, parsed })
    });
    let leaves = Vec::from_iter(leaves);

    // A criterion that no key meets says nothing about them. The CA flag comes last, since `openssl req -x509` always sets it.
    let criteria: [&dyn Fn(&Leaf<'_>) -> bool; 5] = [
        &|it| !leaves.iter().any(|other| it.has_issued(other)),
        &|it| it.may_be_used_by(side),
        &|it| hosts.iter().any(|host| it.names(host)),
        &|it| it.parsed.validity().is_valid(),
        &|it| !it.parsed.is_ca(),
    ];
    let mut fitting = Vec::from_iter(&leaves);
    for criterion in criteria {
        if fitting.iter().any(|it| criterion(it)) {
            fitting.retain(|it| criterion(it));
        }
    }

    let index = match &fitting[..] {
        [] => return Err("the key store has no private key with a certificate".to_owned()),
        [first, rest @ ..] if rest.iter().all(|it| it.der == first.der) => first.index,
        several => {
            let aliases = several.iter().map(|it| candidates[it.index].alias.as_str());
            return Err(format!(
                "the key store has several keys that fit: {:?}; keep only one of them in it, as with keytool -delete -alias ALIAS",
                Vec::from_iter(aliases)
            ));
        }
    };
    Ok(candidates.swap_remove(index))
}

impl Leaf<'_> {
    fn has_issued(&self, other: &Leaf<'_>) -> bool {
        let subject = self.parsed.subject().as_raw();
        subject == other.parsed.issuer().as_raw() && subject != other.parsed.subject().as_raw()
    }

    fn may_be_used_by(&self, side: Side) -> bool {
        let usage = self.parsed.extended_key_usage().ok().flatten();
        usage.is_none_or(|usage| match side {
            Side::Server => usage.value.any || usage.value.server_auth,
            Side::Client => usage.value.any || usage.value.client_auth,
        })
    }

    /// Java's clients also accept a host in the common name.
    fn names(&self, host: &str) -> bool {
        if matches!(self.parsed.subject_alternative_name(), Ok(Some(_))) {
            let der = equivalent(self.der);
            let parsed = ParsedCertificate::try_from(&der).ok();
            let pair = parsed.zip(ServerName::try_from(host).ok());
            return pair.is_some_and(|(parsed, name)| verify_server_name(&parsed, &name).is_ok());
        }
        let mut names = self.parsed.subject().iter_common_name();
        names.any(|it| it.as_str().is_ok_and(|it| it.eq_ignore_ascii_case(host)))
    }
}
