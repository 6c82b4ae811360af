//! Turns Kafka's metadata into the first image of a Seedlog cluster.

use std::net::IpAddr;

use super::{State, records::Entity};
use crate::{
    acl::{AclOrigin, Authorizer},
    config::{StaticConfig, broker_keys},
    controller::{
        decide::invalid_topic_name,
        features::{KAFKA_METADATA_VERSION, TRANSACTION_VERSION, VoterFeatures, initial_levels},
        image::{MetadataImage, NO_LEADER, QuotaKey},
        records::{
            ClusterIdV1, METADATA_VERSION_MAX, PartitionV1, ProducerIdsV1, Record,
            ScramCredentialV1, TopicV1, VoterV1, VotersV1,
        },
    },
    ids::{Epoch, Uuid},
    import::{Findings, ImportError, findings::Difference},
    logdir::files::MetaProperties,
};

/// The `metadata.version` of Kafka 3.3, the first release in which KRaft was ready for production.
const KAFKA_LEVEL_MIN: i16 = 7;
/// The `metadata.version` 4.4-IV1, with which Kafka began to match the host of an ACL as a subnet.
const KAFKA_LEVEL_SUBNETS: i16 = 32;
/// Kafka's other features, each with the highest level whose data is known here.
const FEATURES: [(&str, i16); 6] = [
    ("eligible.leader.replicas.version", 1),
    ("group.version", 1),
    ("kraft.version", 1),
    ("share.version", 2),
    ("streams.version", 1),
    (TRANSACTION_VERSION, 2),
];

impl State {
    /// Rejects a release whose records may mean something else.
    pub(in crate::import) fn check_features(&self) -> Result<(), ImportError> {
        let (version, level_max) = KAFKA_METADATA_VERSION;
        if self.features.get(version) < Some(&KAFKA_LEVEL_MIN) {
            return Err(ImportError::new(format!(
                "Kafka's {version} is below 3.3; upgrade Kafka, and then run kafka-features upgrade"
            )));
        }
        for (name, level) in self.features.iter().filter(|it| *it.1 > 0) {
            let mut known = FEATURES
                .into_iter()
                .chain([(version, level_max.cast_signed())]);
            if !known.any(|(known, max)| known == name && *level <= max) {
                return Err(ImportError::new(format!(
                    "Kafka has {name}={level}, which is newer than Kafka 4.4; use a later release of Seedlog, or move with a cluster link"
                )));
            }
        }
        Ok(())
    }

    /// Returns the image. `leader_epoch` has the epoch of a topic's partition.
    pub(in crate::import) fn image(
        &self,
        meta: &MetaProperties,
        fixed: &StaticConfig,
        leader_epoch: &dyn Fn(Uuid, i32) -> Option<Epoch>,
        findings: &mut Findings,
    ) -> MetadataImage {
        let mut records = self.cluster_records(meta);
        for (topic_id, topic) in &self.topics {
            if let Some(problem) = invalid_topic_name(&topic.name) {
                findings.reject(format!("{problem}; delete that topic in Kafka"));
            }
            let (topic_id, name) = (*topic_id, topic.name.clone());
            records.push(TopicV1 { topic_id, name }.into());
            for (index, kafka) in &topic.partitions {
                let epoch = leader_epoch(topic_id, *index).unwrap_or(kafka.leader_epoch);
                records.push(partition(meta, topic_id, *index, epoch).into());
            }
        }
        records.extend(self.config_records(meta.node_id, fixed, findings));
        records.extend(self.access_records(fixed, findings));

        let mut image = MetadataImage::new();
        for record in &records {
            if let Err(error) = image.replay(record) {
                findings.reject(format!(
                    "Kafka's metadata is inconsistent: {error}; move with a cluster link"
                ));
            }
        }
        image
    }

    fn cluster_records(&self, meta: &MetaProperties) -> Vec<Record> {
        // Producers choose their protocol by this level, and must not notice the import.
        let mut records = initial_levels(&VoterFeatures::new(), METADATA_VERSION_MAX);
        let level = self.features.get(TRANSACTION_VERSION).copied().unwrap_or(0);
        records.retain_mut(|record| match record {
            Record::FeatureLevel(it) if it.name == TRANSACTION_VERSION => {
                it.level = level.cast_unsigned();
                level > 0
            }
            _ => true,
        });

        let cluster_id = meta.cluster_id.clone().unwrap_or_default();
        let voters = vec![VoterV1 {
            node_id: meta.node_id,
            directory_id: meta.directory_id,
            endpoints: Vec::new(),
        }];
        let next_producer_id = self.next_producer_id;
        records.extend([
            ClusterIdV1 { cluster_id }.into(),
            VotersV1 { voters }.into(),
        ]);
        records.extend((next_producer_id > 0).then(|| ProducerIdsV1 { next_producer_id }.into()));
        records
    }

    /// Finds the ACLs that cannot be stored, or would act differently here.
    fn check_acls(&self, fixed: &StaticConfig, findings: &mut Findings) {
        let origin = AclOrigin {
            is_seedlog: false,
            matches_subnets: self.release_level >= KAFKA_LEVEL_SUBNETS,
        };
        let authorizer = Authorizer::of(fixed);
        for acl in self.acls.values() {
            let (principal, name, host) = (&acl.principal, &acl.name, &acl.host);
            if let Err(problem) = acl.validate() {
                findings.reject(format!(
                    "an ACL of {principal} on {name} is invalid here: {problem}; remove it with kafka-acls"
                ));
            } else if let Some(authorizer) = &authorizer
                && let Some(cause) = origin.difference_of(acl, |it| authorizer.is_super_user(it))
            {
                let what = format!("an ACL of {principal} on {name} from host {host}: {cause}");
                findings.differ(Difference::ChangedAcls, &what);
            }
        }
    }

    fn access_records(&self, fixed: &StaticConfig, findings: &mut Findings) -> Vec<Record> {
        if !self.acls.is_empty() && fixed.text_of(broker_keys::AUTHORIZER_CLASS_NAME).is_none() {
            findings.reject(
                "Kafka has ACLs, but without authorizer.class.name nothing enforces them; set it as in Kafka, or to the empty string \
                 if Kafka had no authorizer either"
                    .to_owned(),
            );
        }
        if fixed.text_of(broker_keys::AUTHORIZER_CLASS_NAME).is_none()
            && !self.credentials.is_empty()
        {
            findings.note(
                "without authorizer.class.name, every user may do everything; set it if Kafka had an authorizer".to_owned(),
            );
        }
        if !self.tokens.is_empty() {
            findings.reject(
                "Seedlog has no delegation tokens; give their clients other credentials, and expire the tokens with \
                 kafka-delegation-tokens"
                    .to_owned(),
            );
        }

        self.check_acls(fixed, findings);
        let mut records = Vec::from_iter(self.acls.values().map(|acl| acl.record(true)));
        for ((user, mechanism), credential) in &self.credentials {
            records
                .push(ScramCredentialV1::new(user.clone(), *mechanism, credential.clone()).into());
        }
        for ((entity, key), rate) in &self.quotas {
            match quota_key(entity, key) {
                Some(quota) => records.push(quota.record(Some(quota.stored(*rate)))),
                None => findings.reject(format!(
                    "Seedlog has no quota {key} for {entity:?}; delete it with kafka-configs, and name a host by its IP address"
                )),
            }
        }
        records
    }
}

/// The first election makes the only replica the leader, in the next epoch.
fn partition(meta: &MetaProperties, topic_id: Uuid, index: i32, epoch: Epoch) -> PartitionV1 {
    PartitionV1 {
        topic_id,
        partition_id: index,
        replicas: vec![meta.node_id],
        directories: vec![meta.directory_id],
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: vec![meta.node_id],
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        leader: NO_LEADER,
        leader_recovering: false,
        leader_epoch: epoch,
        partition_epoch: 0,
    }
}

fn quota_key<'a>(entity: &'a Entity, key: &'a str) -> Option<QuotaKey<'a>> {
    let mut quota = QuotaKey {
        key: key.into(),
        ..QuotaKey::default()
    };
    for (kind, name) in entity {
        match (kind.as_str(), name.as_deref()) {
            // Here, the empty name is the default entity.
            (_, Some("")) => return None,
            ("user", name) => quota.user = Some(name.unwrap_or_default().into()),
            ("client-id", name) => quota.client_id = Some(name.unwrap_or_default().into()),
            ("ip", None) => quota.ip = Some("".into()),
            ("ip", Some(name)) => {
                let address = name.parse::<IpAddr>().ok()?.to_canonical();
                quota.ip = Some(address.to_string().into());
            }
            _ => return None,
        }
    }
    let others = [
        QuotaKey::REQUESTS,
        QuotaKey::MUTATIONS,
        QuotaKey::CONNECTIONS,
    ];
    (quota.is_byte_rate() || others.contains(&key)).then_some(quota)
}
