//! The defaults that Kafka has changed since the release that wrote a volume.

use super::State;
use crate::{
    config::{OverrideMap, StaticConfig, broker_keys, setting::BrokerSetting},
    import::Findings,
};

/// The highest `metadata.version` of Kafka 3.3, and of 3.9.
const KAFKA_3_3: i16 = 7;
const KAFKA_3_9: i16 = 21;

impl State {
    /// Adds the earlier defaults that clients would miss to the cluster's dynamic configs. `own` has the broker's.
    pub(super) fn keep_defaults(
        &self,
        fixed: &StaticConfig,
        (cluster, own): (&mut OverrideMap, &OverrideMap),
        findings: &mut Findings,
    ) {
        let is_unset = |cluster: &OverrideMap, setting: BrokerSetting<i64>| {
            let name = setting.name();
            fixed.text_of(setting).is_none()
                && !cluster.contains_key(name)
                && !own.contains_key(name)
        };

        let after_max = broker_keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS;
        if self.release_level <= KAFKA_3_9 && is_unset(cluster, after_max) {
            let name = after_max.name();
            cluster.insert(name.to_owned(), i64::MAX.to_string());
            findings.note(format!(
                "Kafka 3 accepts records with any future timestamp, so the cluster gets the dynamic config {name}={}; delete it for \
                 Kafka 4's limit of one hour",
                i64::MAX
            ));
        }

        let expiration = broker_keys::PRODUCER_ID_EXPIRATION_MS;
        if self.release_level <= KAFKA_3_3 && is_unset(cluster, expiration) {
            findings.note(format!(
                "Kafka 3.3 remembers an idle producer for transactional.id.expiration.ms, and Seedlog for {}, which is one day",
                expiration.name()
            ));
        }
    }
}
