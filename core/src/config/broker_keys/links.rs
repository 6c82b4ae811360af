//! Cluster linking configs.

use crate::config::{
    check::Check::{AtLeast, NonEmpty},
    key::{
        UpdateMode::{ClusterWide, ReadOnly},
        key,
    },
    kind::ConfigType::{Long, String},
    setting::{Text, settings},
};

settings! {
    /// Sorted by name.
    pub(super) LINKS_KEYS: OfBroker;

    pub SEEDLOG_LINK_CONFIG_DIR: Text = key("seedlog.link.config.dir", String, None, NonEmpty, ReadOnly, "The directory with a file NAME.properties for each link: the source's bootstrap.servers and client security settings.").internal(),
    pub SEEDLOG_LINK_FETCH_MAX_BYTES_PER_SECOND: i64 = key("seedlog.link.fetch.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "How fast a broker fetches from the sources of all links.").internal(),
    pub SEEDLOG_LINK_OFFSETS_MAX_AGE_MS: i64 = key("seedlog.link.offsets.max.age.ms", Long, Some("30000"), AtLeast(1), ClusterWide, "How old a link's group offsets may be before its status fails; at least three sync intervals.").internal(),
    pub SEEDLOG_LINK_SYNC_INTERVAL_MS: i64 = key("seedlog.link.sync.interval.ms", Long, Some("5000"), AtLeast(100), ClusterWide, "How often a link reads its source's topics, configs and group offsets.").internal(),
}
