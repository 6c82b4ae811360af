//! Prepares the topics, and detects from its requests when the application has started.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};

use seedlog_server::{
    client::{ErrorCode, Topic},
    embedded::Cluster,
    faults::schema_proxy,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time,
};

use super::{
    super::{
        TestArgs, brokers,
        feeder::Feeder,
        history::History,
        instances::{Directory, Exits},
        machine::{CpuTime, MachineLoad},
        proxy::Proxy,
        table::REGISTRY,
    },
    Result, Run, SHORT_TIMEOUT,
};

/// An instance that exits this often before it does any work crashes at every start.
const CRASHES_MAX: u32 = 5;
/// Just above the reconnect backoff of most clients.
const RECONNECT_TIME: Duration = Duration::from_millis(1200);

/// Starts each --proxy. The commands get the real address.
pub(super) async fn proxies(
    args: &TestArgs,
    directory: &mut Directory,
    tasks: &mut JoinSet<()>,
) -> io::Result<BTreeMap<String, Arc<Proxy>>> {
    let mut proxies = BTreeMap::new();
    for (name, target) in &args.faults.proxies {
        let proxy = Proxy::new(name, target);
        directory.proxies.push((0, name.clone(), target.clone()));
        for instance in 1..=args.instances {
            let address = Arc::clone(&proxy).listen(instance, tasks).await?;
            directory
                .proxies
                .push((instance, name.clone(), address.to_string()));
        }
        proxies.insert(name.clone(), proxy);
    }
    Ok(proxies)
}

/// Gives the schema registry one address that hides the brokers' faults, and the instances a proxy before that.
pub(super) async fn registry(
    args: &TestArgs,
    cluster: &Cluster,
    directory: &mut Directory,
    tasks: &mut JoinSet<()>,
) -> io::Result<Option<(String, Arc<Proxy>)>> {
    if cluster.schema_addresses().is_empty() {
        return Ok(None);
    }
    let socket = TcpListener::bind("127.0.0.1:0").await?;
    let mut addresses = vec![socket.local_addr()?];
    tasks.spawn(schema_proxy::serve(
        socket,
        cluster.schema_addresses().into(),
    ));
    let proxy = Proxy::new(REGISTRY, &addresses[0].to_string());
    for instance in 1..=args.instances {
        addresses.push(Arc::clone(&proxy).listen(instance, tasks).await?);
    }
    directory.registry_urls = addresses.iter().map(|it| format!("http://{it}")).collect();
    Ok(Some((REGISTRY.to_owned(), proxy)))
}

impl<'a> Run<'a> {
    /// A client of an earlier cluster may still call one of the ports. Its requests would count as the application's.
    pub(super) async fn on_unused_ports(args: &'a TestArgs) -> Result<Self> {
        for _ in 0..3 {
            let mut run = Self::set_up(args)
                .await
                .map_err(|error| error.to_string())?;
            let quiet_since = CpuTime::now();
            time::sleep(RECONNECT_TIME).await;
            run.machine = MachineLoad::new(quiet_since);
            if run.recorder.read(|it| it.connected.is_empty()) {
                return Ok(run);
            }
            run.tasks.shutdown().await;
        }
        Err("another Kafka client connected before the application started; stop it, or choose another port for --listen".to_owned())
    }

    pub(super) async fn check_proxy_targets(&self) -> Result<()> {
        for (name, target) in &self.args.faults.proxies {
            let connection = time::timeout(SHORT_TIMEOUT, TcpStream::connect(target)).await;
            connection.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| {
                format!("--proxy {name}: cannot connect to {target}: {error}; start that server first")
            })?;
        }
        Ok(())
    }

    /// Runs --setup, and creates the topics that it has not.
    pub(super) async fn create_topics(&self) -> Result<()> {
        if let Some(script) = &self.args.setup {
            let (status, output) = self.run_command("setup", &mut self.shell(script)).await?;
            if !status.success() {
                return Err(format!(
                    "--setup failed with {status}: {}",
                    output.join(" | ")
                ));
            }
        }
        let admin = self
            .client
            .with("request.timeout.ms", 30_000)
            .admin()
            .map_err(|error| error.to_string())?;
        for topic in BTreeSet::from_iter(self.args.workload.all_topics()) {
            if let Err(error) = admin
                .create_topic(Topic::new(topic, self.args.workload.partitions))
                .await
                && error.code() != Some(ErrorCode::TopicAlreadyExists)
            {
                return Err(error.to_string());
            }
        }
        Ok(())
    }

    /// Waits until the application consumes the input or, without one, does any work. Starts the input.
    pub(crate) async fn await_start(&mut self, is_blocked: impl Fn(&Self) -> bool) -> Result<()> {
        let (inputs, instances) = (self.args.workload.input_topics(), self.args.instances);
        if inputs.is_empty() {
            self.start_feeder().await?;
        }
        let partitions = self
            .input_ends()
            .await
            .map_err(|error| format!("cannot read the input: {error}"))?;
        // A consumer that starts at the latest offset would miss earlier input through no fault of its own.
        let unread = |history: &History| {
            partitions.keys().find(|it| {
                history
                    .consumed
                    .get(it)
                    .is_none_or(|it| it.positions.is_empty())
            })
        };
        let has_started = |history: &History| {
            if inputs.is_empty() {
                history.last_activity(|_| true).is_some()
            } else {
                unread(history).is_none()
            }
        };
        let crashes = |run: &Self| {
            run.instances
                .iter()
                .all(|it| it.exits().is_some_and(|it| it.count >= CRASHES_MAX))
        };
        self.wait(self.args.timeout(), |run| {
            run.recorder.read(has_started) || is_blocked(run) || crashes(run)
        })
        .await?;
        if !self.recorder.read(has_started) && !is_blocked(self) {
            return Err(self.why_not_started(self.recorder.read(unread).map(|it| &*it.topic)));
        }
        if !inputs.is_empty() {
            let have_all_joined = |history: &History| {
                (1..=instances).all(|number| {
                    history
                        .of_topics(&inputs)
                        .any(|it| it.positions.contains_key(&number))
                })
            };
            self.wait(SHORT_TIMEOUT, |run| {
                run.recorder.read(have_all_joined) || is_blocked(run)
            })
            .await?;
            self.start_feeder().await?;
        }
        self.progress("the application is running");
        Ok(())
    }

    async fn start_feeder(&mut self) -> Result<()> {
        for group in self.recorder.read(|history| history.share_groups.clone()) {
            let result =
                brokers::configure_share_group(brokers::bootstrap(&self.cluster), &group).await;
            result.map_err(|error| format!("cannot configure share group {group:?}: {error}"))?;
        }
        if self.args.workload.is_fed() {
            let command = self
                .args
                .workload
                .feed
                .as_ref()
                .map(|script| self.shell(script));
            self.input.feeder = Some(Feeder::start(
                self.args,
                command,
                &self.input.template,
                &self.client,
                Arc::clone(&self.recorder),
                self.input.load.clone(),
                &self.directory,
            )?);
        }
        Ok(())
    }

    fn why_not_started(&self, unread: Option<&str>) -> String {
        let (instance, seconds) = (&self.instances[0], self.args.timeout);
        let reason = match (instance.exits(), unread) {
            (Some(Exits { count, status, .. }), _) => {
                format!("the application exited at every start ({count} times, last with {status})")
            }
            _ if self.recorder.read(|history| history.connected.is_empty()) => format!(
                "the application did not connect within {seconds} s: raise --timeout if it starts slowly; it must use KAFKA_BOOTSTRAP_SERVERS, {{bootstrap}} or the address of --listen"
            ),
            (_, Some(input)) => format!(
                "the application did not fetch from every partition of {input:?} within {seconds} s; raise --timeout if it starts slowly"
            ),
            (_, None) => format!(
                "the application neither wrote nor received a record within {seconds} s; --input or --feed feeds it"
            ),
        };
        [vec![reason], instance.last_output()].concat().join("\n")
    }
}
