//! Reports connection errors once per broker instead of on every retry.

use std::{collections::BTreeMap, io};

use seedlog_core::client::Address;

use super::output::complain;

/// The errors reported since the last success.
#[derive(Debug, Default)]
pub(super) struct Troubles {
    told: BTreeMap<Address, io::ErrorKind>,
    last: Option<io::Error>,
}

impl Troubles {
    /// Prints the error, unless the broker's previous one was of the same kind.
    pub(super) fn tell(&mut self, to: &Address, error: io::Error) {
        if self.told.insert(to.clone(), error.kind()) != Some(error.kind()) {
            complain(format_args!("cannot connect to {to}: {error}; retrying"));
        }
        self.last = Some(error);
    }

    /// Resets after a success, so that the next error is printed.
    pub(super) fn end(&mut self) {
        self.told.clear();
    }

    pub(super) fn take_last(&mut self) -> Option<io::Error> {
        self.last.take()
    }
}
