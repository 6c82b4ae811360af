//! ACLs and client quotas.

use crate::config::{
    check::Check::{Any, AtLeast, OneOf},
    key::{
        UpdateMode::{ClusterWide, ReadOnly},
        key,
    },
    kind::ConfigType::{Boolean, Int, Long, String},
    setting::{Text, settings},
};

settings! {
    /// Sorted by name.
    pub(super) ACCESS_KEYS: OfBroker;

    pub ALLOW_EVERYONE_IF_NO_ACL_FOUND: bool = key("allow.everyone.if.no.acl.found", Boolean, Some("false"), Any, ReadOnly,
        "Whether a resource without any ACL is open to all.").internal(),
    pub AUTHORIZER_CLASS_NAME: Text = key("authorizer.class.name", String, Some(""), OneOf(&["", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"]), ReadOnly,
        "Set to Kafka's StandardAuthorizer to enforce ACLs."),
    pub QUOTA_WINDOW_NUM: i64 = key("quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "A client may burst for one less than this many quota windows."),
    pub QUOTA_WINDOW_SIZE_SECONDS: i64 = key("quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of a quota window."),
    pub SEEDLOG_ACCESS_MAX_STALENESS_MS: i64 = key("seedlog.access.max.staleness.ms", Long, Some("9223372036854775807"), AtLeast(2000), ClusterWide,
        "How long a node that is out of sync with the controller quorum still uses its SCRAM credentials and ACLs. By default there is no limit, as in Kafka.").internal(),
    pub SUPER_USERS: Text = key("super.users", String, Some(""), Any, ReadOnly,
        "Principals that ACLs do not restrict, separated by semicolons.").internal(),
}
