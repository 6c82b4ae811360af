//! Routes requests that change metadata to the controller. The response is sent once the quorum has committed the change.

use super::{Call, Frontend, RequestContext, Services};
use crate::{cluster::ReplyTo, controller::AnyRequest, protocol::Listener};

/// On a broker listener, forwards the request to the active controller. On a controller listener, the local controller handles it,
/// or reports that it is not active.
pub(super) fn execute(
    frontend: &Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: impl Into<AnyRequest>,
) {
    let request = request.into();
    match frontend.kind(call.token.connection) {
        Listener::Broker => {
            services
                .cluster
                .submit(services.now, context, request, ReplyTo::Call(call))
        }
        Listener::Controller => services.cluster.decide(services.now, request, call),
    }
}
