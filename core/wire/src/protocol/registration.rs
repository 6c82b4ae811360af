//! The broker epoch that a registration replaces, in a tagged field that older releases ignore.
//!
//! A dead incarnation cannot know its successor's epoch, so its delayed registration cannot replace that one.

use bytes::Buf;

use super::{
    balancing::{tagged, untagged},
    messages::BrokerRegistrationRequestData,
};

/// With `None`, the request replaces any epoch.
pub fn set_replaced_epoch(request: &mut BrokerRegistrationRequestData, epoch: Option<i64>) {
    request._unknown_tagged_fields =
        epoch.map_or_else(Vec::new, |it| tagged(it.to_be_bytes().into()));
}

pub fn replaced_epoch(request: &BrokerRegistrationRequestData) -> Option<i64> {
    untagged(&request._unknown_tagged_fields)?
        .try_get_i64()
        .ok()
}
