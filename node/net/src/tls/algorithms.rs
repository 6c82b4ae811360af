//! The signature algorithms of peers: those of ring, and from RustCrypto the P-521 and SHA-512 variants of ECDSA that ring lacks.

use std::sync::LazyLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use ring::digest;
use rustls::{
    SignatureScheme,
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id},
};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = super::configs::ring_provider().signature_verification_algorithms;
    let added = || ADDED.iter().map(|it| -> Algorithm { it });
    let schemes = ring.mapping.iter().copied();
    let schemes = schemes.chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
    // TLS 1.3 uses a scheme's first algorithm. TLS 1.2 allows any curve with its hash.
    let mapping = schemes.map(|(scheme, own)| {
        let more = ADDED.iter().filter(|it| it.1.scheme == scheme);
        let all = own
            .iter()
            .copied()
            .chain(more.map(|it| -> Algorithm { it }));
        (scheme, &*Vec::from_iter(all).leak())
    });
    WebPkiSupportedAlgorithms {
        all: Vec::from_iter(ring.all.iter().copied().chain(added())).leak(),
        mapping: Vec::from_iter(mapping).leak(),
    }
});

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Hash {
    digest: &'static digest::Algorithm,
    id: AlgorithmIdentifier,
    scheme: SignatureScheme,
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.1.digest, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(hash.as_ref(), &signature)
                })
            };
        }
        let verified = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.1.id
    }
}

static ADDED: [Ecdsa; 5] = [
    Ecdsa(Curve::P521, SHA512),
    Ecdsa(Curve::P521, SHA384),
    Ecdsa(Curve::P521, SHA256),
    Ecdsa(Curve::P384, SHA512),
    Ecdsa(Curve::P256, SHA512),
];
const SHA256: Hash = Hash {
    digest: &digest::SHA256,
    id: alg_id::ECDSA_SHA256,
    scheme: SignatureScheme::ECDSA_NISTP256_SHA256,
};
const SHA384: Hash = Hash {
    digest: &digest::SHA384,
    id: alg_id::ECDSA_SHA384,
    scheme: SignatureScheme::ECDSA_NISTP384_SHA384,
};
const SHA512: Hash = Hash {
    digest: &digest::SHA512,
    id: alg_id::ECDSA_SHA512,
    scheme: SignatureScheme::ECDSA_NISTP521_SHA512,
};
