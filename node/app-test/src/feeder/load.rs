//! The state that the input shares with the faults: its bursts, its backlog and the place of each id.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use super::super::{
    history::{Id, Partition},
    input_ids::InputIds,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Load(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    burst: u32,
    is_skewed: bool,
    fed: u32,
    backlogs: Vec<(Duration, u32)>,
    /// The ids that were not in the latest of those backlogs.
    finished: u32,
    ids: InputIds,
}

impl Load {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Feeds the next ids without a pause.
    pub(crate) fn set_burst(&self, ids: u32) {
        self.lock().burst = ids;
    }

    pub(crate) fn is_bursting(&self) -> bool {
        self.lock().burst > 0
    }

    /// While it is set, only the first --input gets its records. The others get theirs afterwards, in order.
    pub(crate) fn set_skewed(&self, is_skewed: bool) {
        self.lock().is_skewed = is_skewed;
    }

    pub(super) fn is_skewed(&self) -> bool {
        self.lock().is_skewed
    }

    pub(crate) fn fed(&self) -> u32 {
        self.lock().fed
    }

    /// Returns the ids per second while the input ran.
    pub(crate) fn rate(&self) -> f64 {
        let state = self.lock();
        let ends = state.backlogs.first().zip(state.backlogs.last());
        let length = ends.map_or(Duration::ZERO, |(first, last)| last.0 - first.0);
        f64::from(state.fed) / length.as_secs_f64().max(1.0)
    }

    /// Returns how many ids have shown neither in a write nor in a commit.
    pub(crate) fn backlog(&self) -> u32 {
        self.lock().backlogs.last().map_or(0, |it| it.1)
    }

    pub(crate) fn finished(&self) -> u32 {
        self.lock().finished
    }

    pub(crate) fn backlogs(&self) -> Vec<(Duration, u32)> {
        self.lock().backlogs.clone()
    }

    pub(crate) fn with_ids<T>(&self, read: impl FnOnce(&InputIds) -> T) -> T {
        read(&self.lock().ids)
    }

    pub(super) fn on_stored(&self, id: Id, partition: Partition, offset: i64) {
        self.lock().ids.insert(id, partition, offset);
    }

    pub(super) fn on_fed(&self) {
        let state = &mut *self.lock();
        (state.fed, state.burst) = (state.fed + 1, state.burst.saturating_sub(1));
    }

    pub(super) fn on_backlog(&self, at: Duration, ids: i64) {
        let (state, ids) = (&mut *self.lock(), ids.try_into().unwrap_or(0));
        state.backlogs.push((at, ids));
        state.finished = state.fed.saturating_sub(ids);
    }
}
