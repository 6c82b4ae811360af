//! ACLs and client quotas.

use std::{borrow::Cow, collections::BTreeMap};

use super::{Change, MetadataImage};
use crate::{
    acl::{Acl, Acls},
    controller::records::{AclV1, ClientQuotaV1, RateQuotaV1, Record},
    ids::Uuid,
};

/// Identifies a quota. `None` omits an entity type, and an empty name is its default entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QuotaKey<'a> {
    pub(crate) user: Option<Cow<'a, str>>,
    pub(crate) client_id: Option<Cow<'a, str>>,
    pub(crate) ip: Option<Cow<'a, str>>,
    pub(crate) key: Cow<'a, str>,
}

impl QuotaKey<'_> {
    pub(crate) const PRODUCE: &'static str = "producer_byte_rate";
    pub(crate) const FETCH: &'static str = "consumer_byte_rate";
    pub(crate) const REQUESTS: &'static str = "request_percentage";
    pub(crate) const MUTATIONS: &'static str = "controller_mutation_rate";
    pub(crate) const CONNECTIONS: &'static str = "connection_creation_rate";

    /// A byte rate is stored as an integer, and any other as the bits of a float.
    pub(crate) fn is_byte_rate(&self) -> bool {
        [Self::PRODUCE, Self::FETCH].contains(&&*self.key)
    }

    pub(crate) fn stored(&self, rate: f64) -> u64 {
        if self.is_byte_rate() {
            rate as u64
        } else {
            rate.to_bits()
        }
    }

    pub(crate) fn rate(&self, stored: u64) -> f64 {
        if self.is_byte_rate() {
            stored as f64
        } else {
            f64::from_bits(stored)
        }
    }

    pub(crate) fn record(&self, value: Option<u64>) -> Record {
        let quota = ClientQuotaV1 {
            user: self.user.as_deref().map(str::to_owned),
            client_id: self.client_id.as_deref().map(str::to_owned),
            key: self.key.to_string(),
            value,
        };
        if self.is_byte_rate() {
            return quota.into();
        }
        let ip = self.ip.as_deref().map(str::to_owned);
        RateQuotaV1 { ip, quota }.into()
    }
}

impl Acl<'_> {
    pub(crate) fn record(&self, is_present: bool) -> Record {
        Record::Acl(self.body(is_present))
    }

    pub(crate) fn body(&self, is_present: bool) -> AclV1 {
        AclV1 {
            resource_type: self.resource_type,
            pattern_type: self.pattern_type,
            name: self.name.to_string(),
            principal: self.principal.to_string(),
            host: self.host.to_string(),
            operation: self.operation,
            permission_type: self.permission_type,
            is_present,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Access {
    acls: Acls,
    quotas: BTreeMap<QuotaKey<'static>, u64>,
}

impl Access {
    pub(super) fn replay_quota(&mut self, ip: Option<String>, record: ClientQuotaV1) -> Change {
        let key = QuotaKey {
            user: record.user.map(Cow::Owned),
            client_id: record.client_id.map(Cow::Owned),
            ip: ip.map(Cow::Owned),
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
    /// `owner` is the link that creates the ACL.
    pub(super) fn replay_acl(&mut self, record: AclV1, owner: Option<Uuid>) -> Change {
        let acl = Acl {
            resource_type: record.resource_type,
            pattern_type: record.pattern_type,
            name: record.name.into(),
            principal: record.principal.into(),
            host: record.host.into(),
            operation: record.operation,
            permission_type: record.permission_type,
        };
        self.links
            .set_acl_owner(&acl, owner.filter(|_| record.is_present));
        self.access.acls.set(acl, record.is_present);
        Change::None
    }

    pub(crate) const fn acls(&self) -> &Acls {
        &self.access.acls
    }

    /// Returns the client quotas, as [`QuotaKey::rate`] takes them.
    pub(crate) const fn quotas(&self) -> &BTreeMap<QuotaKey<'_>, u64> {
        &self.access.quotas
    }
}
