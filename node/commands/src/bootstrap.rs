//! The connection options and errors that the client commands share.

use std::{io, path::Path, process::ExitCode};

use seedlog_core::{
    client::{
        Address, AdminCall, AdminResult, ApiError, ClientConfig, ClientMachine, RequestError,
    },
    config::OverrideMap,
    ids::{TopicName, TopicPartition},
    protocol::ErrorCode,
};
use seedlog_net::settings_file::read_client_properties;
use seedlog_server::{
    client::{
        ClientSecurity, Driver,
        schemas::{RegistryError, RegistrySettings},
    },
    config::resolve_client_placeholders,
    tls::is_rejection,
};
use tokio::runtime;

use super::{
    blocking::run_on,
    connect_errors::cause_and_remedy,
    output::{print_error, print_note},
    session::{CallOutcome, Session},
};

/// The environment variable for `--bootstrap-server`.
pub const SERVER_VARIABLE: &str = "SEEDLOG_BOOTSTRAP_SERVER";
/// The environment variable for `--command-config`.
pub const CONFIG_VARIABLE: &str = "SEEDLOG_COMMAND_CONFIG";
const DEFAULT_SERVER: &str = "127.0.0.1:9092";

/// Where to find the cluster.
#[derive(Clone, Debug, clap::Args)]
pub struct Bootstrap {
    /// Bootstrap brokers, as comma-separated HOST[:PORT] entries; one is enough
    #[expect(
        rustdoc::broken_intra_doc_links,
        reason = "the comment is the help text"
    )]
    #[arg(
        short = 'b',
        long,
        value_name = "ADDRESS",
        env = SERVER_VARIABLE,
        hide_env_values = true,
        default_value = DEFAULT_SERVER,
        value_parser = servers
    )]
    pub bootstrap_server: Servers,
    /// How long to wait for the cluster, in milliseconds [default: 10000]
    #[arg(long, value_name = "MS")]
    pub timeout_ms: Option<u64>,
    /// A properties file with security.protocol and the ssl.* and sasl.* settings of Kafka's Java client
    #[arg(long, value_name = "FILE", env = CONFIG_VARIABLE, hide_env_values = true, value_parser = command_config)]
    command_config: Option<CommandConfig>,
}

#[derive(Clone, Debug, Default)]
struct CommandConfig {
    security: ClientSecurity,
    registry: RegistrySettings,
}

fn command_config(path: &str) -> Result<CommandConfig, String> {
    // An empty variable counts as unset.
    if path.is_empty() && std::env::var_os(CONFIG_VARIABLE).is_some_and(|it| it.is_empty()) {
        return Ok(CommandConfig::default());
    }
    client_settings(read_client_properties(Path::new(path))?)
}

fn client_settings(mut properties: OverrideMap) -> Result<CommandConfig, String> {
    resolve_client_placeholders(&mut properties)?;
    let security =
        ClientSecurity::from_properties(&properties).map_err(|error| error.to_string())?;
    let mut ignored = security.ignored().to_vec();
    ignored.retain(|name| !RegistrySettings::is_known(name));
    if !ignored.is_empty() {
        print_note(format_args!(
            "--command-config: ignoring {}",
            ignored.join(", ")
        ));
    }
    Ok(CommandConfig {
        security,
        registry: RegistrySettings::new(properties),
    })
}

/// Passes on a connection error that a retry may fix. A TLS or SASL rejection ends the command.
pub fn retriable(to: &Address, error: io::Error) -> Result<io::Error, CommandError> {
    if is_rejection(&error) {
        return Err(CommandError::Message(
            format!("cannot connect to {to}: {error}; check --command-config").into(),
        ));
    }
    Ok(error)
}

#[derive(Clone, Debug)]
pub struct Servers {
    pub addresses: Vec<Address>,
    text: String,
}

fn servers(text: &str) -> Result<Servers, String> {
    if text.is_empty() && std::env::var_os(SERVER_VARIABLE).is_some_and(|it| it.is_empty()) {
        return servers(DEFAULT_SERVER);
    }
    let entries = text
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty());
    let addresses = entries.map(|entry| match entry.ends_with(']') || !entry.contains(':') {
        true => format!("{entry}:{DEFAULT_PORT}").parse(),
        false => entry.parse(),
    });
    match addresses.collect::<Result<Vec<Address>, _>>() {
        Ok(addresses) if addresses.is_empty() => Err("expected HOST:PORT".to_owned()),
        Ok(addresses) => Ok(Servers {
            addresses,
            text: text.to_owned(),
        }),
        Err(error) => Err(error.to_string()),
    }
}

/// A command's failure. Its message suggests the next step.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error(
        "no broker responded at {servers} within {timeout_ms} ms{}, or name another with --bootstrap-server (a secured listener needs --command-config)",
        cause_and_remedy(.last.as_ref())
    )]
    Unreachable {
        servers: String,
        timeout_ms: u64,
        last: Option<io::Error>,
    },
    #[error("{0}{remedy}", remedy = timeout_remedy(.0))]
    Request(#[from] RequestError),
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// A change was sent, and its outcome is unknown.
    #[error(
        "{0}: the change may still happen, so check before you retry; `seedlog cluster status` shows the quorum"
    )]
    Undecided(RequestError),
    /// Brokers respond, but the controller quorum does not.
    #[error(
        "the controller quorum has no leader, or cannot be reached: no response within {timeout_ms} ms"
    )]
    NoQuorum { timeout_ms: u64 },
    #[error(
        "topic \"{topic}\" does not exist; see `seedlog topic list`, or create it with `seedlog topic create {topic}`"
    )]
    NoTopic { topic: TopicName },
    #[error("topic \"{topic}\" has no partition {missing}; it has {count}, numbered from 0")]
    NoPartition {
        topic: TopicName,
        missing: i32,
        count: usize,
    },
    #[error("topic \"{topic}\" was deleted")]
    Deleted { topic: TopicName },
    #[error("topic \"{topic}\": {error}")]
    Topic { topic: TopicName, error: ErrorCode },
    /// The runtime or a stream of the process failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A command-specific message.
    #[error("{0}")]
    Message(Box<str>),
}

fn timeout_remedy(error: &RequestError) -> &'static str {
    match error {
        RequestError::TimedOut(Some(ApiError {
            code: ErrorCode::NetworkException,
            message: None,
        })) => {
            "; see `seedlog cluster status`, or raise --timeout-ms; a SASL listener needs a login in --command-config"
        }
        RequestError::TimedOut(_) => "; see `seedlog cluster status`, or raise --timeout-ms",
        _ => "",
    }
}

impl Bootstrap {
    /// For a plaintext cluster that this process runs.
    pub fn of_own(addresses: &str, timeout_ms: u64) -> Self {
        Self {
            bootstrap_server: servers(addresses).expect("bound addresses are valid"),
            timeout_ms: Some(timeout_ms),
            command_config: None,
        }
    }

    /// For another cluster, which gets none of this one's credentials.
    pub(crate) fn for_other(
        &self,
        addresses: &str,
        properties: OverrideMap,
    ) -> Result<Self, String> {
        Ok(Self {
            bootstrap_server: servers(addresses)?,
            timeout_ms: self.timeout_ms,
            command_config: Some(client_settings(properties)?),
        })
    }

    /// Takes the properties in place of those of `--command-config`.
    pub fn configure(&mut self, properties: OverrideMap) -> Result<(), String> {
        self.command_config = Some(client_settings(properties)?);
        Ok(())
    }

    pub(crate) fn client(&self, purpose: &str) -> Result<ClientConfig, CommandError> {
        let addresses = self.bootstrap_server.addresses.clone();
        let name = format!("seedlog-{purpose}");
        Ok(ClientConfig {
            // Unresponsive brokers must leave time to try the others.
            broker_patience_ms: (self.effective_timeout_ms() / 10).clamp(50, 1_000),
            ..ClientConfig::new(addresses, &name, seed()?)
        })
    }

    pub fn driver<M: ClientMachine>(&self, machine: M, frame_bytes_max: usize) -> Driver<M> {
        Driver::with_security(
            machine,
            frame_bytes_max,
            &self.command_config.clone().unwrap_or_default().security,
        )
    }

    pub(crate) fn sasl_mechanism(&self) -> Option<&'static str> {
        let login = self.command_config.as_ref()?.security.login.as_ref()?;
        Some(login.mechanism.name())
    }

    pub(crate) fn registry_settings(&self) -> RegistrySettings {
        self.command_config.clone().unwrap_or_default().registry
    }

    pub fn effective_timeout_ms(&self) -> u64 {
        self.timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS)
    }

    pub async fn call(&self, call: AdminCall) -> Result<CallOutcome, CommandError> {
        Session::new(self)?.call_counted(call).await
    }

    /// Returns the given partitions of a topic, or all if none is given. Fails unless they exist.
    pub async fn partitions(
        &self,
        topic: &TopicName,
        indexes: &[i32],
    ) -> Result<Vec<TopicPartition>, CommandError> {
        let topics = Some(vec![topic.clone()]);
        let outcome = self.call(AdminCall::DescribeTopics { topics }).await?;
        let AdminResult::Cluster(cluster) = outcome.response else {
            return Err(unexpected());
        };
        let topic = topic.clone();
        let all = match cluster
            .topic(&topic)
            .map(|known| (known.error, &known.partitions))
        {
            Some((ErrorCode::None, all)) => all,
            None | Some((ErrorCode::UnknownTopicOrPartition, _)) => {
                return Err(CommandError::NoTopic { topic });
            }
            Some((error, _)) => return Err(CommandError::Topic { topic, error }),
        };
        if let Some(&missing) = indexes.iter().find(|index| !all.contains_key(index)) {
            return Err(CommandError::NoPartition {
                topic,
                missing,
                count: all.len(),
            });
        }
        let chosen = all
            .keys()
            .filter(|index| indexes.is_empty() || indexes.contains(index));
        Ok(chosen
            .map(|&partition| TopicPartition {
                topic: topic.clone(),
                partition,
            })
            .collect())
    }

    pub(crate) fn principal(&self) -> Option<String> {
        self.command_config
            .clone()
            .unwrap_or_default()
            .security
            .principal()
    }

    /// Adds the principal and the operation to an authorization error, since the response has neither.
    pub fn explain_denial(&self, error: impl std::fmt::Display, topic_operation: &str) -> String {
        let text = error.to_string();
        let needs = [
            ("TOPIC_AUTHORIZATION_FAILED", topic_operation, "topic"),
            ("GROUP_AUTHORIZATION_FAILED", "Read", "group"),
            ("CLUSTER_AUTHORIZATION_FAILED", topic_operation, "topic"),
        ];
        let Some((_, operation, resource)) = needs.iter().find(|it| text.contains(it.0)) else {
            return text;
        };
        let principal = self
            .principal()
            .unwrap_or_else(|| "the token's subject".to_owned());
        format!(
            "{text}; {principal} needs {operation} on the {resource}: see `seedlog acl add --help`"
        )
    }

    pub fn unreachable(&self, last: Option<io::Error>) -> CommandError {
        CommandError::Unreachable {
            servers: self.bootstrap_server.text.clone(),
            timeout_ms: self.effective_timeout_ms(),
            last,
        }
    }
}

/// For a lookup that only improves a command's output, and needs a permission that the command does not.
pub(crate) fn unless_denied<T>(result: Result<T, CommandError>) -> Result<Option<T>, CommandError> {
    match result {
        Err(CommandError::Request(RequestError::Rejected(error)))
            if error.code == ErrorCode::ClusterAuthorizationFailed =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}

pub fn unexpected() -> CommandError {
    CommandError::Message("the response does not match the request".into())
}

/// Runs a command to its end on a runtime of its own.
pub fn block_on<T>(
    command: impl Future<Output = Result<T, CommandError>>,
) -> Result<T, CommandError> {
    let runtime = runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let ended = run_on(&runtime, command);
    // A DNS lookup cannot be cancelled, and dropping the runtime would wait for it.
    runtime.shutdown_background();
    ended
}

/// Reports a command's error, if any.
pub fn exit_status(result: Result<(), CommandError>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        // The reader closed the pipe, as `head` does.
        Err(CommandError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::SUCCESS
        }
        Err(error) => {
            print_error(error);
            ExitCode::FAILURE
        }
    }
}

/// Returns a random seed for jitter and the partitioner.
fn seed() -> io::Result<u64> {
    seedlog_server::sys::random().map(u64::from_ne_bytes)
}

const DEFAULT_PORT: u16 = 9092;

/// The default of `--timeout-ms`.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use std::{thread, time::Instant};

    use tokio::{sync::oneshot, task};

    use super::*;

    #[test]
    fn command_ends_although_a_name_is_still_looked_up() {
        const LOOK_UP: Duration = Duration::from_secs(20);
        let start = Instant::now();
        let ended = block_on(async {
            let (begun, begins) = oneshot::channel();
            // As tokio looks up names.
            task::spawn_blocking(move || {
                let _ = begun.send(());
                thread::sleep(LOOK_UP);
            });
            let _ = begins.await;
            Ok(())
        });
        assert!(ended.is_ok() && start.elapsed() < LOOK_UP);
    }
}
