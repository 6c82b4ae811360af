//! Clients of different speeds compete for one broker's memory and caches. A full broker may be slow, and nothing else.
//!
//! Writers fill a topic, and readers read it. Some readers start over until the last one has finished, and some clients stop in
//! the middle of a frame. Under faults the crowd is only load; in the healed cluster its expectations are checked, and admin
//! clients follow the readers.

mod describing;
mod reading;
mod writing;

use std::cell::Cell;

use seedlog_core::protocol::messages as m;

use self::{reading::Reader, writing::Transaction};
use super::{
    Auditor,
    script::{Connection, Io, LinkSpeed, Step, Stop, Task, join_all, succeeded},
    topics,
};
use crate::{
    application::Observation,
    audit::Basis,
    random::{Stream, Streams},
    share, transaction,
};

/// The longest that a client may get nothing. All other clients together need under a minute for one turn each.
const TURN_MS: u64 = 180_000;
/// Downloads may be this many times the delivered bytes, plus one block for each client that reads nothing, and for each smaller piece
/// that a slow reader takes.
const DOWNLOAD_RATIO_MAX: u64 = 4;
const PARTITION_BYTES: usize = 450_000;
const BATCHES_MAX: usize = 24;
const SEGMENT_BATCHES: usize = 5;
/// Enough to upload the segments, to read them back and to delete them locally.
const TIERING_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Compacted,
    Transactional,
    Tiered,
}

impl Kind {
    const fn activity(self) -> &'static str {
        match self {
            Self::Plain => "crowd-on-plain-topic",
            Self::Compacted => "crowd-on-compacted-topic",
            Self::Transactional => "crowd-on-transactional-topic",
            Self::Tiered => "crowd-on-tiered-topic",
        }
    }
}

/// What the clients of one attempt share.
struct Crowd {
    io: Io,
    /// Leads all partitions.
    node: usize,
    topic: String,
    kind: Kind,
    partitions: i32,
    /// Each partition gets this many batches, with one record each.
    batches: i64,
    record_bytes: usize,
    is_healed: bool,
    /// The readers that have yet to see all their records.
    unfinished: Cell<usize>,
    delivered_bytes: Cell<u64>,
    /// The size of the blocks that slow readers have taken pieces of, once for each piece.
    revisited_bytes: Cell<u64>,
}

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let crowd = &Crowd::draw(auditor);
    (auditor.basis, auditor.has_topic) = (Basis::Nothing, true);
    crowd.create_topic(auditor.plan.nodes).await?;
    let transaction = match crowd.kind {
        Kind::Transactional => Some(Transaction::begin(auditor).await?),
        _ => None,
    };
    let has_share_groups = crowd.is_healed && auditor.plan.has_topic(share::STATE_TOPIC);
    let mut readers = Vec::new();
    for number in 0..auditor.stream.within(4..=10) {
        let mut reader = Reader::draw(crowd, &mut auditor.stream);
        if has_share_groups && auditor.stream.one_in(2) {
            reader.join_share_group(auditor, number).await?;
        }
        readers.push(reader);
    }
    crowd.unfinished.set(readers.len());

    // The readers of a tiered topic come when the records have left the disk. The others follow the writers.
    let writers = writing::run(
        crowd,
        transaction,
        Streams::new(auditor.stream.word()).stream("writers"),
    );
    let mut tasks: Vec<Task<'_>> = Vec::new();
    if crowd.kind == Kind::Tiered {
        writers.await?;
        crowd.io.sleep(TIERING_MS).await;
    } else {
        tasks.push(Box::pin(writers));
    }
    let downloaded_before = auditor.plan.downloaded.get();
    let stalled = auditor.stream.below(3);
    let mut connections = Vec::new();
    for _ in 0..stalled {
        connections.push(reading::stop_reading(crowd).await?);
    }
    tasks.extend(readers.into_iter().map(|it| Box::pin(it.run()) as Task<'_>));
    join_all(tasks).await?;
    let downloaded = auditor.plan.downloaded.get() - downloaded_before;
    reading::seek_by_time(crowd).await?;
    if crowd.is_healed {
        describing::run(crowd, &mut auditor.stream).await?;
    }

    let delivered = crowd.delivered_bytes.get();
    let unread = stalled * (PARTITION_BYTES as u64) * crowd.partitions as u64;
    crowd.expect(
        downloaded <= DOWNLOAD_RATIO_MAX * delivered + unread + crowd.revisited_bytes.get(),
        "downloads stay within a small multiple of the delivered bytes",
        || format!("{downloaded} bytes downloaded for {delivered}"),
    )?;
    crowd
        .io
        .observe(Observation::Activity(crowd.kind.activity()));
    Ok(())
}

impl Crowd {
    fn draw(auditor: &mut Auditor) -> Self {
        let (plan, stream) = (&auditor.plan, &mut auditor.stream);
        let mut kinds = vec![Kind::Plain, Kind::Compacted, Kind::Compacted];
        if plan.has_store {
            kinds.extend([Kind::Tiered; 12]);
        }
        // A transaction that a fault has interrupted would outlast the run.
        if plan.must_complete && plan.has_topic(transaction::STATE_TOPIC) {
            kinds.extend([Kind::Transactional; 3]);
        }
        let record_bytes = *stream.pick(&[3_000, 20_000, 70_000, 70_000, 150_000]);
        Self {
            io: auditor.io.clone(),
            node: stream.index(plan.nodes),
            topic: auditor.name.clone(),
            kind: *stream.pick(&kinds),
            partitions: stream.within(2..=6) as i32,
            batches: (PARTITION_BYTES / record_bytes).clamp(SEGMENT_BATCHES + 1, BATCHES_MAX)
                as i64,
            record_bytes,
            is_healed: plan.must_complete,
            unfinished: Cell::new(0),
            delivered_bytes: Cell::new(0),
            revisited_bytes: Cell::new(0),
        }
    }

    async fn create_topic(&self, nodes: usize) -> Step {
        let segment_bytes = (SEGMENT_BATCHES * (self.record_bytes + 100)).to_string();
        let mut configs = vec![
            ("min.insync.replicas", "1"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            ("max.message.bytes", "200000"),
            ("internal.segment.bytes", &segment_bytes),
        ];
        configs.extend_from_slice(match self.kind {
            Kind::Plain | Kind::Transactional => &[("cleanup.policy", "delete")],
            Kind::Compacted => &[("cleanup.policy", "compact")],
            Kind::Tiered => &[
                ("remote.storage.enable", "true"),
                ("local.retention.bytes", "0"),
            ],
        });

        let replicas = (0..nodes.min(2)).map(|step| ((self.node + step) % nodes) as i32 + 1);
        let assign = |partition_index| {
            message!(m::CreatableReplicaAssignment {
                partition_index,
                broker_ids: replicas.clone().collect()
            })
        };
        let mut request = topics::creation(&self.topic, -1, -1, &configs);
        request.topics[0].assignments = (0..self.partitions).map(assign).collect();
        let broker = self.io.connect(self.node).await?;
        succeeded(topics::create(&broker, &request).await?)?;
        topics::await_partitions(&broker, &self.topic, self.partitions as usize).await
    }

    async fn connect(&self, speed: LinkSpeed) -> Step<Connection> {
        self.io.connect_at(self.node, speed).await
    }

    /// Under faults, an unmet expectation only ends the attempt.
    fn expect(&self, holds: bool, guarantee: &'static str, seen: impl Fn() -> String) -> Step {
        let seen = || {
            format!(
                "{} ({:?}, records of {} bytes)",
                seen(),
                self.kind,
                self.record_bytes
            )
        };
        match (holds, self.is_healed) {
            (true, _) => Ok(()),
            (false, true) => Err(Stop::Wrong(guarantee, seen())),
            (false, false) => Err(Stop::Interrupted(seen())),
        }
    }

    /// A client that reads its responses gets each of them.
    fn responded<T>(&self, response: Step<T>) -> Step<T> {
        self.expect(
            !matches!(response, Err(Stop::Interrupted(_))),
            "a client that makes progress is neither cut off nor left without a response",
            || "the connection closed, or stayed silent".to_owned(),
        )?;
        response
    }
}

fn draw_speed(stream: &mut Stream) -> LinkSpeed {
    *stream.pick(&LinkSpeed::ALL)
}
