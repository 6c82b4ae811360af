//! Judges the offsets with which a source shows that it continues a mirror's log.

use std::ops::Range;

use crate::{
    ids::{Epoch, Offset},
    mirror::batches::OFFSET_MAX,
};

/// The stages in the order that a feed passes them; see the [table](super).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::mirror) enum Stage {
    New,
    /// With the id of the read.
    Reading(u64),
    Start,
    End,
    Epoch,
    Comparing,
    Fetching,
}

/// What a feed knows when a response arrives.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) log_end: Offset,
    pub(super) has_last_batch: bool,
    /// `None` unless both our last record and the source's leader have a known epoch, and the source can look epochs up.
    pub(super) epochs: Option<Epochs>,
    /// The source's range, as far as the earlier stages have listed it.
    pub(super) listed: Range<Offset>,
    /// The last Fetch got OFFSET_OUT_OF_RANGE.
    pub(super) was_out_of_range: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Epochs {
    pub(super) last_record: Epoch,
    pub(super) source_leader: Epoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Continue(Stage),
    /// No log has such an offset.
    Invalid,
    /// The source's leader may be a deposed one, which does not know the records of its successor.
    OlderLeader,
    /// The source lacks mirrored records from this offset on.
    Diverged(Offset),
}

/// Judges the result of the ListOffsets or OffsetForLeaderEpoch request of a stage.
pub(super) fn judge(stage: Stage, offset: Offset, facts: &Facts) -> Verdict {
    let is_comparable = facts.has_last_batch && facts.listed.start < facts.log_end;
    let fetch = Verdict::Continue(if is_comparable {
        Stage::Comparing
    } else {
        Stage::Fetching
    });
    let is_short = offset < facts.log_end;
    match (stage, facts.epochs) {
        (Stage::Start | Stage::End, _) if !(0..OFFSET_MAX).contains(&offset) => Verdict::Invalid,
        (Stage::Start, _) => Verdict::Continue(Stage::End),
        (Stage::End, Some(epochs)) if epochs.source_leader < epochs.last_record => {
            Verdict::OlderLeader
        }
        // A new leader's high watermark may lag, so it proves a loss only if no epoch can, or if a Fetch has failed too.
        (Stage::End, epochs) if is_short && (epochs.is_none() || facts.was_out_of_range) => {
            Verdict::Diverged(offset)
        }
        (Stage::End, Some(_)) => Verdict::Continue(Stage::Epoch),
        (Stage::End, None) => fetch,
        (Stage::Epoch, _) if offset >= 0 && is_short => Verdict::Diverged(offset),
        // The source does not know the epoch, so only its high watermark is left.
        (Stage::Epoch, _) if offset < 0 && facts.listed.end < facts.log_end => {
            Verdict::Diverged(facts.listed.end)
        }
        (Stage::Epoch, _) => fetch,
        (Stage::New | Stage::Reading(_) | Stage::Comparing | Stage::Fetching, _) => {
            unreachable!("a feed that starts over forgets its request")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(listed: Range<Offset>, epochs: Option<(i32, i32)>) -> Facts {
        Facts {
            log_end: 100,
            has_last_batch: true,
            epochs: epochs.map(|(last_record, source_leader)| Epochs {
                last_record: Epoch(last_record),
                source_leader: Epoch(source_leader),
            }),
            listed,
            was_out_of_range: false,
        }
    }

    #[test]
    fn source_that_continues_the_log_passes_every_stage() {
        let facts = facts(0..120, Some((3, 4)));
        for (stage, offset, next) in [
            (Stage::Start, 0, Stage::End),
            (Stage::End, 120, Stage::Epoch),
            (Stage::Epoch, 100, Stage::Comparing),
        ] {
            assert_eq!(judge(stage, offset, &facts), Verdict::Continue(next));
        }
    }

    #[test]
    fn last_batch_is_not_compared_once_the_source_has_deleted_it() {
        let verdict = |start| judge(Stage::End, 120, &facts(start..0, None));
        assert_eq!(verdict(99), Verdict::Continue(Stage::Comparing));
        assert_eq!(verdict(100), Verdict::Continue(Stage::Fetching));
    }

    #[test]
    fn low_high_watermark_is_a_loss_only_with_more_evidence() {
        let mut with_epochs = facts(0..0, Some((3, 4)));
        assert_eq!(
            judge(Stage::End, 99, &with_epochs),
            Verdict::Continue(Stage::Epoch)
        );
        with_epochs.was_out_of_range = true;
        assert_eq!(judge(Stage::End, 99, &with_epochs), Verdict::Diverged(99));
        assert_eq!(
            judge(Stage::End, 99, &facts(0..0, None)),
            Verdict::Diverged(99)
        );
    }

    #[test]
    fn epoch_that_ends_below_the_log_end_is_a_loss_although_the_source_has_grown() {
        let epochs = Some((3, 4));
        assert_eq!(
            judge(Stage::Epoch, 99, &facts(0..500, epochs)),
            Verdict::Diverged(99)
        );
        assert_eq!(
            judge(Stage::Epoch, -1, &facts(0..500, epochs)),
            Verdict::Continue(Stage::Comparing)
        );
        assert_eq!(
            judge(Stage::Epoch, -1, &facts(0..90, epochs)),
            Verdict::Diverged(90)
        );
    }

    #[test]
    fn deposed_leader_and_impossible_offsets_decide_nothing() {
        let facts = facts(0..0, Some((3, 2)));
        assert_eq!(judge(Stage::End, 50, &facts), Verdict::OlderLeader);
        assert_eq!(judge(Stage::Start, -1, &facts), Verdict::Invalid);
        assert_eq!(judge(Stage::End, OFFSET_MAX, &facts), Verdict::Invalid);
    }
}
