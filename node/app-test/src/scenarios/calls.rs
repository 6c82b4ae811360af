//! The faults at a call, and the outcomes after which the application goes on.

use std::{collections::BTreeMap, time::Duration};

use rand::RngExt;

use super::{
    super::{
        history::Event,
        table::{Call, Cell, Outcome},
    },
    Detail, History, REACTION_TIME, Result, SHORT_TIMEOUT, Scenario,
    trap::{Moment, Trap, describe, describe_hits},
};

/// Time for another instance to finish a record, and for a third party to poll its result.
const REQUEST_DELAY: Duration = Duration::from_secs(2);
/// Just above a common timeout of clients.
const RESPONSE_DELAY: Duration = Duration::from_secs(5);
/// So few that even a small poll has several partitions.
const SMALL_BACKLOG_PER_PARTITION: u32 = 2;
const BACKLOG_PER_PARTITION: u32 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reaction {
    Exit,
    Abort,
    Commit,
}

impl Scenario<'_, '_> {
    pub(super) async fn at_call(&mut self, cell: &Cell) -> Result<Detail> {
        if cell.outcome == Outcome::HoldOne && !self.spread_leaders().await? {
            return Ok(None);
        }
        let Some(trap) = self.catch(cell, self.first_moment(cell)).await? else {
            return Ok(None);
        };
        let call = format!("{} of instance {}", describe(&cell.call), self.victim);
        let detail = match cell.outcome {
            Outcome::KillBefore => self.kill_before(cell, &trap, &call).await?,
            Outcome::KillAfter => {
                self.kill_in(&trap).await?;
                format!("let the {call} take effect, then killed the instance")
            }
            Outcome::HoldOne => self.overtake_and_kill(&trap).await?,
            Outcome::Rebalance => self.rebalance(&trap, &call).await?,
            Outcome::Zombie => self.zombie(cell, &trap, &call).await?,
            Outcome::Restart => self.restart(&trap, &call).await?,
            Outcome::Failover => self.fail_over(&trap).await?,
            _ => self.let_go_on(cell, &trap, &call).await?,
        };
        let load = if cell.has_backlog {
            ", under a backlog"
        } else {
            ""
        };
        let first = if cell.call.is_at_start() {
            "killed an instance, and after its restart "
        } else {
            ""
        };
        Ok(Some(format!("{first}{detail}{load}")))
    }

    pub(super) fn usual_backlog(&self) -> u32 {
        let partitions = self.run.args.workload.partitions.unsigned_abs();
        self.run
            .timing
            .burst
            .min(BACKLOG_PER_PARTITION * partitions)
    }

    fn first_moment(&self, cell: &Cell) -> Moment {
        let small = SMALL_BACKLOG_PER_PARTITION * self.run.args.workload.partitions.unsigned_abs();
        match cell {
            _ if cell.has_two_rounds() => Moment {
                backlog: Some(small),
                nth: 1,
            },
            _ if cell.has_backlog || cell.follows_fetch() => Moment {
                backlog: Some(self.usual_backlog()),
                nth: 1,
            },
            _ => Moment {
                backlog: None,
                nth: self.usual_nth(&cell.call),
            },
        }
    }

    /// Nothing is killed before the application has committed: that would hide a swallowed error.
    async fn let_go_on(&mut self, cell: &Cell, trap: &Trap, call: &str) -> Result<String> {
        let length = match cell.outcome {
            _ if cell.is_long => self.outlast().await?,
            Outcome::Delay => self.last_for(REQUEST_DELAY).await?,
            Outcome::DelayResponse => self.last_for(RESPONSE_DELAY).await?,
            _ => String::new(),
        };
        self.finish(trap).await?;
        let mut hits = BTreeMap::new();
        trap.count_hits(self.run, self.victim, &mut hits);

        if cell.has_two_rounds() && self.await_recovery().await? {
            let (first, is_step) = (self.start, matches!(cell.call, Call::Step(_)));
            let moment = Moment {
                backlog: Some(self.usual_backlog()),
                nth: self
                    .choices
                    .rng
                    .random_range(2..=if is_step { 6 } else { 3 }),
            };
            if let Some(trap) = self.catch(cell, moment).await? {
                self.finish(&trap).await?;
                trap.count_hits(self.run, self.victim, &mut hits);
            }
            self.start = first;
        }

        let calls = if cell.is_long {
            format!("each {call}{length}")
        } else {
            describe_hits(&cell.call, &hits)
        };
        Ok(match (cell.outcome, &cell.call) {
            (Outcome::Reject, Call::Produce(_)) => format!("returned INVALID_RECORD to {calls}"),
            (Outcome::Reject, _) => format!("returned status 503 to {calls}"),
            (Outcome::Refuse, Call::Produce(_)) => {
                format!("returned NOT_ENOUGH_REPLICAS to {calls}")
            }
            (Outcome::Refuse, _) => format!("closed the connection before {calls}"),
            (Outcome::LoseResponse, _) => format!("dropped the response to {calls}"),
            (Outcome::Delay, _) => format!("delayed the {call}{length}"),
            _ => format!("delayed the response to the {call}{length}"),
        })
    }

    async fn last_for(&mut self, minimum: Duration) -> Result<String> {
        let length = minimum + self.choices.extra;
        self.run.sleep(length).await?;
        Ok(format!(" for {:.1} s", length.as_secs_f64()))
    }

    /// Waits until the victim reacts, or for --patience. Describes that time.
    pub(super) async fn outlast(&mut self) -> Result<String> {
        let (victim, since, timing) = (self.victim, self.start, &self.run.timing);
        let limit = self.run.args.patience() + timing.period();
        let silence = 2 * timing.commit_interval.unwrap_or_default() + REACTION_TIME;
        self.run.progress(format_args!(
            "waiting up to {} s for instance {victim} to react",
            limit.as_secs()
        ));
        self.run
            .wait_for(limit, |it| reaction(it, victim, since, silence).is_some())
            .await?;
        let reaction = self
            .run
            .recorder
            .read(|it| reaction(it, victim, since, silence));
        self.aftermath.has_timed_out = reaction == Some(Reaction::Commit);
        self.aftermath.was_outlasted = reaction.is_none();
        let end = match reaction {
            Some(Reaction::Exit) => " until it exited",
            Some(Reaction::Abort) => " until it aborted its transaction",
            Some(Reaction::Commit) => " until it committed again",
            None => " (--patience)",
        };
        Ok(format!(
            " for {:.1} s{end}",
            (self.run.now() - since).as_secs_f64()
        ))
    }

    /// Ends a trap, and waits until the application has committed what it has fetched.
    pub(super) async fn finish(&mut self, trap: &Trap) -> Result<()> {
        // A proxy learns the ids of a refused request a moment after the hit, and a relay's progress shows in no commit.
        self.run.sleep(REACTION_TIME / 10).await?;
        self.release(trap);
        self.run.sleep(REACTION_TIME / 2).await?;
        let inputs = self.run.args.workload.input_topics();
        let ends = self.run.recorder.read(|history| {
            let committed = history.consumed.iter().filter(|(partition, it)| {
                (inputs.is_empty() || partition.is_in(&inputs)) && !it.commits.is_empty()
            });
            Vec::from_iter(committed.map(|(partition, it)| (partition.clone(), it.fetched_end())))
        });
        let has_committed = |history: &History| {
            ends.iter().all(|(partition, end)| {
                let last = history.consumed[partition].commits.last();
                last.is_some_and(|it| it.offset >= *end)
            })
        };
        let timeout = SHORT_TIMEOUT + self.run.timing.period();
        self.aftermath.is_unfinished |= !self.run.wait_for(timeout, has_committed).await?;
        Ok(())
    }
}

/// Returns how an instance has reacted. Commits that never pause are no reaction: they do not depend on the call.
fn reaction(
    history: &History,
    instance: u16,
    since: Duration,
    silence: Duration,
) -> Option<Reaction> {
    // The fault learns of its hit a moment later.
    let time = since.saturating_sub(REACTION_TIME / 20)..Duration::MAX;
    let commits = history
        .commits_since(since)
        .filter(|it| it.instance == instance);
    let mut times = Vec::from_iter(commits.map(|it| it.at).chain([since]));
    times.sort();
    if history.has_event(instance, Event::Exit, time.clone()) {
        Some(Reaction::Exit)
    } else if history.has_event(instance, Event::Abort, time) {
        Some(Reaction::Abort)
    } else if times
        .array_windows()
        .any(|[before, after]| *after - *before > silence)
    {
        Some(Reaction::Commit)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::super::history::{Commit, CommitKind, Partition},
        *,
    };

    #[test]
    fn only_a_commit_of_the_victim_after_a_pause_is_a_reaction() {
        let of = |commits: &[(u16, u64)]| {
            let (mut history, partition) = (
                History::default(),
                Partition {
                    topic: "in".into(),
                    index: 0,
                },
            );
            history
                .consumed
                .entry(partition)
                .or_default()
                .commits
                .extend(commits.iter().map(|&(instance, at)| Commit {
                    at: Duration::from_secs(at),
                    instance,
                    offset: 1,
                    kind: CommitKind::Plain,
                }));
            reaction(&history, 1, Duration::from_secs(10), Duration::from_secs(2))
        };
        assert_eq!(of(&[(1, 1), (1, 11), (1, 13), (1, 15), (2, 19)]), None);
        assert_eq!(of(&[(1, 11), (2, 12), (1, 14)]), Some(Reaction::Commit));
        assert_eq!(of(&[(1, 14)]), Some(Reaction::Commit));
    }
}
