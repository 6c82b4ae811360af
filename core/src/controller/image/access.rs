//! ACLs and client quotas.

use std::{borrow::Cow, collections::BTreeMap};

use super::{Change, MetadataImage};
use crate::{
    acl::{Acl, Acls},
    controller::records::{AclV1, ClientQuotaV1, Record},
};

/// Identifies a quota. `None` omits an entity type, and an empty name is its default entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QuotaKey<'a> {
    pub(crate) user: Option<Cow<'a, str>>,
    pub(crate) client_id: Option<Cow<'a, str>>,
    pub(crate) key: Cow<'a, str>,
}

impl QuotaKey<'_> {
    pub(crate) const PRODUCE: &'static str = "producer_byte_rate";
    pub(crate) const FETCH: &'static str = "consumer_byte_rate";

    pub(crate) fn record(&self, value: Option<u64>) -> Record {
        Record::ClientQuota(ClientQuotaV1 {
            user: self.user.as_deref().map(str::to_owned),
            client_id: self.client_id.as_deref().map(str::to_owned),
            key: self.key.to_string(),
            value,
        })
    }
}

impl Acl<'_> {
    pub(crate) fn record(&self, is_present: bool) -> Record {
        Record::Acl(AclV1 {
            resource_type: self.resource_type,
            pattern_type: self.pattern_type,
            name: self.name.to_string(),
            principal: self.principal.to_string(),
            host: self.host.to_string(),
            operation: self.operation,
            permission_type: self.permission_type,
            is_present,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Access {
    acls: Acls,
    quotas: BTreeMap<QuotaKey<'static>, u64>,
}

impl Access {
    pub(super) fn replay_acl(&mut self, record: AclV1) -> Change {
        let acl = Acl {
            resource_type: record.resource_type,
            pattern_type: record.pattern_type,
            name: record.name.into(),
            principal: record.principal.into(),
            host: record.host.into(),
            operation: record.operation,
            permission_type: record.permission_type,
        };
        self.acls.set(acl, record.is_present);
        Change::None
    }

    pub(super) fn replay_quota(&mut self, record: ClientQuotaV1) -> Change {
        let key = QuotaKey {
            user: record.user.map(Cow::Owned),
            client_id: record.client_id.map(Cow::Owned),
            key: record.key.into(),
        };
        match record.value {
            Some(value) => self.quotas.insert(key, value),
            None => self.quotas.remove(&key),
        };
        Change::None
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let acls = self.acls.all().iter().map(|acl| acl.record(true));
        acls.chain(
            self.quotas
                .iter()
                .map(|(key, value)| key.record(Some(*value))),
        )
    }
}

impl MetadataImage {
    pub(crate) const fn acls(&self) -> &Acls {
        &self.access.acls
    }

    /// Returns the client quotas, in bytes per second.
    pub(crate) const fn quotas(&self) -> &BTreeMap<QuotaKey<'_>, u64> {
        &self.access.quotas
    }
}
