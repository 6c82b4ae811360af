//! The guarantees of a cluster link. Mirrors have no reference model, so their fault budget is that of the audits' topics.

mod gate;
mod history;
mod lineage;
mod mirror;
#[cfg(test)]
mod tests;

use self::history::History;
use super::{Context, may_have_lost_data};
use crate::{
    checker::Violation,
    group::OFFSETS_TOPIC,
    linking::{LinkObservation, PARTITIONS},
    model::ReferenceModel,
    time::SimTime,
    transaction::STATE_TOPIC,
};

#[derive(Debug)]
pub(super) struct ClusterLink {
    history: History,
    /// What the last client has yet to see.
    awaited: Option<Violation>,
}

impl ClusterLink {
    pub(super) fn new() -> Self {
        let awaited = Violation {
            checker: "CutoverCompletes",
            offset: None,
            guarantee: "a healed cluster completes the move",
            seen: "it is unfinished".to_owned(),
        };
        Self {
            history: History::new(),
            awaited: Some(awaited),
        }
    }

    pub(super) fn observe(&mut self, context: &mut Context<'_>, observation: &LinkObservation) {
        match observation {
            LinkObservation::Waiting(checker, guarantee, seen) => {
                self.awaited = Some(Violation {
                    checker,
                    offset: None,
                    guarantee,
                    seen: seen.clone(),
                })
            }
            LinkObservation::Final => self.awaited = None,
            _ => {}
        }
        // The pipeline has no member here, so its offset lasts only for the retention.
        if matches!(observation, LinkObservation::Final)
            && let Some(since) = self.history.missing_commit_at()
            && context.model.may_offset_expire(since, context.moment.at)
        {
            self.history.see_offset_expiry();
            (context.verdict("MovedGroup")).allow("mirrored offset that outlived its retention");
        }
        if let Err(violation) = self.history.see(observation) {
            report(context, violation);
        }
    }

    pub(super) fn has_settled(&self, model: &ReferenceModel) -> bool {
        self.awaited.is_none() || !model.is_whole() || is_beyond_budget(model)
    }

    pub(super) fn judge(&self, context: &mut Context<'_>) {
        match self.awaited.clone() {
            Some(violation) if context.model.is_whole() => report(context, violation),
            Some(violation) => context
                .verdict(violation.checker)
                .allow("link not required to complete: a fault outlasts the run"),
            None => {}
        }
    }
}

/// Whether a mirror may have lost its last copy.
fn is_beyond_budget(model: &ReferenceModel) -> bool {
    let mut mirrors = PARTITIONS.iter();
    model.has_exceeded_one_disk() || mirrors.any(|(topic, _)| model.has_hit_only_replica(topic))
}

fn report(context: &mut Context<'_>, violation: Violation) {
    let model = context.model;
    let is_lossy = |topic: &str| {
        let mut partition_table = model.partition_table().all();
        partition_table.any(|it| {
            model.partition_table().partition(it).topic.as_str() == topic
                && may_have_lost_data(model, it, SimTime::START)
        })
    };
    let is_allowed = match violation.checker {
        // Only the metadata says that a topic is a mirror.
        "MirrorReadOnly" => model.has_lost_majority(),
        // No lost disk explains these: they are about what the source and the operator did.
        "PromotionDeadline" | "GroupRepeats" | "GroupLeftBehind" | "SourceOffset"
        | "SourceRecord" => false,
        _ if is_beyond_budget(model) || model.has_lost_majority() => true,
        "MovedGroup" | "GroupMoved" | "GroupCommits" | "GroupSkips" | "LinkStatus" => {
            is_lossy(OFFSETS_TOPIC)
        }
        "G1a" | "TxnAtomic" | "TxnCompletes" => is_lossy(STATE_TOPIC),
        _ => false,
    };
    let mut verdict = context.verdict(violation.checker);
    if is_allowed {
        verdict.allow("mirrors or their coordinators rolled back by an allowed loss");
    } else {
        verdict.fail_at(violation.offset, violation.guarantee, violation.seen);
    }
}
