//! Requests that change the voter set. They are routed like controller requests, but the quorum leader decides on them.

use super::{AnyReply, messages::wire_string};
use crate::protocol::{
    ErrorCode,
    messages::{
        AddRaftVoterRequestData, AddRaftVoterResponseData, RemoveRaftVoterRequestData,
        RemoveRaftVoterResponseData, UpdateRaftVoterRequestData, UpdateRaftVoterResponseData,
    },
};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum VoterRequest {
    Add(AddRaftVoterRequestData),
    Remove(RemoveRaftVoterRequestData),
    Update(UpdateRaftVoterRequestData),
}

impl VoterRequest {
    pub(crate) fn response(&self, error: ErrorCode, message: Option<&str>) -> AnyReply {
        let code = match error {
            ErrorCode::NotController => ErrorCode::NotLeaderOrFollower.code(),
            error => error.code(),
        };
        let message = message.map(wire_string);
        match self {
            Self::Add(_) => AnyReply::response(
                AddRaftVoterResponseData::default()
                    .with_error_code(code)
                    .with_error_message(message),
            ),
            Self::Remove(_) => AnyReply::response(
                RemoveRaftVoterResponseData::default()
                    .with_error_code(code)
                    .with_error_message(message),
            ),
            Self::Update(_) => {
                AnyReply::response(UpdateRaftVoterResponseData::default().with_error_code(code))
            }
        }
    }
}
