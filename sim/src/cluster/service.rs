//! Service: under a [`LastingFault`], users get what Kafka would give them, and status names the rest.
//!
//! A producer writes to the first topic throughout. A follower pauses once, and an operator lowers the topic's retention, which is
//! why this follows the final checks and the audits.

use std::collections::BTreeSet;

use super::{ClientId, Cluster, brokers};
use crate::{
    client::ClientInput,
    history::{Acks, PartitionRef},
    model::{
        clocks::true_ms,
        uploads::{self, Uploads},
    },
    plan::{Aim, Audit, Fault, LastingFault, Order, Trigger, node_id},
    workload::{Drain, Producer, ProducerProfile, Target},
};

const NAME: &str = "Service";
/// Counts the runs that pass.
const PASSED: &str = "lasting-fault-endured";

/// For each step. It exceeds `replica.lag.time.max.ms`, and is a hundred rounds of tiered storage.
const BOUND_MS: u64 = 50_000;
const POLL_MS: u64 = 250;
/// Longer than any grace period that a broker may have by default.
const OUTAGE_MS: u64 = 40_000;
/// Kafka keeps such a follower in the ISR. Seedlog removes it.
const FOLLOWER_PAUSE_MS: u64 = 2_000;
/// Under `SmallLimits` of 1, each is a block and four are a chunk. With 5 % errors, 1 of 8,000 reads of them all has none.
const LONG_SEGMENT_BATCHES: u64 = 700;
const SHORT_SEGMENT_BYTES: &str = "4096";
/// The numbers of the producers, above those of any scenario.
const STEADY_PRODUCER: u32 = 1_000;
const BURST_PRODUCER: u32 = 1_001;

/// A need that the cluster did not meet.
#[derive(Debug)]
struct Unmet {
    guarantee: &'static str,
    seen: String,
}

type Step = Result<(), Unmet>;

/// The records of a partition that have to go.
#[derive(Clone, Copy, Debug)]
struct Prefix {
    partition_ref: PartitionRef,
    end: i64,
}

/// Does nothing unless the plan has a lasting fault and no other fault has outlasted the healing.
pub(crate) fn check(cluster: &mut Cluster) {
    let mut late = cluster.plan.waiting_for(&Trigger::End);
    late.retain(|index| matches!(cluster.plan.faults[*index].planned.what, Fault::Lasting(_)));
    let has_fault = !late.is_empty() || !cluster.disasters.lasting.active.is_empty();
    if !has_fault || has_failed(cluster) || !cluster.checkers.model().is_whole() {
        return;
    }
    match use_cluster(cluster, &late) {
        _ if has_failed(cluster) => {}
        Ok(()) => *cluster.tally.events.entry(PASSED).or_default() += 1,
        Err(unmet) => cluster.fail(NAME, unmet.guarantee, unmet.seen),
    }
}

/// `late` are the plan's faults that need a whole cluster to begin.
fn use_cluster(cluster: &mut Cluster, late: &[usize]) -> Step {
    let (began, targets) = (cluster.now(), first_topic(cluster));
    let isrs = "every ISR becomes whole while clients write";
    eventually(cluster, isrs, 0, short_isr)?;
    configure(cluster, "internal.segment.bytes", SHORT_SEGMENT_BYTES)?;
    if has(cluster, |fault| {
        matches!(fault, LastingFault::WrongClocks { .. })
    }) {
        configure(cluster, "message.timestamp.after.max.ms", "3600000")?;
        configure(cluster, "message.timestamp.before.max.ms", "3600000")?;
    }
    // A leader notices a short pause only if it has records to send.
    let has_pauses = has(cluster, |fault| {
        matches!(fault, LastingFault::Pauses { .. })
    });
    let pause_ms = if has_pauses { 40 } else { 200 };
    let producer = produce(cluster, STEADY_PRODUCER, &targets, pause_ms);
    if has(cluster, |fault| {
        matches!(fault, LastingFault::FlakyStore { .. })
    }) {
        free_long_segment(cluster, &targets[0])?;
    }
    let delay_ms = lower_retention(cluster)?;
    for index in late {
        cluster.fire(*index);
    }
    pass(cluster, 5_000);
    pause_follower(cluster);
    if has(cluster, |fault| *fault == LastingFault::NoQuorum) {
        pass(cluster, OUTAGE_MS);
    }
    let prefixes: Vec<Prefix> = (targets.iter())
        .map(|target| due_prefix(cluster, target.partition_ref))
        .collect();
    eventually(cluster, isrs, 0, short_isr)?;
    confirm_store(cluster);
    let shrinks = "the disks and the store shrink to the retention";
    eventually(cluster, shrinks, delay_ms, |cluster| {
        let left = |prefix| on_disk(cluster, prefix).or_else(|| in_store(cluster, prefix));
        prefixes.iter().copied().find_map(left)
    })?;
    run_audits(cluster)?;
    let status = "status names a lasting fault that needs an operator, and no other";
    eventually(cluster, status, 0, wrong_status)?;
    cluster.feed_client(producer.0, ClientInput::WindDown);
    await_clients(cluster, &[producer])?;
    // A writer and a retention of a few segments can outrun a reader for ever, as on Kafka.
    read_all(cluster, &targets)?;
    let mut writes = cluster.checkers.model().writes();
    match writes.find(|(_, write)| write.invoked >= began && write.acked.is_none()) {
        Some((id, write)) => Err(Unmet {
            guarantee: "every acks=all write is acknowledged",
            seen: format!("write {} ended with {:?}", id.0, write.outcome),
        }),
        None => Ok(()),
    }
}

fn has_failed(cluster: &Cluster) -> bool {
    !cluster.checkers.findings().failed.is_empty()
}

fn has(cluster: &Cluster, is_wanted: impl Fn(&LastingFault) -> bool) -> bool {
    cluster.disasters.lasting.active.iter().any(is_wanted)
}

fn pass(cluster: &mut Cluster, millis: u64) {
    cluster.run(cluster.now().plus_millis(millis), |_| false);
}

/// Waits for the bound and `delay_ms` until `obstacle` finds nothing.
fn eventually(
    cluster: &mut Cluster,
    guarantee: &'static str,
    delay_ms: u64,
    obstacle: impl Fn(&Cluster) -> Option<String>,
) -> Step {
    let (since, bound_ms) = (cluster.now(), BOUND_MS + delay_ms);
    while let Some(seen) = obstacle(cluster) {
        if cluster.now() >= since.plus_millis(bound_ms) || has_failed(cluster) {
            let seen = format!("after {} s, {seen}", bound_ms / 1_000);
            return Err(Unmet { guarantee, seen });
        }
        pass(cluster, POLL_MS);
    }
    Ok(())
}

/// Returns the partitions of the first topic, in its latest incarnation.
fn first_topic(cluster: &Cluster) -> Vec<Target> {
    let partition_table = cluster.checkers.model().partition_table();
    let count = usize::try_from(cluster.topics[0].partitions).unwrap_or(1);
    let target = |index| Target::new(partition_table, partition_table.newest(PartitionRef(index)));
    (0..count).map(target).collect()
}

fn configure(cluster: &mut Cluster, name: &str, value: &str) -> Step {
    cluster.order(&Order::Configure {
        partition_ref: 0,
        name: name.to_owned(),
        value: value.to_owned(),
    });
    let client = ClientId(cluster.visitors.len() - 1);
    eventually(cluster, "a topic can be configured", 0, |cluster| {
        let image = cluster.checkers.model().committed_image();
        let known = image.topic_configs(&cluster.topics[0].name).get(name);
        let is_done = cluster.is_idle(client) && known.is_some_and(|known| known == value);
        (!is_done).then(|| format!("{name} is {known:?} instead of {value}"))
    })?;
    // The brokers learn of it after the controller.
    pass(cluster, 500);
    Ok(())
}

/// Starts a producer whose batches have about 550 bytes.
fn produce(cluster: &mut Cluster, number: u32, targets: &[Target], pause_ms: u64) -> ClientId {
    let profile = ProducerProfile {
        targets: targets.to_vec(),
        acks: Acks::All,
        records: (5, 5),
        padding: (85, 85),
        pause_ms: (pause_ms / 4, pause_ms),
        in_flight: 5,
        request_timeout_ms: 10_000,
        delivery_timeout_ms: 20_000,
        retries: true,
        by_id: false,
    };
    let stream = cluster.streams.numbered("producer", number.into());
    let producer = Producer::new(number, brokers(cluster), profile, stream);
    cluster.add_client(Box::new(producer))
}

/// Writes a segment that takes many requests to upload and to read back.
fn free_long_segment(cluster: &mut Cluster, target: &Target) -> Step {
    for (name, value) in [
        ("retention.ms", "-1"),
        ("retention.bytes", "-1"),
        ("local.retention.ms", "-2"),
        ("local.retention.bytes", "0"),
        ("segment.ms", "3600000"),
        ("internal.segment.bytes", "10000000"),
    ] {
        configure(cluster, name, value)?;
    }
    let wanted = cluster.acknowledged() + LONG_SEGMENT_BATCHES;
    let producer = produce(cluster, BURST_PRODUCER, std::slice::from_ref(target), 4);
    eventually(cluster, "clients are served", 0, |cluster| {
        (cluster.acknowledged() < wanted).then(|| cluster.client_status())
    })?;
    cluster.feed_client(producer.0, ClientInput::WindDown);
    configure(cluster, "internal.segment.bytes", SHORT_SEGMENT_BYTES)?;
    // The next write rolls the segment.
    pass(cluster, 3_000);
    let prefix = due_prefix(cluster, target.partition_ref);
    let guarantee = "the disks shrink to the local retention";
    eventually(cluster, guarantee, 0, |cluster| on_disk(cluster, prefix))
}

/// Returns by how many milliseconds the brokers' clocks may delay the deletions.
fn lower_retention(cluster: &mut Cluster) -> Result<u64, Unmet> {
    let now = cluster.now();
    let clocks = || cluster.hosts.iter().map(|host| &host.clock);
    // As on Kafka, a record that a wrong clock has stamped keeps all later ones.
    let has_wrong_stamps = clocks()
        .take(brokers(cluster))
        .any(|clock| clock.is_wrong(now));
    let errors = clocks().map(|clock| clock.read_right(now).abs_diff(true_ms(now)));
    let delay_ms = 2 * errors.max().unwrap_or(0);
    if has_wrong_stamps || cluster.chance.one_in(2) {
        configure(cluster, "retention.bytes", "8192").map(|()| 0)
    } else {
        configure(cluster, "retention.ms", "3000").map(|()| delay_ms)
    }
}

/// A broker that has started on a full store may belong to a copy. The operator knows better, and does what the status asks for.
pub(crate) fn confirm_store(cluster: &mut Cluster) {
    let machines = (cluster.hosts.iter()).filter_map(|host| host.machine.as_ref());
    let mut conditions = machines.flat_map(|node| node.conditions());
    if !cluster.stores.right.is_full || !conditions.any(|it| it.kind.name() == "store_not_owned") {
        return;
    }
    let operator = Vec::from_iter(cluster.audit(Audit::Takeover, 0, true));
    if let Err(unmet) = await_clients(cluster, &operator)
        && !has_failed(cluster)
    {
        cluster.fail(NAME, unmet.guarantee, unmet.seen);
    }
}

fn pause_follower(cluster: &mut Cluster) {
    if let Some(node) = cluster.aim(Aim::Follower {
        partition_ref: 0,
        nth: 0,
    }) {
        // This replaces a short pause that it may be in.
        cluster.hosts[node].paused_until = None;
        let for_ms = FOLLOWER_PAUSE_MS;
        let fault = Fault::Pause {
            node: node_id(node),
            for_ms,
        };
        cluster.trace.push_fault(cluster.moment(), &fault, false);
        cluster.inject(&fault);
        pass(cluster, for_ms + 1_000);
    }
}

fn short_isr(cluster: &Cluster) -> Option<String> {
    let mut topics = cluster.checkers.model().committed_image().topics();
    topics.find_map(|topic| {
        let mut partitions = topic.partitions().iter();
        let short = partitions.find(|state| state.isr.len() < state.replicas.len())?;
        Some(format!("{} has {short:?}", topic.name().as_str()))
    })
}

/// All records so far have to go. Kafka keeps those of a tiered topic that it cannot upload.
fn due_prefix(cluster: &Cluster, partition_ref: PartitionRef) -> Prefix {
    let model = cluster.checkers.model();
    let end = if cluster.stores.right.is_full {
        Uploads::of(model, partition_ref).committed_end()
    } else {
        let writes = model
            .writes()
            .filter(|(_, write)| write.partition_ref == partition_ref);
        let latest = writes
            .filter_map(|(_, write)| write.acked)
            .max_by_key(|(_, at)| *at);
        latest.map_or(0, |(acked, _)| acked.base)
    };
    Prefix { partition_ref, end }
}

fn on_disk(cluster: &Cluster, prefix: Prefix) -> Option<String> {
    let directory = cluster
        .checkers
        .model()
        .partition_table()
        .directory_name(prefix.partition_ref);
    (0..brokers(cluster)).find_map(|node| {
        let disk = cluster.disk(node);
        let oldest = disk.batches(disk.segments_in(&directory).next()?);
        let (first, last) = (oldest.first()?.base, oldest.last()?.last);
        (last < prefix.end)
            .then(|| format!("broker {} has {first}..={last} of {directory}", node + 1))
    })
}

fn in_store(cluster: &Cluster, prefix: Prefix) -> Option<String> {
    let model = cluster.checkers.model();
    let mut objects = cluster.stores.right.objects.iter();
    let (key, _) = objects.find(|(key, content)| {
        model.partition_of_object(key) == Some(prefix.partition_ref)
            && uploads::offsets_of(key, content).is_some_and(|offsets| offsets.end <= prefix.end)
    })?;
    Some(format!("{key} still exists"))
}

fn wrong_status(cluster: &Cluster) -> Option<String> {
    let machines = cluster
        .hosts
        .iter()
        .filter_map(|host| host.machine.as_ref());
    let conditions: Vec<_> = machines.flat_map(|node| node.conditions()).collect();
    let active = cluster.disasters.lasting.active.iter();
    let expected: BTreeSet<&str> = active
        .filter_map(|fault| match fault {
            LastingFault::FullStore => Some("store_failed"),
            LastingFault::WrongClocks { .. } => Some("clock"),
            LastingFault::NoQuorum => Some("quorum_lost"),
            LastingFault::Pauses { .. }
            | LastingFault::FlakyStore { .. }
            | LastingFault::Throttles => None,
        })
        .collect();
    let is_reported = |name: &str| conditions.iter().any(|known| known.kind.name() == name);
    // Other faults leave conditions of other kinds: skewed clocks, other defaults, failed mirrors.
    let transient = ["store_failed", "slow_follower", "quorum_lost"];
    let mut kinds = transient.iter().chain(&expected);
    kinds
        .any(|name| is_reported(name) != expected.contains(name))
        .then(|| format!("it has {conditions:?} instead of {expected:?}"))
}

/// Runs the restricted user, and has a new consumer read all that is left.
fn run_audits(cluster: &mut Cluster) -> Step {
    let mut clients = std::mem::take(&mut cluster.disasters.lasting.auditors);
    let tenant = (cluster.plan.faults.iter()).find_map(|fault| match fault.planned.what {
        Fault::Audit {
            audit: Audit::Tenant,
            partition_ref,
        } => Some(partition_ref),
        _ => None,
    });
    clients
        .extend(tenant.and_then(|partition_ref| cluster.audit(Audit::Tenant, partition_ref, true)));
    await_clients(cluster, &clients)
}

fn read_all(cluster: &mut Cluster, targets: &[Target]) -> Step {
    let mut clients = Vec::new();
    for target in targets {
        let stream = cluster
            .streams
            .numbered("reread", target.partition_ref.0 as u64);
        let reader = Drain::new(brokers(cluster), target.clone(), stream);
        clients.push(cluster.add_client(Box::new(reader)));
    }
    await_clients(cluster, &clients)
}

fn await_clients(cluster: &mut Cluster, clients: &[ClientId]) -> Step {
    eventually(cluster, "clients are served", 0, |cluster| {
        let is_done = clients.iter().all(|client| cluster.is_idle(*client));
        (!is_done).then(|| cluster.client_status())
    })
}
