//! Creates a scenario's topics and waits until each partition is served.

use seedlog_core::time::{Instant, Now};

use super::{
    reader::LATEST,
    router::{Router, RouterEvent},
    wire::{Target, Versions, is_stale_metadata},
};
use crate::{
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// A topic to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    /// Its name.
    pub name: String,
    /// The partition count.
    pub partitions: i32,
    /// Replicas per partition.
    pub replication_factor: i16,
    /// The configured `min.insync.replicas`.
    pub min_isr: usize,
    /// Its configuration, by Kafka's names.
    pub configs: Vec<(String, String)>,
}

/// The client that creates the topics once all brokers are registered, and waits for full ISRs.
#[derive(Debug)]
pub struct SetUp {
    topics: Vec<TopicPlan>,
    targets: Vec<Target>,
    versions: Versions,
    router: Router<Job>,
    /// The number of partitions that have responded; `None` until the topics exist.
    responded: Option<usize>,
    next_at: Instant,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Create,
    Probe,
}

impl SetUp {
    /// Makes the client.
    #[must_use]
    pub fn new(
        nodes: usize,
        topics: Vec<TopicPlan>,
        targets: Vec<Target>,
        mut stream: Stream,
    ) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        Self {
            versions,
            router: Router::new(nodes, 0, targets.clone(), versions, stream),
            topics,
            targets,
            responded: None,
            next_at: Instant::ORIGIN,
        }
    }

    fn on_response(&mut self, now: Now, job: Job, bytes: &bytes::Bytes) -> Result<(), String> {
        let rejected = match (job, self.responded) {
            (Job::Create, _) => {
                let code = self.versions.created(bytes)?;
                if code.is_none() {
                    self.responded = Some(0);
                }
                code
            }
            (Job::Probe, Some(responded)) => {
                match self.versions.listed(bytes, &self.targets[responded])? {
                    Ok(_) => {
                        self.responded = Some(responded + 1);
                        if responded + 1 == self.targets.len() {
                            self.router.note(Note::TopicsReady);
                        }
                        None
                    }
                    Err(code) => Some(code),
                }
            }
            (Job::Probe, None) => None,
        };
        if let Some(code) = rejected {
            self.next_at = now.instant.plus_millis(50);
            if is_stale_metadata(code) {
                self.router.invalidate_metadata(now);
            }
        }
        Ok(())
    }

    /// Returns the destination of the next request, if one can be sent.
    fn next_node(&self) -> Option<usize> {
        if self.router.working() > 0 || self.is_idle() {
            return None;
        }
        let node = match self.responded {
            // The replication factor may need every broker, so wait until all are registered.
            None if self.router.brokers() < self.router.nodes() => None,
            None => self.router.any_node(),
            Some(responded) => {
                let found = self.router.found(responded);
                let is_whole = found.is_some_and(|found| found.in_sync == found.replicas);
                self.router.leader(responded).filter(|_| is_whole)
            }
        };
        node.filter(|node| self.router.is_open(*node))
    }

    /// Whether progress needs a metadata refresh.
    fn needs_metadata(&self) -> bool {
        let is_short = self.router.brokers() < self.router.nodes();
        let is_lagging = |target| {
            let found = self.router.found(target);
            found.is_none_or(|found| found.in_sync < found.replicas)
        };
        !self.is_idle() && (is_short || self.responded.is_some_and(is_lagging))
    }

    fn go_on(&mut self, now: Now) {
        if self.needs_metadata() {
            self.router.invalidate_metadata(now);
        }
        let Some(node) = self.next_node().filter(|_| self.next_at <= now.instant) else {
            return;
        };
        let versions = self.versions;
        match self.responded {
            None => {
                let topics = self.topics.clone();
                self.router
                    .send(now, node, LIMIT_MS, Some(Job::Create), |id| {
                        versions.create_topics(id, &topics, 5_000)
                    });
            }
            Some(responded) => {
                let target = self.targets[responded].clone();
                let found = self.router.found(responded);
                self.router
                    .send(now, node, LIMIT_MS, Some(Job::Probe), |id| {
                        versions.list_offsets(id, &target, found, LATEST)
                    });
            }
        }
    }
}

impl Client for SetUp {
    fn handle(&mut self, now: Now, input: ClientInput) {
        for event in self.router.handle(now, input) {
            if let RouterEvent::Response(job, bytes) = event
                && let Err(what) = self.on_response(now, job, &bytes)
            {
                self.router.note(Note::Garbled { what });
            }
        }
        self.go_on(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        if self.is_idle() {
            return None;
        }
        let next = self.next_node().map(|_| self.next_at);
        self.router.deadline().into_iter().chain(next).min()
    }

    fn is_idle(&self) -> bool {
        self.responded == Some(self.targets.len())
    }

    fn status(&self) -> String {
        match self.responded {
            None => format!(
                "topics not made yet, {} of {} brokers known",
                self.router.brokers(),
                self.router.nodes()
            ),
            Some(responded) => format!("{responded} of {} partitions answer", self.targets.len()),
        }
    }
}

const LIMIT_MS: u64 = 8_000;
