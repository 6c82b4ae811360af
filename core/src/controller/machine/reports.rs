//! The defaults and conditions that brokers report with their heartbeats, and the releases of all nodes.

use super::Controller;
use crate::{
    config::OverrideMap,
    controller::{
        Capability,
        decide::replication_defaults::follow_brokers,
        image::{
            MetadataImage,
            published::{HIGHEST_MIN_ISR, highest_min_isr},
        },
        messages::{BrokerHeartbeatRequestData, BrokerHeartbeatResponseData},
        records::{BrokerDefaultsV1, METADATA_VERSION, METADATA_VERSION_MAX, Record},
    },
    ids::NodeId,
    protocol::{
        health::Condition,
        private::{BrokerHealth, Carrier, RelayedDefaults, Release, ReleaseReport},
    },
};

/// Any node id may fetch the metadata log.
const RELEASES_MAX: usize = 4_096;

impl Controller {
    pub(crate) fn on_release(&mut self, node: NodeId, release: Option<Release>) {
        if let Some(leading) = &mut self.leading {
            leading.releases.remove(&node);
            if leading.releases.len() < RELEASES_MAX {
                leading.releases.extend(release.map(|it| (node, it)));
            }
        }
    }

    pub(crate) fn releases(&self) -> ReleaseReport {
        let others = self.leading.iter().flat_map(|it| it.releases.clone());
        ReleaseReport {
            level: self.committed.feature_level(METADATA_VERSION),
            nodes: others
                .chain([(self.node_id, Release::own(METADATA_VERSION_MAX))])
                .collect(),
        }
    }

    /// Takes the report of a valid heartbeat, before that can unfence the broker.
    pub(super) fn on_report(
        &mut self,
        request: &BrokerHeartbeatRequestData,
        response: &mut BrokerHeartbeatResponseData,
    ) {
        let (Some(leading), broker_id) = (&mut self.leading, NodeId(request.broker_id)) else {
            return;
        };
        let image = &leading.speculative;
        (leading.reports).retain(|id, _| *id != broker_id && image.broker(*id).is_some());
        let Some(report) = request
            .payload::<BrokerHealth>()
            .and_then(|health| health.report)
        else {
            return;
        };
        let (defaults, can_publish) = (
            report.defaults.clone(),
            image.supports(Capability::BrokerDefaults),
        );
        leading.reports.insert(broker_id, report);
        if !can_publish {
            let reports = leading.reports.iter();
            let defaults = reports.map(|(broker, report)| (*broker, report.defaults.clone()));
            response.set_payload(&RelayedDefaults(defaults.collect()));
            return;
        }

        if let Some(record) = publication(&leading.speculative, broker_id, &defaults) {
            leading.append(vec![record], &mut self.outputs);
        }
        let records = follow_brokers(&leading.speculative, &self.fixed);
        if !records.is_empty() {
            leading.append(records, &mut self.outputs);
            // A raised min ISR enters the history at once, so that it is not raised again if an operator lowers it.
            let record = publication(&leading.speculative, broker_id, &defaults);
            leading.append(Vec::from_iter(record), &mut self.outputs);
        }
    }

    /// Lists the conditions of the other unfenced brokers.
    pub(crate) fn reported_conditions(&self) -> impl Iterator<Item = &Condition> {
        let reports = self.leading.iter().flat_map(|it| &it.reports);
        reports
            .filter(|(id, _)| **id != self.node_id)
            .filter(|(id, _)| self.committed.broker(**id).is_some_and(|it| !it.fenced))
            .flat_map(|(_, report)| &report.conditions)
    }

    /// See [`StaticConfig::agreed`](crate::config::StaticConfig::agreed).
    pub(crate) fn set_agreed(&mut self, agreed: OverrideMap) {
        self.fixed.set_agreed(agreed);
    }
}

/// Returns the record that publishes a broker's defaults and the highest min ISR so far, unless the metadata has them.
fn publication(image: &MetadataImage, broker_id: NodeId, defaults: &OverrideMap) -> Option<Record> {
    let mut published = defaults.clone();
    let highest = highest_min_isr(image);
    if highest > 1 {
        published.insert(HIGHEST_MIN_ISR.to_owned(), highest.to_string());
    }
    (image.broker_defaults(broker_id) != Some(&published)).then(|| {
        let values = published.into_iter().collect();
        BrokerDefaultsV1 { broker_id, values }.into()
    })
}
