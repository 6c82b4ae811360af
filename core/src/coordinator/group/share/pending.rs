//! Responses that wait for the share coordinators, and how the outcomes of jobs complete them.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Purpose, StateJob,
    jobs::Outcomes,
    offsets::{NO_LAG, message_of},
};
use crate::{
    coordinator::{
        group::{Effects, GroupShard, membership::Membership},
        shard::{ReplyToken, ShardContext},
    },
    ids::{TopicIdPartition, Uuid},
    protocol::{
        ErrorCode, ResponseBody,
        messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup,
    },
    share::{StateOp, UNSET},
    time::Instant,
};

/// With this many entries in waiting responses, a shard rejects further requests that would wait.
const ENTRIES_MAX: usize = 100_000;
/// A job starts only once the records before it are committed, which may never happen. This is below the request timeout of clients.
const WAIT_MS: u64 = 20_000;

#[derive(Debug)]
struct Pending {
    response: ResponseBody,
    jobs: usize,
    entries: usize,
    deadline: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct PendingResponses {
    waiting: BTreeMap<ReplyToken, Pending>,
    /// Of those that have not been sent. An expired response still counts until its jobs end.
    deadlines: BTreeSet<(Instant, ReplyToken)>,
    entries: usize,
}

impl PendingResponses {
    pub(crate) const fn check_room(&self) -> Result<(), ErrorCode> {
        if self.entries < ENTRIES_MAX {
            Ok(())
        } else {
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
    }

    /// Sends a response, or holds it if this step has started jobs for it.
    pub(crate) fn respond(
        &mut self,
        now: Instant,
        token: ReplyToken,
        response: ResponseBody,
        effects: &mut Effects,
    ) {
        let jobs = effects
            .tasks
            .iter()
            .filter(|job| job.token == Some(token))
            .count();
        if jobs == 0 {
            return effects.responses.push((token, response));
        }
        let entries = entries(&response);
        self.entries += entries;
        let deadline = now.plus_millis(WAIT_MS);
        self.deadlines.insert((deadline, token));
        self.waiting.insert(
            token,
            Pending {
                response,
                jobs,
                entries,
                deadline,
            },
        );
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    pub(crate) fn expire(&mut self, now: Instant, effects: &mut Effects) {
        while let Some(&(at, token)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(at, token));
            let mut response = copy(&self.waiting[&token].response);
            fail(&mut response, ErrorCode::CoordinatorNotAvailable);
            effects.responses.push((token, response));
        }
    }
}

/// `ResponseBody::clone` would compile the code that clones every other response too.
fn copy(response: &ResponseBody) -> ResponseBody {
    match response {
        ResponseBody::DescribeShareGroupOffsets(body) => body.clone().into(),
        ResponseBody::AlterShareGroupOffsets(body) => body.clone().into(),
        ResponseBody::DeleteShareGroupOffsets(body) => body.clone().into(),
        ResponseBody::DeleteGroups(body) => body.clone().into(),
        other => unreachable!("{} starts no job", other.api()),
    }
}

/// Clients retry a whole request after a coordinator's error, and only then.
fn fail(response: &mut ResponseBody, error: ErrorCode) {
    match response {
        ResponseBody::DescribeShareGroupOffsets(body) => {
            for group in &mut body.groups {
                (group.error_code, group.error_message) = (error.code(), message_of(error));
                group.topics.clear();
            }
        }
        ResponseBody::AlterShareGroupOffsets(body) => {
            (body.error_code, body.error_message) = (error.code(), message_of(error));
            body.responses.clear();
        }
        ResponseBody::DeleteShareGroupOffsets(body) => {
            (body.error_code, body.error_message) = (error.code(), message_of(error));
            body.responses.clear();
        }
        ResponseBody::DeleteGroups(body) => body
            .results
            .iter_mut()
            .for_each(|result| result.error_code = error.code()),
        other => unreachable!("{} starts no job", other.api()),
    }
}

fn entries(response: &ResponseBody) -> usize {
    match response {
        ResponseBody::DescribeShareGroupOffsets(body) => {
            let topics = body.groups.iter().flat_map(|group| &group.topics);
            body.groups.len()
                + topics
                    .map(|topic| 1 + topic.partitions.len())
                    .sum::<usize>()
        }
        ResponseBody::AlterShareGroupOffsets(body) => body
            .responses
            .iter()
            .map(|topic| 1 + topic.partitions.len())
            .sum(),
        ResponseBody::DeleteShareGroupOffsets(body) => body.responses.len(),
        ResponseBody::DeleteGroups(body) => body.results.len(),
        other => unreachable!("{} starts no job", other.api()),
    }
}

impl GroupShard {
    pub(crate) fn on_state_job(
        &mut self,
        context: &ShardContext<'_>,
        job: StateJob,
        outcomes: &Outcomes,
        effects: &mut Effects,
    ) {
        let error = outcomes
            .values()
            .find_map(|outcome| outcome.as_ref().err().copied());
        if !matches!(job.purpose, Purpose::Summarize(_) | Purpose::ListEnds(..)) {
            self.update(context, effects, &job.group, |group, step| {
                let Membership::Share(share) = &mut group.membership else {
                    unreachable!("a group with a job is not deleted");
                };
                share.finish_job(step, &job.purpose, outcomes);
                if matches!(job.purpose, Purpose::DeleteGroup) && error.is_none() {
                    group.delete(step);
                }
            });
        }
        let Some(token) = job.token else {
            return;
        };
        let mut pending = self
            .pending
            .waiting
            .remove(&token)
            .expect("the response waits for its jobs");
        if let Some(next) = complete(&mut pending.response, job, outcomes, error) {
            effects.tasks.push(next);
        } else {
            pending.jobs -= 1;
        }
        if pending.jobs > 0 {
            self.pending.waiting.insert(token, pending);
        } else {
            self.pending.entries -= pending.entries;
            if self.pending.deadlines.remove(&(pending.deadline, token)) {
                effects.responses.push((token, pending.response));
            }
        }
    }
}

/// Adds a job's outcomes to a response; returns the job that continues it.
fn complete(
    response: &mut ResponseBody,
    job: StateJob,
    outcomes: &Outcomes,
    error: Option<ErrorCode>,
) -> Option<StateJob> {
    match (response, &job.purpose) {
        (ResponseBody::DescribeShareGroupOffsets(body), Purpose::Summarize(at)) => {
            let done = add_start_offsets(&mut body.groups[*at], outcomes);
            let ops: Vec<_> = done
                .keys()
                .map(|partition| (*partition, StateOp::ListEnd))
                .collect();
            return (!ops.is_empty()).then_some(StateJob {
                ops,
                purpose: Purpose::ListEnds(*at, done),
                ..job
            });
        }
        (ResponseBody::DescribeShareGroupOffsets(body), Purpose::ListEnds(at, done)) => {
            for topic in &mut body.groups[*at].topics {
                for partition in &mut topic.partitions {
                    let id = TopicIdPartition::new(
                        Uuid::from(topic.topic_id),
                        partition.partition_index,
                    );
                    // The start offset stands even if the partition has no leader.
                    let end = outcomes.get(&id).and_then(|outcome| outcome.as_ref().ok());
                    partition.lag = end.map_or(NO_LAG, |end| {
                        end.progress.start().saturating_sub(done[&id]).max(0)
                    });
                }
            }
        }
        (
            response @ (ResponseBody::AlterShareGroupOffsets(_)
            | ResponseBody::DeleteShareGroupOffsets(_)),
            _,
        ) => fail(response, error?),
        (ResponseBody::DeleteGroups(body), _) => {
            let result = body
                .results
                .iter_mut()
                .find(|result| result.group_id.as_str() == &*job.group);
            result.expect("the group was named").error_code = error.map_or(0, ErrorCode::code);
        }
        (response, purpose) => unreachable!("{} does not wait for {purpose:?}", response.api()),
    }
    None
}

/// Returns the start offset plus the complete records of each partition that has a start offset.
fn add_start_offsets(
    group: &mut DescribeShareGroupOffsetsResponseGroup,
    outcomes: &Outcomes,
) -> BTreeMap<TopicIdPartition, i64> {
    let mut done = BTreeMap::new();
    for topic in &mut group.topics {
        for partition in &mut topic.partitions {
            let id = TopicIdPartition::new(Uuid::from(topic.topic_id), partition.partition_index);
            match outcomes.get(&id) {
                Some(Ok(state)) => {
                    (partition.start_offset, partition.leader_epoch) =
                        (state.progress.start(), state.leader_epoch);
                    if partition.start_offset != UNSET {
                        done.insert(
                            id,
                            partition
                                .start_offset
                                .saturating_add(state.complete_count.into()),
                        );
                    }
                }
                Some(Err(error)) => {
                    (partition.error_code, partition.error_message) =
                        (error.code(), message_of(*error))
                }
                None => {}
            }
        }
    }
    done
}
