//! One reading of a source: its group offsets, then its topics, then their end offsets.
//!
//! In this order, the ends cover all that a group had written when it committed, even to a new topic.
//!
//! | step | asks for | then |
//! | --- | --- | --- |
//! | connecting | the source's brokers and cluster id | groups; done if it is unusable, or its id must be pinned first |
//! | groups | each broker's groups and [coordinators]; once, those whose offsets are stored here | offsets |
//! | offsets | each group's coordinator, its offsets, and its members if they matter | topics |
//! | topics | all topics | configs |
//! | configs | their configs, and the source's [ACLs](access) | vacating |
//! | vacating | our registry to give up an unused `_schemas` | securing; sizes in a preview |
//! | securing | nothing: it waits for the controller to commit the [ACL changes](protection) | creating |
//! | creating | nothing: it waits for the controller to commit the changes | ends |
//! | ends | each mirrored partition's end | done |
//! | sizes, batches | what only a [preview] reports | batches; done |
//!
//! A step ends when each of its requests has a response or is lost. A loss never ends the survey: the reading says what it lacks.

mod access;
mod comparison;
mod configs;
mod coordinators;
mod groups;
mod local;
mod members;
mod preview;
mod protection;
mod reading;
mod topics;
mod weaknesses;

use std::collections::{BTreeMap, VecDeque};

use self::{
    access::{Access, AccessJob, SourceAccess},
    groups::{GroupJob, Groups},
    local::LocalCalls,
    preview::{Inspection, InspectionJob},
    protection::Protection,
    topics::Topics,
};
pub(super) use self::{
    groups::KnownGroups,
    reading::{GroupOffsets, GroupTopics, Reading, SourceEnd},
};
use super::{Host, requests};
use crate::{
    capacity::Capacity,
    client::source::{Reach, SourceClient, SourceResponse},
    controller::records::{LinkExclusionsV1, LinkV1},
    ids::{Epoch, NodeId, TopicIdPartition, TopicPartition, Uuid},
    planted::PlantedSet,
    protocol::{
        ApiKey, ResponseBody,
        messages::MetadataRequestData,
        private::linking::{LinkChange, NoteKind, Preview, SyncStamp},
    },
    registry,
    time::Instant,
};

/// How long to wait for the source's first response, and for our controller.
const WAIT_MS: u64 = 5_000;
/// A broker closes a connection without a word if it expects a handshake, a login or a certificate.
const SILENT: &str = "no response; if its listener needs TLS, a login or a client certificate, give the link a file with those settings in seedlog.link.config.dir";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Connecting,
    Groups,
    Offsets,
    Topics { requested: NodeId },
    Configs,
    Vacating,
    Securing { until: Instant },
    Creating { until: Instant },
    Ends,
    Sizes,
    Batches,
    Done,
}

/// A request to one of the source's brokers.
#[derive(Debug)]
enum Job {
    Group(GroupJob),
    Topics,
    Configs(Vec<String>),
    Access(AccessJob),
    Ends(Vec<MirroredPartition>),
    Inspect(InspectionJob),
}

#[derive(Debug)]
struct MirroredPartition {
    name: TopicPartition,
    /// In this cluster.
    topic_id: Uuid,
    source_epoch: Epoch,
}

#[derive(Debug)]
struct InFlight {
    node: NodeId,
    job: Job,
}

/// The jobs that wait for a connection, or for room among those in flight.
#[derive(Debug, Default)]
struct Queue(BTreeMap<NodeId, VecDeque<Job>>);

impl Queue {
    fn push(&mut self, node: NodeId, job: Job) {
        self.0.entry(node).or_default().push_back(job);
    }
}

#[derive(Debug)]
pub(super) struct Survey {
    step: Step,
    exclusions: LinkExclusionsV1,
    queue: Queue,
    in_flight: BTreeMap<u64, InFlight>,
    local: LocalCalls,
    /// The brokers that have responded.
    alive: Vec<NodeId>,
    groups: Groups,
    topics: Topics,
    access: Access,
    protection: Protection,
    /// Only a preview has one.
    inspection: Option<Inspection>,
    reading: Reading,
    changes: Vec<LinkChange>,
}

impl Survey {
    pub(super) fn new(
        host: &mut Host<'_, '_>,
        client: &mut SourceClient,
        exclusions: LinkExclusionsV1,
        known: KnownGroups,
    ) -> Self {
        client.refresh();
        let stamp = SyncStamp {
            // A forced quorum or a restore may lower the offset, but skips far more producer ids.
            generation: host
                .env
                .cluster()
                .committed_end()
                .saturating_add(host.image().next_producer_id()),
            round: host.shared.next_id().cast_signed(),
        };
        Self {
            step: Step::Connecting,
            queue: Queue::default(),
            in_flight: BTreeMap::new(),
            local: LocalCalls::default(),
            alive: Vec::new(),
            groups: Groups::new(known, host.image(), exclusions.link_id),
            topics: Topics::default(),
            access: Access::default(),
            protection: Protection::default(),
            inspection: None,
            reading: Reading::begin(host.image(), exclusions.link_id, stamp, host.now()),
            changes: Vec::new(),
            exclusions,
        }
    }

    /// Makes it a survey that changes nothing, and reports more.
    pub(super) fn into_preview(self) -> Self {
        Self {
            inspection: Some(Inspection::default()),
            ..self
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
            if let Some(request) = self.in_flight.remove(&ticket) {
                let result =
                    response.and_then(|body| self.on_response(host, link, &request, &body));
                result.unwrap_or_else(|| self.on_lost(&request, "no valid response"));
            }
        }
        loop {
            self.send(host.now(), client, host.env.io.planted);
            if !self.queue.0.is_empty() || !self.in_flight.is_empty() || self.local.is_waiting() {
                return false;
            }
            match self.next_step(host, link, client) {
                Some(next) => self.step = next,
                None => return self.step == Step::Done,
            }
        }
    }

    /// Takes the response of a broker of this cluster.
    pub(super) fn on_call(&mut self, call: u64, response: Option<&ResponseBody>) {
        self.local.on_response(call, response);
    }

    /// Returns the changes to propose, once the survey has found them all.
    pub(super) fn take_changes(&mut self) -> Vec<LinkChange> {
        std::mem::take(&mut self.changes)
    }

    pub(super) fn finish(self) -> (Reading, KnownGroups) {
        assert_eq!(self.step, Step::Done, "only a whole reading is used");
        (self.reading, self.groups.into_known())
    }

    pub(super) fn preview(&self) -> Preview {
        let inspection = self.inspection.as_ref().expect("it is a preview");
        Preview {
            topics: Vec::from_iter(
                self.topics
                    .proposed()
                    .map(|found| (found.name().to_owned(), found.leaders().len())),
            ),
            groups: self.reading.offsets.len(),
            sizes: inspection.sizes(),
            notes: self.reading.notes.list(),
        }
    }

    /// Queues the requests of the next step. Returns `None` while the present one waits, and at the end.
    fn next_step(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &SourceClient,
    ) -> Option<Step> {
        // Another broker in each survey, so that one with stale metadata cannot hide a change for long.
        let any = self.alive.get(host.random() % self.alive.len().max(1));
        let (reading, queue) = (&mut self.reading, &mut self.queue);
        Some(match (self.step, any.copied()) {
            (Step::Done, _) => return None,
            (Step::Connecting, _) => return self.connect(host, link, client),
            (_, None) => give_up(reading, client.error()),
            (Step::Groups, Some(any)) => {
                self.groups
                    .add_stored(self.local.take_groups(host.image()), reading);
                let groups = self.groups.choose(host, link, &self.exclusions, reading);
                for group in groups {
                    queue.push(any, Job::Group(GroupJob::FindCoordinator(group)));
                }
                Step::Offsets
            }
            (Step::Offsets, Some(any)) => {
                self.groups.finish(reading);
                queue.push(any, Job::Topics);
                Step::Topics { requested: any }
            }
            (Step::Topics { requested }, Some(any)) => {
                self.topics
                    .queue_config_jobs(any, queue, host.env.io.planted);
                if !link.phase.is_stopped() {
                    let mut others = std::iter::once(any).chain(self.alive.iter().copied());
                    self.access
                        .queue_jobs(requested, others.find(|it| *it != requested), queue);
                }
                Step::Configs
            }
            (Step::Configs, _) => self.decide(host, link),
            (Step::Vacating, _) => self.after_vacating(host.now()),
            (Step::Securing { until }, _) => self.after_securing(host, until)?,
            (Step::Creating { until }, _) => {
                let is_synced = self.topics.is_synced(host.image());
                if !is_synced && host.now() < until {
                    return None;
                }
                if !is_synced {
                    reading.lacks_topics = true;
                    let text = "the controller has not committed the changes of the topics";
                    reading.notes.add(NoteKind::Waiting, text.to_owned());
                }
                self.topics.queue_end_jobs(host.image(), link, queue);
                Step::Ends
            }
            (Step::Sizes, _) => {
                let inspection = self.inspection.as_ref().expect("it is a preview");
                inspection.queue_batch_jobs(&self.topics, queue);
                Step::Batches
            }
            (Step::Ends | Step::Batches, _) => Step::Done,
        })
    }

    fn decide(&mut self, host: &mut Host<'_, '_>, link: &LinkV1) -> Step {
        let (topics, reading) = (&mut self.topics, &mut self.reading);
        topics.decide(host, link, reading);
        if link.phase.is_stopped() {
            return Step::Vacating;
        }

        let access = std::mem::take(&mut self.access).finish(topics.is_restricted(), reading);
        if matches!(access, SourceAccess::Unknown) {
            topics.postpone_creations(reading);
        }
        let scope = (&*topics, self.groups.known());
        let (protection, open) = Protection::plan(host, link, &access, scope, reading);
        self.protection = protection;
        reading.weaknesses.note(&mut reading.notes);

        // A preview shows what the link would mirror with the operator's consent.
        let is_preview = self.inspection.is_some();
        if !is_preview && !host.image().links.consent(link.id).to_weaker_mirrors {
            let reason = format!(
                "It would be more open than at the source, which `seedlog link alter {} --force` accepts.",
                link.name
            );
            for name in open {
                if topics.withdraw(&name, &reason, reading) {
                    self.protection.forget(&name);
                }
            }
        }
        if topics.replaces_registry() {
            self.local.vacate_registry(host, is_preview);
        }
        Step::Vacating
    }

    fn after_vacating(&mut self, now: Instant) -> Step {
        let reading = &mut self.reading;
        if let Some(reason) = self.local.take_registry_rejection() {
            self.topics.withdraw(registry::TOPIC, &reason, reading);
            self.protection.forget(registry::TOPIC);
        }
        if let Some(inspection) = &mut self.inspection {
            inspection.queue_size_jobs(&self.topics, &self.alive, &mut self.queue, reading);
            return Step::Sizes;
        }
        self.changes = self.protection.changes();
        let until = now.plus_millis(WAIT_MS);
        Step::Securing { until }
    }

    /// Returns `None` while the ACLs may yet be committed.
    fn after_securing(&mut self, host: &Host<'_, '_>, until: Instant) -> Option<Step> {
        if !self.protection.is_committed(host.image()) {
            if host.now() < until {
                return None;
            }
            self.topics.postpone_creations(&mut self.reading);
            let text = "the controller has not committed the changes of the ACLs";
            self.reading.notes.add(NoteKind::Waiting, text.to_owned());
        }
        self.changes = self.topics.changes();
        let until = host.now().plus_millis(WAIT_MS);
        Some(Step::Creating { until })
    }

    fn connect(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &SourceClient,
    ) -> Option<Step> {
        let (reading, brokers) = (&mut self.reading, &client.cluster().brokers);
        if client.refreshed_at() <= reading.began || brokers.is_empty() {
            let is_overdue = reading.began.plus_millis(WAIT_MS) <= host.now();
            return is_overdue.then(|| give_up(reading, client.last_error().unwrap_or(SILENT)));
        }
        if client.cluster_id() == host.image().reported_cluster_id() {
            return Some(give_up(reading, "it has this cluster's own id"));
        }
        if link.cluster_id.is_none() && self.inspection.is_none() {
            self.changes = vec![LinkChange::Pin(client.cluster_id()?.to_owned())];
            (reading.lacks_topics, reading.lacks_groups) = (true, true);
            return Some(Step::Done);
        }
        for node in brokers.keys() {
            self.queue.push(*node, Job::Group(GroupJob::List));
            if !link.phase.is_stopped() {
                self.queue.push(*node, Job::Group(GroupJob::Coordinators));
            }
        }
        if self.groups.lacks_stored() && !link.phase.is_stopped() {
            self.local.list_groups(host, link.id);
        }
        Some(Step::Groups)
    }

    fn send(&mut self, now: Instant, client: &mut SourceClient, planted: PlantedSet) {
        for (node, mut jobs) in std::mem::take(&mut self.queue.0) {
            let reach = client.reach(now, node);
            while reach != Reach::Connecting
                && !jobs.is_empty()
                && !Capacity::SurveyRequests.is_full(planted, self.in_flight.len())
                && let Some(job) = jobs.pop_front()
            {
                let ticket = match &job {
                    _ if reach == Reach::Down => None,
                    // The group's topics then stay unknown, which holds a promotion up.
                    Job::Group(job) if job.is_beyond(client, node) => continue,
                    Job::Group(job) => self.groups.send(now, client, node, job),
                    Job::Access(AccessJob::Acls)
                        if !client.supports(node, ApiKey::DescribeAcls) =>
                    {
                        self.access.on_unsupported();
                        continue;
                    }
                    Job::Access(job) => job.send(now, client, node),
                    Job::Inspect(job) => job.send(now, client, node),
                    Job::Topics => client.send(now, node, i16::MAX, |version| {
                        MetadataRequestData::default()
                            .with_topics(None)
                            .with_include_topic_authorized_operations(version >= 8)
                    }),
                    Job::Configs(names) => {
                        let request = configs::describe_topics(names, self.inspection.is_some());
                        client.send(now, node, i16::MAX, |_| request)
                    }
                    Job::Ends(partitions) => {
                        let named = partitions.iter().map(|one| (&one.name, one.source_epoch));
                        let request = requests::list_offsets(named, requests::LATEST);
                        client.send(now, node, i16::MAX, |_| request)
                    }
                };
                let request = InFlight { node, job };
                match ticket {
                    Some(ticket) => _ = self.in_flight.insert(ticket, request),
                    None => self.on_lost(&request, client.error()),
                }
            }
            if !jobs.is_empty() {
                self.queue.0.insert(node, jobs);
            }
        }
    }

    fn on_lost(&mut self, InFlight { node, job }: &InFlight, error: &str) {
        match job {
            Job::Group(_) => self.reading.lacks_groups = true,
            Job::Topics | Job::Configs(_) | Job::Access(_) => self.reading.lacks_topics = true,
            // The syncer notices each missing end.
            Job::Ends(_) => {}
            Job::Inspect(job) => return job.on_lost(&mut self.reading.notes),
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
        InFlight { node, job }: &InFlight,
        response: &SourceResponse,
    ) -> Option<()> {
        let reading = &mut self.reading;
        match job {
            Job::Group(job) => {
                if matches!(job, GroupJob::List) {
                    self.alive.push(*node);
                }
                let (image, queue) = (host.image(), &mut self.queue);
                self.groups
                    .on_response(image, (*node, job), response, queue, reading)?;
            }
            Job::Topics => {
                self.topics
                    .on_metadata(host.image(), link, &self.exclusions, response, reading)?
            }
            Job::Configs(_) => self.topics.on_configs(host, response, reading)?,
            Job::Access(job) => self
                .access
                .on_response((*node, job), response, &mut self.queue)?,
            Job::Inspect(job) => {
                let inspection = self.inspection.as_mut()?;
                inspection.on_response(host, job, response, &mut reading.notes)?;
            }
            Job::Ends(partitions) => {
                let listed = requests::listed_offsets(response)?;
                for partition in partitions {
                    if let Some(&Ok(offset @ 0..)) = listed.get(&partition.name) {
                        let epoch = partition.source_epoch;
                        let key =
                            TopicIdPartition::new(partition.topic_id, partition.name.partition);
                        reading.ends.insert(key, SourceEnd { offset, epoch });
                    }
                }
            }
        }
        Some(())
    }
}

fn give_up(reading: &mut Reading, reason: &str) -> Step {
    reading.notes.add(
        NoteKind::Unreachable,
        format!("cannot use the source: {reason}"),
    );
    (reading.lacks_topics, reading.lacks_groups) = (true, true);
    Step::Done
}
