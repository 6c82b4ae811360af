//! The admin requests of cluster links. This broker serves queries and previews, and the controller all other commands.

use super::{Frontend, Services, admin};
use crate::{
    controller::{
        AnyRequest, PlacementRequest,
        decide::{ApiError, links},
    },
    mirror,
    protocol::{
        ErrorCode,
        messages::{
            AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
            ListPartitionReassignmentsRequestData, ListPartitionReassignmentsResponseData,
        },
        private::{
            Carrier,
            linking::{LinkAction, LinkCommand, LinkReport},
        },
        text,
    },
    request::{Call, RequestContext},
};

pub(super) fn query(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: &ListPartitionReassignmentsRequestData,
) {
    let mut response = ListPartitionReassignmentsResponseData::default();
    match request.payload() {
        Some(query) => {
            let report = services.mirrors.report(
                services.now,
                services.cluster,
                services.partitions,
                &query,
            );
            response.set_payload(&report);
        }
        None => response.error_code = ErrorCode::InvalidRequest.code(),
    }
    frontend.respond(services, call, response);
}

pub(super) fn command(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: AlterPartitionReassignmentsRequestData,
) {
    let mut response = AlterPartitionReassignmentsResponseData::default();
    match request.payload().map_or(Ok(None), |it| serve(services, it)) {
        Ok(None) => {
            return admin::execute(
                frontend,
                services,
                call,
                context,
                AnyRequest::Placement(PlacementRequest::Alter(request)),
            );
        }
        Ok(Some(report)) => response.set_payload(&report),
        Err(error) => {
            response.error_code = error.code.code();
            response.error_message = error.message.map(|it| text(&format!("{it:.1000}")));
        }
    }
    frontend.respond(services, call, response);
}

/// Returns `None` if the command is for the controller.
fn serve(
    services: &mut Services<'_>,
    LinkCommand { name, action, .. }: LinkCommand,
) -> Result<Option<LinkReport>, ApiError> {
    let image = services.cluster.image();
    links::check(image, &name, &action)?;
    if let LinkAction::Create(spec) | LinkAction::Alter(spec) | LinkAction::Preview(spec) = &action
    {
        mirror::check_spec(spec).map_err(links::invalid)?;
    }
    Ok(match action {
        LinkAction::Preview(spec) if image.links.all().all(|it| it.name != name) => {
            Some(LinkReport {
                preview: services.mirrors.preview(services.now.instant, &name, spec),
                ..Default::default()
            })
        }
        _ => None,
    })
}
