//! The ACL and client quota APIs.

use super::{Call, Frontend, RequestContext, Services, admin};
use crate::{
    cluster::ReplyTo,
    controller::{
        AnyRequest,
        decide::{acls, client_quotas},
    },
    protocol::{ErrorCode, RequestBody},
};

const DISABLED: &str = "No authorizer is configured: set authorizer.class.name.";

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: RequestBody,
) {
    let image = services.cluster.image();
    let request = match body {
        RequestBody::DescribeClientQuotas(request) => {
            let response = client_quotas::describe(image, &request);
            return frontend.respond(services, call, response);
        }
        RequestBody::AlterClientQuotas(request) => {
            return admin::execute(
                frontend,
                services,
                call,
                context,
                AnyRequest::AlterClientQuotas(request),
            );
        }
        RequestBody::DescribeAcls(request) => {
            let response = match frontend.authorizer {
                Some(_) => acls::describe(image, &request),
                None => acls::reject_describe(ErrorCode::SecurityDisabled, DISABLED),
            };
            return frontend.respond(services, call, response);
        }
        RequestBody::CreateAcls(request) => AnyRequest::CreateAcls(request),
        RequestBody::DeleteAcls(request) => AnyRequest::DeleteAcls(request),
        other => unreachable!("{} is not an ACL or quota API", other.api()),
    };
    if frontend.authorizer.is_none() {
        let reply = request.rejected(ErrorCode::SecurityDisabled, Some(DISABLED));
        return frontend.on_reply(services, ReplyTo::Call(call), reply);
    }
    admin::execute(frontend, services, call, context, request);
}
