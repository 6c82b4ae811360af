//! The phases of a run: set up, safety, heal and settle, drain, judge.

mod audits;
mod compare;
mod healing;

pub use self::compare::{Difference, compare};
use self::healing::{converge, settle, settle_groups};
use crate::{
    capacities,
    checker::{self, Checkers, Findings, Moment, Phase, Verdict},
    cluster::{Cluster, service},
    digest::Digest,
    group::Protocol,
    history::Acks,
    model::ReferenceModel,
    node::NodeFactory,
    random::Streams,
    report::Report,
    scenario::{Producers, Scenario, SchemasTopic, schemas},
    time::SimTime,
    timeline::{Names, Timeline},
    trace::Trace,
    workload::{
        Drain, IdempotentProducer, Member, Operator, Producer, ProducerProfile, Reader,
        ReaderProfile, SetUp, ShippedConsumer, ShippedProducer, Target,
    },
};

const SETTLING_ROUNDS: usize = 3;

/// Checking and tracing options. None of them changes an event of the run, but `abandon_at` may end it early.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    /// Whether checkers are enabled.
    pub checkers: bool,
    /// How many lines of the trace are kept.
    pub trace_lines: usize,
    /// How many of them a report shows.
    pub shown_lines: usize,
    /// Whether the report of a run without a finding shows them too.
    pub always_shown: bool,
    /// Whether the digest after each event is kept.
    pub journal: bool,
    /// The event to describe in words.
    pub describe: Option<u64>,
    /// The run ends at this time with the finding `Abandoned`, unless it has ended before.
    pub abandon_at: SimTime,
}

impl Default for Watch {
    fn default() -> Self {
        Self {
            checkers: true,
            trace_lines: 4_000,
            shown_lines: 200,
            always_shown: false,
            journal: false,
            describe: None,
            abandon_at: SimTime::NEVER,
        }
    }
}

impl Watch {
    /// Records the whole run, with the state of every replica, for [`Report::html`].
    #[must_use]
    pub fn timeline() -> Self {
        Self {
            trace_lines: usize::MAX,
            shown_lines: 0,
            always_shown: true,
            ..Self::default()
        }
    }
}

pub(crate) fn run(scenario: &Scenario, seed: u64, factory: &NodeFactory, watch: &Watch) -> Report {
    run_around(scenario, seed, factory, watch, |cluster, _| cluster)
}

/// Runs a scenario whose fault phase ends with `extension`, which receives whether the set-up succeeded.
pub(crate) fn run_around(
    scenario: &Scenario,
    seed: u64,
    factory: &NodeFactory,
    watch: &Watch,
    extension: impl FnOnce(Cluster, bool) -> Cluster,
) -> Report {
    let (plan, scenario) = (scenario.plan.clone(), &scenario.limited());
    let streams = Scenario::streams(seed);
    let mut cluster = build(scenario, streams, factory, watch);
    let targets = scenario.targets();
    let ready = set_up(&mut cluster, scenario, streams);
    let mut unfinished = (!ready).then(|| {
        let status = cluster.client_status();
        format!("set-up did not end: {status}")
    });
    if ready {
        work(&mut cluster, scenario, streams, &targets);
    }
    let mut cluster = extension(cluster, ready);
    if ready {
        unfinished = settle(&mut cluster, scenario);
        if !failed(&cluster) {
            let undrained = drain(&mut cluster, scenario, streams, &targets);
            unfinished = unfinished.or(undrained);
            settle_groups(&mut cluster);
            // The final read opens and reads every log, which may start repairs.
            converge(&mut cluster);
            // During a leader change a group looks stuck, which ends a wait early.
            for _ in 0..SETTLING_ROUNDS {
                settle_groups(&mut cluster);
                converge(&mut cluster);
                if cluster.checkers().have_groups_settled(cluster.now()) {
                    break;
                }
            }
        }
    }
    let mut extra = Findings::default();
    if watch.checkers && !failed(&cluster) {
        if ready {
            cluster.judge();
        }
        if let Some(unfinished) = unfinished
            && !failed(&cluster)
        {
            let moment = Moment {
                at: cluster.now(),
                step: cluster.steps(),
            };
            Verdict::new("Rejoin", moment, &mut extra).fail(
                "a healthy cluster becomes ready within the settling time",
                unfinished,
            );
        }
    }
    if ready && extra.failed.is_empty() {
        audits::repeat(&mut cluster, scenario);
        service::check(&mut cluster);
        if !failed(&cluster) && cluster.inject_final_faults() {
            cluster.run(cluster.now().plus_millis(AFTERMATH_MS), |_| false);
        }
    }
    let report = close(scenario, (seed, factory), cluster, extra, watch);
    Report { plan, ..report }
}

/// Makes a cluster with its topics, in the safety phase, without clients.
pub(crate) fn start_cluster(
    scenario: &Scenario,
    seed: u64,
    factory: &NodeFactory,
    watch: &Watch,
) -> Cluster {
    let streams = Scenario::streams(seed);
    let mut cluster = build(scenario, streams, factory, watch);
    let ready = set_up(&mut cluster, scenario, streams);
    assert!(ready, "set-up did not end: {}", cluster.client_status());
    cluster.enter(Phase::Safety);
    cluster
}

fn build(scenario: &Scenario, streams: Streams, factory: &NodeFactory, watch: &Watch) -> Cluster {
    // An earlier run on this thread may have ended without a report.
    capacities::take_filled();
    let seats = scenario.seats(factory);
    let nodes = seats.iter().map(|(seat, _)| seat.id).collect();
    let mut model = ReferenceModel::new(scenario.partition_table(), &scenario.guarantees())
        .of_nodes(nodes, scenario.voters());
    model.voters = scenario.voter_nodes();
    let checkers = if watch.checkers {
        checker::all()
    } else {
        Vec::new()
    };
    let mut cluster = Cluster::new(
        streams,
        seats,
        &scenario.surroundings,
        Checkers::new(model, checkers)
            .with_applications(scenario.application_checkers())
            .without(scenario.omitted_check.as_deref()),
        Trace::new(watch.trace_lines),
    );
    if let Some(step) = watch.describe {
        cluster.describe(step);
    }
    cluster.abandon_at = watch.abandon_at;
    if watch.journal {
        cluster.keep_journal();
    }
    if scenario.sends_stale_twins {
        cluster.send_stale_twins();
    }
    cluster.set_budget(scenario.budget);
    cluster.size_volumes(&scenario.volumes);
    if scenario.is_strict() {
        cluster.enforce_fault_budget(scenario.compares_clocks());
    }
    // As they are created, so that a tiered one is recreated as such.
    let topics = scenario.all_topics().into_iter().map(|(topic, _)| topic);
    cluster.know_topics(topics.take(scenario.topics.len()).collect());
    cluster
}

fn set_up(cluster: &mut Cluster, scenario: &Scenario, streams: Streams) -> bool {
    cluster.enter(Phase::SetUp);
    let unmodelled = schemas::topic(scenario, SchemasTopic::Compacted);
    let topics = scenario
        .all_topics()
        .into_iter()
        .chain(unmodelled)
        .map(|(topic, _)| topic);
    let partition_table = scenario.partition_table();
    let client = SetUp::new(
        scenario.brokers,
        topics.collect(),
        partition_table
            .all()
            .map(|partition_ref| Target::new(&partition_table, partition_ref))
            .collect(),
        streams.stream("set-up"),
    );
    cluster.add_client(Box::new(client));
    scenario.configure_share_group(cluster);
    let limit = cluster.now().plus_millis(SET_UP_MS);
    let is_ready = |cluster: &Cluster| cluster.all_idle() && cluster.all_ready();
    // `run` notices late that a quiet cluster is ready, which would start a kit test's timeline half a minute in.
    let is_kit = !scenario.applications.foreign_topics.is_empty();
    let is_set_up = (is_kit && cluster.run(SimTime::from_millis(1_000), is_ready))
        || cluster.run(limit, is_ready);
    is_set_up
        && scenario.first_offset().is_none_or(|offset| {
            // Followers may learn of a topic after its leader.
            cluster.run(cluster.now().plus_millis(3_000), |_| false);
            cluster.start_logs_at(offset);
            cluster.run(cluster.now().plus_millis(SET_UP_MS), is_ready)
        })
}

fn work(cluster: &mut Cluster, scenario: &Scenario, streams: Streams, targets: &[Target]) {
    cluster.enter(Phase::Safety);
    cluster.set_plan(scenario.plan.clone());
    // The name of a recreated topic is ambiguous.
    let by_id = scenario.plan.recreates();
    let mut number = 0;
    for producers in &scenario.producers {
        for _ in 0..producers.count {
            number += 1;
            let stream = streams.numbered("producer", u64::from(number));
            let halvings = if scenario.volumes.is_empty() {
                0
            } else {
                number - 1
            };
            let own = &targets[..targets.len().div_ceil(1 << halvings)];
            let profile = profile(producers, own, by_id);
            let producer = Producer::new(number, scenario.nodes(), profile, stream);
            cluster.add_client(Box::new(producer));
        }
    }
    for reader in 0..scenario.readers + scenario.follower_readers {
        let number = u64::try_from(reader).unwrap_or(u64::MAX);
        let mut stream = streams.numbered("reader", number);
        let rack = scenario.rack(reader).filter(|_| reader >= scenario.readers);
        let profile = ReaderProfile {
            targets: targets.to_vec(),
            max_wait_ms: stream.within(1..=500),
            max_bytes: stream.magnitude(512..=1 << 20),
            pause_ms: (1, stream.magnitude(2..=200)),
            bounds_permille: if by_id { 0 } else { 200 },
            believes_followers: rack.is_some() && stream.one_in(2),
            rack,
            by_id,
        };
        let reader = Reader::new(reader, scenario.nodes(), profile, stream);
        cluster.add_client(Box::new(reader));
    }
    for operator in 0..scenario.operators {
        let number = u64::try_from(operator).unwrap_or(u64::MAX);
        let stream = streams.numbered("operator", number);
        let operator = Operator::new(operator, scenario.nodes(), targets.to_vec(), stream);
        cluster.add_client(Box::new(operator));
    }
    add_applications(cluster, scenario, streams, number);
    scenario.start_scripts(cluster, streams);
    let limit = cluster.now().plus_millis(scenario.safety_ms);
    cluster.run(limit, |_| false);
    let limit = cluster.now().plus_millis(scenario.patience_ms);
    let least = scenario.least_acknowledged;
    cluster.run(limit, |cluster| cluster.acknowledged() >= least);
}

/// `number` is that of the last producer so far.
fn add_applications(cluster: &mut Cluster, scenario: &Scenario, streams: Streams, mut number: u32) {
    let (applications, nodes) = (&scenario.applications, scenario.nodes());
    let targets = &scenario.application_targets();
    assert!(
        applications.is_empty() || !scenario.plan.recreates() || !targets.is_empty(),
        "idempotent producers and groups need a topic before the first that is recreated"
    );
    let mut next = || {
        number += 1;
        (number, streams.numbered("application", number.into()))
    };
    for producers in &applications.idempotent {
        for _ in 0..producers.count {
            let (number, stream) = next();
            let profile = profile(producers, targets, false);
            let mut producer = IdempotentProducer::new(number, nodes, profile, stream);
            producer.start_near_limits(scenario.small_limit().is_some());
            cluster.add_application(Box::new(producer));
        }
    }
    for _ in 0..applications.shipped_producers {
        let (number, stream) = next();
        let producer = ShippedProducer::new(
            number,
            scenario.addresses(),
            targets,
            scenario.planted,
            stream,
        );
        cluster.add_application(Box::new(producer));
    }
    for (index, group) in applications.groups.iter().enumerate() {
        let confirms = group.commit_confirms_member();
        for plan in &group.members {
            let (group, (_, stream)) = ((index, group.id.as_str()), next());
            cluster.add_member(match plan.protocol {
                Protocol::Shipped => Box::new(ShippedConsumer::new(
                    group,
                    confirms,
                    scenario.addresses(),
                    targets,
                    stream,
                )),
                _ => Box::new(Member::new(group, confirms, *plan, nodes, targets, stream)),
            });
        }
    }
}

fn profile(producers: &Producers, targets: &[Target], by_id: bool) -> ProducerProfile {
    ProducerProfile {
        targets: targets.to_vec(),
        acks: producers.acks,
        records: producers.records,
        padding: producers.padding,
        pause_ms: producers.pause_ms,
        in_flight: producers.in_flight,
        request_timeout_ms: 3_000,
        delivery_timeout_ms: 20_000,
        retries: producers.retries && producers.acks != Acks::None,
        by_id,
    }
}

fn drain(
    cluster: &mut Cluster,
    scenario: &Scenario,
    streams: Streams,
    targets: &[Target],
) -> Option<String> {
    cluster.enter(Phase::Drain);
    scenario.start_final_scripts(cluster, streams);
    let (partition_table, guarantees) = (scenario.partition_table(), scenario.guarantees());
    let mut readers = Vec::new();
    for target in targets {
        let number = u64::try_from(target.partition_ref.0).unwrap_or(u64::MAX);
        let stream = streams.numbered("drain", number);
        let reader = Drain::new(scenario.nodes(), target.clone(), stream);
        readers.push((target.partition_ref, cluster.add_client(Box::new(reader))));
    }
    let limit = cluster.now().plus_millis(scenario.drain_ms);
    let drained = cluster.run(limit, |cluster| {
        readers.iter().all(|(partition_ref, reader)| {
            let offline = cluster.offline_replicas(partition_table.partition(*partition_ref));
            let guarantee = guarantees[partition_ref.0];
            let model = cluster.checkers().model();
            let can_go_on = model.can_go_on(model.partition_table().newest(*partition_ref));
            let is_lost = offline + guarantee.min_isr > guarantee.replication_factor || !can_go_on;
            cluster.is_idle(*reader) || is_lost
        })
    });
    // Partitions that no longer accept writes are still read as far as possible.
    let limit = cluster.now().plus_millis(LOST_MS);
    cluster.run(limit, |cluster| {
        readers.iter().all(|(_, reader)| cluster.is_idle(*reader))
    });
    (!drained && !failed(cluster)).then(|| cluster.client_status())
}

fn close(
    scenario: &Scenario,
    (seed, factory): (u64, &NodeFactory),
    mut cluster: Cluster,
    extra: Findings,
    watch: &Watch,
) -> Report {
    let mut findings = cluster.checkers().findings().clone();
    findings.failed.extend(extra.failed);
    let sealed = cluster.seal();
    let mut digest = Digest::new();
    digest.word(sealed);
    for finding in &findings.failed {
        digest.bytes(finding.to_string().as_bytes());
    }
    let names = Names::new(
        &scenario.seats(factory),
        cluster.checkers().model().partition_table(),
    );
    let shown = (watch.always_shown || !findings.failed.is_empty()).then(|| cluster.trace());
    let (trace, fault_lane) = shown
        .map(|trace| {
            (
                trace.render(watch.shown_lines, &names),
                trace.faults_with(&names),
            )
        })
        .unwrap_or_default();
    let timeline = shown
        .filter(|_| watch.trace_lines > 0)
        .map(|trace| Timeline::new(trace, &names, findings.failed.first()));
    Report {
        test: scenario.test.clone(),
        command: None,
        explain_command: None,
        scenario: scenario.summary(seed),
        names,
        timeline,
        prints_trace: watch.always_shown || watch.shown_lines != Watch::default().shown_lines,
        filled: capacities::take_filled(),
        seed,
        plan: scenario.plan.clone(),
        tally: cluster.tally(),
        activity: cluster.activity().clone(),
        simulated: cluster.now() - SimTime::START,
        steps: cluster.steps(),
        digest: digest.value(),
        trace,
        fault_lane,
        journal: cluster.take_journal(),
        described: cluster.take_description(),
        findings,
    }
}

fn failed(cluster: &Cluster) -> bool {
    !cluster.checkers().findings().failed.is_empty()
}

/// The time limit for reading partitions that have no guarantee left.
const LOST_MS: u64 = 10_000;

/// Covers several elections, in which wiped voters could bootstrap a second cluster.
const AFTERMATH_MS: u64 = 20_000;
const SET_UP_MS: u64 = 60_000;
