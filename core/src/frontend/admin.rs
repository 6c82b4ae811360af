//! Requests that change metadata: the controller decides, the quorum commits, then the answer leaves.

use super::{Call, Frontend, RequestContext, Services};
use crate::{cluster::ReplyTo, controller::AnyRequest, protocol::Listener};

/// Hands a request to the controller; its answer comes back as a reply.
///
/// On a broker's listener it goes to the active controller, wherever that is; on the controller's own listener only the
/// controller here is asked, and says so if it is not the active one.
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
