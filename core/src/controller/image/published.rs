//! Facts about a broker that the metadata keeps among its published defaults, so that every node knows them.
//!
//! Below feature level 6 nothing is published. Older releases store these entries and ignore them.

use super::{ConfigResource, MetadataImage};
use crate::{config::broker_keys, ids::NodeId};

/// The setting that says that the log directory's file system ignores case.
pub(crate) const IGNORES_CASE: &str = broker_keys::SEEDLOG_LOG_DIR_IGNORES_CASE.name();
/// Present while the broker cannot store fetched records for lack of space.
pub(crate) const FOLLOWER_DISK_FULL: &str = "seedlog.follower.disk.full";
/// The setting that cordons the log directory, if the broker's file has it.
pub(crate) const CORDONED: &str = broker_keys::CORDONED_LOG_DIRS.name();
/// Present while the broker's disk is nearly full.
pub(crate) const DISK_NEARLY_FULL: &str = "seedlog.disk.nearly.full";
/// Present if the broker adds its load to its heartbeats.
pub(crate) const REPORTS_LOAD: &str = "seedlog.reports.load";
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

pub(crate) fn reports_load(image: &MetadataImage, broker: NodeId) -> bool {
    value(image, broker, REPORTS_LOAD).is_some()
}

pub(crate) fn is_disk_nearly_full(image: &MetadataImage, broker: NodeId) -> bool {
    value(image, broker, DISK_NEARLY_FULL).is_some()
}

/// Returns whether a broker must get no new replicas (KIP-1066). It has one log directory, so any entry names that one.
pub(crate) fn is_cordoned(image: &MetadataImage, broker: NodeId) -> bool {
    let dynamic = image.configs(&ConfigResource::broker(broker)).get(CORDONED);
    let list = (dynamic.map(String::as_str)).or_else(|| value(image, broker, CORDONED));
    list.is_some_and(|it| !it.trim().is_empty())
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
