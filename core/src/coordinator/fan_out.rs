//! Splits a coordinator request by shard, and merges the shards' responses.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
};

use super::{partition_for, txn::ADD_PARTITIONS_BATCHED_SINCE};
use crate::protocol::{
    ErrorCode, KafkaString, RequestBody, ResponseBody,
    messages::{
        AddPartitionsToTxnRequestData, ConsumerGroupDescribeRequestData, DeleteGroupsRequestData,
        DescribeGroupsRequestData, DescribeShareGroupOffsetsRequestData,
        DescribeTransactionsRequestData, OffsetFetchRequestData, ShareGroupDescribeRequestData,
    },
};

/// From this version OffsetFetch names several groups.
const OFFSET_FETCH_GROUPS_SINCE: i16 = 8;

/// Where a request goes.
#[derive(Debug)]
pub(crate) enum Route {
    /// To the shard of its only group.
    One(i32),
    /// To several shards. The groups have moved from the request into the parts.
    Split(Vec<(i32, RequestBody)>, Order),
    /// To every shard on this broker.
    All,
    /// Nowhere: every broker rejects it.
    Invalid(ErrorCode),
}

/// The position of each group in a request.
#[derive(Debug, Default)]
pub(crate) struct Order(BTreeMap<String, usize>);

pub(super) fn route_group(request: &mut RequestBody, version: i16, partitions: i32) -> Route {
    let any = |group: &KafkaString| Route::One(partition_for(group.as_str(), partitions));
    let named = |group: &KafkaString| match group.as_str() {
        "" => Route::Invalid(ErrorCode::InvalidGroupId),
        _ => any(group),
    };
    match request {
        RequestBody::JoinGroup(request) => named(&request.group_id),
        RequestBody::SyncGroup(request)
            if version >= 5
                && (request.protocol_type.is_none() || request.protocol_name.is_none()) =>
        {
            Route::Invalid(ErrorCode::InconsistentGroupProtocol)
        }
        RequestBody::SyncGroup(request) => named(&request.group_id),
        RequestBody::Heartbeat(request) => named(&request.group_id),
        RequestBody::LeaveGroup(request) => named(&request.group_id),
        RequestBody::OffsetDelete(request) => named(&request.group_id),
        RequestBody::ConsumerGroupHeartbeat(request) => any(&request.group_id),
        RequestBody::ShareGroupHeartbeat(request) => any(&request.group_id),
        RequestBody::AlterShareGroupOffsets(request) => named(&request.group_id),
        RequestBody::DeleteShareGroupOffsets(request) => named(&request.group_id),
        RequestBody::OffsetCommit(request) => any(&request.group_id),
        RequestBody::OffsetFetch(request) if version < OFFSET_FETCH_GROUPS_SINCE => {
            any(&request.group_id)
        }
        RequestBody::ListGroups(_) => Route::All,
        RequestBody::TxnOffsetCommit(request) => named(&request.group_id),
        // The frontend sends one marker for one partition.
        RequestBody::WriteTxnMarkers(request) => {
            Route::One(request.markers[0].topics[0].partition_indexes[0])
        }
        other => split_by_group(other, partitions),
    }
}

fn split_by_group(request: &mut RequestBody, partitions: i32) -> Route {
    match request {
        RequestBody::OffsetFetch(request) => {
            let groups = take(&mut request.groups);
            let empty =
                OffsetFetchRequestData::default().with_require_stable(request.require_stable);
            let part = |groups| RequestBody::OffsetFetch(empty.clone().with_groups(groups));
            split(groups, partitions, |group| &group.group_id, part)
        }
        RequestBody::DescribeGroups(request) => {
            let empty = DescribeGroupsRequestData::default()
                .with_include_authorized_operations(request.include_authorized_operations);
            let part = |ids| RequestBody::DescribeGroups(empty.clone().with_groups(ids));
            split(take(&mut request.groups), partitions, |id| id, part)
        }
        RequestBody::ConsumerGroupDescribe(request) => {
            let empty = ConsumerGroupDescribeRequestData::default()
                .with_include_authorized_operations(request.include_authorized_operations);
            let part = |ids| RequestBody::ConsumerGroupDescribe(empty.clone().with_group_ids(ids));
            split(take(&mut request.group_ids), partitions, |id| id, part)
        }
        RequestBody::DeleteGroups(request) => {
            let part = |ids| {
                RequestBody::DeleteGroups(DeleteGroupsRequestData::default().with_groups_names(ids))
            };
            split(
                distinct(&mut request.groups_names),
                partitions,
                |id| id,
                part,
            )
        }
        RequestBody::ShareGroupDescribe(request) => {
            let empty = ShareGroupDescribeRequestData::default()
                .with_include_authorized_operations(request.include_authorized_operations);
            let part = |ids| RequestBody::ShareGroupDescribe(empty.clone().with_group_ids(ids));
            split(take(&mut request.group_ids), partitions, |id| id, part)
        }
        RequestBody::DescribeShareGroupOffsets(request) => {
            let part = |groups| {
                RequestBody::DescribeShareGroupOffsets(
                    DescribeShareGroupOffsetsRequestData::default().with_groups(groups),
                )
            };
            split(
                take(&mut request.groups),
                partitions,
                |group| &group.group_id,
                part,
            )
        }
        other => unreachable!("{:?} is not a group API", other.api()),
    }
}

pub(super) fn route_transaction(request: &mut RequestBody, version: i16, partitions: i32) -> Route {
    let named = |id: &str| match id {
        "" => Route::Invalid(ErrorCode::InvalidRequest),
        _ => Route::One(partition_for(id, partitions)),
    };
    match request {
        RequestBody::InitProducerId(request) => named(
            request
                .transactional_id
                .as_ref()
                .map_or("", KafkaString::as_str),
        ),
        RequestBody::AddOffsetsToTxn(request) => named(request.transactional_id.as_str()),
        RequestBody::EndTxn(request) => named(request.transactional_id.as_str()),
        RequestBody::AddPartitionsToTxn(request) if version < ADD_PARTITIONS_BATCHED_SINCE => {
            named(request.v3_and_below_transactional_id.as_str())
        }
        // One part per transaction, so that each can wait on its own.
        RequestBody::AddPartitionsToTxn(request) => {
            let (mut parts, mut order) = (Vec::new(), Order::default());
            for transaction in take(&mut request.transactions) {
                let id = transaction.transactional_id.as_str();
                order.0.insert(id.to_owned(), parts.len());
                let index = partition_for(id, partitions);
                let part =
                    AddPartitionsToTxnRequestData::default().with_transactions(vec![transaction]);
                parts.push((index, RequestBody::AddPartitionsToTxn(part)));
            }
            Route::Split(parts, order)
        }
        RequestBody::DescribeTransactions(request) => {
            let part = |ids| {
                RequestBody::DescribeTransactions(
                    DescribeTransactionsRequestData::default().with_transactional_ids(ids),
                )
            };
            split(
                take(&mut request.transactional_ids),
                partitions,
                |id| id,
                part,
            )
        }
        RequestBody::ListTransactions(_) => Route::All,
        other => unreachable!("{:?} is not a transaction API", other.api()),
    }
}

/// Takes the ids without repeats: Kafka deletes and reports each group once.
fn distinct(ids: &mut Vec<KafkaString>) -> Vec<KafkaString> {
    let mut seen = BTreeSet::new();
    ids.retain(|id| seen.insert(id.as_str().to_owned()));
    take(ids)
}

fn split<T>(
    groups: Vec<T>,
    partitions: i32,
    id: fn(&T) -> &KafkaString,
    part: impl Fn(Vec<T>) -> RequestBody,
) -> Route {
    let mut order = Order::default();
    let mut parts: BTreeMap<i32, Vec<T>> = BTreeMap::new();
    for (position, group) in groups.into_iter().enumerate() {
        let id = id(&group).as_str();
        order.0.entry(id.to_owned()).or_insert(position);
        parts
            .entry(partition_for(id, partitions))
            .or_default()
            .push(group);
    }
    Route::Split(
        parts
            .into_iter()
            .map(|(index, groups)| (index, part(groups)))
            .collect(),
        order,
    )
}

/// Adds one shard's response to those of the others.
pub(super) fn merge(whole: &mut ResponseBody, part: ResponseBody) {
    use ResponseBody::{
        AddPartitionsToTxn, ConsumerGroupDescribe, DeleteGroups, DescribeGroups,
        DescribeShareGroupOffsets, DescribeTransactions, ListGroups, ListTransactions, OffsetFetch,
        ShareGroupDescribe,
    };
    match (whole, part) {
        (OffsetFetch(whole), OffsetFetch(part)) => whole.groups.extend(part.groups),
        (DescribeGroups(whole), DescribeGroups(part)) => whole.groups.extend(part.groups),
        (ConsumerGroupDescribe(whole), ConsumerGroupDescribe(part)) => {
            whole.groups.extend(part.groups)
        }
        (ShareGroupDescribe(whole), ShareGroupDescribe(part)) => whole.groups.extend(part.groups),
        (DescribeShareGroupOffsets(whole), DescribeShareGroupOffsets(part)) => {
            whole.groups.extend(part.groups)
        }
        (DeleteGroups(whole), DeleteGroups(part)) => whole.results.extend(part.results),
        // A partial list would look complete, so one shard's error fails the request.
        (ListGroups(whole), ListGroups(part)) => match (whole.error_code, part.error_code) {
            (0, 0) => whole.groups.extend(part.groups),
            (0, _) => *whole = part,
            _ => {}
        },
        (ListTransactions(whole), ListTransactions(part)) => {
            match (whole.error_code, part.error_code) {
                (0, 0) => whole.transaction_states.extend(part.transaction_states),
                (0, _) => *whole = part,
                _ => {}
            }
        }
        (DescribeTransactions(whole), DescribeTransactions(part)) => {
            whole.transaction_states.extend(part.transaction_states)
        }
        (AddPartitionsToTxn(whole), AddPartitionsToTxn(part)) => whole
            .results_by_transaction
            .extend(part.results_by_transaction),
        _ => unreachable!("only requests for several groups are split"),
    }
}

impl Order {
    /// Puts the groups of a merged response in request order.
    pub(super) fn restore(&self, response: &mut ResponseBody) {
        match response {
            _ if self.0.is_empty() => {}
            ResponseBody::ShareGroupDescribe(body) => {
                self.sort(&mut body.groups, |group| &group.group_id)
            }
            ResponseBody::DescribeShareGroupOffsets(body) => {
                self.sort(&mut body.groups, |group| &group.group_id)
            }
            ResponseBody::OffsetFetch(body) => self.sort(&mut body.groups, |group| &group.group_id),
            ResponseBody::DescribeGroups(body) => {
                self.sort(&mut body.groups, |group| &group.group_id)
            }
            ResponseBody::ConsumerGroupDescribe(body) => {
                self.sort(&mut body.groups, |group| &group.group_id)
            }
            ResponseBody::DescribeTransactions(body) => self
                .sort(&mut body.transaction_states, |state| {
                    &state.transactional_id
                }),
            ResponseBody::AddPartitionsToTxn(body) => self
                .sort(&mut body.results_by_transaction, |result| {
                    &result.transactional_id
                }),
            ResponseBody::DeleteGroups(body) => {
                self.sort(&mut body.results, |group| &group.group_id)
            }
            _ => unreachable!("only requests for several groups are split"),
        }
    }

    fn sort<T>(&self, groups: &mut [T], id: fn(&T) -> &KafkaString) {
        groups.sort_by_key(|group| self.0.get(id(group).as_str()).copied());
    }
}
