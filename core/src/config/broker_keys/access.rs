//! ACLs and client quotas.

use crate::config::{
    check::Check::{Any, AtLeast, OneOf},
    key::{
        ConfigKey,
        UpdateMode::{ClusterWide, ReadOnly},
        key,
    },
    kind::ConfigType::{Boolean, Int, Long, String},
};

/// Sorted by name.
#[rustfmt::skip] // one row a line: a table is read by column
pub(super) const KEYS: &[ConfigKey] = &[
    key("allow.everyone.if.no.acl.found", Boolean, Some("false"), Any, ReadOnly,
        "Whether a resource without any ACL is open to all.").internal(),
    key("authorizer.class.name", String, Some(""), OneOf(&["", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"]), ReadOnly,
        "Set to Kafka's StandardAuthorizer to enforce ACLs."),
    key("quota.window.num", Int, Some("11"), AtLeast(1), ReadOnly,
        "A client may burst for one less than this many quota windows."),
    key("quota.window.size.seconds", Int, Some("1"), AtLeast(1), ReadOnly,
        "The length of a quota window."),
    key("seedlog.access.max.staleness.ms", Long, Some("9223372036854775807"), AtLeast(2000), ClusterWide,
        "How long a node that is out of sync with the controller quorum still uses its SCRAM credentials and ACLs. By default there is no limit, as in Kafka.").internal(),
    key("super.users", String, Some(""), Any, ReadOnly,
        "Principals that ACLs do not restrict, separated by semicolons.").internal(),
];
