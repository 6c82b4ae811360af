//! Finds the certificates of a node's stores whose expiry would cause an outage.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use seedlog_wire::security::CertificateValidity;
use x509_parser::{certificate::X509Certificate, parse_x509_certificate};

use super::{stores::Sources, trust::Side};

/// A larger trust store is a bundle of public authorities, of which some have always expired.
const OWN_AUTHORITIES_MAX: usize = 10;

pub(super) fn certificates(sources: &Sources) -> Vec<CertificateValidity> {
    let sides = [Side::Server, Side::Client].into_iter();
    let chains = sides.filter_map(|side| sources.identity(side).ok().flatten());
    let own = Vec::from_iter(chains.flat_map(|(chain, _)| chain));
    let trusted = sources.trusted().ok().flatten().unwrap_or_default();
    let (own, trusted) = (parsed(&own), parsed(&trusted));

    // A renewed authority may stand beside its predecessor.
    let mut authorities = BTreeMap::new();
    for authority in &trusted {
        let subject = authority.subject().as_raw();
        let is_issuer = own.iter().any(|it| it.issuer().as_raw() == subject);
        if is_issuer || trusted.len() <= OWN_AUTHORITIES_MAX {
            let latest = authorities.entry(subject).or_insert(None);
            *latest = latest.take().max(Some(validity(authority, true)));
        }
    }

    // Peers go by their own copy of an authority that they trust, and not by the one in this chain.
    let is_used =
        |it: &&X509Certificate<'_>| !it.is_ca() || !authorities.contains_key(it.subject().as_raw());
    let own = Vec::from_iter(own.iter().filter(is_used).map(|it| validity(it, false)));
    own.into_iter()
        .chain(authorities.into_values().flatten())
        .collect()
}

fn parsed<'a>(all: &'a [CertificateDer<'static>]) -> Vec<X509Certificate<'a>> {
    let all = all.iter().filter_map(|it| parse_x509_certificate(it).ok());
    all.map(|(_, certificate)| certificate).collect()
}

fn validity(certificate: &X509Certificate<'_>, is_trusted: bool) -> CertificateValidity {
    CertificateValidity {
        not_after_s: certificate.validity().not_after.timestamp(),
        not_before_s: certificate.validity().not_before.timestamp(),
        subject: certificate.subject().to_string(),
        is_trusted,
    }
}
