//! Each checker rejects a history that breaks its guarantee, and accepts its closest legal neighbour.

use seedlog_core::{ids::Epoch, protocol::ErrorCode};

use super::history::{Delivery, History};
use crate::{
    share::AcknowledgeType::{self, Accept, NodeFactory, Reject, Renew},
    time::SimTime,
};

const LIMIT: i16 = 3;
const DECLINED: i16 = ErrorCode::InvalidRecordState.code();

/// What happens to the record at offset 0. A response comes 10 ms after its request.
#[derive(Clone, Copy)]
enum Step {
    /// The client, the time, the leader epoch and the delivery count.
    Fetch(usize, u64, i32, i16),
    /// The client, the time, the type and the error code.
    Send(usize, u64, AcknowledgeType, i16),
    LostFetch,
}
use Step::{Fetch, LostFetch, Send};

fn failed_checker(steps: &[Step]) -> Option<&'static str> {
    let mut history = History::default();
    let at = SimTime::from_millis;
    let result = steps.iter().try_for_each(|step| match *step {
        Fetch(client, sent, epoch, count) => {
            let delivery = Delivery {
                client,
                leader_epoch: Some(Epoch(epoch)),
                count,
                sent: at(sent),
                received: at(sent + 10),
            };
            history.deliver(0..1, delivery, LIMIT)
        }
        Send(client, sent, kind, code) => {
            history.send(0..1, kind);
            history.respond(client, (0..1, kind), code, &(at(sent)..at(sent + 10)))
        }
        LostFetch => {
            history.start_fetch(at(0));
            Ok(())
        }
    });
    let result = result.map_err(|(violation, _)| violation);
    let violation = result
        .and_then(|()| history.check_complete(0..1, LIMIT))
        .err()?;
    Some(violation.checker)
}

#[test]
fn record_is_delivered_until_it_is_complete_or_at_its_limit() {
    let first = Fetch(0, 0, 0, 1);
    for steps in [
        &[][..],
        &[first],
        &[first, Send(0, 20, NodeFactory, 0)],
        &[first, Send(0, 5_000, Accept, DECLINED)],
        &[first, LostFetch],
        &[LostFetch, LostFetch, Fetch(0, 20_000, 0, 1)],
        &[Fetch(0, 0, 0, LIMIT + 1)],
    ] {
        assert_eq!(failed_checker(steps), Some("ShareDelivery"));
    }
    let unknown = ErrorCode::CoordinatorNotAvailable.code();
    for steps in [
        &[first, Send(0, 20, Accept, 0)][..],
        &[first, Send(0, 20, Reject, 0)],
        &[first, Send(0, 20, Accept, unknown)],
        &[first, LostFetch, LostFetch],
        &[Fetch(0, 0, 0, LIMIT)],
    ] {
        assert_eq!(failed_checker(steps), None);
    }
}

#[test]
fn two_members_hold_a_record_only_under_different_leaders_or_after_an_expiry() {
    let both = |sent, epoch| {
        let (first, second) = (Fetch(0, 0, 0, 1), Fetch(1, sent, epoch, 2));
        failed_checker(&[
            first,
            second,
            Send(1, sent + 50, Accept, 0),
            Send(0, sent + 100, Accept, DECLINED),
        ])
    };
    assert_eq!(both(500, 0), Some("ShareLock"));
    assert_eq!(both(500, 1), None);
    assert_eq!(both(2_000, 0), None);
    let without_session = [
        Fetch(0, 0, 0, 1),
        Fetch(1, 500, 0, 2),
        Send(1, 550, Accept, 0),
    ];
    assert_eq!(failed_checker(&without_session), None);
}

#[test]
fn renewal_extends_a_lock_only_if_it_is_confirmed_in_time() {
    let renewed = |at, code| {
        let (renewal, second) = (Send(0, at, Renew, code), Fetch(1, 2_000, 0, 2));
        failed_checker(&[
            Fetch(0, 0, 0, 1),
            renewal,
            second,
            Send(1, 2_050, Accept, 0),
            Send(0, 2_100, Accept, DECLINED),
        ])
    };
    assert_eq!(renewed(1_000, 0), Some("ShareLock"));
    assert_eq!(renewed(1_000, DECLINED), None);
    assert_eq!(renewed(1_500, 0), None);
}

#[test]
fn only_a_fetch_from_before_the_confirmation_may_deliver_an_accepted_record() {
    let again = |sent| {
        failed_checker(&[
            Fetch(0, 0, 0, 1),
            Send(0, 100, Accept, 0),
            Fetch(1, sent, 1, 1),
        ])
    };
    assert_eq!(again(110), Some("ShareAccept"));
    assert_eq!(again(105), None);
}

#[test]
fn aborted_record_is_never_delivered() {
    let mut history = History::default();
    let (sent, received) = (SimTime::START, SimTime::START);
    let delivery = Delivery {
        client: 0,
        leader_epoch: None,
        count: 1,
        sent,
        received,
    };
    assert!(history.deliver(0..2, delivery, LIMIT).is_ok());
    assert!(history.check_committed(|offset| offset < 2).is_ok());
    assert!(history.check_committed(|offset| offset < 1).is_err());
}

#[test]
fn dead_letter_must_be_committed_before_the_start_offset_passes_its_record() {
    let source = (crate::history::PartitionRef(0), 7);
    let passes = |committed_end, deliveries: Option<i16>| {
        let mut checker = super::DeadLetters::default();
        checker.see_start(source.0, 7, 0);
        checker.see_start(source.0, 8, committed_end);
        let letter = |deliveries| crate::share::DeadLetter {
            position: 4,
            source,
            value: None,
            deliveries,
        };
        checker.see_topic(deliveries.map(letter).into_iter().collect());
        checker.check(source, None, &History::default(), 3).is_ok()
    };
    assert!(passes(5, Some(3)));
    assert!(!passes(4, Some(3)), "committed too late");
    assert!(!passes(5, None), "missing");
    assert!(!passes(5, Some(2)), "neither rejected nor at the limit");
}
