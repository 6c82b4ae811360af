//! AlterReplicaLogDirs. With one log directory nothing moves, but the rollback plans of `kafka-reassign-partitions` name it.

use super::{Services, log_dirs};
use crate::protocol::{
    ErrorCode,
    messages::{
        AlterReplicaLogDirsRequestData, AlterReplicaLogDirsResponseData,
        alter_replica_log_dirs_response::{
            AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
        },
    },
};

pub(super) fn execute(
    services: &Services<'_>,
    request: &AlterReplicaLogDirsRequestData,
) -> AlterReplicaLogDirsResponseData {
    let own = log_dirs::path(services);
    response(request, |path, topic, index| {
        match services.partitions.slot(topic, index) {
            _ if path != own => ErrorCode::LogDirNotFound,
            Some(_) => ErrorCode::None,
            None if services
                .cluster
                .image()
                .topic(topic)
                .and_then(|it| it.partition(index))
                .is_some() =>
            {
                ErrorCode::ReplicaNotAvailable
            }
            None => ErrorCode::UnknownTopicOrPartition,
        }
    })
}

/// `error` takes the directory, the topic and the partition.
pub(super) fn response(
    request: &AlterReplicaLogDirsRequestData,
    error: impl Fn(&str, &str, i32) -> ErrorCode,
) -> AlterReplicaLogDirsResponseData {
    let topics = request
        .dirs
        .iter()
        .flat_map(|dir| dir.topics.iter().map(|topic| (dir.path.as_str(), topic)));
    let results = topics.map(|(path, topic)| {
        let partitions = topic.partitions.iter().map(|index| {
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(*index)
                .with_error_code(error(path, topic.name.as_str(), *index).code())
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    AlterReplicaLogDirsResponseData::default().with_results(results.collect())
}
