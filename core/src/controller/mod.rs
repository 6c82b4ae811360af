//! The KRaft controller: cluster metadata and the logic that changes it.
//!
//! - [`records`]: the metadata records, with frozen encodings;
//! - [`image`]: the state that results from replaying records up to an offset;
//! - [`decide`]: pure functions from an image and a request to new records and a reply;
//! - [`Controller`]: the state machine, active while this node leads the quorum and a standby otherwise.
//!
//! Storage and quorum elections are Raft's job: the controller emits records to append and receives their offsets.

mod any_request;
mod balancer;
mod batch_size;
pub mod decide;
pub(crate) mod features;
pub mod image;
mod machine;
pub mod messages;
mod placement_request;
pub mod records;
pub(crate) mod rejection;
mod request;
mod sessions;
mod voter_request;

pub(crate) use self::{
    any_request::{AnyReply, AnyRequest},
    balancer::{NEARLY_FULL_PERCENT, RELIEVED_PERCENT, internal_partitions_to_grow},
    features::Capability,
    placement_request::PlacementRequest,
    voter_request::VoterRequest,
};
pub use self::{
    machine::Controller,
    request::{ControllerOutput, ControllerReply, ControllerRequest, Ticket},
};
pub(crate) use sessions::Evidence;
