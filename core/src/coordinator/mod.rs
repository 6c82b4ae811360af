//! Coordinators: state machines that store their state in the partitions of an internal topic.

mod codec;
mod fan_out;
mod group;
mod guard;
mod inspect;
mod markers;
mod partitioning;
mod runtime;
mod schemas;
mod service;
mod shard;
mod share;
mod txn;

pub(crate) use self::{
    codec::{Decoded, Reader},
    group::{Matcher, group_error, offsets::backup::RestoredOffset, txn_commit_error},
    guard::VerificationGuard,
    markers::markers_response,
    partitioning::partition_for,
    schemas::{SchemaCoordinator, Sender},
    service::{CoordinatorRequest, GroupCoordinator},
    shard::{BrokerCall, BrokerCaller, CallId, CoordinatorKind, CorruptRecord},
    share::{KafkaShareState, ShareCoordinator, StateOutcome, share_state_error},
    txn::{
        LoggedState, LoggedTransaction, PartitionErrors, TransactionCoordinator,
        TransactionHistory, Verification, transaction_error,
    },
};
pub use self::{
    group::GroupSummary,
    inspect::{RecordField, decode_internal_record},
    share::SharePartitionSummary,
};
use crate::config::{Layers, broker_keys, setting::BrokerSetting};

pub(crate) const TRANSACTION_STATE_LIMIT: &str =
    broker_keys::SEEDLOG_TRANSACTION_STATE_MAX_BYTES.name();

pub(crate) fn state_limit(layers: &Layers<'_>, setting: BrokerSetting<i64>) -> usize {
    // A controller that does not know the setting may have stored any value.
    let bytes = (layers.get(setting))
        .or_else(|| layers.fixed().get(setting))
        .expect("the setting has a default");
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
