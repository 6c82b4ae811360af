//! Carries the brokers' requests to the object store, and the results back.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    broker::Call,
    remote::{StoreError, StoreOp, StoreRequest, StoreResult},
};

use super::{Cluster, host::ClusterEvent, inject::Effect};
use crate::{
    checker::remote_log,
    guard::guard,
    model::uploads,
    object_store::{ObjectStore, StoreFault, web_page},
    plan::Endpoint,
    random::Streams,
};

#[derive(Debug)]
pub(super) struct Stores {
    pub(super) right: ObjectStore,
    other: ObjectStore,
    /// The remote segments of which any object was requested, except by the upload that verifies its index.
    pub(super) read_attempts: BTreeSet<u64>,
    unverified_indexes: BTreeSet<String>,
    /// The checksum of what was first sent for each chunk. The index of a repair may have a later producer state, and either serves.
    checksums: BTreeMap<String, u32>,
    /// A fault has removed objects, or sent a write elsewhere.
    pub(super) has_lost: bool,
    pub(super) moment: Option<super::tiered_recovery::Moment>,
    /// The operation and the key of the first request that changes an object.
    pub(super) first_write: Option<(&'static str, String)>,
}

impl Stores {
    pub(super) fn new(streams: Streams) -> Self {
        Self {
            right: ObjectStore::new(streams.stream("object-store")),
            other: ObjectStore::new(streams.stream("other-object-store")),
            read_attempts: BTreeSet::new(),
            unverified_indexes: BTreeSet::new(),
            checksums: BTreeMap::new(),
            first_write: None,
            has_lost: false,
            moment: None,
        }
    }

    /// Returns whether a request would replace a chunk with other bytes. Any earlier PUT may still take effect after it.
    fn changes_object(&mut self, op: &StoreOp) -> bool {
        let StoreOp::Put { key, parts } = op else {
            return false;
        };
        let checksum = (parts.iter()).fold(0, |crc, part| crc32c::crc32c_append(crc, part));
        key.ends_with(".chunk")
            && *self.checksums.entry(key.clone()).or_insert(checksum) != checksum
    }

    fn see_request(&mut self, op: &StoreOp) {
        let (name, key) = op.describe();
        if name == "PUT" && key.ends_with(".index") {
            self.unverified_indexes.insert(key.to_owned());
        }
        match op {
            StoreOp::Get { .. } if self.unverified_indexes.remove(key) => {}
            StoreOp::Get { .. } => self.read_attempts.extend(uploads::attempt_of(key)),
            StoreOp::List { .. } => {}
            _ if self.first_write.is_none() => self.first_write = Some((name, key.to_owned())),
            _ => {}
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    node: usize,
    incarnation: u64,
    id: u64,
}

#[derive(Clone, Debug)]
pub(super) enum StoreEvent {
    /// The request takes effect, even if its caller has timed out or died.
    Lands(StoreOp, Endpoint, Option<Caller>),
    Completes(StoreResult, Caller),
}

impl Cluster {
    pub(super) const fn inject_store_fault(&mut self, fault: StoreFault, for_ms: u64) -> Effect {
        self.stores
            .right
            .set_fault(Some((fault, self.now().plus_millis(for_ms))));
        Effect::Now
    }

    pub(super) fn submit_store_requests(&mut self, node: usize, requests: Vec<StoreRequest>) {
        for request in requests {
            // A fault may strike at a request, and the rest dies with the process.
            if self.hosts[node].machine.is_none() {
                return;
            }

            let caller = Caller {
                node,
                incarnation: self.hosts[node].incarnation,
                id: request.id,
            };
            let (name, key) = request.op.describe();
            self.engine.fold_bytes(key.as_bytes());
            if key.ends_with(".chunk") {
                self.count_on(
                    node,
                    match name {
                        "PUT" => "remote-upload",
                        "GET" => "remote-read",
                        _ => "remote-deletion",
                    },
                );
            }
            self.stores.see_request(&request.op);
            if self.checkers.is_checking(remote_log::NAME)
                && self.stores.changes_object(&request.op)
            {
                let seen = format!("broker {} sends other bytes for {key}", node + 1);
                self.fail(remote_log::NAME, "a stored chunk never changes", seen);
            }
            let endpoint = self.disasters.mistakes.endpoint(node, self.now());
            let fate = self.stores.right.draw_fate(self.engine.now(), &request.op);
            if matches!(endpoint, Endpoint::Right) && fate.lands.is_some() {
                super::late_requests::see_store_request(self, node, &request.op);
            }
            let lands = fate.lands.map(|at| {
                (
                    at,
                    StoreEvent::Lands(request.op, endpoint, fate.error.is_none().then_some(caller)),
                )
            });
            let fails = fate.error.map(|(at, text)| {
                (
                    at,
                    StoreEvent::Completes(Err(StoreError::Failed(text.to_owned())), caller),
                )
            });
            for (at, event) in lands.into_iter().chain(fails) {
                self.engine
                    .schedule(at, ClusterEvent::Store(Box::new(event)));
            }
        }
    }

    pub(super) fn handle_store_event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::Completes(result, caller) => self.complete_store_request(result, caller),
            StoreEvent::Lands(op, endpoint @ (Endpoint::Other | Endpoint::WebServer), caller) => {
                if let StoreOp::Put { key, parts } = &op {
                    self.stores.has_lost = true;
                    self.checkers
                        .model_mut()
                        .see_misdirected(key, &parts.concat());
                }
                let result = match endpoint {
                    Endpoint::Other => self.stores.other.perform(self.engine.now(), &op),
                    _ => Ok(web_page(&op)),
                };
                if let Some(caller) = caller {
                    self.complete_store_request(result, caller);
                }
            }
            StoreEvent::Lands(op, Endpoint::Right, caller) => {
                let result = self.stores.right.perform(self.engine.now(), &op);
                if let (StoreOp::Get { key, .. }, Ok(bytes)) = (&op, &result)
                    && key.ends_with(".chunk")
                    && bytes.len() > super::transfers::UNCOUNTED_BYTES
                {
                    (self.transfers.downloaded).update(|sum| sum + bytes.len() as u64);
                }
                if let StoreOp::Put { key, .. } | StoreOp::Delete { key } = &op
                    && let Some(partition_ref) = self
                        .checkers
                        .model_mut()
                        .see_object(key, self.stores.right.objects.get(key).map(|it| &it[..]))
                {
                    let (check, moment) = (
                        remote_log::check(self.checkers.model(), partition_ref),
                        self.moment(),
                    );
                    self.checkers.verdict(remote_log::NAME, moment).check(check);
                }
                if let Some(caller) = caller {
                    self.complete_store_request(result, caller);
                }
            }
        }
    }

    fn complete_store_request(&mut self, result: StoreResult, caller: Caller) {
        super::clock_budget::observe(self, caller.node);
        let (now, host) = (self.now(), &mut self.hosts[caller.node]);
        let (is_paused, local) = (host.is_paused(now), host.clock.read(now));
        let Some(machine) = host
            .machine
            .as_mut()
            .filter(|_| host.incarnation == caller.incarnation)
        else {
            return;
        };
        if is_paused {
            return self.engine.schedule(
                now.plus_millis(50),
                ClusterEvent::Store(Box::new(StoreEvent::Completes(result, caller))),
            );
        }
        let id = caller.id;
        match guard(|| machine.call(local, Call::Store { id, result })) {
            Ok(()) => self.drain(caller.node, true),
            Err(message) => self.panicked(caller.node, &message),
        }
    }

    pub(crate) fn orphaned_objects(&self) -> Vec<String> {
        self.stores
            .right
            .objects
            .keys()
            .filter(|key| self.checkers.model().is_orphan(key))
            .cloned()
            .collect()
    }

    pub(crate) fn has_object(&self, key: &str) -> bool {
        self.stores.right.objects.contains_key(key)
    }

    /// Whether a fault took the cluster's marks, and no broker has written one since.
    pub(crate) fn is_store_emptied(&self) -> bool {
        let mut keys = self.stores.right.objects.keys();
        !keys.any(|key| key.starts_with("clusters/"))
    }
}
