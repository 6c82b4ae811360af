//! The fence against a late broker registration.

use bytes::{Buf, Bytes};

use super::Payload;
use crate::protocol::{ErrorCode, messages::BrokerRegistrationResponseData};

/// The broker epoch that a registration replaces. A registration without it replaces any epoch.
///
/// A dead incarnation cannot know its successor's epoch, so its delayed registration cannot replace that one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplacedEpoch(pub i64);

impl Payload for ReplacedEpoch {
    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        data.try_get_i64().ok().map(Self)
    }
}

/// The epoch that a rejected registration must name as its [`ReplacedEpoch`]. Kafka sets no `BrokerEpoch` beside an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentEpoch(pub i64);

impl CurrentEpoch {
    pub fn to_response(self) -> BrokerRegistrationResponseData {
        BrokerRegistrationResponseData::default()
            .with_error_code(ErrorCode::StaleBrokerEpoch.code())
            .with_broker_epoch(self.0)
    }

    /// Reads a response that has the error STALE_BROKER_EPOCH.
    pub const fn read(response: &BrokerRegistrationResponseData) -> Self {
        Self(response.broker_epoch)
    }
}
