//! Brokers that cannot be connected to, told once each and not with every try.

use std::{collections::BTreeMap, io};

use seedlog_core::client::Address;

use super::output::complain;

/// What was told since something last went well.
#[derive(Debug, Default)]
pub(super) struct Troubles {
    told: BTreeMap<Address, io::ErrorKind>,
    last: Option<io::Error>,
}

impl Troubles {
    /// Says that a broker cannot be connected to, and why, unless that is known.
    pub(super) fn tell(&mut self, to: &Address, error: io::Error) {
        if self.told.insert(to.clone(), error.kind()) != Some(error.kind()) {
            complain(format_args!("cannot connect to {to}: {error}; retrying"));
        }
        self.last = Some(error);
    }

    /// Forgets what was told: the next trouble is a new one.
    pub(super) fn end(&mut self) {
        self.told.clear();
    }

    /// Returns why the last attempt failed.
    pub(super) fn take_last(&mut self) -> Option<io::Error> {
        self.last.take()
    }
}
