//! The dynamic quorum (KIP-853): where controllers listen, and how the voter set changes.
//!
//! The voter set in Raft's control records decides elections and commits. The metadata image holds the *roster*: the voters,
//! plus any node whose old directory has been removed and whose new one is not added yet. With it, a replacement survives a
//! crash between those two changes, while a voter that an operator removed stays out.

mod addresses;
mod changes;
mod joining;
mod plan;

pub(super) use self::{addresses::Addresses, changes::VoterChanges, joining::Joining};
