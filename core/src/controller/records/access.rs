//! Records of ACLs and client quotas.

use serde::{Deserialize, Serialize};

/// An ACL is created or deleted. The codes are those of Kafka's ACL APIs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclV1 {
    pub(crate) resource_type: i8,
    pub(crate) pattern_type: i8,
    pub(crate) name: String,
    pub(crate) principal: String,
    pub(crate) host: String,
    pub(crate) operation: i8,
    pub(crate) permission_type: i8,
    pub(crate) is_present: bool,
}

/// A client quota is set or removed. An empty user or client id is the default entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientQuotaV1 {
    pub(crate) user: Option<String>,
    pub(crate) client_id: Option<String>,
    pub(crate) key: String,
    pub(crate) value: Option<u64>,
}

/// A quota on requests, partition changes or connections is set or removed. An empty name is the default entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateQuotaV1 {
    pub(crate) ip: Option<String>,
    /// Its value has the bits of an `f64`.
    pub(crate) quota: ClientQuotaV1,
}
