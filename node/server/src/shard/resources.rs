//! The fallible setup that precedes a machine's creation.

use std::{io, net::TcpListener, path::PathBuf, thread::JoinHandle};

use tokio::sync::mpsc::{Receiver, UnboundedReceiver, unbounded_channel};

use super::ThreadSettings;
use crate::{
    files::{Done, Files, LogDirError, descriptors_share},
    monitor::Monitor,
    registry,
    remote::ObjectStore,
    tls::NodeSecurity,
};

const REGISTRY_CONNECTIONS_MAX: usize = 1_024;

/// Locked log directories and bound sockets.
#[derive(Debug)]
pub struct ShardResources {
    pub(crate) monitor: Monitor,
    pub(crate) security: NodeSecurity,
    pub(crate) store: Option<ObjectStore>,
    pub(super) schemas: Option<Receiver<registry::Message>>,
    pub(super) files: Files,
    pub(super) done: UnboundedReceiver<Done>,
    pub(super) listeners: Vec<TcpListener>,
    /// The descriptor budget for connections.
    pub(super) connections_room: usize,
    pub(crate) threads: ThreadSettings,
    pub(crate) kill: Option<tokio::sync::oneshot::Receiver<()>>,
}

impl ShardResources {
    /// Locks the log directories, creating missing ones.
    ///
    /// # Errors
    ///
    /// When a log directory cannot be created, or another process uses it.
    pub fn prepare(log_dirs: &[PathBuf], listeners: Vec<TcpListener>) -> Result<Self, LogDirError> {
        Self::prepare_shared(log_dirs, listeners, 1)
    }

    /// As [`Self::prepare`], for one of several nodes of a process: each gets its share of the file descriptors.
    pub(crate) fn prepare_shared(
        log_dirs: &[PathBuf],
        listeners: Vec<TcpListener>,
        nodes: usize,
    ) -> Result<Self, LogDirError> {
        let share = descriptors_share(nodes);
        let (sender, done) = unbounded_channel();
        let files = Files::open(log_dirs, share, sender)?;
        Ok(Self {
            monitor: Monitor::default(),
            security: NodeSecurity::default(),
            store: None,
            schemas: None,
            files,
            done,
            listeners,
            connections_room: share,
            threads: ThreadSettings::EVENT_LOOP_ONLY,
            kill: None,
        })
    }

    /// Moves every connection to an I/O thread, for tests.
    #[must_use]
    pub const fn with_eager_handoff(mut self) -> Self {
        self.threads = ThreadSettings {
            threads: Some(usize::MAX),
            handoff_bytes_min: 0,
        };
        self
    }

    /// Serves the schema registry on a thread that ends with the event loop, with a part of the descriptor budget.
    pub(crate) fn serve_registry(
        &mut self,
        listener: TcpListener,
        security: registry::Security,
    ) -> io::Result<JoinHandle<()>> {
        let connections = REGISTRY_CONNECTIONS_MAX.min(self.connections_room / 4);
        self.connections_room -= connections;
        let (messages, thread) = registry::spawn(listener, security, connections.max(1))?;
        self.schemas = Some(messages);
        Ok(thread)
    }
}
