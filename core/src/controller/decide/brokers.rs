//! Heartbeats, fencing and controlled shutdown of brokers (KIP-631).
//!
//! | state | plain heartbeat | `want_fence` | `want_shut_down` |
//! | --- | --- | --- | --- |
//! | fenced | unfenced, once it has replayed its registration | fenced | may stop |
//! | active | active | fenced | controlled shutdown if it is in any ISR, else may stop |
//! | controlled shutdown | may stop, once it is in no ISR and all other brokers have replayed that | | |
//!
//! Kafka lets a broker that leads nothing stop at once. Here its leaders must first see it leave their ISRs, so that no Produce
//! waits for a stopped follower.

use std::collections::BTreeSet;

use super::{ApiError, Decision, sweep::Sweep};
use crate::{
    controller::{
        features::{PEER_LEVEL_MIN, supported_levels},
        image::{BrokerImage, MetadataImage},
        messages::{
            BrokerHeartbeatRequestData, BrokerHeartbeatResponseData, ErrorCode, from_wire_uuid,
        },
        records::{BrokerRegistrationChangeV1, METADATA_VERSION, Record},
    },
    ids::{NodeId, Uuid},
};

/// The controller's soft state about a broker. It is not replicated, so a new controller starts without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BrokerSession {
    /// Whether the session has not expired.
    pub(crate) is_valid: bool,
    /// All other active brokers have read the records of this broker's controlled shutdown.
    pub(crate) shutdown_seen: bool,
}

/// The result of a heartbeat, and the partition changes that must follow.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub(crate) struct HeartbeatDecision {
    /// The records about the broker itself, and the response.
    pub(crate) decision: Decision<BrokerHeartbeatResponseData>,
    /// The partition sweep to run next.
    pub(crate) sweep: Option<Sweep>,
}

/// Returns a registered broker if it is registered with that epoch.
pub(super) fn check_broker_epoch(
    image: &MetadataImage,
    id: NodeId,
    epoch: i64,
) -> Result<&BrokerImage, ApiError> {
    let stale = |message: String| ApiError::new(ErrorCode::StaleBrokerEpoch, message);
    let broker = image
        .broker(id)
        .ok_or_else(|| stale(format!("No broker registration found for broker id {id}")))?;
    if broker.epoch == epoch {
        return Ok(broker);
    }
    Err(stale(format!(
        "Expected broker epoch {}, but got broker epoch {epoch}",
        broker.epoch
    )))
}

pub(super) fn registration_change(
    broker: &BrokerImage,
    fenced: Option<bool>,
    in_controlled_shutdown: Option<bool>,
) -> BrokerRegistrationChangeV1 {
    BrokerRegistrationChangeV1 {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        fenced,
        in_controlled_shutdown,
        log_dirs: None,
    }
}

/// Decides on a heartbeat.
///
/// # Errors
/// If the broker is not registered with that epoch.
pub(crate) fn broker_heartbeat(
    image: &MetadataImage,
    request: &BrokerHeartbeatRequestData,
    session: BrokerSession,
) -> Result<HeartbeatDecision, ApiError> {
    let id = NodeId(request.broker_id);
    let broker = check_broker_epoch(image, id, request.broker_epoch)?;
    let caught_up = request.current_metadata_offset >= broker.epoch;
    let next = next_state(image, broker, request, caught_up, session);
    let (fenced, leaving, mut sweep) = match next {
        BrokerState::Fenced | BrokerState::MayStop if !broker.fenced => {
            // Repeating the flag distinguishes a completed shutdown from a crash during one.
            let completed = broker.in_controlled_shutdown.then_some(true);
            (Some(true), completed, Some(Sweep::Unfit(id)))
        }
        BrokerState::Active if broker.fenced => (Some(false), None, Some(Sweep::Leaderless)),
        BrokerState::ControlledShutdown if !broker.in_controlled_shutdown => {
            (None, Some(true), Some(Sweep::Unfit(id)))
        }
        BrokerState::Fenced
        | BrokerState::Active
        | BrokerState::ControlledShutdown
        | BrokerState::MayStop => (None, None, None),
    };
    let log_dirs = still_online(broker, request);
    if log_dirs.is_some() {
        sweep = sweep.or(Some(Sweep::Unfit(id)));
    }
    let change = BrokerRegistrationChangeV1 {
        log_dirs,
        ..registration_change(broker, fenced, leaving)
    };
    let is_change = fenced.is_some() || leaving.is_some() || change.log_dirs.is_some();
    let reply = BrokerHeartbeatResponseData {
        is_caught_up: caught_up,
        is_fenced: matches!(next, BrokerState::Fenced | BrokerState::MayStop),
        should_shut_down: next == BrokerState::MayStop,
        ..BrokerHeartbeatResponseData::default()
    };
    Ok(HeartbeatDecision {
        decision: Decision {
            records: is_change
                .then(|| Record::from(change))
                .into_iter()
                .collect(),
            reply,
        },
        sweep,
    })
}

/// Returns the remaining directories if the heartbeat reports offline ones.
fn still_online(broker: &BrokerImage, request: &BrokerHeartbeatRequestData) -> Option<Vec<Uuid>> {
    let offline: BTreeSet<Uuid> = request
        .offline_log_dirs
        .iter()
        .copied()
        .map(from_wire_uuid)
        .collect();
    let left: Vec<Uuid> = broker
        .log_dirs
        .iter()
        .copied()
        .filter(|directory| !offline.contains(directory))
        .collect();
    (left.len() < broker.log_dirs.len()).then_some(left)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BrokerState {
    Fenced,
    Active,
    ControlledShutdown,
    MayStop,
}

fn next_state(
    image: &MetadataImage,
    broker: &BrokerImage,
    request: &BrokerHeartbeatRequestData,
    caught_up: bool,
    session: BrokerSession,
) -> BrokerState {
    // A broker that was left running through an upgrade keeps its registration, but gets no metadata.
    if (1..PEER_LEVEL_MIN).contains(supported_levels(&broker.features, METADATA_VERSION).end()) {
        return match request.want_shut_down {
            true => BrokerState::MayStop,
            false => BrokerState::Fenced,
        };
    }

    let is_in_sync = || image.partitions_in_sync_with(broker.id).next().is_some();
    if broker.fenced {
        return match (request.want_shut_down, request.want_fence) {
            (true, _) => BrokerState::MayStop,
            (false, false) if caught_up => BrokerState::Active,
            (false, _) => BrokerState::Fenced,
        };
    }
    if broker.in_controlled_shutdown {
        let is_done = !is_in_sync() && session.shutdown_seen;
        return if is_done {
            BrokerState::MayStop
        } else {
            BrokerState::ControlledShutdown
        };
    }
    match (request.want_fence, request.want_shut_down) {
        (true, true) => BrokerState::MayStop,
        (true, false) => BrokerState::Fenced,
        (false, true) if is_in_sync() => BrokerState::ControlledShutdown,
        (false, true) => BrokerState::MayStop,
        (false, false) => BrokerState::Active,
    }
}

/// Returns the record that fences a broker; `None` if it is unregistered or already fenced. [`Sweep::Unfit`] must follow.
#[must_use]
pub(crate) fn fence_broker(image: &MetadataImage, id: NodeId) -> Option<Record> {
    let broker = image.broker(id).filter(|broker| !broker.fenced)?;
    Some(registration_change(broker, Some(true), None).into())
}
