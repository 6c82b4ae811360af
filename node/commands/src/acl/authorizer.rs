//! What decides requests on a cluster besides its ACLs: its release and its authorizer's settings.

use std::collections::BTreeMap;

use seedlog_core::{
    KAFKA_SUBNETS, SUBNETS_LEVEL,
    client::BrokerFeatures,
    controller::records::METADATA_VERSION,
    protocol::messages::{DescribeConfigsRequestData, DescribeConfigsResource},
};

use crate::{
    bootstrap::{Bootstrap, CommandError, unless_denied},
    features,
    session::{Session, check, wire},
};

pub(super) const OPEN_WITHOUT_ACL: &str = "allow.everyone.if.no.acl.found";
const SUPER_USERS: &str = "super.users";
const BROKER_RESOURCE: i8 = 4;

pub(super) struct Authorizer {
    brokers: Vec<BrokerFeatures>,
    /// Of one broker; `None` without the right to read them. Kafka lists only those that are set, and hides their values.
    settings: Option<BTreeMap<String, Option<String>>>,
}

impl Authorizer {
    pub(super) async fn describe(cluster: &Bootstrap) -> Result<Self, CommandError> {
        let mut session = Session::new(cluster)?;
        let brokers = features::describe(&mut session).await?;

        let mut settings = None;
        if let Some(&broker) = brokers.keys().next() {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(BROKER_RESOURCE)
                .with_resource_name(wire(&broker.to_string()))
                .with_configuration_keys(Some(vec![wire(OPEN_WITHOUT_ACL), wire(SUPER_USERS)]));
            let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
            let response = session.request(Some(broker), &request, |response| {
                let mut results = response.results.iter();
                results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
            });
            settings = unless_denied(response.await)?.map(|response| {
                let configs = response.results.into_iter().flat_map(|it| it.configs);
                configs
                    .map(|it| (it.name.to_string(), it.value.map(|it| it.to_string())))
                    .collect()
            });
        }
        Ok(Self {
            brokers: brokers.into_values().collect(),
            settings,
        })
    }

    pub(super) fn is_seedlog(&self) -> bool {
        (self.brokers.iter()).any(|it| it.supported.contains_key(METADATA_VERSION))
    }

    /// Returns whether every broker matches clients against the stored subnets.
    pub(super) fn matches_subnets(&self) -> bool {
        let (feature, level) = self.subnets_feature();
        let supports =
            |it: &BrokerFeatures| it.supported.get(feature).is_some_and(|it| it.max >= level);
        self.brokers.iter().all(supports)
    }

    /// Fails unless the cluster takes new subnets and enforces them.
    pub(super) fn require_subnets(&self) -> Result<(), String> {
        let (feature, level) = self.subnets_feature();
        if (self.brokers.iter()).any(|it| it.finalized.get(feature) >= Some(&level)) {
            return Ok(());
        }
        Err(format!(
            "subnets in ACLs need {feature}={level}: upgrade every node, then run `seedlog cluster upgrade`"
        ))
    }

    /// Returns whether [`OPEN_WITHOUT_ACL`] is true or has a hidden value; `None` if that is unknown.
    pub(super) fn may_be_open_without_acl(&self) -> Option<bool> {
        let value = self.settings.as_ref()?.get(OPEN_WITHOUT_ACL);
        let may_be_true = |text: &Option<String>| {
            (text.as_ref()).is_none_or(|it| it.trim().eq_ignore_ascii_case("true"))
        };
        Some(value.is_some_and(may_be_true))
    }

    /// Returns whether [`OPEN_WITHOUT_ACL`] is set to a value that the broker does not show.
    pub(super) fn hides_settings(&self) -> bool {
        self.settings
            .as_ref()
            .and_then(|it| it.get(OPEN_WITHOUT_ACL))
            == Some(&None)
    }

    pub(super) fn is_super_user(&self, principal: &str) -> bool {
        let users = self
            .settings
            .as_ref()
            .and_then(|it| it.get(SUPER_USERS)?.as_ref());
        users.is_some_and(|users| users.split(';').any(|it| it.trim() == principal))
    }

    /// Seedlog reports Kafka's feature too, but its earlier releases have no subnets at that level.
    fn subnets_feature(&self) -> (&'static str, i16) {
        match self.is_seedlog() {
            true => (METADATA_VERSION, SUBNETS_LEVEL.cast_signed()),
            false => KAFKA_SUBNETS,
        }
    }
}
