//! Dirty tracking by type, so that no caller can forget to set the flag.

use std::ops::{Deref, DerefMut};

/// A boxed value that becomes dirty whenever it is borrowed mutably.
#[derive(Debug)]
pub(crate) struct Tracked<T> {
    value: Box<T>,
    is_dirty: bool,
}

impl<T> Tracked<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: Box::new(value),
            is_dirty: true,
        }
    }

    pub(crate) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// For a change that gives the value no work.
    pub(super) fn untracked(&mut self) -> &mut T {
        &mut self.value
    }

    pub(crate) const fn mark_clean(&mut self) {
        self.is_dirty = false;
    }
}

impl<T> Deref for Tracked<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Tracked<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.is_dirty = true;
        &mut self.value
    }
}
