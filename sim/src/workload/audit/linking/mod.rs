//! The clients of a cluster that mirrors the model source: an operator, a consumer, producers and groups.
//!
//! They all start before the cutover. After the faults, a last client completes the move and reads everything.

mod groups;
mod last;
mod operator;
mod reading;
mod writing;

use seedlog_core::protocol::messages as m;

use super::{
    partition::Partition,
    script::{Connection, Io, Script, Step, Stop, require, succeeded},
    text, topics,
};
use crate::{
    application::{Application, Observation},
    linking::{Cutover, LinkObservation, MirrorEvent, PARTITIONS},
    random::{Stream, Streams},
    source::SharedSource,
    time::SimTime,
    workload::wire,
};

#[derive(Clone, Debug)]
pub(crate) struct LinkPlan {
    pub(crate) nodes: usize,
    pub(crate) is_tiered: bool,
    /// Within the run. An expired producer may write duplicates, so no idempotent producer moves to this cluster.
    pub(crate) do_producers_expire: bool,
    /// Within the run. The link may replace an expired commit, so no group moves before the cutover.
    pub(crate) do_offsets_expire: bool,
    pub(crate) cutover: Cutover,
    pub(crate) source: SharedSource,
}

impl LinkPlan {
    pub(crate) fn clients(
        &self,
        cutover_at: SimTime,
        streams: Streams,
    ) -> Vec<Box<dyn Application>> {
        let mut clients = vec![
            self.start(1, streams, |it| operator::run(it, cutover_at)),
            self.start(2, streams, reading::run),
        ];
        if !self.do_producers_expire {
            clients.push(self.start(3, streams, writing::run_idempotent));
        }
        clients.push(self.start(4, streams, writing::run_transactional));
        clients.push(self.start(5, streams, groups::run));
        clients
    }

    pub(crate) fn last_client(&self, streams: Streams) -> Box<dyn Application> {
        self.start(6, streams, last::run)
    }

    fn start<F: Future<Output = ()> + 'static>(
        &self,
        number: u64,
        streams: Streams,
        script: impl FnOnce(LinkClient) -> F,
    ) -> Box<dyn Application> {
        let (io, stream) = (Io::default(), streams.numbered("link-client", number));
        let client = LinkClient {
            plan: self.clone(),
            io: io.clone(),
            stream,
            last_value: number << 32,
            leader_epochs: Default::default(),
            decides_at: None,
        };
        Box::new(Script::new(io, script(client)))
    }
}

struct LinkClient {
    plan: LinkPlan,
    io: Io,
    stream: Stream,
    /// Above the source's keys and values.
    last_value: u64,
    /// As Kafka's clients do, it never returns to the leader of an older epoch.
    leader_epochs: [i32; PARTITIONS.len()],
    /// When an operator chooses between a group's two offsets.
    decides_at: Option<SimTime>,
}

impl LinkClient {
    fn observe(&self, observation: LinkObservation) {
        self.io.observe(Observation::Link(observation));
    }

    fn report(&self, index: usize, event: MirrorEvent) {
        self.observe(LinkObservation::Mirror(index, event));
    }

    fn count(&self, activity: &'static str) {
        self.io.observe(Observation::Activity(activity));
    }

    /// Ends an attempt with a pause, which is longer after a failure.
    async fn rest<T>(&mut self, attempt: Step<T>) -> Option<T> {
        if let Err(Stop::Wrong(guarantee, seen)) = &attempt {
            self.observe(LinkObservation::Malformed(guarantee, seen.clone()));
        }
        self.io
            .sleep(
                self.stream
                    .within(if attempt.is_ok() { 50..=500 } else { 200..=900 }),
            )
            .await;
        attempt.ok()
    }

    fn any_partition(&mut self) -> usize {
        self.stream.index(self.plan.source.borrow().ranges().len())
    }

    async fn any_broker(&mut self) -> Step<Connection> {
        self.io.connect(self.stream.index(self.plan.nodes)).await
    }

    async fn broker(&self, id: i32) -> Step<Connection> {
        self.io.connect(present(wire::node(id), "no leader")?).await
    }

    async fn leader(&mut self, at: usize) -> Step<Partition> {
        let (topic, index) = PARTITIONS[at];
        let found = topics::describe(&self.any_broker().await?, topic).await?;
        let found = present(
            found.iter().find(|it| it.partition_index == index),
            "the partition is unknown",
        )?;
        require(
            found.leader_epoch >= self.leader_epochs[at],
            "the metadata is stale",
        )?;
        self.leader_epochs[at] = found.leader_epoch;
        Ok(Partition {
            broker: self.broker(found.leader_id).await?,
            topic: topic.to_owned(),
            index,
            epoch: found.leader_epoch,
        })
    }

    async fn coordinator(&mut self, key: &str, key_type: i8) -> Step<Connection> {
        let request = message!(m::FindCoordinatorRequestData {
            key: text(key),
            key_type
        });
        let found = self.any_broker().await?.call(3, &request).await?;
        succeeded(found.error_code)?;
        self.broker(found.node_id).await
    }
}

fn present<T>(found: Option<T>, otherwise: &str) -> Step<T> {
    found.ok_or_else(|| Stop::Interrupted(otherwise.to_owned()))
}
