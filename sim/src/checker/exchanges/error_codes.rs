//! Tells a successful response from a rejection, wherever its API has the error codes.

use seedlog_core::protocol::messages as m;

/// The error codes of a response, by level: the whole request, and then its parts.
#[derive(Debug, Default)]
pub(super) struct Levels(Vec<Vec<i16>>);

impl Levels {
    pub(super) fn is_success(&self) -> bool {
        self.0.iter().flatten().all(|code| *code == 0)
    }

    /// Returns whether the request failed as a whole or in every part; `None` if it has no part, as after a throttle.
    pub(super) fn is_rejection(&self) -> Option<bool> {
        let is_failed = |codes: &Vec<i16>| !codes.is_empty() && !codes.contains(&0);
        if self.0.iter().any(is_failed) {
            return Some(true);
        }
        let has_part = self.0.len() == 1 || self.0[1..].iter().any(|codes| !codes.is_empty());
        has_part.then_some(false)
    }
}

pub(super) trait ErrorCodes {
    fn error_codes(&self) -> Levels;
}

macro_rules! collect {
    ($codes:ident, $value:ident, $code:ident) => {
        $codes.push($value.$code)
    };
    ($codes:ident, $value:ident, $list:ident.$($rest:ident).+) => {
        for item in &$value.$list {
            collect!($codes, item, $($rest).+);
        }
    };
}

macro_rules! error_codes {
    ($($response:ident: $($($field:ident).+),+;)*) => {$(
        impl ErrorCodes for m::$response {
            fn error_codes(&self) -> Levels {
                let mut levels = Levels::default();
                $(
                    levels.0.push(Vec::new());
                    let codes = levels.0.last_mut().expect("it was just added");
                    collect!(codes, self, $($field).+);
                )+
                levels
            }
        }
    )*};
}

error_codes! {
    AddOffsetsToTxnResponseData: error_code;
    AddPartitionsToTxnResponseData: error_code,
        results_by_transaction.topic_results.results_by_partition.partition_error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code;
    AllocateProducerIdsResponseData: error_code;
    AlterClientQuotasResponseData: entries.error_code;
    AlterConfigsResponseData: responses.error_code;
    AlterPartitionReassignmentsResponseData: error_code, responses.partitions.error_code;
    AlterPartitionResponseData: error_code, topics.partitions.error_code;
    AlterShareGroupOffsetsResponseData: error_code, responses.partitions.error_code;
    AlterUserScramCredentialsResponseData: results.error_code;
    AssignReplicasToDirsResponseData: error_code;
    BeginQuorumEpochResponseData: error_code, topics.partitions.error_code;
    BrokerHeartbeatResponseData: error_code;
    ConsumerGroupHeartbeatResponseData: error_code;
    CreateAclsResponseData: results.error_code;
    CreatePartitionsResponseData: results.error_code;
    DeleteShareGroupStateResponseData: results.partitions.error_code;
    EndQuorumEpochResponseData: error_code, topics.partitions.error_code;
    EndTxnResponseData: error_code;
    FetchResponseData: error_code, responses.partitions.error_code;
    FetchSnapshotResponseData: error_code, topics.partitions.error_code;
    HeartbeatResponseData: error_code;
    IncrementalAlterConfigsResponseData: responses.error_code;
    InitProducerIdResponseData: error_code;
    InitializeShareGroupStateResponseData: results.partitions.error_code;
    JoinGroupResponseData: error_code;
    LeaveGroupResponseData: error_code, members.error_code;
    ListOffsetsResponseData: topics.partitions.error_code;
    OffsetCommitResponseData: topics.partitions.error_code;
    OffsetDeleteResponseData: error_code, topics.partitions.error_code;
    OffsetFetchResponseData: error_code, groups.error_code;
    OffsetForLeaderEpochResponseData: topics.partitions.error_code;
    ProduceResponseData: responses.partition_responses.error_code;
    ReadShareGroupStateResponseData: results.partitions.error_code;
    ShareAcknowledgeResponseData: error_code;
    ShareFetchResponseData: error_code;
    ShareGroupHeartbeatResponseData: error_code;
    SyncGroupResponseData: error_code;
    TxnOffsetCommitResponseData: topics.partitions.error_code;
    UpdateFeaturesResponseData: error_code, results.error_code;
    UpdateRaftVoterResponseData: error_code;
    VoteResponseData: error_code, topics.partitions.error_code;
    WriteShareGroupStateResponseData: results.partitions.error_code;
    WriteTxnMarkersResponseData: markers.topics.partitions.error_code;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_is_an_error_of_the_whole_or_of_every_part() {
        let of = |levels: &[&[i16]]| Levels(levels.iter().map(|it| it.to_vec()).collect());
        assert_eq!(of(&[&[0]]).is_rejection(), Some(false));
        assert_eq!(of(&[&[74], &[]]).is_rejection(), Some(true));
        assert_eq!(of(&[&[0], &[74, 6]]).is_rejection(), Some(true));
        assert_eq!(of(&[&[0], &[74, 0]]).is_rejection(), Some(false));
        assert_eq!(of(&[&[0], &[]]).is_rejection(), None);
        assert!(of(&[&[0], &[]]).is_success() && !of(&[&[0], &[0, 6]]).is_success());
    }
}
