//! One instance of a read-process-write loop.
//!
//! It also sends what a slow network would deliver late: writes of an aborted transaction, the EndTxn of the previous epoch, and the
//! marker of a deposed coordinator. It ignores those responses; the checkers judge the effect.

use std::collections::{BTreeMap, BTreeSet};

use super::{brokers::Brokers, requests::Identity};
use crate::{
    application::Application,
    batch::ValueId,
    history::PartitionRef,
    random::Stream,
    transaction::{LoopPlan, TIMEOUT_MS, TransactionId, TransactionObservation, TransactionStep},
    workload::{
        Target,
        audit::script::{Script, Step, Stop, succeeded},
    },
};

/// Starts an instance that restarts after every error, and so fences the other instances.
pub(crate) fn processor(
    plan: LoopPlan,
    mut id: TransactionId,
    stream: Stream,
) -> Box<dyn Application> {
    let mut brokers = Brokers::new(plan.nodes, stream);
    Box::new(Script::new(brokers.io.clone(), async move {
        brokers.io.sleep(brokers.stream.within(1..=200)).await;
        loop {
            if let Err(Stop::Wrong(guarantee, seen)) = run(&plan, &mut brokers, &mut id).await {
                brokers.observe(TransactionObservation::Wrong { guarantee, seen });
            }
            brokers.count("txn-restart");
            let pause_max = if plan.ids.len() > 1 { 6_000 } else { 500 };
            brokers
                .io
                .sleep(brokers.stream.within(50..=pause_max))
                .await;
        }
    }))
}

async fn run(plan: &LoopPlan, brokers: &mut Brokers, id: &mut TransactionId) -> Step {
    let identity = Identity::new(plan, &plan.ids[0]).init(brokers).await?;
    let offset = resume(plan, brokers).await?;
    let mut session = Session {
        plan,
        brokers,
        identity,
        offset,
        sequences: BTreeMap::new(),
        previous: None,
        coordinator_epoch: None,
        output_ends: BTreeMap::new(),
    };
    loop {
        *id = id.next();
        match session.transact(*id).await {
            // Kafka's producer recovers from an abortable error with its previous epoch (KIP-360).
            Err(Stop::Interrupted(_)) if session.brokers.stream.one_in(2) => {
                session.bump_epoch().await?
            }
            result => result?,
        }
        session.read_output().await?;
        let pause = session.brokers.stream.magnitude(4..=2_000);
        session.brokers.io.sleep(pause).await;
    }
}

async fn resume(plan: &LoopPlan, brokers: &mut Brokers) -> Step<i64> {
    let offset = brokers.stable_offset(plan).await?;
    brokers.observe(TransactionObservation::Resumed {
        index: plan.index,
        offset,
    });
    Ok(offset)
}

/// The state of an instance between two restarts.
struct Session<'a> {
    plan: &'a LoopPlan,
    brokers: &'a mut Brokers,
    identity: Identity<'a>,
    /// The committed position in the input.
    offset: i64,
    sequences: BTreeMap<PartitionRef, i32>,
    /// The last EndTxn, under v2.
    previous: Option<(Identity<'a>, bool)>,
    /// That of this producer's last marker in the input.
    coordinator_epoch: Option<i32>,
    output_ends: BTreeMap<PartitionRef, i64>,
}

impl Session<'_> {
    async fn transact(&mut self, id: TransactionId) -> Step {
        let (plan, identity) = (self.plan, self.identity);
        let fetched = self.brokers.fetch(plan.input(), self.offset).await?;
        let own = fetched
            .batches
            .iter()
            .filter(|batch| batch.producer_id == identity.producer_id);
        self.coordinator_epoch = own.filter_map(|batch| batch.coordinator_epoch).max();
        let input = fetched.read.range;
        let mut writes = plan.draw_writes(id, &mut self.brokers.stream);
        let is_committed = !self.brokers.stream.one_in(4);
        let late = writes.pop_if(|_| !is_committed && self.brokers.stream.one_in(2));
        self.brokers.has_lost_request = false;
        let offset_sent = self.brokers.io.now();
        self.write(&writes, input.end).await?;
        if is_committed {
            let writes = writes
                .iter()
                .map(|(target, value)| (target.partition_ref, *value))
                .collect();
            self.brokers.observe(TransactionObservation::Committing {
                id,
                index: plan.index,
                input: input.clone(),
                offset_sent,
                writes,
            });
        }
        let (code, next) = identity.end(self.brokers, is_committed).await?;
        succeeded(code)?;
        self.brokers
            .observe(TransactionObservation::Ended { id, is_committed });
        self.brokers
            .observe(TransactionObservation::Step(TransactionStep::Markers));
        if is_committed {
            self.offset = input.end;
            self.brokers.count(if identity.is_v2() {
                "txn-v2-commit"
            } else {
                "txn-v1-commit"
            });
        } else {
            self.brokers.count("txn-abort");
        }
        if let Some((target, value)) = late {
            self.produce(target, value).await?;
            identity.commit_offset(self.brokers, input.end).await?;
            self.brokers.count("txn-late-write");
        }
        if identity.is_v2() {
            (self.previous, self.identity) = (Some((identity, is_committed)), next);
            self.sequences.clear();
        } else if self.brokers.has_lost_request {
            // Under v1, only a new epoch keeps a delayed request out of the next transaction.
            self.bump_epoch().await?;
        }
        Ok(())
    }

    async fn bump_epoch(&mut self) -> Step {
        self.identity = self.identity.init(self.brokers).await?;
        // If the id had expired, that succeeded even though another instance ran in between.
        self.offset = resume(self.plan, self.brokers).await?;
        self.sequences.clear();
        Ok(())
    }

    async fn write(&mut self, writes: &[(&Target, ValueId)], offset: i64) -> Step {
        let mut added = BTreeSet::new();
        if !self.identity.is_v2() && self.brokers.stream.one_in(2) {
            added.extend(writes.iter().map(|(target, _)| target.partition_ref));
            let targets: Vec<_> = self
                .plan
                .data
                .iter()
                .filter(|it| added.contains(&it.partition_ref))
                .collect();
            self.identity.add_partitions(self.brokers, &targets).await?;
        }
        for (target, value) in writes {
            if !self.identity.is_v2() && added.insert(target.partition_ref) {
                self.identity
                    .add_partitions(self.brokers, &[target])
                    .await?;
            }
            succeeded(self.produce(target, *value).await?)?;
            self.disturb().await?;
        }
        if !self.identity.is_v2() {
            self.identity.add_offsets(self.brokers).await?;
        }
        succeeded(self.identity.commit_offset(self.brokers, offset).await?)?;
        self.disturb().await
    }

    async fn produce(&mut self, target: &Target, value: ValueId) -> Step<i16> {
        let sequence = self.sequences.entry(target.partition_ref).or_default();
        let code = self
            .identity
            .produce(self.brokers, target, value, *sequence)
            .await?;
        *sequence += i32::from(code == 0);
        Ok(code)
    }

    async fn disturb(&mut self) -> Step {
        match (
            self.brokers.stream.below(80),
            self.previous,
            self.coordinator_epoch,
        ) {
            (0, ..) => self.brokers.io.sleep(u64::from(TIMEOUT_MS) + 1_000).await,
            (1..=4, Some((previous, is_committed)), _) => {
                previous.end(self.brokers, is_committed).await?;
                self.brokers.count("txn-late-end");
            }
            (5..=8, _, Some(epoch)) if !self.plan.do_producers_expire => {
                self.identity.write_marker(self.brokers, epoch - 1).await?;
                self.brokers.count("txn-late-marker");
            }
            _ => {}
        }
        Ok(())
    }

    /// Reads from any offset seen so far, which may lie inside an aborted transaction.
    async fn read_output(&mut self) -> Step {
        let target = self.brokers.stream.pick(&self.plan.data[1..]);
        let end = self.output_ends.entry(target.partition_ref).or_default();
        let from = self
            .brokers
            .stream
            .within(0..=end.unsigned_abs())
            .cast_signed();
        *end = self
            .brokers
            .fetch(target, from)
            .await?
            .read
            .range
            .end
            .max(*end);
        Ok(())
    }
}
