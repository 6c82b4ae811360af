//! A background admin client that requests preferred leader elections and changes harmless configs.

use seedlog_core::time::{Instant, Now};

use super::{
    router::{Router, RouterEvent},
    wire::{Target, Versions},
};
use crate::{
    client::{Client, ClientInput, ClientOutput},
    history::Note,
    random::Stream,
};

/// The background admin client. It sends to any broker, which forwards to the controller.
#[derive(Debug)]
pub struct Operator {
    versions: Versions,
    router: Router<Job>,
    next_at: Instant,
    winding_down: bool,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Elect,
    Configure,
}

impl Operator {
    /// Creates the client; `number` selects the bootstrap node.
    #[must_use]
    pub fn new(number: usize, nodes: usize, targets: Vec<Target>, mut stream: Stream) -> Self {
        let versions = Versions::for_nodes(nodes, &mut stream);
        Self {
            versions,
            router: Router::new(nodes, number, targets, versions, stream),
            next_at: Instant::ORIGIN,
            winding_down: false,
        }
    }

    fn on_event(&mut self, event: RouterEvent<Job>) {
        let RouterEvent::Response(job, bytes) = event else {
            return;
        };
        // The effect shows in the leaders' behaviour. Here the response only has to decode.
        let read = match job {
            Job::Elect => self.versions.elected(&bytes),
            Job::Configure => self.versions.configured(&bytes),
        };
        if let Err(what) = read {
            self.router.note(Note::Garbled { what });
        }
    }

    fn next_node(&self) -> Option<usize> {
        let may_send = !self.winding_down && self.router.working() == 0;
        self.router.any_node().filter(|_| may_send)
    }

    fn go_on(&mut self, now: Now) {
        let Some(node) = self.next_node().filter(|_| self.next_at <= now.instant) else {
            return;
        };
        let pause = self.router.stream().magnitude(200..=15_000);
        self.next_at = now.instant.plus_millis(pause);
        let count = self.router.targets();
        let target = self.router.stream().index(count);
        let versions = self.versions;
        let target = self.router.target(target).clone();
        if self.router.stream().permille(700) {
            self.router
                .send(now, node, LIMIT_MS, Some(Job::Elect), |id| {
                    versions.elect(id, &target, false)
                });
        } else {
            let bytes = self.router.stream().magnitude(1..=4_096);
            self.router
                .send(now, node, LIMIT_MS, Some(Job::Configure), |id| {
                    versions.configure(id, &target, "index.interval.bytes", &bytes.to_string())
                });
        }
    }
}

impl Client for Operator {
    fn handle(&mut self, now: Now, input: ClientInput) {
        if matches!(input, ClientInput::WindDown) {
            self.winding_down = true;
        }
        for event in self.router.handle(now, input) {
            self.on_event(event);
        }
        self.go_on(now);
        self.router.refresh(now);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        self.router.poll_output()
    }

    fn deadline(&self) -> Option<Instant> {
        let next = self.next_node().map(|_| self.next_at);
        self.router.deadline().into_iter().chain(next).min()
    }

    fn is_idle(&self) -> bool {
        self.winding_down && self.router.working() == 0
    }

    fn status(&self) -> String {
        format!("operator with {} requests in flight", self.router.working())
    }
}

/// The admin tools' `request.timeout.ms`.
const LIMIT_MS: u64 = 30_000;
