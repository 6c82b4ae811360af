//! InitProducerId: assigns ids from blocks that the controller allocates to this broker.

use std::{collections::VecDeque, ops::Range};

use super::{Call, Frontend, RequestContext, Services};
use crate::{
    batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID},
    config::broker_keys,
    controller::Capability,
    coordinator::CoordinatorKind,
    protocol::{
        ErrorCode, RequestBody,
        messages::{InitProducerIdRequestData, InitProducerIdResponseData},
    },
};

/// The next block is requested when this many ids remain.
const PREFETCH_AT: usize = 100;

/// Further requests get a retriable error instead of waiting for a block.
const WAITING_MAX: usize = 10_000;

/// This broker's unused ids, which a restart discards, and the requests that wait for one.
#[derive(Debug, Default)]
pub(super) struct ProducerIds {
    blocks: VecDeque<Range<i64>>,
    waiting: VecDeque<Call>,
}

impl ProducerIds {
    fn next_id(&mut self) -> Option<i64> {
        let id = self.blocks.front_mut()?.next();
        self.blocks.retain(|block| !block.is_empty());
        id
    }

    fn is_low(&self) -> bool {
        self.blocks
            .iter()
            .cloned()
            .flatten()
            .nth(PREFETCH_AT)
            .is_none()
    }
}

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    request: InitProducerIdRequestData,
) {
    // Without a transactional id the current id and epoch are ignored, but they must come as a pair.
    let is_pair =
        (request.producer_id == NO_PRODUCER_ID) == (request.producer_epoch == NO_PRODUCER_EPOCH);
    let error = match &request.transactional_id {
        _ if !is_pair => ErrorCode::InvalidRequest,
        Some(id) if id.as_str().is_empty() => ErrorCode::InvalidRequest,
        Some(_) => {
            let max_ms = services
                .cluster
                .layers()
                .get(broker_keys::TRANSACTION_MAX_TIMEOUT_MS);
            if (1..=max_ms.unwrap_or(0)).contains(&request.transaction_timeout_ms.into()) {
                return frontend.coordinate(
                    CoordinatorKind::Transaction,
                    call,
                    context,
                    RequestBody::InitProducerId(request),
                    None,
                );
            }
            ErrorCode::InvalidTransactionTimeout
        }
        // Retriable: this broker may be the last to learn that the feature level was raised.
        None if !services.cluster.image().supports(Capability::ProducerIds)
            || frontend.producer_ids.waiting.len() >= WAITING_MAX =>
        {
            ErrorCode::CoordinatorLoadInProgress
        }
        None => {
            frontend.producer_ids.waiting.push_back(call);
            return assign(frontend, services);
        }
    };
    reject(frontend, services, call, error);
}

impl Frontend {
    /// Takes the controller's response to a request for a block of producer ids.
    pub(crate) fn on_producer_ids(
        &mut self,
        services: &mut Services<'_>,
        block: Result<Range<i64>, ErrorCode>,
    ) {
        if let Ok(block) = block {
            self.producer_ids.blocks.push_back(block);
            return assign(self, services);
        }
        while let Some(call) = self.producer_ids.waiting.pop_front() {
            reject(self, services, call, ErrorCode::CoordinatorLoadInProgress);
        }
    }
}

fn assign(frontend: &mut Frontend, services: &mut Services<'_>) {
    while let Some(&call) = frontend.producer_ids.waiting.front()
        && let Some(id) = frontend.producer_ids.next_id()
    {
        frontend.producer_ids.waiting.pop_front();
        let response = InitProducerIdResponseData::default()
            .with_producer_id(id)
            .with_producer_epoch(0);
        frontend.respond(services, call, response);
    }
    if frontend.producer_ids.is_low() {
        services.cluster.allocate_producer_ids(services.now);
    }
}

fn reject(frontend: &mut Frontend, services: &mut Services<'_>, call: Call, error: ErrorCode) {
    let response = InitProducerIdResponseData::default()
        .with_error_code(error.code())
        .with_producer_id(NO_PRODUCER_ID)
        .with_producer_epoch(NO_PRODUCER_EPOCH);
    frontend.respond(services, call, response);
}
