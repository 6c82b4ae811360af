//! Requests that change metadata: the controller decides, the quorum commits, then the answer leaves.

use super::{Call, Frontend, RequestContext, Services, alter_configs};
use crate::{
    cluster::ReplyTo,
    controller::{AnyRequest, ControllerRequest},
    protocol::{Listener, RequestBody},
};

/// Hands a request to the controller; its answer comes back as a reply.
///
/// On a broker's listener it goes to the active controller, wherever that is; on the controller's own listener only the
/// controller here is asked, and says so if it is not the active one.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: RequestBody,
) {
    let version = call.version;
    let kind = frontend.kind(call.token.connection);
    let request = match body {
        RequestBody::IncrementalAlterConfigs(request) if kind == Listener::Broker => {
            return alter_configs::execute(frontend, services, call, context, request);
        }
        RequestBody::AlterConfigs(request) if kind == Listener::Broker => {
            return alter_configs::replace(frontend, services, call, context, request);
        }
        RequestBody::AlterConfigs(request) => AnyRequest::ReplaceConfigs(request),
        RequestBody::UpdateFeatures(request) => AnyRequest::UpdateFeatures(request, version),
        RequestBody::AllocateProducerIds(request) => AnyRequest::AllocateProducerIds(request),
        RequestBody::CreateTopics(request) => ControllerRequest::CreateTopics(request).into(),
        RequestBody::DeleteTopics(request) => {
            ControllerRequest::DeleteTopics(request, version).into()
        }
        RequestBody::CreatePartitions(request) => {
            ControllerRequest::CreatePartitions(request).into()
        }
        RequestBody::IncrementalAlterConfigs(request) => {
            ControllerRequest::AlterConfigs(request).into()
        }
        RequestBody::ElectLeaders(request) => ControllerRequest::ElectLeaders(request).into(),
        RequestBody::BrokerRegistration(request) => {
            ControllerRequest::RegisterBroker(request).into()
        }
        RequestBody::BrokerHeartbeat(request) => ControllerRequest::BrokerHeartbeat(request).into(),
        RequestBody::AlterPartition(request) => {
            ControllerRequest::AlterPartition(request, version).into()
        }
        other => {
            let reason = format!("{:?} is decoded but not executed", other.api());
            return frontend.close(services.outputs, call.token, reason);
        }
    };
    match kind {
        Listener::Broker => {
            services
                .cluster
                .submit(services.now, context, request, ReplyTo::Call(call))
        }
        Listener::Controller => services.cluster.decide(services.now, request, call),
    }
}
