//! Buffers recent events in memory, and renders them when a run fails.

use std::collections::VecDeque;

use seedlog_core::event::Event;

use crate::{
    application::Observation,
    checker::{Moment, NodeChange, Phase},
    history::Note,
    node::Probe,
    plan::Fault,
    time::SimTime,
    timeline::{Entry, Names, Replicas, describe_change},
};

/// A ring buffer of trace lines. Tracing does not affect the run.
#[derive(Debug)]
pub struct Trace {
    lines: VecDeque<Line>,
    capacity: usize,
    /// Faults and phases that have left the ring.
    earlier: Vec<Line>,
    /// Sampled only if the ring is unbounded.
    replicas: Replicas,
}

#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) at: SimTime,
    pub(crate) step: u64,
    pub(crate) item: Item,
}

#[derive(Debug)]
pub(crate) enum Item {
    What(What),
    Observation(usize, Observation),
    Fault(Injected),
    Step(Step),
}

/// A line that the test kit has worded.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) kind: StepKind,
    pub(crate) actor: String,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum StepKind {
    Fault,
    Application,
    Detail,
}

#[derive(Debug)]
pub(crate) struct Injected {
    pub(crate) fault: Fault,
    pub(crate) is_permanent: bool,
    /// It exceeded the budget or had no effect.
    pub(crate) is_skipped: bool,
}

/// The content of a trace line.
#[derive(Clone, Debug)]
pub enum What {
    /// A new phase.
    Phase(Phase),
    /// A broker's event.
    Event(usize, Event),
    /// A change of a node's process or machine.
    Node(usize, String),
    /// A fault was injected.
    Fault(String),
    /// A client's history entry.
    Note(usize, Box<Note>),
    /// A read: client, partition index, fetch offset, record count and high watermark.
    Read(usize, usize, i64, usize, i64),
}

impl Trace {
    /// Creates a buffer of `capacity` lines; 0 disables tracing.
    #[must_use]
    pub const fn new(capacity: usize) -> Self {
        Self {
            lines: VecDeque::new(),
            capacity,
            earlier: Vec::new(),
            replicas: Replicas::new(),
        }
    }

    /// Appends a line if tracing is enabled.
    pub fn push(&mut self, at: SimTime, step: u64, what: impl FnOnce() -> What) {
        self.push_entry(at, step, || Item::What(what()));
    }

    pub(crate) fn push_observation(
        &mut self,
        moment: Moment,
        client: usize,
        observation: Observation,
    ) {
        self.push_entry(moment.at, moment.step, || {
            Item::Observation(client, observation)
        });
    }

    pub(crate) fn push_fault(&mut self, moment: Moment, fault: &Fault, is_permanent: bool) {
        self.push_entry(moment.at, moment.step, || {
            Item::Fault(Injected {
                fault: fault.clone(),
                is_permanent,
                is_skipped: false,
            })
        });
    }

    /// Marks the fault just pushed as skipped, unless a later line shows that it had some effect.
    pub(crate) fn skip_fault(&mut self) {
        if let Some(Item::Fault(injected)) = self.lines.back_mut().map(|line| &mut line.item) {
            injected.is_skipped = true;
        }
    }

    pub(crate) fn push_change(&mut self, moment: Moment, node: usize, change: &NodeChange<'_>) {
        self.push(moment.at, moment.step, || {
            What::Node(node, describe_change(change))
        });
        if change.ends_process() {
            self.replicas.stop(moment, node);
        }
    }

    pub(crate) fn sample(&mut self, moment: Moment, node: usize, probe: &Probe) {
        if self.capacity == usize::MAX {
            self.replicas.sample(moment, node, probe);
        }
    }

    pub(crate) fn push_entry(&mut self, at: SimTime, step: u64, item: impl FnOnce() -> Item) {
        if self.capacity == 0 {
            return;
        }
        if self.lines.len() == self.capacity
            && let Some(line) = self.lines.pop_front()
            && (line.is_fault() || matches!(line.item, Item::What(What::Phase(_))))
        {
            self.earlier.push(line);
        }
        let item = item();
        self.lines.push_back(Line { at, step, item });
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = &Line> {
        self.earlier.iter().chain(&self.lines)
    }

    pub(crate) const fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    /// Renders the last `count` lines.
    #[must_use]
    pub(crate) fn render(&self, count: usize, names: &Names) -> String {
        let skip = self.lines.len().saturating_sub(count);
        render(self.lines.iter().skip(skip), names)
    }

    /// Renders the faults.
    #[must_use]
    pub fn faults(&self) -> String {
        self.faults_with(&Names::default())
    }

    pub(crate) fn faults_with(&self, names: &Names) -> String {
        render(self.lines().filter(|line| line.is_fault()), names)
    }
}

impl Line {
    const fn is_fault(&self) -> bool {
        matches!(self.item, Item::Fault(_) | Item::What(What::Fault(_)))
    }
}

fn render<'a>(lines: impl Iterator<Item = &'a Line>, names: &Names) -> String {
    let lines = lines.map(|line| format!("{}  #{}", Entry::of(line, names), line.step));
    lines.collect::<Vec<_>>().join("\n")
}
