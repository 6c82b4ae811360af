//! An admin client that deletes and recreates a topic.

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    time::{Instant, Now},
};

use super::{
    TopicPlan,
    router::{Router, RouterEvent},
    wire::{Target, Versions, is_retriable},
};
use crate::{
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// Recreates one topic. Once it has requested the deletion, it retries until the new topic exists.
#[derive(Debug)]
pub struct Recreation {
    topic: TopicPlan,
    /// Between the deletion and the creation.
    pause_ms: u64,
    versions: Versions,
    router: Router<Job>,
    step: Step,
    next_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Looking up the topic id.
    Finding,
    Deleting(Uuid),
    Creating,
    Done,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Delete,
    Create,
}

impl Recreation {
    /// Creates the client for a partition's topic; `number` selects the bootstrap node.
    #[must_use]
    pub fn new(
        (number, nodes): (usize, usize),
        (topic, target): (TopicPlan, Target),
        pause_ms: u64,
        mut stream: Stream,
    ) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        Self {
            topic,
            pause_ms,
            versions,
            router: Router::new(nodes, number, vec![target], versions, stream),
            step: Step::Finding,
            next_at: Instant::ORIGIN,
        }
    }

    fn on_response(&mut self, now: Now, job: Job, bytes: &Bytes) {
        let code = match job {
            Job::Delete => self.versions.deleted(bytes),
            Job::Create => self.versions.created(bytes).map(Option::unwrap_or_default),
        };
        match (job, code) {
            // Another client may have deleted it, or an earlier attempt whose response was lost.
            (Job::Delete, Ok(0 | UNKNOWN_TOPIC_ID)) => {
                self.step = Step::Creating;
                self.next_at = now.instant.plus_millis(self.pause_ms);
            }
            (Job::Create, Ok(0)) => {
                self.router.note(Note::Recreated);
                self.step = Step::Done;
            }
            (_, Ok(code)) if code == TOO_FEW_BROKERS || is_retriable(code) => self.put_off(now),
            (_, Ok(code)) => self.give_up(format!("{job:?} of a topic refused with {code}")),
            (_, Err(what)) => self.give_up(what),
        }
    }

    fn give_up(&mut self, what: String) {
        self.router.note(Note::Garbled { what });
        self.step = Step::Done;
    }

    fn put_off(&mut self, now: Now) {
        let pause = self.router.stream().within(10..=100);
        self.next_at = now.instant.plus_millis(pause);
    }

    fn next_node(&self) -> Option<usize> {
        let may_send = self.router.working() == 0 && self.step != Step::Done;
        self.router.any_node().filter(|_| may_send)
    }

    fn send_request(&mut self, now: Now) {
        if self.step == Step::Finding
            && let Some(found) = self.router.found(0)
        {
            let topic_id = found.topic_id;
            self.router.note(Note::DeletionRequested { topic_id });
            self.step = Step::Deleting(topic_id);
        }
        let Some(node) = self.next_node().filter(|_| self.next_at <= now.instant) else {
            return;
        };
        let versions = self.versions;
        match self.step {
            Step::Deleting(topic_id) => {
                self.router
                    .send(now, node, LIMIT_MS, Some(Job::Delete), |id| {
                        versions.delete_topic(id, topic_id)
                    });
            }
            Step::Creating => {
                let topics = [self.topic.clone()];
                self.router
                    .send(now, node, LIMIT_MS, Some(Job::Create), |id| {
                        versions.create_topics(id, &topics, 5_000)
                    });
            }
            Step::Finding | Step::Done => {}
        }
    }
}

impl Client for Recreation {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if self.step == Step::Done {
            return;
        }
        let is_over = matches!(input, ClientInput::WindDown);
        for event in self.router.handle(now, input) {
            match event {
                RouterEvent::Response(job, bytes) => self.on_response(now, job, &bytes),
                RouterEvent::Lost(_) => self.put_off(now),
            }
        }
        if is_over && self.step == Step::Finding {
            self.step = Step::Done;
        }
        if self.step == Step::Done {
            self.router.leave();
            return;
        }
        self.send_request(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        if self.step == Step::Done {
            return None;
        }
        let next = self.next_node().filter(|_| self.step != Step::Finding);
        let next = next.map(|_| self.next_at);
        self.router.deadline().into_iter().chain(next).min()
    }

    fn is_idle(&self) -> bool {
        self.step == Step::Done
    }

    fn status(&self) -> String {
        format!(
            "operator who creates {} anew: {:?}",
            self.topic.name, self.step
        )
    }
}

const UNKNOWN_TOPIC_ID: i16 = 100;
/// INVALID_REPLICATION_FACTOR: too few brokers have registered.
const TOO_FEW_BROKERS: i16 = 38;
/// The request timeout.
const LIMIT_MS: u64 = 10_000;
