//! Has webpki verify certificates that Java accepts, but that are outside the profile of the Web PKI.
//!
//! webpki makes every check, on an equivalent certificate. The issuer's signature is verified over the original bytes.
//!
//! | Original | Equivalent |
//! | --- | --- |
//! | X.509 v1 | Version 3 without extensions, which is no CA |
//! | `anyExtendedKeyUsage` | No extended key usage |
//! | Critical policies without qualifiers | No policies, since any policy is acceptable (RFC 5280, 6.1.1) |

use std::sync::Arc;

use pkcs8::der::{Decode as _, Encode as _, Tagged as _, asn1::AnyRef};
use rustls::{
    CertificateError, Error, OtherError, RootCertStore,
    pki_types::{
        AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
        UnixTime,
    },
};
use webpki::{EndEntityCert, KeyUsage};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{ParsedExtension, X509Extension},
    prelude::FromDer as _,
    x509::X509Version,
};

use super::{algorithms::ALGORITHMS, trust::Side};

/// The encoded version field.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// The number of signed fields, from the serial number to the key.
const V1_FIELDS: usize = 6;

pub(super) fn verify(
    (end_entity, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    authorities: &RootCertStore,
    side: Side,
    now: UnixTime,
) -> Result<(), Error> {
    let (mut chain, mut rewrites) = (Vec::new(), Vec::new());
    for der in [end_entity].into_iter().chain(intermediates) {
        let rewrite = Rewrite::of(der);
        chain.push(rewrite.as_ref().map_or(der, |it| &it.certificate).clone());
        rewrites.extend(rewrite);
    }
    let algorithms = Vec::from_iter(ALGORITHMS.all.iter().map(|it| OverOriginal(*it, &rewrites)));
    let algorithms = algorithms
        .iter()
        .map(|it| -> &dyn SignatureVerificationAlgorithm { it });
    let usage = match side {
        Side::Client => KeyUsage::client_auth(),
        Side::Server => KeyUsage::server_auth(),
    };
    EndEntityCert::try_from(&chain[0])
        .map_err(tls_error)?
        .verify_for_usage(
            &Vec::from_iter(algorithms),
            &authorities.roots,
            &chain[1..],
            now,
            usage,
            None,
            None,
        )
        .map(drop)
        .map_err(tls_error)
}

/// Returns a certificate with the same key and names that webpki can parse.
pub(super) fn equivalent<'a>(der: &CertificateDer<'a>) -> CertificateDer<'a> {
    Rewrite::of(der).map_or_else(|| der.clone(), |it| it.certificate)
}

#[derive(Debug)]
struct Rewrite {
    certificate: CertificateDer<'static>,
    /// The signed part of `certificate`, and of the original.
    signed: Vec<u8>,
    original: Vec<u8>,
}

impl Rewrite {
    /// Returns `None` for a certificate that needs no change or is malformed. webpki judges it as it is.
    fn of(der: &[u8]) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let mut parts = sequence(der)?;
        let original = parts.first()?.to_der().ok()?;
        let mut fields = sequence(&original)?;
        let kept;
        if parsed.version() == X509Version::V1 && fields.len() == V1_FIELDS {
            fields.insert(0, AnyRef::from_der(VERSION_3).ok()?);
        } else if parsed.extensions().iter().any(restricts_nothing) {
            // Fails for a repeated extension.
            parsed.extensions_map().ok()?;
            let field = fields.last_mut()?;
            let all = sequence(field.value()).filter(|it| it.len() == parsed.extensions().len())?;
            let all = all.into_iter().zip(parsed.extensions());
            let others = all.filter_map(|(raw, it)| (!restricts_nothing(it)).then_some(raw));
            kept = Vec::from_iter(others).to_der().ok()?;
            *field = AnyRef::new(field.tag(), &kept).ok()?;
        } else {
            return None;
        }
        let signed = fields.to_der().ok()?;
        parts[0] = AnyRef::from_der(&signed).ok()?;
        Some(Self {
            certificate: parts.to_der().ok()?.into(),
            signed,
            original,
        })
    }
}

fn sequence(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    <Vec<_> as pkcs8::der::Decode<'_>>::from_der(der).ok()
}

fn restricts_nothing(extension: &X509Extension<'_>) -> bool {
    match extension.parsed_extension() {
        ParsedExtension::ExtendedKeyUsage(usage) => usage.any,
        ParsedExtension::CertificatePolicies(policies) => {
            extension.critical && policies.iter().all(|it| it.policy_qualifiers.is_none())
        }
        _ => false,
    }
}

/// Verifies the signature of a rewritten certificate over the bytes that it was derived from.
#[derive(Debug)]
struct OverOriginal<'a>(&'a dyn SignatureVerificationAlgorithm, &'a [Rewrite]);

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let rewrite = self.1.iter().find(|it| it.signed == message);
        let message = rewrite.map_or(message, |it| &it.original);
        self.0.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The variant selects the alert that the peer gets.
fn tls_error(error: webpki::Error) -> Error {
    use webpki::Error as Pki;
    Error::InvalidCertificate(match error {
        Pki::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Pki::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Pki::UnknownIssuer => CertificateError::UnknownIssuer,
        Pki::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Pki::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Pki::UnsupportedSignatureAlgorithmContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: it.signature_algorithm_id,
                // The list would fill the log line.
                supported_algorithms: Vec::new(),
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa,
        KeyPair,
    };

    use super::*;

    #[test]
    fn the_signature_covers_every_byte_of_a_rewritten_certificate() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(issuer.der().clone()).unwrap();
        let mut params = CertificateParams::new(["client".to_owned()]).unwrap();
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::Any,
            ExtendedKeyUsagePurpose::CodeSigning,
        ];
        let leaf = params
            .signed_by(&KeyPair::generate().unwrap(), &issuer)
            .unwrap();
        let is_valid =
            |der: &[u8]| verify((&der.into(), &[]), &roots, Side::Client, UnixTime::now()).is_ok();
        assert!(is_valid(leaf.der()) && !is_valid(&equivalent(leaf.der())));
        for at in 0..leaf.der().len() {
            let mut changed = leaf.der().to_vec();
            changed[at] ^= 1;
            assert!(!is_valid(&changed), "byte {at}");
        }
    }
}
