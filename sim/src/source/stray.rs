//! A consumer that assigns its partition itself, and commits to a group that once had a member.

use super::Source;
use crate::{
    linking::{INPUT, LinkObservation},
    time::SimTime,
};

#[derive(Clone, Copy, Debug)]
pub(super) struct Stray {
    pub(super) offset: i64,
    interval_ms: u64,
    /// `None` once it has stopped.
    next_commit: Option<SimTime>,
}

impl Stray {
    pub(super) const fn new(now: SimTime, interval_ms: u64) -> Self {
        Self {
            offset: 0,
            interval_ms,
            next_commit: Some(now.plus_millis(interval_ms)),
        }
    }
}

impl Source {
    pub(crate) fn stop_stray(&mut self) {
        let stray = self.groups.stray.as_mut();
        if stray.and_then(|stray| stray.next_commit.take()).is_some() {
            self.observations.push(LinkObservation::StrayStopped);
        }
    }

    /// Makes the commits that are due, one record each. The consumer ends before it runs out of records.
    pub(super) fn advance_stray(&mut self, now: SimTime) {
        while let Some(stray) = &mut self.groups.stray
            && let Some(due) = stray.next_commit
        {
            if stray.offset + 1 >= self.logs[INPUT].end {
                self.stop_stray();
            } else if due <= now {
                stray.offset += 1;
                stray.next_commit = Some(due.plus_millis(stray.interval_ms));
            } else {
                break;
            }
        }
    }
}
