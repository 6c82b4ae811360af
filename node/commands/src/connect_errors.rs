//! Reports connection errors once per broker instead of on every retry.

use std::{collections::BTreeMap, io};

use seedlog_core::client::Address;

use super::output::print_error;

/// The errors reported since the last success.
#[derive(Debug, Default)]
pub struct ConnectErrors {
    reported: BTreeMap<Address, io::ErrorKind>,
    last: Option<io::Error>,
}

impl ConnectErrors {
    /// Prints the error, unless the broker's previous one was of the same kind.
    pub fn report(&mut self, to: &Address, error: io::Error) {
        if self.reported.insert(to.clone(), error.kind()) != Some(error.kind()) {
            print_error(format_args!("cannot connect to {to}: {error}; retrying"));
        }
        self.last = Some(error);
    }

    /// Resets after a success, so that the next error is printed.
    pub(crate) fn end(&mut self) {
        self.reported.clear();
    }

    pub fn take_last(&mut self) -> Option<io::Error> {
        self.last.take()
    }
}

/// Continues the message that no broker has responded. Without a connection error, something listens at that address.
pub(crate) fn cause_and_remedy(last: Option<&io::Error>) -> String {
    match last {
        Some(error) => format!(" ({error}); start one with `seedlog dev`"),
        None => "; see its log or its status page, since it may have lost the controller quorum"
            .to_owned(),
    }
}
