//! The test body or an application instance: a madsim node, and the runtime that its client sees.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fmt,
    future::poll_fn,
    pin::pin,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use madsim::{runtime::Handle, task::NodeId, time::TimeHandle};
use seedlog_client::{
    Client, Error,
    runtime::{Control, Endpoint, Runtime, Task, Timeout},
};
use seedlog_core::time::Now;

use super::{
    execution::{LocalFuture, Watchdog},
    world::{self, Problem, Request, TEST},
};
use crate::{
    clock::{Clock, WALL_START_MS},
    cluster::{ClientId, Cluster},
    guard::guard,
    time::SimTime,
    workload::Condition,
};

/// A task that is polled this often within a simulated second only yields to itself. It would take hours to reach the time limit.
const POLLS_MAX: u32 = 1_000_000;
/// Longer sleeps overflow an `Instant`.
const SLEEP_MAX: Duration = Duration::from_secs(1 << 32);

/// madsim's clock, set so that `SystemTime::now` in an application agrees with the brokers.
#[derive(Clone)]
pub(super) struct VirtualClock {
    time: TimeHandle,
    start: Instant,
    suspended_ms: Arc<AtomicU64>,
}

impl VirtualClock {
    pub(super) fn starting_at(now: SimTime) -> Self {
        let time = TimeHandle::current();
        let wall: SystemTime = UNIX_EPOCH + Duration::from_millis(WALL_START_MS.unsigned_abs());
        time.advance(
            wall.duration_since(time.now_time())
                .expect("madsim starts in 2022"),
        );
        let start = time.now_instant();
        time.advance(now - SimTime::START);
        Self {
            time,
            start,
            suspended_ms: Arc::default(),
        }
    }

    pub(super) fn now(&self) -> SimTime {
        SimTime::START + (self.time.now_instant() - self.start)
    }

    pub(super) fn instant(&self, at: SimTime) -> Instant {
        self.start + (at - SimTime::START)
    }

    /// Returns for how long the test body has been suspended, including the rest of a present suspension.
    pub(super) fn suspended(&self) -> Duration {
        Duration::from_millis(self.suspended_ms.load(Ordering::Relaxed))
    }

    pub(super) fn add_suspension(&self, millis: u64) {
        self.suspended_ms.fetch_add(millis, Ordering::Relaxed);
    }
}

pub(super) type Main = Rc<dyn Fn(Client) -> LocalFuture<Result<(), String>>>;

/// One start of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pid {
    pub(super) index: usize,
    incarnation: u64,
}

pub(super) struct Process {
    pub(super) name: Arc<str>,
    pub(super) pid: Pid,
    pub(super) main: Main,
    node: NodeId,
    pub(super) condition: Rc<Condition>,
    pub(super) endpoints: Vec<(ClientId, Arc<dyn Control>)>,
    /// The timeouts of all clients that it has made.
    pub(super) timeouts: BTreeSet<Timeout>,
    /// It has waited for something other than its clients.
    pub(super) has_own_steps: Cell<bool>,
    /// It returned `Ok`.
    pub(super) is_finished: bool,
    /// How often it returned an error, and the last one.
    pub(super) errors: (u64, String),
}

impl Process {
    pub(super) fn new(name: &str, index: usize, main: Main) -> Self {
        Self {
            name: name.escape_debug().to_string().into(),
            pid: Pid {
                index,
                incarnation: 0,
            },
            main,
            node: Handle::current().create_node().name(name).build().id(),
            condition: Rc::new(Condition {
                is_dead: true.into(),
                ..Condition::default()
            }),
            endpoints: Vec::new(),
            timeouts: BTreeSet::new(),
            has_own_steps: Cell::new(false),
            is_finished: false,
            errors: (0, String::new()),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.condition.is_dead.get()
    }

    pub(super) fn start(&mut self, clock: VirtualClock, watchdog: Watchdog) {
        self.pid.incarnation += 1;
        self.is_finished = false;
        self.condition = Rc::new(Condition {
            is_isolated: self.condition.is_isolated.clone(),
            ..Condition::default()
        });
        let runtime = Simulated {
            pid: self.pid,
            name: Arc::clone(&self.name),
            clock,
            watchdog,
        };
        let madsim = Handle::current();
        madsim.restart(self.node);
        // Only a `Send` task can be spawned on another node, so that one spawns the application.
        madsim
            .get_node(self.node)
            .expect("the node was created")
            .spawn(async move {
                madsim::task::spawn_local(runtime.clone().supervise(runtime.run_main()));
            });
    }

    pub(super) fn kill(&mut self, cluster: &mut Cluster) {
        self.condition.is_dead.set(true);
        // madsim would run the destructors of a paused node here, while the world is borrowed.
        self.set_paused(false, cluster);
        Handle::current().kill(self.node);
        self.endpoints.clear();
    }

    pub(super) fn set_paused(&self, is_paused: bool, cluster: &mut Cluster) {
        self.condition.is_paused.set(is_paused);
        self.set_tasks_paused(is_paused);
        self.endpoints
            .iter()
            .for_each(|(id, _)| cluster.poll_client(*id));
    }

    /// Its clients keep running: they send heartbeats and complete their requests.
    pub(super) fn set_tasks_paused(&self, is_paused: bool) {
        if is_paused {
            Handle::current().pause(self.node);
        } else {
            Handle::current().resume(self.node);
        }
    }

    pub(super) fn set_isolated(&self, is_isolated: bool, cluster: &mut Cluster) {
        self.condition.is_isolated.set(is_isolated);
        self.endpoints
            .iter()
            .for_each(|(id, _)| cluster.poll_client(*id));
    }

    /// Sends what the process's calls have queued. Returns the timeouts of the clients that were called.
    pub(super) fn flush(
        &mut self,
        context: &mut Context<'_>,
        cluster: &mut Cluster,
    ) -> Vec<Timeout> {
        let mut called = Vec::new();
        let is_held = self.condition.is_isolated.get() || self.condition.is_paused.get();
        self.endpoints.retain(|(id, control)| {
            if control.poll_changed(context).is_pending() {
                return true;
            }
            cluster.poll_client(*id);
            if !control.is_closed() {
                called.extend(control.timeouts());
            }
            is_held || !cluster.is_idle(*id)
        });
        called
    }

    /// Describes what the process waits for, in addition to `waits`.
    pub(super) fn status(&self, mut waits: Vec<String>) -> String {
        waits.extend(
            self.endpoints
                .iter()
                .filter_map(|(_, control)| control.pending_calls()),
        );
        let mut status = match () {
            () if self.is_finished => "has finished".to_owned(),
            () if !self.is_running() => "is down".to_owned(),
            () if self.condition.is_paused.get() => "is paused".to_owned(),
            () if waits.is_empty() => {
                "waits outside the client: for a timer, channel or lock".to_owned()
            }
            () => format!("waits for {}", waits.join(" and ")),
        };
        if let (count @ 1.., last) = &self.errors {
            status += &format!("; last error (of {count}): {last}");
        }
        format!("{} {status}", self.name)
    }
}

#[derive(Clone)]
struct Simulated {
    pid: Pid,
    name: Arc<str>,
    clock: VirtualClock,
    watchdog: Watchdog,
}

impl Simulated {
    async fn run_main(self) {
        let (pid, name) = (self.pid, Arc::clone(&self.name));
        let (main, brokers) = world::with(|world| {
            (
                Rc::clone(&world.processes[pid.index].main),
                world.addresses.clone(),
            )
        });
        let result = main(Client::new(Arc::new(self), brokers).with("client.id", name)).await;
        world::post(pid, Request::Exit(result));
    }

    /// Turns a panic or a busy loop of the task into the failure of the run.
    async fn supervise(self, task: impl Future<Output = ()>) {
        let (mut task, mut since, mut polls) = (pin!(task), SimTime::START, 0);
        let result = poll_fn(|context| {
            if self.clock.now() > since.plus_millis(1_000) {
                (since, polls) = (self.clock.now(), 0);
            }
            polls += 1;
            if polls > POLLS_MAX {
                return Poll::Ready(Err(format!(
                    "is in a busy loop: it was polled {POLLS_MAX} times within a second"
                )));
            }
            self.watchdog.progress().process = Some(Arc::clone(&self.name));
            let polled = guard(|| task.as_mut().poll(context));
            self.watchdog.progress().process = None;
            if matches!(polled, Ok(Poll::Pending)) && self.pid.index != TEST {
                world::on_yield(self.pid);
            }
            polled?.map(Ok)
        });
        if let Err(message) = result.await {
            world::with(|world| world.fail(Problem::new(format!("{} {message}", self.name))));
        }
    }
}

impl Runtime for Simulated {
    fn now(&self) -> Now {
        Clock::new(0).read(self.clock.now())
    }

    fn random(&self) -> u64 {
        madsim::rand::random()
    }

    fn sleep(&self, duration: Duration) -> Task {
        let sleep = self.clock.time.sleep(duration.min(SLEEP_MAX));
        if self.pid.index != TEST {
            return Box::pin(sleep);
        }
        // The time for which the test is suspended does not count.
        let (clock, mut counted) = (self.clock.clone(), self.clock.suspended());
        let mut deadline = sleep.deadline();
        Box::pin(async move {
            sleep.await;
            while clock.suspended() > counted {
                deadline += clock.suspended() - counted;
                counted = clock.suspended();
                clock.time.sleep_until(deadline).await;
            }
        })
    }

    fn spawn(&self, task: Task) {
        madsim::task::spawn(self.clone().supervise(task));
    }

    fn drive(&self, endpoint: Endpoint) {
        world::post(self.pid, Request::Drive(endpoint));
    }

    fn trace(&self, step: fmt::Arguments<'_>) {
        world::post(self.pid, Request::Step(step.to_string()));
    }

    fn check_deletion(&self, topic: &str) -> Result<(), Error> {
        world::with(|world| {
            let partition_table = world.cluster.checkers().model().partition_table();
            if partition_table.all().any(|partition_ref| {
                partition_table.partition(partition_ref).topic.as_str() == topic
            }) {
                return Err(Error::Invalid(format!(
                    "the checkers watch topic {topic:?}: to delete it, create it with Admin::create_topic instead of Simulation::topic"
                )));
            }
            Ok(())
        })
    }
}

impl fmt::Debug for Simulated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Simulated").field(&self.name).finish()
    }
}
