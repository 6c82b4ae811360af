//! The controller: what the cluster agrees on, and who decides it.
//!
//! - [`records`]: the facts, with frozen encodings;
//! - [`image`]: what all facts up to an offset say; replaying one is its only change;
//! - [`decide`]: pure functions from an image and a request to new facts and a reply;
//! - [`Controller`]: the machine that decides while this node leads the quorum and follows while it does not.
//!
//! It knows no storage and no election: it hands out records to append and is told offsets.

mod any_request;
mod balancer;
mod batch_size;
pub mod decide;
pub(crate) mod features;
pub mod image;
mod log_report;
mod machine;
pub mod messages;
mod placement_request;
pub mod records;
pub(crate) mod refusal;
mod request;
mod sessions;
mod voter_request;

pub(crate) use self::{
    any_request::{AnyReply, AnyRequest},
    balancer::internal_partitions_to_grow,
    features::Capability,
    log_report::LogReport,
    placement_request::PlacementRequest,
    voter_request::VoterRequest,
};
pub use self::{
    machine::Controller,
    request::{ControllerOutput, ControllerReply, ControllerRequest, Ticket},
};
pub(crate) use sessions::Evidence;
