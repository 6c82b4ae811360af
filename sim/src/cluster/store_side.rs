//! Carries the brokers' requests to the object store, and the results back.

use seedlog_core::remote::{StoreError, StoreOp, StoreResult};

use super::{Cluster, host::ClusterEvent, inject::Effect};
use crate::{checker::remote_log, guard::guard, model::uploads, object_store::StoreFault};

#[derive(Clone, Copy, Debug)]
pub(super) struct Caller {
    node: usize,
    incarnation: u64,
    id: u64,
}

#[derive(Clone, Debug)]
pub(super) enum StoreEvent {
    /// The request takes effect, even if its caller has timed out or died.
    Lands(StoreOp, Option<Caller>),
    Completes(StoreResult, Caller),
}

pub(super) const fn inject(cluster: &mut Cluster, fault: StoreFault, for_ms: u64) -> Effect {
    cluster
        .store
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
        let fate = cluster.store.draw_fate(cluster.now(), &request.op);
        let lands = fate.lands.map(|at| {
            (
                at,
                StoreEvent::Lands(request.op, fate.error.is_none().then_some(caller)),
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
        StoreEvent::Lands(op, caller) => {
            let result = cluster.store.perform(cluster.now(), &op);
            if let StoreOp::Put { key, .. } | StoreOp::Delete { key } = &op
                && let Some(place) = uploads::see_object(
                    cluster.checkers.model_mut(),
                    key,
                    cluster.store.objects().get(key).map(|it| &it[..]),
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
        .store
        .objects()
        .keys()
        .filter(|key| uploads::is_orphan(cluster.checkers.ghost(), key))
        .cloned()
        .collect()
}

pub(crate) fn has_object(cluster: &Cluster, key: &str) -> bool {
    cluster.store.objects().contains_key(key)
}
