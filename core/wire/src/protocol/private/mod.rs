//! Seedlog's private protocol: the payloads that its nodes and commands send inside Kafka's messages.
//!
//! `table.rs` lists every payload with its carrier, field, permission and first release. Most travel in a tagged field, which Kafka
//! and older releases skip. [`Carrier`] reads and writes those, and compiles only for the pairs in the table.
//!
//! The book's page "The private protocol" says how to change a payload or add one.

pub(super) mod balancing;
mod clock;
mod encoding;
mod handover;
pub(super) mod health;
pub mod linking;
mod load;
mod log_report;
mod registration;
mod registry;
mod release;
mod reused;
mod share;
mod table;
#[cfg(test)]
mod tests;
mod tiering;
mod usage;

use bytes::Bytes;
use kacrab_protocol::RawTaggedField;

pub use self::{
    clock::{ClockReading, LeaderTime, MajorityTime},
    handover::{HandoverRequests, HandoverSupport},
    health::{BrokerHealth, BrokerReport, RelayedDefaults},
    load::{DiskUse, LoadReport, PartitionLoad},
    log_report::LogReport,
    registration::ReplacedEpoch,
    registry::{Hop, RegistryRequest, RegistryResponse},
    release::{Release, ReleaseQuery, ReleaseReport},
    reused::{
        CoordinatorClientId, CurrentEpoch, HighWatermarkBound, IoErrorMarker, NodeReport,
        RemovalOffset, ShareStateReset,
    },
    share::{JobPosition, LeaderEpochs},
    table::{Permission, request_permission},
    tiering::{ProducerState, RemoteLogChange, RemoteLogChanges, RemoteLogStatus},
    usage::{ClientError, ClientName, ClientProblem, Ranked, Traffic, UsageQuery, UsageReport},
};

/// The name under which a message's `Debug` output shows its tagged payloads.
pub const DEBUG_FIELD_NAME: &str = "_unknown_tagged_fields";

/// The content of a tagged field.
pub trait Payload: Sized {
    fn encode(&self) -> Bytes;

    /// Returns `None` if the payload is malformed.
    fn decode(data: Bytes) -> Option<Self>;
}

/// The row of the table in which the message `M` carries this payload.
pub trait CarriedBy<M>: Payload {
    const TAG: u32;

    fn permission(message: &M) -> Permission;
    fn fields(message: &M) -> &[RawTaggedField];
    fn fields_mut(message: &mut M) -> &mut Vec<RawTaggedField>;
}

/// Reads and writes the payloads of a Kafka message, or of a partition in one.
pub trait Carrier: Sized {
    /// Returns whether the payload's field is present, even if it is malformed.
    fn has_payload<P: CarriedBy<Self>>(&self) -> bool {
        find(P::fields(self), P::TAG).is_some()
    }

    /// Returns `None` if the payload is missing or malformed.
    fn payload<P: CarriedBy<Self>>(&self) -> Option<P> {
        P::decode(find(P::fields(self), P::TAG)?.clone())
    }

    fn set_payload<P: CarriedBy<Self>>(&mut self, payload: &P) {
        replace(P::fields_mut(self), P::TAG, Some(payload.encode()));
    }

    fn remove_payload<P: CarriedBy<Self>>(&mut self) {
        replace(P::fields_mut(self), P::TAG, None);
    }

    #[must_use]
    fn with_payload<P: CarriedBy<Self>>(self, payload: &P) -> Self {
        self.with_optional_payload(Some(payload))
    }

    #[must_use]
    fn with_optional_payload<P: CarriedBy<Self>>(mut self, payload: Option<&P>) -> Self {
        replace(P::fields_mut(&mut self), P::TAG, payload.map(P::encode));
        self
    }
}

/// Every message has a default. The bound leaves out references, so that a method call finds the message behind one.
impl<M: Default> Carrier for M {}

fn find(fields: &[RawTaggedField], tag: u32) -> Option<&Bytes> {
    Some(&fields.iter().find(|field| field.tag == tag)?.data)
}

/// Keeps the tags in ascending order, as Kafka's encoding demands.
fn replace(fields: &mut Vec<RawTaggedField>, tag: u32, data: Option<Bytes>) {
    fields.retain(|field| field.tag != tag);
    if let Some(data) = data {
        let index = fields.partition_point(|field| field.tag < tag);
        fields.insert(index, RawTaggedField { tag, data });
    }
}
