//! A broker whose drop code is compiled in this crate.

use std::{
    mem::ManuallyDrop,
    ops::{Deref, DerefMut},
};

use super::Broker;

/// Like `Box<Broker>`, for the server.
///
/// A crate that drops a `Broker` itself compiles the drop code of every type in it, which would be a fifth of the server's code.
#[derive(Debug)]
pub struct BoxedBroker(Option<ManuallyDrop<Box<Broker>>>);

impl BoxedBroker {
    /// Moves a broker to the heap.
    #[inline(never)]
    pub fn new(broker: Broker) -> Self {
        Self(Some(ManuallyDrop::new(Box::new(broker))))
    }
}

impl Deref for BoxedBroker {
    type Target = Broker;

    #[inline]
    fn deref(&self) -> &Broker {
        self.0.as_ref().expect("only the drop takes it")
    }
}

impl DerefMut for BoxedBroker {
    #[inline]
    fn deref_mut(&mut self) -> &mut Broker {
        self.0.as_mut().expect("only the drop takes it")
    }
}

impl Drop for BoxedBroker {
    #[inline(never)]
    fn drop(&mut self) {
        drop(self.0.take().map(ManuallyDrop::into_inner));
    }
}
