//! The sizes and the remote tier of each partition in `seedlog topic describe`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::Cluster,
    ids::{NodeId, TopicName, TopicPartition},
    protocol::messages::DescribeLogDirsRequestData,
    remote::RemoteLogStatus,
};

use crate::{
    bootstrap::{Bootstrap, CommandError},
    output::print_error,
    session::{Session, check},
};

/// The local size and the remote tier of each partition, as far as its leader reports them.
#[derive(Default)]
pub(super) struct Sizes(BTreeMap<TopicPartition, (i64, Option<RemoteLogStatus>)>);

impl Sizes {
    pub(super) async fn fetch(
        bootstrap: &Bootstrap,
        cluster: &Cluster,
    ) -> Result<Self, CommandError> {
        let partitions = cluster
            .topics
            .values()
            .flat_map(|topic| topic.partitions.values());
        let leaders: BTreeSet<NodeId> = partitions.filter_map(|it| it.leader).collect();
        let (mut session, mut sizes) = (Session::new(bootstrap)?, BTreeMap::new());
        let request = DescribeLogDirsRequestData::default().with_topics(None);
        for leader in leaders {
            let response = session
                .request(Some(leader), &request, |it| check(it.error_code, None))
                .await;
            let response = response.map_err(|error| {
                print_error(format_args!(
                    "warning: no sizes from broker {leader}: {error}"
                ))
            });
            for topic in response
                .iter()
                .flat_map(|it| &it.results)
                .flat_map(|dir| &dir.topics)
            {
                for replica in topic.partitions.iter().filter(|it| !it.is_future_key) {
                    let name = TopicPartition {
                        topic: TopicName::new(topic.name.as_str()),
                        partition: replica.partition_index,
                    };
                    if cluster.leader(&name) == Some(leader) {
                        let remote = RemoteLogStatus::from_described(replica);
                        sizes.insert(name, (replica.partition_size, remote));
                    }
                }
            }
        }
        Ok(Self(sizes))
    }

    pub(super) fn local(&self) -> BTreeMap<TopicPartition, i64> {
        self.0
            .iter()
            .map(|(name, (size, _))| (name.clone(), *size))
            .collect()
    }

    /// Returns the label, JSON field and value of each detail of a tiered partition.
    pub(super) fn tiers(
        &self,
        topic: &TopicName,
        partition: i32,
    ) -> Vec<(&'static str, &'static str, i64)> {
        let name = TopicPartition {
            topic: topic.clone(),
            partition,
        };
        let Some(&(size, Some(remote))) = self.0.get(&name) else {
            return Vec::new();
        };
        vec![
            ("LocalSize", "local_size", size),
            ("RemoteSize", "remote_size", remote.bytes.cast_signed()),
            ("LocalStartOffset", "local_start_offset", remote.local_start),
            (
                "UploadLagRecords",
                "upload_lag_records",
                remote.lag_records.cast_signed(),
            ),
            (
                "UploadLagBytes",
                "upload_lag_bytes",
                remote.lag_bytes.cast_signed(),
            ),
        ]
    }
}
