use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    fmt::Display,
    rc::Rc,
    time::Duration,
};

use seedlog_client::Client;
use seedlog_core::ids::TopicPartition;

use super::{
    execution::LocalFuture,
    failure::with_causes,
    faults::{Action, DeviceFault, Victim},
    simulation::CANARY_TOPIC,
    world::{self, TEST},
};

/// How often a condition is evaluated.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const OFFSETS_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// What a fault hits. Pass a broker's id or an application's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target<'a> {
    /// A broker.
    Broker(i32),
    /// An application.
    Application(&'a str),
}

impl From<i32> for Target<'_> {
    fn from(id: i32) -> Self {
        Self::Broker(id)
    }
}

impl<'a> From<&'a str> for Target<'a> {
    fn from(name: &'a str) -> Self {
        Self::Application(name)
    }
}

impl<'a> From<&'a String> for Target<'a> {
    fn from(name: &'a String) -> Self {
        Self::Application(name)
    }
}

/// A test's control over one run. A fault lasts until [`heal`](Self::heal).
///
/// A method that is given an unknown broker, application, topic or partition fails the test and lists those that exist.
#[derive(Clone, Debug)]
pub struct Sim {
    client: Client,
}

impl Sim {
    pub(super) const fn new(client: Client) -> Self {
        Self { client }
    }

    /// Returns the test's own client. Faults of applications do not affect it.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Starts an application instance on its own madsim node. `main` runs again at every restart.
    ///
    /// If it returns an error, it is restarted after a second. If it panics, the test fails. Reports print the error with `{:#}`, which
    /// includes the causes of an `anyhow` error; for other types see [`spawn_with_causes`](Self::spawn_with_causes).
    #[track_caller]
    pub fn spawn<E: Display>(
        &self,
        name: &str,
        main: impl AsyncFn(Client) -> Result<(), E> + 'static,
    ) {
        assert!(
            find_application(name).is_err(),
            "an application named {name:?} exists already"
        );
        let main = Rc::new(main);
        let main = move |client| -> LocalFuture<Result<(), String>> {
            let main = Rc::clone(&main);
            Box::pin(async move { main(client).await.map_err(|error| format!("{error:#}")) })
        };
        world::with(|world| world.add_process(name, Rc::new(main)));
    }

    /// Like [`spawn`](Self::spawn), for an error that implements [`Error`] or is a boxed one. Reports include its sources.
    #[track_caller]
    pub fn spawn_with_causes<E: Into<Box<dyn Error>>>(
        &self,
        name: &str,
        main: impl AsyncFn(Client) -> Result<(), E> + 'static,
    ) {
        self.spawn(name, async move |client| {
            main(client)
                .await
                .map_err(|error| with_causes(&*error.into()))
        });
    }

    /// Kills a process, as `kill -9` does. A broker's page cache survives.
    #[track_caller]
    pub fn crash<'a>(&self, target: impl Into<Target<'a>>) {
        inject(&Action::Crash(victim(target.into())));
    }

    /// Starts a process again, after crashing it if it is running.
    #[track_caller]
    pub fn restart<'a>(&self, target: impl Into<Target<'a>>) {
        let victim = victim(target.into());
        world::with(|world| {
            if world.is_running(victim) {
                world.inject(&Action::Crash(victim), None);
            }
            world.start(victim);
        });
    }

    /// Freezes a process, as SIGSTOP does.
    #[track_caller]
    pub fn pause<'a>(&self, target: impl Into<Target<'a>>) {
        inject(&Action::Pause(victim(target.into())));
    }

    /// Blocks all Kafka traffic to and from a process.
    #[track_caller]
    pub fn isolate<'a>(&self, target: impl Into<Target<'a>>) {
        inject(&Action::Isolate(victim(target.into())));
    }

    /// Cuts a broker's power. It loses a random part of what it has not fsynced, and its connections go silent.
    #[track_caller]
    pub fn power_loss(&self, broker: i32) {
        inject(&Action::PowerLoss(node(broker)));
    }

    /// Leaves a broker's disk without free space.
    #[track_caller]
    pub fn fill_disk(&self, broker: i32) {
        inject(&Action::Device(node(broker), DeviceFault::FullDisk));
    }

    /// Holds back every operation of a broker's disk for this long. [`heal`](Self::heal) releases none that is already held.
    #[track_caller]
    pub fn stall_disk(&self, broker: i32, duration: Duration) {
        let for_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        inject(&Action::Device(
            node(broker),
            DeviceFault::StalledDisk { for_ms },
        ));
    }

    /// Makes a broker's next fsync fail.
    #[track_caller]
    pub fn fail_fsync(&self, broker: i32) {
        inject(&Action::Device(node(broker), DeviceFault::FailedFsync));
    }

    /// Moves a broker's wall clock ahead, or back by a negative number of milliseconds. [`heal`](Self::heal) does not move it back.
    #[track_caller]
    pub fn shift_clock(&self, broker: i32, by_ms: i64) {
        inject(&Action::Device(
            node(broker),
            DeviceFault::ClockJump { by_ms },
        ));
    }

    /// Separates these brokers from the other brokers. Clients reach both sides.
    #[track_caller]
    pub fn partition(&self, brokers: &[i32]) {
        let mut side = BTreeSet::new();
        for broker in brokers {
            side.insert(node(*broker));
        }
        let count = world::with(|world| world.addresses.len());
        assert!(
            (1..count).contains(&side.len()),
            "a network partition needs a broker on each side, but {brokers:?} of {count} were named"
        );
        inject(&Action::Partition(side));
    }

    /// Waits until a partition has a leader, crashes it, and returns its id.
    #[track_caller]
    pub fn kill_leader(&self, topic: &str, partition: i32) -> impl Future<Output = i32> {
        let leader = self.leader(topic, partition);
        async {
            let leader = leader.await;
            self.crash(leader);
            leader
        }
    }

    /// Injects faults drawn from the seed into brokers and applications for this long, in the background.
    ///
    /// Most end within 15 s. One or two pause or isolate an application for longer than one of its client's timeouts. The test
    /// is suspended meanwhile, and that time counts neither towards `duration`, nor towards its sleeps and its time limit.
    pub fn random_faults(&self, duration: Duration) {
        world::with(|world| world.faults.start_random(world.cluster.now(), duration));
    }

    /// Ends all faults, random ones included, and starts every crashed broker and application.
    pub fn heal(&self) {
        world::with(world::World::heal);
    }

    /// Waits until a partition has a leader, and returns its id. An isolated leader counts until another is elected.
    #[track_caller]
    pub fn leader(&self, topic: &str, partition: i32) -> impl Future<Output = i32> {
        let partition = known_partition(topic, partition);
        self.wait(format!("a leader of {partition}"), move || {
            world::with(|world| i32::try_from(world.cluster.leader(&partition)? + 1).ok())
        })
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, duration: Duration) {
        self.client.sleep(duration).await;
    }

    /// Waits until a condition holds. If the test hangs, the report shows `what`.
    pub async fn until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        self.wait(format!("{what:?}"), || condition().then_some(()))
            .await;
    }

    /// Waits until an application has returned `Ok`.
    #[track_caller]
    pub fn join(&self, name: &str) -> impl Future<Output = ()> {
        let index = application(name);
        self.wait(format!("{name:?} to finish"), move || {
            world::with(|world| world.processes[index].is_finished.then_some(()))
        })
    }

    /// Waits until a group has committed every record that is in a topic now, except those of aborted transactions.
    pub async fn until_consumed(&self, group: &str, topic: &str) -> seedlog_client::Result<()> {
        // The time limit of the test applies instead, with a better report.
        let client = self
            .client
            .with("default.api.timeout.ms", i32::MAX)
            .with("isolation.level", "read_committed");
        let messages = client.read_to_end(topic).await?;
        let ends: BTreeMap<i32, i64> = messages
            .iter()
            .map(|message| (message.partition, message.offset + 1))
            .collect();
        let (admin, mut committed) = (client.admin()?, BTreeMap::new());
        while ends
            .iter()
            .any(|(partition, end)| committed.get(partition) < Some(end))
        {
            let _wait = announce(format!(
                "group {group:?} to consume {topic:?} (committed {committed:?}, ends {ends:?})"
            ));
            self.sleep(OFFSETS_POLL_INTERVAL).await;
            committed = admin.committed_offsets(group, topic).await?;
        }
        Ok(())
    }

    async fn wait<T>(&self, what: String, mut attempt: impl FnMut() -> Option<T>) -> T {
        let _wait = announce(what);
        loop {
            if let Some(result) = attempt() {
                return result;
            }
            self.sleep(POLL_INTERVAL).await;
        }
    }
}

/// Names a wait in the report of a hang for as long as the result is kept.
fn announce(what: String) -> Rc<str> {
    let what: Rc<str> = what.into();
    world::with(|world| {
        world.waits.retain(|wait| wait.strong_count() > 0);
        world.waits.push(Rc::downgrade(&what));
    });
    what
}

fn inject(action: &Action) {
    world::with(|world| world.inject(action, None));
}

#[track_caller]
fn victim(target: Target<'_>) -> Victim {
    match target {
        Target::Broker(id) => Victim::Broker(node(id)),
        Target::Application(name) => Victim::Application(application(name)),
    }
}

#[track_caller]
fn node(broker: i32) -> usize {
    let (id, count) = (
        usize::try_from(broker).unwrap_or(0),
        world::with(|world| world.addresses.len()),
    );
    assert!(
        (1..=count).contains(&id),
        "unknown broker {broker}: the ids are 1 to {count}"
    );
    id - 1
}

#[track_caller]
fn application(name: &str) -> usize {
    match find_application(name) {
        Ok(index) => index,
        Err(names) => panic!("unknown application {name:?}: the applications are {names:?}"),
    }
}

/// Returns the process index, or all names.
fn find_application(name: &str) -> Result<usize, Vec<String>> {
    let names: Vec<String> = world::with(|world| {
        world.processes[TEST + 1..]
            .iter()
            .map(|process| process.name.to_string())
            .collect()
    });
    let escaped = name.escape_debug().to_string();
    names
        .iter()
        .position(|known| *known == escaped)
        .map(|position| TEST + 1 + position)
        .ok_or(names)
}

#[track_caller]
fn known_partition(topic: &str, partition: i32) -> TopicPartition {
    let known = world::with(|world| &world.cluster.known_partitions() | &world.partitions);
    let last: BTreeMap<&str, i32> = known
        .iter()
        .map(|known| (known.topic.as_str(), known.partition))
        .collect();
    let Some(last) = last.get(topic) else {
        let topics: Vec<&str> = last
            .into_keys()
            .filter(|name| !name.starts_with("__") && *name != CANARY_TOPIC)
            .collect();
        panic!("unknown topic {topic:?}: the topics are {topics:?}");
    };
    assert!(
        (0..=*last).contains(&partition),
        "unknown partition {partition}: topic {topic:?} has partitions 0 to {last}"
    );
    crate::partition_table::topic_partition(topic, partition)
}
