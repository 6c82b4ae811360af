//! After the faults: waits until no transaction is open, then reads all committed records and offsets.

use std::collections::BTreeMap;

use seedlog_core::protocol::{ErrorCode, messages as m};

use super::brokers::Brokers;
use crate::{
    application::Application,
    random::Stream,
    transaction::{FinalState, LoopPlan, TransactionObservation},
    workload::{
        Target,
        audit::{
            script::{Script, Step, Stop, equal, only, require, succeeded},
            text,
        },
    },
};

/// The loops have stopped without ending their transactions, so those must time out.
pub(crate) fn final_read(plans: Vec<LoopPlan>, stream: Stream) -> Box<dyn Application> {
    let mut brokers = Brokers::new(plans[0].nodes, stream);
    Box::new(Script::new(brokers.io.clone(), async move {
        loop {
            match attempt(&mut brokers, &plans).await {
                Ok(state) => {
                    brokers.count("txn-final-read");
                    return brokers.observe(TransactionObservation::Final(state));
                }
                Err(Stop::Wrong(guarantee, seen)) => {
                    brokers.observe(TransactionObservation::Wrong { guarantee, seen })
                }
                Err(Stop::Interrupted(why)) => brokers.observe(TransactionObservation::Waiting(
                    format!("{}: {why}", brokers.io.last_request()),
                )),
            }
            brokers.io.sleep(1_000).await;
        }
    }))
}

async fn attempt(brokers: &mut Brokers, plans: &[LoopPlan]) -> Step<FinalState> {
    let mut state = FinalState::default();
    for plan in plans {
        for id in &plan.ids {
            require_complete(brokers, &plan.state, id).await?;
        }
        state.offsets.push(brokers.stable_offset(plan).await?);
    }
    let state_filters = ["Ongoing", "PrepareCommit", "PrepareAbort"]
        .map(text)
        .into();
    let request = message!(m::ListTransactionsRequestData { state_filters });
    let listed = brokers
        .call(&plans[0].state, 1, &request, |response| response.error_code)
        .await?;
    succeeded(listed.error_code)?;
    equal(
        listed.unknown_state_filters.len(),
        0,
        "ListTransactions knows Kafka's states",
    )?;
    let open = listed.transaction_states;
    require(open.is_empty(), &format!("it lists {open:?}"))?;
    for target in &plans[0].data {
        read_partition(brokers, target, &mut state).await?;
    }
    Ok(state)
}

async fn require_complete(brokers: &mut Brokers, coordinator: &Target, id: &str) -> Step {
    let request = message!(m::DescribeTransactionsRequestData {
        transactional_ids: vec![text(id)]
    });
    let response = brokers
        .call(coordinator, 0, &request, |response| {
            response.transaction_states[0].error_code
        })
        .await?;
    let found = only(response.transaction_states)?;
    if found.error_code == ErrorCode::TransactionalIdNotFound.code() {
        return Ok(());
    }
    succeeded(found.error_code)?;
    let state = found.transaction_state.as_str();
    require(
        matches!(state, "Empty" | "CompleteCommit" | "CompleteAbort"),
        &format!("{id} is in state {state}"),
    )
}

async fn read_partition(brokers: &mut Brokers, target: &Target, state: &mut FinalState) -> Step {
    let (mut offset, mut open) = (0, BTreeMap::new());
    loop {
        let fetched = brokers.fetch(target, offset).await?;
        offset = fetched.read.range.end;
        state
            .records
            .entry(target.partition_ref)
            .or_default()
            .extend(fetched.read.records);
        for batch in &fetched.batches {
            if batch.coordinator_epoch.is_none() {
                open.entry(batch.producer_id).or_insert(batch.offset);
            } else if let Some(first) = open.remove(&batch.producer_id) {
                state
                    .spans
                    .push((target.partition_ref, first..batch.offset));
            }
        }
        // As in Kafka, a response is also empty while its records are being downloaded.
        if fetched.batches.is_empty() && offset >= fetched.last_stable {
            let end = fetched.high_watermark;
            return require(
                offset == end && open.is_empty(),
                &format!(
                    "{}-{} is readable up to offset {offset} of {end}; without a marker: {open:?}",
                    target.topic, target.partition
                ),
            );
        }
    }
}
