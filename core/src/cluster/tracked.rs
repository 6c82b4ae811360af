//! Dirty tracking by type, so that no caller can forget to set the flag.

use std::ops::{Deref, DerefMut};

use crate::time::Instant;

/// A boxed value that becomes dirty whenever it is borrowed mutably.
#[derive(Debug)]
pub(crate) struct Tracked<T> {
    value: Box<T>,
    is_dirty: bool,
    /// The value's deadline when it was last marked clean.
    clean_deadline: Option<Instant>,
}

impl<T> Tracked<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            value: Box::new(value),
            is_dirty: true,
            clean_deadline: None,
        }
    }

    pub(crate) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    /// For a change that gives the value no work, and leaves its deadline.
    pub(super) fn untracked(&mut self) -> &mut T {
        &mut self.value
    }

    pub(crate) fn mark_clean(&mut self, deadline: impl FnOnce(&T) -> Option<Instant>) {
        if std::mem::take(&mut self.is_dirty) {
            self.clean_deadline = deadline(&self.value);
        }
    }

    /// Returns the value's deadline, which is computed only if the value has changed.
    pub(crate) fn cached_deadline(
        &self,
        deadline: impl Fn(&T) -> Option<Instant>,
    ) -> Option<Instant> {
        if self.is_dirty {
            return deadline(&self.value);
        }
        debug_assert_eq!(self.clean_deadline, deadline(&self.value));
        self.clean_deadline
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
