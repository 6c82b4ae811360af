//! Connects to the source of a cluster link with the settings of its file.
//!
//! The login happens here, so its secrets never reach the broker's state machine or a recording. Each connection reads the file
//! anew. When its SASL session expires, the source closes it and the link opens another.

use std::{
    collections::BTreeSet,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
};

use seedlog_core::{
    broker::mirroring::DialledLink,
    client::{Address, ClientInput, ClientMachine, ClientOutput},
    config::{OverrideMap, broker_keys},
    ids::ConnectionId,
    security::{Authenticated, UNAUTHENTICATED_FRAME_BYTES_MAX, jaas_options},
    time::{Instant, Now},
};
use seedlog_net::settings_file::read_client_properties;
use tokio::task::spawn_blocking;

use super::{ClientSecurity, Transport, read_frame};
use crate::sys;

const DIRECTORY: &str = broker_keys::SEEDLOG_LINK_CONFIG_DIR.name();
const SERVERS: &str = "bootstrap.servers";

#[derive(Clone, Debug, Default)]
pub(crate) struct LinkFiles {
    directory: Option<PathBuf>,
    /// The links and properties that a warning has named.
    ignored: Arc<Mutex<BTreeSet<(String, String)>>>,
}

impl LinkFiles {
    pub(crate) fn new(properties: &OverrideMap) -> Self {
        Self {
            directory: properties.get(DIRECTORY).map(|it| it.trim().into()),
            ignored: Arc::default(),
        }
    }

    /// An error holds no secret.
    pub(crate) async fn connect(
        &self,
        link: &DialledLink,
        to: Address,
    ) -> Result<Transport, String> {
        let (files, named) = (self.clone(), link.clone());
        let properties = spawn_blocking(move || files.read(&named))
            .await
            .map_err(|it| it.to_string())??;
        self.open(link, &properties, to)
            .await
            .map_err(|error| without_secrets(error.to_string(), &properties))
    }

    fn read(&self, link: &DialledLink) -> Result<OverrideMap, String> {
        let name = format!("{}.properties", link.name);
        match (
            self.directory.as_ref().map(|it| it.join(&name)),
            link.has_file,
        ) {
            (Some(path), true) => read_client_properties(&path),
            (None, true) => Err(format!(
                "a link without --source needs {name} in {DIRECTORY}, which is not set"
            )),
            // The operator expects the file's security settings.
            (Some(path), false) if path.try_exists().unwrap_or(true) => {
                Err(format!("{name} exists, so the link must have no --source"))
            }
            (_, false) => Ok(OverrideMap::new()),
        }
    }

    async fn open(
        &self,
        link: &DialledLink,
        properties: &OverrideMap,
        mut to: Address,
    ) -> io::Result<Transport> {
        if to.host.is_empty() {
            let servers = properties
                .get(SERVERS)
                .and_then(|it| Address::parse_list(it).ok())
                .filter(|it| !it.is_empty());
            let mut servers = servers.ok_or_else(|| {
                io::Error::other(format!(
                    "{}.properties needs {SERVERS}=HOST:PORT",
                    link.name
                ))
            })?;
            to = servers.swap_remove(usize::from_ne_bytes(sys::random()?) % servers.len());
        }
        let copy = properties.clone();
        let security = spawn_blocking(move || ClientSecurity::from_properties(copy))
            .await?
            .map_err(io::Error::other)?;
        for property in security.ignored().iter().filter(|it| *it != SERVERS) {
            if self
                .ignored
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert((link.name.clone(), property.clone()))
            {
                tracing::warn!(
                    link = link.name,
                    property,
                    "ignoring a property of a link's file"
                );
            }
        }
        let connected = async {
            let transport = Transport::connect(&to, security.tls.clone()).await?;
            log_in(&transport, &security, to.clone())
                .await
                .map(|()| transport)
        };
        connected
            .await
            .map_err(|error| io::Error::other(format!("{to}: {error}")))
    }
}

/// An error may quote the source, or a line of the file that has swallowed the next one.
fn without_secrets(mut error: String, properties: &OverrideMap) -> String {
    let options = properties
        .get("sasl.jaas.config")
        .and_then(|it| jaas_options(it).ok())
        .unwrap_or_default();
    for (name, value) in properties.iter().chain(&options) {
        if ["password", "secret"]
            .iter()
            .any(|it| name.to_lowercase().ends_with(it))
            && !value.trim().is_empty()
        {
            error = error.replace(value.trim(), "[hidden]");
        }
    }
    for start in ["sasl.jaas.config=", "password=", "secret=", "-----BEGIN"] {
        error.truncate(error.find(start).unwrap_or(error.len()));
    }
    error
}

async fn log_in(transport: &Transport, security: &ClientSecurity, to: Address) -> io::Result<()> {
    let connection = ConnectionId(0);
    let probe = LoginProbe(Some(ClientOutput::Connect { connection, to }));
    let mut machine = Authenticated::new(probe, security.login.clone(), sys::random()?);
    loop {
        match machine.poll_output() {
            Some(ClientOutput::Connect { .. }) => {
                machine.handle(Now::default(), ClientInput::Connected { connection })
            }
            Some(ClientOutput::Send { mut frame, .. }) => {
                while !frame.is_empty() {
                    frame = frame.slice(transport.write(&frame).await?..);
                }
            }
            Some(ClientOutput::Close { .. }) => {
                return Err(io::Error::other(
                    machine.poll_failure().map(|it| it.1).unwrap_or_default(),
                ));
            }
            Some(ClientOutput::Event(())) => return Ok(()),
            None => {
                if let Some(tokens) = security.tokens.as_ref().filter(|_| machine.wants_token()) {
                    machine.on_token(Ok(&tokens.token().await?));
                    continue;
                }
                let bytes = read_frame(transport, UNAUTHENTICATED_FRAME_BYTES_MAX).await?;
                // SCRAM's key derivation would hold up the event loop.
                machine = spawn_blocking(move || {
                    machine.handle(Now::default(), ClientInput::Frame { connection, bytes });
                    machine
                })
                .await?;
            }
        }
    }
}

/// A client that opens one connection, and emits an event once it may use it.
struct LoginProbe(Option<ClientOutput<()>>);

impl ClientMachine for LoginProbe {
    type Event = ();

    fn handle(&mut self, _: Now, input: ClientInput) {
        self.0 = matches!(input, ClientInput::Connected { .. }).then_some(ClientOutput::Event(()));
    }

    fn poll_output(&mut self) -> Option<ClientOutput<()>> {
        self.0.take()
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
