//! The release that each node runs.
//!
//! A node appends its own to the [clock](super::clock) on its fetches of the metadata log. The active controller lists them in a
//! tagged field of DescribeQuorum, if the request has that field too.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{
    balancing::RawTaggedField,
    messages::{DescribeQuorumRequestData, DescribeQuorumResponseData},
};
use crate::ids::NodeId;

const TAG: u32 = super::balancing::TAG + 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Release {
    version: [u16; 3],
    /// The highest `seedlog.metadata.version` that it supports.
    pub level_max: u16,
}

impl Release {
    /// Returns this build's release.
    #[must_use]
    pub fn own(level_max: u16) -> Self {
        let parts = [
            env!("CARGO_PKG_VERSION_MAJOR"),
            env!("CARGO_PKG_VERSION_MINOR"),
            env!("CARGO_PKG_VERSION_PATCH"),
        ];
        let version = parts.map(|it| it.parse().expect("a small number"));
        Self { version, level_max }
    }

    #[must_use]
    pub fn appended_to(self, rack_id: &str) -> String {
        format!("{rack_id} release {self} {}", self.level_max)
    }

    /// Returns `None` for a release before 0.2.0.
    #[must_use]
    pub fn from_rack_id(text: &str) -> Option<Self> {
        let mut numbers = text.split_once(" release ")?.1.split(['.', ' ']);
        let mut next = || numbers.next()?.parse().ok();
        Some(Self {
            version: [next()?, next()?, next()?],
            level_max: next()?,
        })
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.version;
        write!(f, "{major}.{minor}.{patch}")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseReport {
    /// The finalized `seedlog.metadata.version`.
    pub level: u16,
    /// The last report of each node to this controller.
    pub nodes: BTreeMap<NodeId, Release>,
}

impl ReleaseReport {
    pub(crate) fn request(request: &mut DescribeQuorumRequestData) {
        request._unknown_tagged_fields.push(field(Vec::new()));
    }

    #[must_use]
    pub fn is_requested(request: &DescribeQuorumRequestData) -> bool {
        request
            ._unknown_tagged_fields
            .iter()
            .any(|it| it.tag == TAG)
    }

    /// Call it after the health report is attached: tags must ascend.
    pub fn attach(&self, response: &mut DescribeQuorumResponseData) {
        let data = serde_json::to_vec(self).expect("the keys are numbers");
        response._unknown_tagged_fields.push(field(data));
    }

    pub(crate) fn from_response(response: &DescribeQuorumResponseData) -> Option<Self> {
        let field = response
            ._unknown_tagged_fields
            .iter()
            .find(|it| it.tag == TAG)?;
        serde_json::from_slice(&field.data).ok()
    }
}

fn field(data: Vec<u8>) -> RawTaggedField {
    RawTaggedField {
        tag: TAG,
        data: data.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::clock::ClockReading;

    #[test]
    fn release_and_clock_share_a_rack_id() {
        let (clock, release) = (ClockReading { wall: 1, steady: 2 }, Release::own(6));
        let text = release.appended_to(&clock.to_rack_id()) + " later";
        assert_eq!(ClockReading::from_rack_id(&text), Some(clock));
        assert_eq!(Release::from_rack_id(&text), Some(release));
        for text in [
            "",
            "clock 1 2",
            " release 0.2.0",
            " release 0.2.x 6",
            " release 0.2.0 99999",
        ] {
            assert_eq!(Release::from_rack_id(text), None, "{text}");
        }
    }
}
