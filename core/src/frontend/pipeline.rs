//! The steps of a request, from its frame to its handler.
//!
//! [`Frontend::decode`] turns a frame into a request, and [`Frontend::serve`] takes that through the other steps. A request that
//! has to wait is kept by the module that knows when the wait ends, which serves it again from the next step.

use super::{
    Call, CheckedFrame, Frontend, RequestContext, RequestFrame, RequestToken, Services,
    authentication, quotas, stored_access::LoginCheck,
};
use crate::{
    protocol::{DecodeLimits, FaultAction, Listener, Request, RequestBody, decode_request},
    storage::Frame,
};

/// A request on its way to its handler.
#[derive(Debug)]
pub(super) struct Decoded {
    pub(super) call: Call,
    pub(super) context: RequestContext,
    pub(super) body: RequestBody,
    /// The driver's results for the batches of a Produce. The memory budget does not count them, so a request that waits drops
    /// them, and is validated again.
    pub(super) checked: Option<Box<CheckedFrame>>,
}

impl Decoded {
    /// For a request that came in an envelope, or from this broker itself.
    pub(super) const fn without_frame(
        call: Call,
        context: RequestContext,
        body: RequestBody,
    ) -> Self {
        Self {
            call,
            context,
            body,
            checked: None,
        }
    }
}

/// The steps at which a request can enter [`Frontend::serve`], in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    ConfirmLogin,
    Authorize,
    OpenLogs,
    Execute,
}

impl Frontend {
    /// Takes a request from the step `from` to its handler, unless a step rejects it or makes it wait.
    pub(super) fn serve(&mut self, services: &mut Services<'_>, mut request: Decoded, from: Step) {
        let call = request.call;
        let listener = self.kind(call.token.connection);

        // The controller trusts a forwarded principal, so a change to the cluster waits until its login is known to be valid.
        if from <= Step::ConfirmLogin {
            match self.check_login(services, &request, listener) {
                LoginCheck::Passes => {}
                LoginCheck::Waits => return self.wait_for_login(request),
                LoginCheck::Fails(reason) => {
                    return self.close(services.outputs, call.token, reason);
                }
            }
        }

        // ACLs and quotas remove entries from the request, so that later steps see only what is permitted.
        if from <= Step::Authorize {
            self.begin_audit(services, &request);
            if let Err(denial) = self.authorize(services, &mut request, listener) {
                return self.deny(services, request, denial);
            }
            let Decoded { context, body, .. } = &mut request;
            quotas::requests::charge(self, services, call, context, body, false);
            quotas::mutations::limit(self, services, call, context, body);
        }

        // A log is opened by its first use. A controller listener serves no partitions.
        if from <= Step::OpenLogs && listener == Listener::Broker {
            let opening = Self::open_logs(services, &request);
            if !opening.is_empty() {
                return self.wait_for_logs(request, opening);
            }
        }

        self.execute(services, request);
    }

    /// Returns the request in a frame, if the connection may send it. Any other frame is answered here, or closes the connection.
    pub(super) fn decode(
        &mut self,
        services: &mut Services<'_>,
        token: RequestToken,
        frame: RequestFrame,
    ) -> Option<Decoded> {
        // Before a login, nothing but the login itself reaches the decoder.
        let connection = token.connection;
        let principal = authentication::admit(self, services, token, &frame.bytes)?;

        let limits = DecodeLimits::new(self.kind(connection));
        let Request { header, body } = match decode_request(&frame.bytes, &limits) {
            Ok(request) => request,
            Err(error) => {
                match error.action() {
                    FaultAction::Respond(bytes) => {
                        self.send(services.outputs, token, Some(Frame::Whole(bytes)));
                    }
                    FaultAction::Close => self.close(services.outputs, token, error.to_string()),
                }
                return None;
            }
        };
        let call = Call {
            token,
            version: header.version,
            correlation_id: header.correlation_id,
            client: self.connections.peer(connection),
            envelope: None,
        };
        let mut context = RequestContext {
            subject: None,
            has_waited: false,
            principal,
            client_id: header.client_id,
            listener: self.connections.listener(connection).unwrap_or(0),
        };

        self.count_request(call, &context, header.api, frame.bytes.len());
        self.log_request(services, call, &context, (header.api, frame.bytes.len()));

        // A producer's quota counts the whole frame, whose size only this step knows.
        if !services.cluster.image().quotas().is_empty() {
            self.connections.track_client(connection, &mut context);
            if matches!(body, RequestBody::Produce(_)) {
                quotas::throttle_produce(self, services, call, &context, frame.bytes.len());
            }
        }
        Some(Decoded {
            call,
            context,
            body,
            checked: frame.checked,
        })
    }
}
