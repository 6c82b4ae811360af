//! Carries the brokers' requests to the object store, and the results back.

use std::collections::BTreeSet;

use seedlog_core::remote::{StoreError, StoreOp, StoreResult};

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
            first_write: None,
            has_lost: false,
            moment: None,
        }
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

pub(super) const fn inject(cluster: &mut Cluster, fault: StoreFault, for_ms: u64) -> Effect {
    cluster
        .stores
        .right
        .set_fault(Some((fault, cluster.now().plus_millis(for_ms))));
    Effect::Now
}

pub(super) fn submit_all(cluster: &mut Cluster, node: usize) {
    while let Some(request) = cluster.hosts[node]
        .machine
        .as_mut()
        .and_then(|it| it.poll_store_request())
    {
        let caller = Caller {
            node,
            incarnation: cluster.hosts[node].incarnation,
            id: request.id,
        };
        let (name, key) = request.op.describe();
        cluster.engine.fold_bytes(key.as_bytes());
        if key.ends_with(".chunk") {
            cluster.count_on(
                node,
                match name {
                    "PUT" => "remote-upload",
                    "GET" => "remote-read",
                    _ => "remote-deletion",
                },
            );
        }
        cluster.stores.see_request(&request.op);
        let endpoint = cluster.disasters.mistakes.endpoint(node, cluster.now());
        let fate = cluster
            .stores
            .right
            .draw_fate(cluster.engine.now(), &request.op);
        if matches!(endpoint, Endpoint::Right) && fate.lands.is_some() {
            super::late_requests::see_store_request(cluster, node, &request.op);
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
            cluster
                .engine
                .schedule(at, ClusterEvent::Store(Box::new(event)));
        }
    }
}

pub(super) fn happen(cluster: &mut Cluster, event: StoreEvent) {
    match event {
        StoreEvent::Completes(result, caller) => complete(cluster, result, caller),
        StoreEvent::Lands(op, endpoint @ (Endpoint::Other | Endpoint::WebServer), caller) => {
            if let StoreOp::Put { key, parts } = &op {
                cluster.stores.has_lost = true;
                uploads::see_misdirected(cluster.checkers.model_mut(), key, &parts.concat());
            }
            let result = match endpoint {
                Endpoint::Other => cluster.stores.other.perform(cluster.engine.now(), &op),
                _ => Ok(web_page(&op)),
            };
            if let Some(caller) = caller {
                complete(cluster, result, caller);
            }
        }
        StoreEvent::Lands(op, Endpoint::Right, caller) => {
            let result = cluster.stores.right.perform(cluster.engine.now(), &op);
            if let StoreOp::Put { key, .. } | StoreOp::Delete { key } = &op
                && let Some(place) = uploads::see_object(
                    cluster.checkers.model_mut(),
                    key,
                    cluster.stores.right.objects.get(key).map(|it| &it[..]),
                )
            {
                let (check, moment) = (
                    remote_log::check(cluster.checkers.ghost(), place),
                    cluster.moment(),
                );
                cluster
                    .checkers
                    .verdict(remote_log::NAME, moment)
                    .check(check);
            }
            if let Some(caller) = caller {
                complete(cluster, result, caller);
            }
        }
    }
}

fn complete(cluster: &mut Cluster, result: StoreResult, caller: Caller) {
    super::clock_budget::observe(cluster, caller.node);
    let (now, host) = (cluster.now(), &mut cluster.hosts[caller.node]);
    let (is_paused, local) = (host.is_paused(now), host.clock.read(now));
    let Some(machine) = host
        .machine
        .as_mut()
        .filter(|_| host.incarnation == caller.incarnation)
    else {
        return;
    };
    if is_paused {
        return cluster.engine.schedule(
            now.plus_millis(50),
            ClusterEvent::Store(Box::new(StoreEvent::Completes(result, caller))),
        );
    }
    match guard(|| machine.on_store_result(local, caller.id, &result)) {
        Ok(()) => cluster.drain(caller.node, true),
        Err(message) => cluster.panicked(caller.node, &message),
    }
}

pub(crate) fn orphans(cluster: &Cluster) -> Vec<String> {
    cluster
        .stores
        .right
        .objects
        .keys()
        .filter(|key| uploads::is_orphan(cluster.checkers.ghost(), key))
        .cloned()
        .collect()
}

pub(crate) fn has_object(cluster: &Cluster, key: &str) -> bool {
    cluster.stores.right.objects.contains_key(key)
}

/// Whether a fault took the cluster's marks, and no broker has written one since.
pub(crate) fn is_emptied(cluster: &Cluster) -> bool {
    let mut keys = cluster.stores.right.objects.keys();
    !keys.any(|key| key.starts_with("clusters/"))
}
