//! Facts about a broker that the metadata keeps among its published defaults, so that every node knows them.
//!
//! Below feature level 6 nothing is published. Older releases store these entries and ignore them.

use super::MetadataImage;
use crate::{config::broker_keys, ids::NodeId};

/// The setting that says that the log directory's file system ignores case.
pub(crate) const IGNORES_CASE: &str = broker_keys::SEEDLOG_LOG_DIR_IGNORES_CASE.name();
/// Present while the broker cannot store fetched records for lack of space.
pub(crate) const FOLLOWER_DISK_FULL: &str = "seedlog.follower.disk.full";
/// The controller adds this one: the highest cluster-wide `min.insync.replicas` so far, if it is above 1.
pub(crate) const HIGHEST_MIN_ISR: &str = "seedlog.highest.min.insync.replicas";

/// Returns a registered broker whose file system ignores case. A fenced one counts, since it may get replicas.
pub(crate) fn broker_that_ignores_case(image: &MetadataImage) -> Option<NodeId> {
    let mut brokers = image.brokers().keys().copied();
    brokers.find(|broker| value(image, *broker, IGNORES_CASE).is_some())
}

pub(crate) fn is_follower_disk_full(image: &MetadataImage, broker: NodeId) -> bool {
    value(image, broker, FOLLOWER_DISK_FULL).is_some()
}

/// Returns the highest cluster-wide `min.insync.replicas` that was ever in effect.
pub(crate) fn highest_min_isr(image: &MetadataImage) -> i64 {
    let brokers = image.brokers().keys();
    brokers
        .filter_map(|broker| value(image, *broker, HIGHEST_MIN_ISR)?.parse().ok())
        .fold(image.cluster_min_isr(), i64::max)
}

fn value<'a>(image: &'a MetadataImage, broker: NodeId, name: &str) -> Option<&'a str> {
    Some(image.broker_defaults(broker)?.get(name)?)
}
