//! poll-skip and nonmonotonic-poll: a reader that nobody tells to seek goes on where its last answer ended.
//!
//! One that is told that its position is out of range begins anew at the log start (`auto.offset.reset=earliest`). That is right where
//! its position was deleted or lost with leave. A leader that does not know that it was deposed may say so too (KIP-320); a follower
//! that lags may not, though old clients believe whoever says it (KIP-392).

use std::collections::BTreeMap;

use super::{Cause, Checker, Phase, Seen, Verdict, linear_read::is_deposed};
use crate::{
    batch::SeenRecord,
    ghost::Ghost,
    history::{Note, Place},
    time::SimTime,
};

/// poll-skip: no record is left out between two polls.
#[derive(Debug, Default)]
pub(super) struct PollSkip {
    polls: Polls,
}

/// nonmonotonic-poll: no record is read again.
#[derive(Debug, Default)]
pub(super) struct NonmonotonicPoll {
    polls: Polls,
}

/// Where each reader goes on.
#[derive(Debug, Default)]
struct Polls {
    next: BTreeMap<(usize, Place), i64>,
    /// The highest log start that anybody was told.
    starts: BTreeMap<Place, i64>,
    /// The last record that each reader got, and when it left the broker.
    last: BTreeMap<(usize, Place), (SeenRecord, SimTime)>,
}

/// A reader went on elsewhere than where it stood.
#[derive(Clone, Copy, Debug)]
struct Jump {
    client: usize,
    place: Place,
    stood: i64,
    went: i64,
}

impl Checker for PollSkip {
    fn name(&self) -> &'static str {
        "poll-skip"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let jump = self.polls.see(ghost, seen, verdict);
        if let Some(jump) = jump.filter(|jump| jump.went > jump.stood) {
            let promised = "a reader skips no record that is there";
            verdict.fail(promised, jump.describe(ghost));
        }
    }
}

impl Checker for NonmonotonicPoll {
    fn name(&self) -> &'static str {
        "nonmonotonic-poll"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let jump = self.polls.see(ghost, seen, verdict);
        if let Some(jump) = jump.filter(|jump| jump.went < jump.stood) {
            let promised = "a reader does not go back unless what it read is gone";
            verdict.fail(promised, jump.describe(ghost));
        }
    }
}

impl Jump {
    fn describe(&self, ghost: &Ghost) -> String {
        let partition = ghost.places().partition(self.place);
        format!(
            "client {} stood at {} of {partition} and went on at {}",
            self.client, self.stood, self.went
        )
    }
}

impl Polls {
    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) -> Option<Jump> {
        // Readers of the drain seek.
        let Seen::Note {
            client,
            note,
            cause,
        } = seen
        else {
            return None;
        };
        if ghost.phase().0 == Phase::Drain {
            return None;
        }
        match note {
            Note::Bounds {
                place,
                start: Some(start),
                ..
            } => {
                let highest = self.starts.entry(*place).or_default();
                *highest = (*highest).max(*start);
                None
            }
            Note::Reset { place, at } => {
                let last = self.last.remove(&(*client, *place));
                if is_right(ghost, *place, (*at, last), cause.as_ref(), verdict) {
                    self.next.remove(&(*client, *place));
                }
                None
            }
            Note::Polled {
                place,
                from,
                records,
                ..
            } => {
                if let Some(record) = records.last() {
                    let left = cause.map_or(verdict.at(), |cause| cause.left);
                    self.last.insert((*client, *place), (*record, left));
                }
                let next = records.last().map_or(*from, |record| record.offset + 1);
                // The reader passes a corrupt batch, whose end is unknown. inconsistent-offsets judges the corruption.
                let stood = if records.last().is_some_and(|record| record.value.is_none()) {
                    self.next.remove(&(*client, *place))
                } else {
                    self.next.insert((*client, *place), next)
                }?;
                let told = self.starts.get(place).copied().unwrap_or_default();
                let start = told.max(ghost.start(*place));
                let jumps = *from < stood || *from > stood.max(start);
                jumps.then_some(Jump {
                    client: *client,
                    place: *place,
                    stood,
                    went: *from,
                })
            }
            _ => None,
        }
    }
}

/// Whether a reader that stood somewhere had to be told that this is out of range.
fn is_right(
    ghost: &Ghost,
    place: Place,
    (at, last): (i64, Option<(SeenRecord, SimTime)>),
    cause: Option<&Cause<'_>>,
    verdict: &mut Verdict<'_>,
) -> bool {
    // A loss explains a reset only if it took the record before the position.
    let is_lost = last.is_none_or(|(record, read)| {
        ghost
            .excuse_of_record(
                place,
                &SeenRecord {
                    offset: at - 1,
                    ..record
                },
                read,
            )
            .is_some()
    });
    let lost = ghost.lost_since(place, SimTime::START).filter(|_| is_lost);
    if at < ghost.start(place)
        || lost.is_some_and(|lost| lost < at)
        || ghost.is_corrupt_everywhere(place)
        || ghost.is_beyond_any()
    {
        return true;
    }
    let is_deposed = cause.is_some_and(|cause| is_deposed(ghost, place, cause));
    if is_deposed {
        verdict.allow("reader sent to the log start by a leader that did not know it was deposed");
    }
    is_deposed
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::Epoch;

    use super::*;
    use crate::{
        checker::bench::{Bench, REPLICATED, records, sound},
        node::PartitionProbe,
    };

    const RESET: Note = Note::Reset {
        place: Place(0),
        at: 2,
    };

    #[test]
    fn poll_that_goes_on_where_the_last_one_ended_is_accepted() {
        let mut bench = Bench::new(PollSkip::default(), true);
        bench.read(0, &[1, 2]);
        bench.read(2, &[]);
        bench.read(2, &[3]);
        assert!(bench.is_ok());
        bench.read(4, &[5]);
        assert!(bench.rejects("stood at 3 of t-0 and went on at 4"));
    }

    #[test]
    fn poll_after_a_corrupt_batch_may_start_at_its_end() {
        let mut bench = Bench::new(PollSkip::default(), true);
        let mut records = records(0, &[1, 2]);
        records[1].value = None;
        bench.note(Note::Polled {
            place: Place(0),
            from: 0,
            records,
            high_watermark: 9,
            log_start: 0,
            asked: 0,
        });
        bench.read(3, &[4]);
        assert!(bench.is_ok());
        bench.read(5, &[6]);
        assert!(bench.rejects("stood at 4"));
    }

    #[test]
    fn skipping_what_was_deleted_is_accepted() {
        let mut bench = Bench::new(PollSkip::default(), true);
        bench.read(0, &[1, 2]);
        bench.note(Note::Bounds {
            place: Place(0),
            start: Some(4),
            end: None,
            asked: 0,
        });
        bench.read(4, &[5]);
        assert!(bench.is_ok());
    }

    #[test]
    fn reader_sent_back_by_a_replica_that_lags_is_rejected() {
        let mut bench = Bench::new(NonmonotonicPoll::default(), true);
        bench.read(0, &[1, 2]);
        bench.caused_note(RESET, Some(0));
        bench.read(0, &[1]);
        assert!(bench.rejects("stood at 2 of t-0 and went on at 0"));
    }

    #[test]
    fn reader_sent_back_by_a_leader_that_was_deposed_is_accepted_and_counted() {
        for epoch in [0, 1] {
            let mut bench = Bench::of(NonmonotonicPoll::default(), REPLICATED);
            bench.probe(sound());
            bench.on(1);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(epoch),
                leads: epoch > 0,
                ..sound()
            });
            bench.on(0);
            bench.read(0, &[1, 2]);
            bench.caused_note(RESET, Some(0));
            bench.read(0, &[1]);
            assert_eq!(bench.is_ok(), epoch > 0);
            assert_eq!(bench.allowed(), u64::from(epoch > 0));
        }
    }
}
