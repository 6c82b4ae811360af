//! Checks a password that arrives as text, as in HTTP Basic authentication, against the users of a listener.

use super::{Credential, ListenerSecurity, Mechanism, Scram, login::Secret, scram::equal_secrets};

/// A copy of one user's credentials, so that the slow key derivation can run on another thread.
#[derive(Debug)]
pub struct PasswordCheck {
    plain: Secret<Option<Vec<u8>>>,
    scram: Vec<(Scram, Credential)>,
}

impl PasswordCheck {
    pub(crate) fn new(
        listener: &ListenerSecurity,
        user: &str,
        stored: impl Fn(Scram) -> Option<Credential>,
    ) -> Self {
        let enabled = [Scram::Sha256, Scram::Sha512]
            .into_iter()
            .filter(|it| listener.mechanisms.contains_key(&Mechanism::Scram(*it)));
        Self {
            plain: Secret(listener.plain_digests.0.get(user).cloned()),
            scram: enabled.filter_map(|it| Some((it, stored(it)?))).collect(),
        }
    }

    pub fn accepts(&self, password: &str) -> bool {
        let is_plain =
            |digest: &Vec<u8>| equal_secrets(digest, &Scram::Sha256.hash(password.as_bytes()));
        let is_scram = |(scram, stored): &(Scram, Credential)| {
            let salted = scram.salted_password(password, &stored.salt, stored.iterations);
            equal_secrets(
                &scram
                    .credential(&salted, &stored.salt, stored.iterations)
                    .stored_key,
                &stored.stored_key,
            )
        };
        !password.is_empty()
            && (self.plain.0.iter().any(is_plain) || self.scram.iter().any(is_scram))
    }

    /// Returns a key under which the result of [`Self::accepts`] may be cached. It changes with the credentials.
    pub fn cache_key(&self, password: &str) -> Vec<u8> {
        let mut input = Scram::Sha256.hash(password.as_bytes());
        input.extend(
            self.plain
                .0
                .iter()
                .chain(self.scram.iter().map(|(_, it)| &it.stored_key))
                .flatten(),
        );
        Scram::Sha256.hash(&input)
    }
}
