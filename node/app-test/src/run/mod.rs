//! One run: start, faults, drain, verdict.

mod check;
mod drain;
mod estimate;
mod observe;
mod owners;
mod recovery;
mod schedule;
mod start;
mod verdict;

use std::{
    cell::Cell,
    collections::BTreeMap,
    fmt::Display,
    pin::pin,
    process::{Command, ExitStatus},
    sync::{Arc, Weak},
    time::Duration,
};

use seedlog_commands::output::print_note;
use seedlog_server::{
    client::{Admin, Client, connect},
    embedded::Cluster,
};
use tokio::{net::TcpListener, task::JoinSet, time};

use super::{
    TestArgs,
    activity::Activity,
    backlog::Sizing,
    brokers::listener,
    exercised::Exercised,
    feeder::{Feeder, Load},
    history::{Event, History},
    incarnation::Member,
    instances::{Directory, Instance, Process, tail},
    machine::MachineLoad,
    plan::Coverage,
    proxy::Proxy,
    recorder::Recorder,
    report::{FaultReport, RunReport, Wait},
    template::Template,
    timing::Timing,
};
use crate::{brokers, doubts};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time without a line of progress.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// The timeout for an event that may never occur.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the run cannot be judged.
pub(crate) type Result<T> = std::result::Result<T, String>;

#[derive(Default)]
pub(crate) struct Input {
    pub(crate) feeder: Option<Feeder>,
    pub(crate) load: Load,
    template: Template,
}

pub(crate) struct Run<'a> {
    pub(crate) args: &'a TestArgs,
    pub(crate) recorder: Arc<Recorder>,
    instances: Vec<Instance>,
    pub(crate) input: Input,
    pub(crate) timing: Timing,
    pub(crate) proxies: BTreeMap<String, Arc<Proxy>>,
    wait: Option<Wait>,
    client: Client,
    pub(crate) admin: Admin,
    pub(crate) cluster: Cluster,
    directory: Directory,
    faults: Vec<FaultReport>,
    /// The time and the instance of each exit that was not a kill.
    exits: Vec<(Duration, u16)>,
    /// The connections of the processes that ended since the last fault.
    ended: Vec<(u16, Weak<()>)>,
    tasks: JoinSet<()>,
    last_progress: Cell<Duration>,
    machine: MachineLoad,
}

/// Fails only if the cluster or the topics cannot be set up.
pub(crate) async fn run(args: &TestArgs, seed: u64, earlier: &Coverage) -> Result<RunReport> {
    let mut run = Run::on_unused_ports(args).await?;
    run.create_topics().await?;
    run.check_proxy_targets().await?;
    run.input.template =
        Template::prepare(args, &run.cluster).map_err(|error| error.to_string())?;
    let outcome = run.execute(seed, earlier).await;
    run.tasks.shutdown().await;
    if let Some(feeder) = run.input.feeder.take() {
        feeder.abort();
    }
    let (seconds, (coverage, untried)) = (run.now(), run.coverage(earlier));
    let doubt = run
        .recorder
        .read(|history| doubts::against_merging(args, history, &untried));
    let outcome = outcome.and_then(|judged| match doubt {
        Some(reason) if judged.findings.is_empty() => Err(reason),
        _ => Ok(judged),
    });

    let Run {
        recorder,
        instances,
        cluster,
        directory,
        faults,
        ..
    } = run;
    let last_exits = (1..)
        .zip(&instances)
        .filter_map(|(number, it)| Some((number, it.exits()?.clone())))
        .collect();
    drop((instances, cluster));
    let activity =
        recorder.read(|history| Activity::of(history, args, seconds, &run.input.load.backlogs()));
    let exercised =
        recorder.read(|it| Exercised::new(it, &faults, run.timing, args.workload.output_topics()));
    let has_passed = outcome.as_ref().is_ok_and(|it| it.findings.is_empty());
    let directory = (!has_passed || args.reports.keep).then(|| directory.keep());
    let (judged, reason) = outcome.map_or_else(
        |reason| (Default::default(), Some(reason)),
        |judged| (judged, None),
    );
    // A seed alone would start with the first faults again.
    let only = faults.iter().filter(|it| it.has_fired && !earlier.is_new());
    let only = Vec::from_iter(only.map(|it| it.entry.name.to_string()));
    Ok(RunReport {
        seed,
        repeat: args.repeat(seed, &only),
        exercised,
        coverage,
        untried,
        wait: run.wait,
        libraries: recorder.read(|it| it.libraries.clone()),
        seconds,
        reason,
        findings: judged.findings,
        totals: judged.totals,
        input_ids: judged.input_ids,
        faults,
        activity,
        exits: last_exits,
        directory,
    })
}

impl<'a> Run<'a> {
    async fn set_up(args: &'a TestArgs) -> std::result::Result<Self, Box<dyn std::error::Error>> {
        let (recorder, mut directory) = (Arc::new(Recorder::new()), Directory::create(args)?);
        let cluster =
            brokers::start(args, Arc::clone(&recorder), &directory.join("recordings")).await?;
        let mut tasks = JoinSet::new();
        if let Some(address) = args.listen {
            let socket = TcpListener::bind(address)
                .await
                .map_err(|error| format!("cannot listen on {address}: {error}"))?;
            tasks.spawn(brokers::forward(socket, cluster.addresses(listener(1))));
        }
        let mut proxies = start::proxies(args, &mut directory, &mut tasks).await?;
        proxies.extend(start::registry(args, &cluster, &mut directory, &mut tasks).await?);
        let client = connect(&cluster.bootstrap())?
            .with("client.id", "seedlog-test")
            .with("allow.auto.create.topics", false)
            .with("request.timeout.ms", 2000)
            .with(
                "default.api.timeout.ms",
                args.timeout().max(SHORT_TIMEOUT).as_millis(),
            );

        let instance = |number| {
            Instance::new(
                number,
                args,
                &cluster.addresses(listener(number)),
                &directory,
            )
        };
        let (instances, admin) = (
            (1..=args.instances).map(instance).collect(),
            client.admin()?,
        );
        Ok(Self {
            args,
            recorder,
            instances,
            input: Input::default(),
            timing: Timing::default(),
            proxies,
            wait: None,
            client,
            admin,
            cluster,
            directory,
            faults: Vec::new(),
            exits: Vec::new(),
            ended: Vec::new(),
            tasks,
            last_progress: Cell::default(),
            machine: MachineLoad::default(),
        })
    }

    pub(crate) fn now(&self) -> Duration {
        self.recorder.now()
    }

    pub(crate) fn sizing(&self) -> Sizing {
        let record_bytes = self.input.template.text_bytes();
        self.recorder
            .read(|it| Sizing::new(it, &self.timing, self.args, record_bytes))
    }

    pub(crate) fn progress(&self, what: impl Display) {
        print_note(format_args!("{:6.1} s  {what}", self.now().as_secs_f64()));
        self.last_progress.set(self.now());
    }

    /// Ends a long silence.
    pub(crate) fn remind(&self, awaited: &str, deadline: Duration) {
        if self.now() > self.last_progress.get() + SILENCE_MAX {
            let left = deadline.saturating_sub(self.now()).as_secs() + 1;
            self.progress(format_args!(
                "still waiting for {awaited}, up to {left} s more"
            ));
        }
    }

    pub(crate) fn instance(&mut self, number: u16) -> &mut Instance {
        &mut self.instances[usize::from(number - 1)]
    }

    /// Supervises the processes until a future completes.
    pub(crate) async fn during<T>(&mut self, future: impl Future<Output = T>) -> Result<T> {
        let mut future = pin!(future);
        loop {
            self.supervise().await?;
            if let Ok(output) = time::timeout(POLL_INTERVAL, &mut future).await {
                return Ok(output);
            }
        }
    }

    /// Supervises the processes until a condition holds, and returns whether it did in time.
    pub(crate) async fn wait(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Result<bool> {
        let deadline = self.now() + timeout;
        while !condition(self) {
            if self.now() >= deadline {
                return Ok(false);
            }
            if timeout >= SHORT_TIMEOUT {
                self.remind("the application", deadline);
            }
            self.supervise().await?;
            time::sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }

    pub(crate) async fn wait_for(
        &mut self,
        timeout: Duration,
        condition: impl Fn(&History) -> bool,
    ) -> Result<bool> {
        self.wait(timeout, |run| run.recorder.read(&condition))
            .await
    }

    pub(crate) async fn await_exit(&mut self, number: u16, timeout: Duration) -> Result<bool> {
        self.wait(timeout, |run| {
            !run.instances[usize::from(number - 1)].is_running()
        })
        .await
    }

    pub(crate) async fn sleep(&mut self, duration: Duration) -> Result<()> {
        self.during(time::sleep(duration)).await
    }

    async fn supervise(&mut self) -> Result<()> {
        self.recorder.check_limits()?;
        self.cluster
            .check_alive()
            .map_err(|error| error.to_string())?;
        if let Some(feeder) = self.input.feeder.take_if(|feeder| feeder.has_failed()) {
            feeder.finish().await?;
        }
        for number in 1..=self.args.instances {
            if let Some(status) = self.instance(number).supervise()? {
                self.progress(format_args!(
                    "instance {number} exited ({status}), and is restarted"
                ));
                self.recorder.on_event(number, Event::Exit);
                self.kill(number);
                self.exits.push((self.now(), number));
            }
        }
        Ok(())
    }

    /// Kills an instance, which restarts unless it was terminated.
    pub(crate) fn kill(&mut self, number: u16) {
        self.instance(number).kill();
        let process = self.recorder.on_restart(number);
        let connections = Arc::downgrade(&process.connections);
        // The successor of a static member takes its place without a rebalance.
        self.expire(
            process.members.into_iter().filter(|it| !it.is_static),
            &connections,
        );
        self.ended.push((number, connections));
    }

    /// Ends the members' sessions, so that a run does not wait for the application's session timeout.
    /// It waits for `connections` to close: a process that survived its kill could hide that by exiting on its expiry.
    pub(crate) fn expire(
        &mut self,
        members: impl IntoIterator<Item = Member>,
        connections: &Weak<()>,
    ) {
        while self.tasks.try_join_next().is_some() {}
        for member in members {
            let (bootstrap, connections) =
                (brokers::bootstrap(&self.cluster), Weak::clone(connections));
            self.tasks.spawn(async move {
                while connections.strong_count() > 0 {
                    time::sleep(POLL_INTERVAL).await;
                }
                brokers::expire(bootstrap, member).await;
            });
        }
    }

    fn shell(&self, script: &str) -> Command {
        self.directory
            .shell(script, 0, &self.cluster.addresses(listener(0)))
    }

    /// Runs --setup or --check while no instance does. Returns its status and its last lines.
    async fn run_command(
        &self,
        name: &str,
        command: &mut Command,
    ) -> Result<(ExitStatus, Vec<String>)> {
        self.progress(format_args!("running the {name}"));
        let (log, deadline) = (
            self.directory.join(&format!("{name}.log")),
            self.now() + self.args.timeout(),
        );
        let mut process = Process::spawn(command, &log)
            .map_err(|error| format!("cannot start the {name}: {error}"))?;
        while self.now() < deadline {
            if let Some(status) = process.exit_status() {
                return Ok((status, tail(&log)));
            }
            time::sleep(POLL_INTERVAL).await;
        }
        Err(format!(
            "the {name} did not exit within {} s",
            self.args.timeout
        ))
    }
}
