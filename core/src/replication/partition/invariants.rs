//! Checks a replica's invariants after every step. The simulator reports a failure under the name that begins its message.

use super::{Partition, PartitionState, Role};

impl Partition {
    pub(super) fn check_invariants(&self) {
        let (log, name) = (&self.log, &self.name);
        let assigned = self.assignment.epoch;
        match &self.role {
            Role::Idle => {}
            Role::Leading(leadership, _) => debug_assert_eq!(leadership.epoch(), assigned),
            Role::Following(following) => debug_assert_eq!(following.epoch, assigned),
        }
        if !cfg!(debug_assertions) || self.state != PartitionState::Open || !log.is_open() {
            return;
        }
        let visible = [log.start(), self.high_watermark, log.end()];
        assert!(
            visible.is_sorted(),
            "HWSound: {name} has [log start, high watermark, log end] {visible:?}"
        );
        let stored = [log.flushed_end(), log.readable_end(), log.end()];
        assert!(
            stored.is_sorted(),
            "HWSound: {name} has [flushed, readable, log end] {stored:?}"
        );
        let epochs = log.epoch_entries();
        assert!(
            epochs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1),
            "EpochCache: {name} has the epochs {epochs:?}"
        );
        if let Some(epoch) = self.leader_epoch() {
            assert_eq!(
                log.latest_epoch(),
                Some(epoch),
                "EpochCache: the leader of {name} has not recorded its epoch"
            );
        }
    }
}
