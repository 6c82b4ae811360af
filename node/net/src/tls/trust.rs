//! Interprets a trust store as Java does: each certificate is trusted itself, but only a CA is trusted as an issuer.
//!
//! rustls alone would treat all of them as CAs, so a trusted client could sign a certificate in any name.

use rustls::{
    CertificateError, DistinguishedName, Error, RootCertStore,
    pki_types::{CertificateDer, UnixTime},
};
use x509_parser::{
    certificate::X509Certificate, oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME,
    prelude::FromDer as _, x509::X509Version,
};

pub const NO_SYSTEM_CA: &str =
    "the system has no CA certificates; install them, or set ssl.truststore.location";

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Client,
    Server,
}

#[derive(Debug)]
pub(super) struct Trust {
    authorities: RootCertStore,
    peers: Vec<Identity>,
    subjects: Vec<DistinguishedName>,
}

/// The parts of a certificate that survive renewal: subject, key and alternative names.
#[derive(Debug, PartialEq, Eq)]
struct Identity([Vec<u8>; 3]);

impl Identity {
    fn of(certificate: &X509Certificate<'_>) -> Self {
        let extensions = certificate.extensions().iter();
        let names = extensions.filter(|it| it.oid == OID_X509_EXT_SUBJECT_ALT_NAME);
        Self([
            certificate.subject().as_raw().to_vec(),
            certificate.public_key().raw.to_vec(),
            names.flat_map(|it| it.value).copied().collect(),
        ])
    }
}

impl Trust {
    pub(super) fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        const UNUSABLE: &str = "the trust store has an unusable certificate";
        let (mut all, mut authorities, mut peers) =
            (RootCertStore::empty(), RootCertStore::empty(), Vec::new());
        for der in certificates {
            let (_, parsed) =
                X509Certificate::from_der(&der).map_err(|error| format!("{UNUSABLE}: {error}"))?;
            all.add(der.clone())
                .map_err(|error| format!("{UNUSABLE}: {error}"))?;
            peers.push(Identity::of(&parsed));
            if is_authority(&parsed) {
                authorities.roots.extend(all.roots.last().cloned());
            }
        }
        if peers.is_empty() {
            return Err("the trust store has no certificate".to_owned());
        }
        Ok(Self {
            authorities,
            peers,
            subjects: all.subjects(),
        })
    }

    pub(super) fn system() -> Result<Self, String> {
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if authorities.is_empty() {
            return Err(NO_SYSTEM_CA.to_owned());
        }
        Ok(Self {
            authorities,
            ..Self::empty()
        })
    }

    pub(super) fn empty() -> Self {
        Self {
            authorities: RootCertStore::empty(),
            peers: Vec::new(),
            subjects: Vec::new(),
        }
    }

    /// Clients choose their certificate by these names.
    pub(super) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify_listed(end_entity, side, now)
            .unwrap_or_else(|| {
                super::chain::verify((end_entity, intermediates), &self.authorities, side, now)
            })
    }

    /// Verifies a certificate that is itself in the trust store; returns `None` for any other.
    fn verify_listed(
        &self,
        der: &CertificateDer<'_>,
        side: Side,
        now: UnixTime,
    ) -> Option<Result<(), Error>> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        if !self.peers.contains(&Identity::of(&certificate)) {
            return None;
        }
        let (now, validity) = (now.as_secs().cast_signed(), certificate.validity());
        let has_purpose = certificate.extended_key_usage().is_ok_and(|usage| {
            usage.is_none_or(|usage| match side {
                Side::Client => usage.value.any || usage.value.client_auth,
                Side::Server => usage.value.any || usage.value.server_auth,
            })
        });
        Some(if now > validity.not_after.timestamp() {
            Err(CertificateError::Expired.into())
        } else if now < validity.not_before.timestamp() {
            Err(CertificateError::NotValidYet.into())
        } else if !has_purpose {
            Err(CertificateError::InvalidPurpose.into())
        } else {
            Ok(())
        })
    }
}

/// A certificate before version 3 has no extension that marks a CA.
fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let may_sign = certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|it| it.value.key_cert_sign()));
    certificate.version() != X509Version::V3 || certificate.is_ca() && may_sign
}
