//! Forces a quorum on the disks of a finished run, and reads its partitions again.
//!
//! That breaks Raft's invariants on purpose, so the recovered nodes are a [copy](super::copy) that only clients judge.

use std::{cell::RefCell, collections::BTreeMap, ops::Range, rc::Rc};

use seedlog_core::time::{Instant, Now};

use super::{Cluster, copy, inject::Effect};
use crate::{
    batch::SeenRecord,
    client::{Client, ClientInput, ClientOutput},
    disk::Survival,
    history::{Note, PartitionRef},
    plan::{Fault, node_id},
    workload::{Drain, Target},
};

const CHECKER: &str = "ForcedQuorum";
const RECOVERY_MS: u64 = 120_000;

pub(super) fn inject(cluster: &mut Cluster, survivor: usize) -> Effect {
    let model = cluster.checkers.model();
    let is_possible = model.is_whole() && model.is_voter(survivor) && cluster.all_ready();
    let disks = copy::snapshots(cluster).filter(|_| is_possible);
    let Some(mut recovered) = disks.and_then(|it| copy::of(cluster, it, Some(survivor))) else {
        return Effect::None;
    };
    recovered.stores.right.objects = cluster.stores.right.objects.clone();
    bring_back_the_others(&mut recovered, survivor);
    let survives = |it: &PartitionRef| {
        model.drained_bounds(*it).is_some() && model.in_sync_at_last_commit(*it).contains(&survivor)
    };
    let required = Vec::from_iter(
        model
            .partition_table()
            .of_clients()
            .filter(survives)
            .map(Required::all),
    );
    if required.is_empty() {
        return Effect::None;
    }
    read_again(
        cluster,
        &mut recovered,
        &required,
        (
            CHECKER,
            "a partition with a surviving in-sync replica keeps its records",
        ),
    );
    Effect::Now
}

/// The records of the finished run that a copy must serve.
pub(super) struct Required {
    pub(super) partition_ref: PartitionRef,
    pub(super) offsets: Range<i64>,
    pub(super) except: Vec<Range<i64>>,
}

impl Required {
    pub(super) const fn all(partition_ref: PartitionRef) -> Self {
        Self {
            partition_ref,
            offsets: 0..i64::MAX,
            except: Vec::new(),
        }
    }
}

pub(super) fn read_again(
    cluster: &mut Cluster,
    recovered: &mut Cluster,
    required: &[Required],
    (checker, guarantee): (&'static str, &str),
) {
    let reads = Vec::from_iter(required.iter().map(|it| {
        let (read, stream) = (Rc::default(), cluster.streams.stream("forced-quorum"));
        let target = Target::new(cluster.checkers.model().partition_table(), it.partition_ref);
        recovered.add_client(Box::new(Reader(
            Drain::new(cluster.hosts.len(), target, stream),
            Rc::clone(&read),
        )));
        read
    }));
    let is_serving = recovered.run(recovered.now().plus_millis(RECOVERY_MS), |it| {
        it.all_ready() && it.all_idle()
    });
    cluster.engine.fold(recovered.engine.digest());
    if !is_serving {
        let failed = recovered.checkers.findings().failed.first();
        let seen = failed.map_or_else(
            || {
                format!(
                    "{}; exits: {:?}",
                    recovered.client_status(),
                    recovered.tally.last_words
                )
            },
            ToString::to_string,
        );
        return cluster.fail(
            checker,
            &format!("all nodes return and serve, and {guarantee}"),
            seen,
        );
    }
    // Retention has gone on.
    let end = cluster.now().plus_millis(recovered.now().as_millis());
    (0..cluster.hosts.len()).for_each(|node| cluster.checkers.model_mut().see_timer(node, end));
    if let Some(seen) = required
        .iter()
        .zip(reads)
        .find_map(|(it, read)| difference(cluster, it, &read.borrow()))
    {
        cluster.fail(checker, guarantee, seen);
    }
}

/// Each returns with its old disk or an empty one. The survivor, on which all rely, may lose power once.
pub(super) fn bring_back_the_others(recovered: &mut Cluster, survivor: usize) {
    if recovered.chance.one_in(2) {
        let until = recovered
            .now()
            .plus_millis(recovered.chance.magnitude(1..=2_000));
        recovered.run(until, |_| false);
        recovered.inject(&Fault::power_loss(survivor, 10, Survival::Scattered));
    }
    for node in (0..recovered.hosts.len()).filter(|it| *it != survivor) {
        recovered.run(recovered.now().plus_millis(5_000), |_| false);
        if recovered.chance.one_in(2) {
            recovered.replace_disk(node);
        }
        recovered.inject(&Fault::Join {
            node: node_id(node),
        });
    }
}

fn difference(
    cluster: &Cluster,
    required: &Required,
    read: &BTreeMap<i64, SeenRecord>,
) -> Option<String> {
    let (
        model,
        Required {
            partition_ref,
            offsets,
            except,
        },
    ) = (cluster.checkers.model(), required);
    let is_required =
        |offset| offsets.contains(offset) && !except.iter().any(|it| it.contains(offset));
    let mut kept = model
        .drained(*partition_ref)
        .range(model.deletable(*partition_ref)..);
    let (offset, _) =
        kept.find(|(offset, record)| is_required(*offset) && read.get(offset) != Some(record))?;
    Some(format!(
        "offset {offset} of {} has {:?}",
        model.partition_table().partition(*partition_ref),
        read.get(offset)
    ))
}

/// Keeps what it reads to itself, since a copy has no model of the partitions.
#[derive(Debug)]
struct Reader(Drain, Rc<RefCell<BTreeMap<i64, SeenRecord>>>);

impl Client for Reader {
    fn handle(&mut self, now: Now, input: ClientInput) {
        self.0.handle(now, input);
    }

    fn poll_output(&mut self) -> Option<ClientOutput> {
        loop {
            let note = match self.0.poll_output()? {
                ClientOutput::Note(note) | ClientOutput::NoteOn(_, note) => note,
                output => return Some(output),
            };
            if let Note::Polled { records, .. } = note {
                self.1
                    .borrow_mut()
                    .extend(records.into_iter().map(|it| (it.offset, it)));
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }

    fn is_idle(&self) -> bool {
        self.0.is_idle()
    }

    fn status(&self) -> String {
        self.0.status()
    }
}
