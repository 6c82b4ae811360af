//! The log lines for metadata changes.

use seedlog_core::event::MetadataChange;
use tracing::{info, warn};

use super::ids;

pub(super) fn log(change: &MetadataChange) {
    use MetadataChange as Change;
    match change {
        Change::BrokerFenced {
            broker,
            is_controlled: true,
        } => info!(%broker, "broker fenced after a controlled shutdown"),
        Change::BrokerFenced { broker, .. } => warn!(%broker, "broker fenced"),
        Change::BrokerUnfenced(broker) => info!(%broker, "broker unfenced"),
        Change::BrokerUnregistered(broker) => info!(%broker, "broker unregistered"),
        Change::Leader {
            partition,
            from,
            to,
        } => {
            let from = from.map(tracing::field::display);
            match to {
                Some(leader) => info!(%partition, from, %leader, "leader changed"),
                None => warn!(%partition, from, "partition has no leader"),
            }
        }
        Change::Isr {
            partition,
            from,
            to,
        } => info!(%partition, from = %ids(from), isr = %ids(to), "ISR changed"),
        Change::Partitions { topic, from: 0, to } => {
            info!(%topic, partitions = to, "topic created")
        }
        Change::Partitions { topic, from, to } => {
            info!(%topic, from, partitions = to, "partitions added")
        }
        Change::TopicDeleted(topic) => info!(%topic, "topic deleted"),
        Change::TopicConfig { topic, name, value } => {
            info!(%topic, config = name, value, "topic config changed")
        }
        Change::BrokerConfig {
            broker,
            name,
            is_ignored,
        } => {
            let broker = broker.map(tracing::field::display);
            if *is_ignored {
                warn!(
                    broker,
                    config = name,
                    "dynamic broker config has no effect in this release"
                );
            } else {
                info!(broker, config = name, "dynamic broker config changed");
            }
        }
        other => info!(?other, "metadata changed"),
    }
}
