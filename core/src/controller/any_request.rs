//! All requests to the controller. [`ControllerRequest`] and [`ControllerReply`] are public and exhaustive, so new APIs go here.

use super::{
    ControllerReply, ControllerRequest,
    decide::credentials::reject_credentials,
    decide::{acls, client_quotas},
    messages::wire_string,
    rejection,
};
use crate::protocol::{
    ErrorCode, ResponseBody,
    messages::{
        AllocateProducerIdsRequestData, AllocateProducerIdsResponseData,
        AlterClientQuotasRequestData, AlterConfigsRequestData, AlterConfigsResponseData,
        AlterUserScramCredentialsRequestData, AssignReplicasToDirsRequestData,
        AssignReplicasToDirsResponseData, CreateAclsRequestData, DeleteAclsRequestData,
        UpdateFeaturesRequestData, UpdateFeaturesResponseData,
        alter_configs_response::AlterConfigsResourceResponse,
    },
};

/// A request that only the active controller may decide on.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AnyRequest {
    Public(ControllerRequest),
    Voters(super::VoterRequest),
    Placement(super::PlacementRequest),
    AssignReplicasToDirs(AssignReplicasToDirsRequestData),
    AllocateProducerIds(AllocateProducerIdsRequestData),
    CreateAcls(CreateAclsRequestData),
    DeleteAcls(DeleteAclsRequestData),
    AlterClientQuotas(AlterClientQuotasRequestData),
    AlterCredentials(AlterUserScramCredentialsRequestData),
    /// The non-incremental `AlterConfigs`.
    ReplaceConfigs(AlterConfigsRequestData),
    /// With the version that it came in.
    UpdateFeatures(UpdateFeaturesRequestData, i16),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AnyReply {
    /// To [`AnyRequest::Public`]; `NotController` to any request.
    Public(ControllerReply),
    Response(ResponseBody),
}

impl From<ControllerRequest> for AnyRequest {
    fn from(request: ControllerRequest) -> Self {
        Self::Public(request)
    }
}

impl From<ControllerReply> for AnyReply {
    fn from(reply: ControllerReply) -> Self {
        Self::Public(reply)
    }
}

impl AnyReply {
    pub(crate) fn response(body: impl Into<ResponseBody>) -> Self {
        Self::Response(body.into())
    }
}

impl AnyRequest {
    /// Returns the reply that fails the whole request.
    pub(crate) fn rejected(&self, error: ErrorCode, message: Option<&str>) -> AnyReply {
        let (code, text) = (error.code(), message.map(wire_string));
        match self {
            Self::Voters(request) => request.response(error, message),
            Self::Public(request) => rejection::rejected(request, error, message).into(),
            Self::AssignReplicasToDirs(_) => AnyReply::response(
                AssignReplicasToDirsResponseData::default().with_error_code(code),
            ),
            Self::AllocateProducerIds(_) => {
                AnyReply::response(AllocateProducerIdsResponseData::default().with_error_code(code))
            }
            Self::CreateAcls(request) => {
                AnyReply::response(acls::reject_create(request, error, message))
            }
            Self::DeleteAcls(request) => {
                AnyReply::response(acls::reject_delete(request, error, message))
            }
            Self::AlterClientQuotas(request) => {
                AnyReply::response(client_quotas::reject_alter(request, error, message))
            }
            Self::Placement(request) => request.rejected(error, message),
            Self::AlterCredentials(request) => {
                AnyReply::response(reject_credentials(request, error, message))
            }
            Self::ReplaceConfigs(request) => {
                let results = request.resources.iter().map(|resource| {
                    AlterConfigsResourceResponse::default()
                        .with_error_code(code)
                        .with_error_message(text.clone())
                        .with_resource_type(resource.resource_type)
                        .with_resource_name(resource.resource_name.clone())
                });
                AnyReply::response(
                    AlterConfigsResponseData::default().with_responses(results.collect()),
                )
            }
            Self::UpdateFeatures(..) => AnyReply::response(
                UpdateFeaturesResponseData::default()
                    .with_error_code(code)
                    .with_error_message(text),
            ),
        }
    }
}
