//! One run of a test: its thread, its madsim runtime, and the task that advances the cluster.

use std::{
    collections::BTreeSet,
    future::poll_fn,
    panic::resume_unwind,
    pin::{Pin, pin},
    rc::Rc,
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc},
    task::Poll,
    thread,
    time::Duration,
};

use madsim::time::sleep;
use seedlog_client::{Client, ErrorCode};

use super::{
    Sim, Simulation, TestResult,
    failure::with_causes,
    faults::{Faults, Injected},
    process::VirtualClock,
    simulation::is_checked,
    tokio_support::with_seeded_select,
    world::{self, Problem, TEST_NAME, World},
};
use crate::{
    broker::real_brokers,
    guard::guard,
    report::Report,
    run::{Watch, run_around},
};

/// As large as a main thread's: unoptimised futures are big.
const STACK_BYTES: usize = 8 << 20;

pub(super) type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

pub(super) struct Test {
    pub(super) simulation: Simulation,
    pub(super) body: Box<dyn Fn(Sim) -> LocalFuture<TestResult> + Send + Sync>,
}

#[derive(Default)]
pub(super) struct Execution {
    /// `None` if a task blocked the thread.
    pub(super) report: Option<Report>,
    pub(super) problem: Option<Problem>,
    pub(super) faults: Vec<Injected>,
}

impl Execution {
    /// Identifies the failure across runs; `None` if the run passed.
    pub(super) fn signature(&self) -> Option<&str> {
        let own = self
            .problem
            .as_ref()
            .map(|problem| problem.signature.as_str());
        own.or_else(|| self.report.as_ref()?.failed_checker())
    }

    pub(super) fn random_faults(&self) -> Vec<u64> {
        self.faults
            .iter()
            .filter_map(|fault| fault.number)
            .collect()
    }
}

/// Shows the waiting thread whether the simulation advances.
#[derive(Clone, Debug, Default)]
pub(super) struct Watchdog(Arc<Mutex<Progress>>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// `None` while no code of the user's can run.
    turn: Option<u64>,
    /// The process that is being polled.
    pub(super) process: Option<Arc<str>>,
}

impl Watchdog {
    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs a seed with `only` these random faults. It takes a new thread, because madsim seeds the hashers of `std` once per thread.
pub(super) fn execute(
    test: &Arc<Test>,
    seed: u64,
    only: Option<BTreeSet<u64>>,
    watch: Watch,
) -> Execution {
    let (limit, watchdog) = (test.simulation.stall_limit, Watchdog::default());
    let (alive, ended) = mpsc::channel::<()>();
    let (test, watched) = (Arc::clone(test), watchdog.clone());
    let thread = thread::Builder::new()
        .stack_size(STACK_BYTES)
        .spawn(move || {
            let _alive = alive;
            simulate(test, seed, only, watch, &watched)
        });
    let thread =
        thread.expect("a simulation needs a thread, and cannot run inside another simulation");
    let mut before = Progress::default();
    while ended.recv_timeout(limit) == Err(mpsc::RecvTimeoutError::Timeout) {
        let now = watchdog.progress().clone();
        if now.turn.is_some() && now.turn == before.turn {
            let process = now.process.as_deref().unwrap_or("a task");
            let text = format!(
                "{process} has not yielded for {limit:?} of real time: it blocks the thread, or loops without waiting"
            );
            return Execution {
                problem: Some(Problem::new(text)),
                ..Execution::default()
            };
        }
        before = now;
    }
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

fn simulate(
    test: Arc<Test>,
    seed: u64,
    only: Option<BTreeSet<u64>>,
    watch: Watch,
    watchdog: &Watchdog,
) -> Execution {
    let runtime = madsim::runtime::Runtime::with_seed_and_config(seed, madsim::Config::default());
    let scenario = test.simulation.build();
    let mut execution = Execution::default();
    let mut report = run_around(
        &scenario,
        seed,
        &real_brokers(),
        &watch,
        |cluster, is_ready| {
            let result = guard(|| {
                let run = async {
                    let clock = VirtualClock::starting_at(cluster.now());
                    world::install(World::new(
                        cluster,
                        &scenario,
                        clock.clone(),
                        Faults::new(seed, only, test.simulation.long_fault_limit),
                        watchdog.clone(),
                    ));
                    let limit = test.simulation.time_limit;
                    let main = move |client| -> LocalFuture<Result<(), String>> {
                        Box::pin(run_body(Arc::clone(&test), client, is_ready))
                    };
                    world::with(|world| world.add_process(TEST_NAME, Rc::new(main)));
                    advance_until_over(&clock, limit, watchdog).await;
                    // Lets madsim drop the killed tasks.
                    sleep(Duration::from_millis(1)).await;
                };
                with_seeded_select(seed, || runtime.block_on(run));
            });
            watchdog.progress().turn = None;
            let mut world = world::take();
            if let Err(message) = result {
                world.fail(Problem::new(format!("a task {message}")));
            }
            (execution.problem, execution.faults) = (world.problem, world.faults.injected);
            world.cluster
        },
    );
    report.prints_trace = false;
    report.scenario = format!("seed {seed}, {} brokers", scenario.brokers);
    Execution {
        report: Some(report),
        ..execution
    }
}

async fn run_body(test: Arc<Test>, client: Client, is_ready: bool) -> Result<(), String> {
    // If the set-up failed, creating its topics again yields the broker's reason.
    for topic in test
        .simulation
        .topics
        .iter()
        .filter(|topic| !is_ready || !is_checked(topic))
    {
        if let Err(error) = async { client.admin()?.create_topic(topic.clone()).await }.await
            && error.code() != Some(ErrorCode::TopicAlreadyExists)
        {
            return Err(format!(
                "cannot create topic {:?}: {error}",
                topic.as_ref().name.as_str()
            ));
        }
    }
    if !is_ready {
        return Err("the cluster did not become ready; check the broker properties".to_owned());
    }
    (test.body)(Sim::new(client))
        .await
        .map_err(|error| with_causes(&*error))
}

async fn advance_until_over(clock: &VirtualClock, limit: Duration, watchdog: &Watchdog) {
    let deadline = clock.now() + limit;
    let mut timer = pin!(sleep(Duration::ZERO));
    poll_fn(|context| {
        loop {
            *watchdog.progress().turn.get_or_insert(0) += 1;
            let Some(next) = world::turn(context, deadline, limit) else {
                return Poll::Ready(());
            };
            // Unlike a new sleep, a reset one is not rounded up to a millisecond.
            timer.as_mut().reset(clock.instant(next));
            std::task::ready!(timer.as_mut().poll(context));
        }
    })
    .await;
}
