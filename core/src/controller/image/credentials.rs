//! SCRAM credentials, by user and mechanism code.

use std::collections::BTreeMap;

use super::Change;
use crate::{
    controller::records::{Record, RemoveScramCredentialV1, ScramCredentialV1},
    security::{Credential, Scram},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Credentials(BTreeMap<String, BTreeMap<i8, Credential>>);

impl Credentials {
    pub(crate) const fn users(&self) -> &BTreeMap<String, BTreeMap<i8, Credential>> {
        &self.0
    }

    pub(crate) fn get(&self, user: &str, scram: Scram) -> Option<&Credential> {
        self.0.get(user)?.get(&scram.code())
    }

    pub(super) fn set(&mut self, record: &ScramCredentialV1) -> Change {
        self.0
            .entry(record.user.clone())
            .or_default()
            .insert(record.mechanism, record.credential());
        Change::None
    }

    pub(super) fn remove(&mut self, record: &RemoveScramCredentialV1) -> Change {
        if let Some(mechanisms) = self.0.get_mut(&record.user) {
            mechanisms.remove(&record.mechanism);
            if mechanisms.is_empty() {
                self.0.remove(&record.user);
            }
        }
        Change::None
    }

    pub(super) fn for_each_record(&self, emit: &mut dyn FnMut(Record)) {
        for (user, mechanisms) in &self.0 {
            for (mechanism, credential) in mechanisms {
                emit(ScramCredentialV1::new(user.clone(), *mechanism, credential.clone()).into());
            }
        }
    }
}
