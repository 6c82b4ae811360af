//! The hook through which `seedlog test` records an application.

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use seedlog_core::storage::Frame;

/// Sees the client requests that reach a broker.
pub trait Observer: Debug + Send + Sync {
    /// Takes a request. Returns a callback if it needs the response too.
    fn on_request(self: Arc<Self>, broker: i32, listener: u16, frame: &Bytes)
    -> Option<OnResponse>;

    /// Returns whether the faults must let a request pass. This aims them by its content.
    fn spares(&self, _broker: i32, _listener: u16, _frame: &Bytes) -> bool {
        false
    }

    /// Takes a request that a fault holds. If it is delivered later, `on_request` follows.
    fn on_held(&self, _broker: i32, _listener: u16, _frame: &Bytes) {}

    /// Returns a token that an accepted connection keeps until it closes.
    fn on_connected(&self, _listener: u16) -> Option<Arc<()>> {
        None
    }
}

/// Takes the response, and whether it is sent to the client.
pub type OnResponse = Box<dyn FnOnce(&Frame, bool)>;
