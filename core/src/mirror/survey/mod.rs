//! One reading of a source: its group offsets, then its topics, then their end offsets.
//!
//! In this order, the ends cover all that a group had written when it committed, even to a new topic.

mod groups;
mod topics;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) use self::groups::GroupOffsets;
use self::{groups::Groups, topics::Topics};
use super::{Host, notes::Notes, requests};
use crate::{
    client::source::{Reach, SourceClient, SourceResponse, fetch_offsets},
    cluster::remote_logs::committed_end,
    controller::{decide::mirrors::LinkChange, records::LinkV1},
    ids::{Epoch, NodeId, Offset, TopicPartition, Uuid},
    protocol::{
        linking::{NoteKind, Preview, SyncStamp},
        messages::{FindCoordinatorRequestData, ListGroupsRequestData, MetadataRequestData},
        text,
    },
    time::Instant,
};

/// How long to wait for the source's first response, and for our controller.
const WAIT_MS: u64 = 5_000;
const IN_FLIGHT_MAX: usize = 64;

/// The result of a survey.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) stamp: SyncStamp,
    pub(super) began: Instant,
    pub(super) offsets: BTreeMap<String, GroupOffsets>,
    /// The source's end and leader epoch, by our topic id.
    pub(super) ends: BTreeMap<(Uuid, i32), (Offset, Epoch)>,
    /// A topic or a partition may be missing from `ends`.
    pub(super) lacks_topics: bool,
    /// A committed offset may be missing from `offsets`.
    pub(super) lacks_groups: bool,
    /// A promoting topic differs from the source's in its partitions or configs.
    pub(super) lacks_changes: bool,
    pub(super) notes: Notes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Connecting,
    Groups,
    Offsets,
    Topics,
    Configs,
    Creating(Instant),
    Ends,
    Done,
}

#[derive(Debug)]
enum Job {
    ListGroups,
    FindCoordinator(String),
    Offsets(String),
    Topics,
    Configs(Vec<String>),
    Ends(Vec<(TopicPartition, Uuid, Epoch)>),
}

#[derive(Debug)]
pub(super) struct Survey {
    step: Step,
    is_preview: bool,
    queued: BTreeMap<NodeId, VecDeque<Job>>,
    in_flight: BTreeMap<u64, (NodeId, Job)>,
    /// The brokers that have responded.
    alive: Vec<NodeId>,
    groups: Groups,
    topics: Topics,
    reading: Reading,
    pub(super) changes: Vec<LinkChange>,
}

impl Survey {
    /// `known` are the groups that had offsets before.
    pub(super) fn new(
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        known: BTreeSet<String>,
        is_preview: bool,
    ) -> Self {
        client.refresh();
        let stamp = SyncStamp {
            // A forced quorum or a restore may lower the offset, but skips far more producer ids.
            generation: committed_end(host.env.cluster())
                .saturating_add(host.image().next_producer_id()),
            round: host.shared.next_id().cast_signed(),
        };
        Self {
            step: Step::Connecting,
            is_preview,
            queued: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            alive: Vec::new(),
            groups: Groups::new(known),
            topics: Topics::default(),
            reading: Reading {
                stamp,
                began: host.now(),
                ..Default::default()
            },
            changes: Vec::new(),
        }
    }

    /// Returns whether the survey has ended.
    pub(super) fn run(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &mut SourceClient,
    ) -> bool {
        while let Some((ticket, response)) = client.poll_response(host.now()) {
            if let Some((node, job)) = self.in_flight.remove(&ticket) {
                let result =
                    response.and_then(|it| self.on_response(host, link, (node, &job), &it));
                result.unwrap_or_else(|| self.on_lost(node, &job, "no valid response"));
            }
        }
        loop {
            self.send(host.now(), client);
            if !self.queued.is_empty() || !self.in_flight.is_empty() {
                return false;
            }
            match self.next_step(host, link, client) {
                Some(next) => self.step = next,
                None => return self.step == Step::Done,
            }
        }
    }

    pub(super) fn finish(self) -> (Reading, BTreeSet<String>) {
        (self.reading, self.groups.into_known())
    }

    pub(super) fn preview(&self) -> Preview {
        let topics = self.changes.iter().filter_map(|change| match change {
            LinkChange::Topic(it) => Some((it.name.clone(), it.epochs.len())),
            _ => None,
        });
        Preview {
            topics: topics.collect(),
            groups: self.reading.offsets.len(),
            notes: self.reading.notes.list(),
        }
    }

    fn next_step(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &SourceClient,
    ) -> Option<Step> {
        // Another broker in each survey, so that one with stale metadata cannot hide a change for long.
        let any = self
            .alive
            .get(host.random() % self.alive.len().max(1))
            .copied();
        let reading = &mut self.reading;
        let (next, jobs): (Step, Vec<(NodeId, Job)>) = match (self.step, any) {
            (Step::Done, _) => return None,
            (Step::Connecting, _)
                if client.refreshed_at() > reading.began
                    && !client.cluster().brokers.is_empty() =>
            {
                if client.cluster_id() == host.image().cluster_id() {
                    return Some(give_up(reading, "it has this cluster's own id"));
                }
                if link.cluster_id.is_none() && !self.is_preview {
                    self.changes
                        .push(LinkChange::Pin(client.cluster_id()?.to_owned()));
                    (reading.lacks_topics, reading.lacks_groups) = (true, true);
                    return Some(Step::Done);
                }
                (
                    Step::Groups,
                    client
                        .cluster()
                        .brokers
                        .keys()
                        .map(|node| (*node, Job::ListGroups))
                        .collect(),
                )
            }
            (Step::Connecting, _) if host.now() < reading.began.plus_millis(WAIT_MS) => {
                return None;
            }
            (Step::Connecting, _) | (_, None) => {
                return Some(give_up(reading, client.error()));
            }
            (Step::Groups, Some(any)) => (Step::Offsets, self.groups.jobs(link, any, reading)),
            (Step::Offsets, Some(any)) => (Step::Topics, vec![(any, Job::Topics)]),
            (Step::Topics, Some(any)) => (Step::Configs, self.topics.config_jobs(any)),
            (Step::Configs, _) => {
                self.changes = self.topics.changes(host, link, reading, self.is_preview);
                return Some(if self.is_preview {
                    Step::Done
                } else {
                    Step::Creating(host.now().plus_millis(WAIT_MS))
                });
            }
            (Step::Creating(until), _) => {
                let is_synced = self.topics.is_synced(host.image());
                if !is_synced && host.now() < until {
                    return None;
                }
                reading.lacks_topics |= !is_synced;
                (Step::Ends, self.topics.end_jobs(host.image(), link))
            }
            (Step::Ends, _) => return Some(Step::Done),
        };
        for (node, job) in jobs {
            self.queued.entry(node).or_default().push_back(job);
        }
        Some(next)
    }

    fn send(&mut self, now: Instant, client: &mut SourceClient) {
        for (node, mut jobs) in std::mem::take(&mut self.queued) {
            let reach = client.reach(now, node);
            while reach != Reach::Connecting
                && self.in_flight.len() < IN_FLIGHT_MAX
                && let Some(job) = jobs.pop_front()
            {
                // The caps select the last versions that take one group, and that name topics.
                let ticket = match &job {
                    _ if reach == Reach::Down => None,
                    Job::ListGroups => {
                        client.send(now, node, i16::MAX, |_| ListGroupsRequestData::default())
                    }
                    Job::FindCoordinator(group) => client.send(now, node, 3, |_| {
                        FindCoordinatorRequestData::default().with_key(text(group))
                    }),
                    Job::Offsets(group) => client.send(now, node, 7, |version| {
                        fetch_offsets(version, group, None).with_require_stable(version == 7)
                    }),
                    Job::Topics => client.send(now, node, i16::MAX, |version| {
                        MetadataRequestData::default()
                            .with_topics(None)
                            .with_include_topic_authorized_operations(version >= 8)
                    }),
                    Job::Configs(names) => client.send(now, node, i16::MAX, |_| {
                        topics::describe_configs(names, self.is_preview)
                    }),
                    Job::Ends(partitions) => client.send(now, node, i16::MAX, |_| {
                        requests::list_offsets(
                            partitions.iter().map(|(name, _, epoch)| (name, *epoch)),
                            requests::LATEST,
                        )
                    }),
                };
                match ticket {
                    Some(ticket) => _ = self.in_flight.insert(ticket, (node, job)),
                    None => self.on_lost(node, &job, client.error()),
                }
            }
            self.queued
                .extend((!jobs.is_empty()).then_some((node, jobs)));
        }
    }

    fn on_lost(&mut self, node: NodeId, job: &Job, error: &str) {
        match job {
            Job::ListGroups | Job::FindCoordinator(_) | Job::Offsets(_) => {
                self.reading.lacks_groups = true
            }
            Job::Topics | Job::Configs(_) => self.reading.lacks_topics = true,
            Job::Ends(_) => {}
        }
        self.reading.notes.add(
            NoteKind::Unreachable,
            format!("source broker {node}: {error}"),
        );
    }

    /// Returns `None` if the response is malformed.
    fn on_response(
        &mut self,
        host: &Host<'_, '_>,
        link: &LinkV1,
        (node, job): (NodeId, &Job),
        response: &SourceResponse,
    ) -> Option<()> {
        let reading = &mut self.reading;
        match job {
            Job::ListGroups => {
                self.alive.push(node);
                self.groups.on_listed(node, response, reading)?;
            }
            Job::FindCoordinator(group) => {
                if let Some(node) = self.groups.on_coordinator(group, response, reading)? {
                    self.queued
                        .entry(node)
                        .or_default()
                        .push_back(Job::Offsets(group.clone()));
                }
            }
            Job::Offsets(group) => {
                self.groups
                    .on_offsets(host.image(), group, response, reading)?
            }
            Job::Topics => self
                .topics
                .on_metadata(host.image(), link, response, reading)?,
            Job::Configs(_) => self.topics.on_configs(host, response, reading)?,
            Job::Ends(partitions) => {
                let listed = requests::listed_offsets(response)?;
                for (name, topic_id, epoch) in partitions {
                    if let Some(Ok(end @ 0..)) = listed.get(name) {
                        reading
                            .ends
                            .insert((*topic_id, name.partition), (*end, *epoch));
                    }
                }
            }
        }
        Some(())
    }
}

fn give_up(reading: &mut Reading, reason: impl std::fmt::Display) -> Step {
    reading.notes.add(
        NoteKind::Unreachable,
        format!("cannot use the source: {reason}"),
    );
    (reading.lacks_topics, reading.lacks_groups) = (true, true);
    Step::Done
}
