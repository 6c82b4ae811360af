//! The key derivation and proofs of SCRAM (RFC 5802, section 3).

use std::{fmt, ops::RangeInclusive};

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use pbkdf2::pbkdf2_hmac;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha12Rng;
use sha2::{Digest, Sha256, Sha512};
use subtle::ConstantTimeEq;

/// The iteration counts that Kafka accepts.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=16_384;

/// A SCRAM mechanism; the discriminant is its code in the credential APIs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scram {
    Sha256 = 1,
    Sha512 = 2,
}

impl Scram {
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            1 => Some(Self::Sha256),
            2 => Some(Self::Sha512),
            _ => None,
        }
    }

    pub const fn code(self) -> i8 {
        self as i8
    }

    pub fn hash(self, data: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(data).to_vec(),
            Self::Sha512 => Sha512::digest(data).to_vec(),
        }
    }

    fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        fn with<D: EagerHash>(key: &[u8], data: &[u8]) -> Vec<u8> {
            let mac = Hmac::<D>::new_from_slice(key).expect("HMAC accepts any key length");
            mac.chain_update(data).finalize().into_bytes().to_vec()
        }
        match self {
            Self::Sha256 => with::<Sha256>(key, data),
            Self::Sha512 => with::<Sha512>(key, data),
        }
    }

    /// Like Kafka, hashes the UTF-8 bytes of the password without SASLprep.
    pub fn salted_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let mut key = vec![0; if self == Self::Sha256 { 32 } else { 64 }];
        match self {
            Self::Sha256 => pbkdf2_hmac::<Sha256>(password.as_bytes(), salt, iterations, &mut key),
            Self::Sha512 => pbkdf2_hmac::<Sha512>(password.as_bytes(), salt, iterations, &mut key),
        }
        key
    }

    pub fn credential(self, salted_password: &[u8], salt: &[u8], iterations: u32) -> Credential {
        Credential {
            salt: salt.to_vec(),
            stored_key: self.hash(&self.hmac(salted_password, b"Client Key")),
            server_key: self.hmac(salted_password, b"Server Key"),
            iterations,
        }
    }

    /// Returns the client's proof and the signature that it expects from the server.
    pub fn prove(self, salted_password: &[u8], transcript: &str) -> (Vec<u8>, Vec<u8>) {
        let client_key = self.hmac(salted_password, b"Client Key");
        let signature = self.hmac(&self.hash(&client_key), transcript.as_bytes());
        let server_key = self.hmac(salted_password, b"Server Key");
        (
            xor(&client_key, &signature),
            self.hmac(&server_key, transcript.as_bytes()),
        )
    }

    /// Returns the server's signature if the proof is valid.
    pub fn verify(
        self,
        credential: &Credential,
        transcript: &str,
        proof: &[u8],
    ) -> Option<Vec<u8>> {
        let signature = self.hmac(&credential.stored_key, transcript.as_bytes());
        let stored_key = self.hash(&xor(proof, &signature));
        (proof.len() == signature.len() && equal_secrets(&stored_key, &credential.stored_key))
            .then(|| self.hmac(&credential.server_key, transcript.as_bytes()))
    }
}

/// The server's record of a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").finish_non_exhaustive()
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter()
        .zip(right)
        .map(|(left, right)| left ^ right)
        .collect()
}

/// Compares in constant time.
pub fn equal_secrets(left: &[u8], right: &[u8]) -> bool {
    left.ct_eq(right).into()
}

/// Derives a generator per purpose: nonces and salts are public, and must not repeat another consumer's output of the same seed.
pub fn generator(seed: [u8; 32], purpose: &str) -> ChaCha12Rng {
    let key = Scram::Sha256.hmac(&seed, purpose.as_bytes());
    ChaCha12Rng::from_seed(key.try_into().expect("SHA-256 yields 32 bytes"))
}

/// Returns 128 random bits as text.
pub fn nonce(rng: &mut ChaCha12Rng) -> String {
    format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64())
}
