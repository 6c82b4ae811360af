//! Requests from this broker to itself. They run like a client's, without a connection or encoding.
//!
//! Each gets a connection id of its own from the dialled range, which no accepted connection uses.

use std::{
    collections::{BTreeMap, VecDeque},
    net::Ipv4Addr,
    sync::Arc,
};

use super::{Call, Decoded, Frontend, RequestContext, RequestToken, Services, Step, markers};
use crate::{
    coordinator::{BrokerCall, CallId},
    ids::ConnectionId,
    protocol::{ClientId, ResponseBody, messages::CreatableTopic},
    replication::AckToken,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum LocalCaller {
    /// A [`BrokerCall`], by its id.
    Broker(CallId),
    /// A marker that the group coordinator appends.
    Marker(AckToken),
}

#[derive(Debug, Default)]
pub(super) struct LocalCalls {
    callers: BTreeMap<ConnectionId, LocalCaller>,
    last: u64,
    responses: VecDeque<(CallId, ResponseBody)>,
}

impl LocalCalls {
    pub(super) fn start(&mut self, caller: LocalCaller, version: i16) -> Call {
        let call = self.next_call(version);
        self.callers.insert(call.token.connection, caller);
        call
    }

    fn next_call(&mut self, version: i16) -> Call {
        self.last += 1;
        let connection = ConnectionId::dialled(self.last);
        Call {
            token: RequestToken { connection, seq: 0 },
            version,
            correlation_id: 0,
            client: Ipv4Addr::LOCALHOST.into(),
            envelope: None,
        }
    }
}

impl Frontend {
    pub(crate) fn call_locally(&mut self, services: &mut Services<'_>, request: BrokerCall) {
        let call = self
            .local
            .start(LocalCaller::Broker(request.id), request.version);
        let request = Decoded::without_frame(call, self.own_context(), request.request);
        self.serve(services, request, Step::OpenLogs);
    }

    pub(super) fn create_own_topic(&mut self, services: &mut Services<'_>, topic: CreatableTopic) {
        let (call, context) = (self.local.next_call(0), self.own_context());
        self.coordinators.submit(services, call, &context, topic);
    }

    fn own_context(&self) -> RequestContext {
        RequestContext {
            subject: None,
            principal: Arc::clone(&self.anonymous),
            client_id: ClientId::default(),
            listener: 0,
            has_waited: false,
        }
    }

    pub(crate) fn poll_local_response(&mut self) -> Option<(CallId, ResponseBody)> {
        self.local.responses.pop_front()
    }

    pub(super) fn has_local_responses(&self) -> bool {
        !self.local.responses.is_empty()
    }

    pub(super) fn respond_locally(
        &mut self,
        services: &mut Services<'_>,
        call: Call,
        response: ResponseBody,
    ) {
        match self
            .local
            .callers
            .remove(&call.token.connection)
            .expect("one response per call")
        {
            LocalCaller::Broker(id) => self.local.responses.push_back((id, response)),
            LocalCaller::Marker(token) => {
                markers::on_group_response(self, services, token, &response)
            }
        }
    }
}
