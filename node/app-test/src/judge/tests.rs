use std::{collections::BTreeSet, ops::Range};

use super::{
    super::{
        early_commits::{Watch, has_committed_early},
        history::{Commit, CommitKind, Content, Event, Fetch},
        input_ids::InputIds,
        limits::Limit,
        logs::Stored,
        overtakes::{Overtakes, has_parallel_workers},
        table::tests::entry_of_sink,
    },
    *,
};

const ALO: Option<Guarantee> = Some(Guarantee::AtLeastOnce);
const EOS: Option<Guarantee> = Some(Guarantee::ExactlyOnce);

/// The ids 0 to 3 are at those offsets of `in`.
struct Case {
    history: History,
    logs: Logs,
    producer: Producer,
    acks: i16,
    is_drained: bool,
    is_ordered: bool,
    faults: Vec<FaultReport>,
}

fn partition(topic: &str) -> Partition {
    Partition {
        topic: topic.into(),
        index: 0,
    }
}

fn content(id: u32) -> Content {
    Content::new(
        (
            Some(b"key"),
            Some(format!("{{\"a\":\"{}\"}}", Id(id)).as_bytes()),
        ),
        [].into_iter(),
        7,
    )
}

impl Case {
    fn new(producer: Producer) -> Self {
        let logs = [(partition("out"), Log::default())].into();
        let mut case = Self {
            history: History::default(),
            logs,
            producer,
            acks: -1,
            is_drained: true,
            is_ordered: false,
            faults: Vec::new(),
        };
        assert!((0..4).all(|id| case.store("in", id) == i64::from(id)));
        case
    }

    fn store(&mut self, topic: &str, id: u32) -> i64 {
        let log = self.logs.entry(partition(topic)).or_default();
        log.records.insert(
            log.end,
            Stored {
                content: content(id),
                is_aborted: false,
            },
        );
        log.end += 1;
        log.end - 1
    }

    fn abort(mut self, topic: &str, offset: i64) -> Self {
        self.logs
            .get_mut(&partition(topic))
            .unwrap()
            .records
            .get_mut(&offset)
            .unwrap()
            .is_aborted = true;
        self
    }

    fn input(&mut self) -> &mut Consumption {
        self.history.consumed.entry(partition("in")).or_default()
    }

    fn fetch(mut self, offsets: Range<i64>, is_read_committed: bool) -> Self {
        self.input().start.get_or_insert(offsets.start);
        self.input().fetches.push(Fetch {
            at: Duration::ZERO,
            instance: 1,
            offsets,
            is_read_committed,
        });
        self
    }

    fn commit(mut self, offset: i64, kind: CommitKind) -> Self {
        self.input().commits.push(Commit {
            at: Duration::ZERO,
            instance: 1,
            offset,
            kind,
        });
        self
    }

    fn send(mut self, id: u32, acknowledged: Option<i64>) -> Self {
        let (at, producer, acks) = (
            Duration::from_secs(self.history.writes.len() as u64),
            self.producer,
            self.acks,
        );
        let (partition, content) = (partition("out"), content(id));
        self.history.writes.push(Write {
            at,
            instance: 1,
            broker: 1,
            partition,
            content,
            producer,
            acks,
            acknowledged,
            error: None,
            transaction: None,
        });
        self
    }

    fn write(self, ids: &[u32]) -> Self {
        ids.iter().fold(self, |mut case, id| {
            let offset = case.store("out", *id);
            case.send(*id, Some(offset))
        })
    }

    fn write_without_response(mut self, id: u32) -> Self {
        self.store("out", id);
        self.send(id, None)
    }

    fn judge(&self, guarantee: Option<Guarantee>) -> Result<Vec<Finding>, String> {
        let evidence = Evidence {
            history: &self.history,
            logs: &self.logs,
            faults: &self.faults,
            inputs: &["in".to_owned()],
            outputs: &[vec!["out".to_owned()]],
            accepted: &BTreeSet::new(),
            guarantee,
            is_ordered: self.is_ordered,
            lag: (!self.is_drained).then_some("it lags"),
            hung: &[],
        };
        let Judgement {
            findings, doubt, ..
        } = evidence.judge();
        doubt
            .filter(|_| findings.is_empty())
            .map_or(Ok(findings), Err)
    }

    fn causes(&self, guarantee: Option<Guarantee>) -> Vec<(Cause, usize)> {
        self.judge(guarantee)
            .unwrap()
            .iter()
            .map(|finding| (finding.cause, finding.count))
            .collect()
    }
}

fn consumed(producer: Producer, kind: CommitKind) -> Case {
    Case::new(producer).fetch(0..4, true).commit(4, kind)
}

#[test]
fn one_output_for_each_input_passes() {
    let case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 2, 3]);
    assert!(
        [None, ALO, EOS]
            .into_iter()
            .all(|guarantee| case.causes(guarantee).is_empty())
    );
}

#[test]
fn a_truncated_acknowledged_write_is_lost_even_if_it_is_written_again() {
    for (acks, cause) in [(1, Cause::Acks), (-1, Cause::Broker)] {
        let case = || Case {
            acks,
            ..consumed(Producer::Plain, CommitKind::Plain)
        };
        assert_eq!(
            case().send(1, Some(0)).write(&[0, 1, 2, 3]).causes(ALO),
            [(cause, 1)]
        );
        assert_eq!(
            case().write(&[0, 1, 2]).send(3, Some(3)).causes(None),
            [(cause, 1)]
        );
    }
}

#[test]
fn a_compacted_write_is_not_lost() {
    let mut case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 0, 1, 2, 3]);
    case.logs
        .get_mut(&partition("out"))
        .unwrap()
        .records
        .remove(&0);
    assert_eq!(case.causes(EOS), []);
}

#[test]
fn a_retry_is_a_violation_only_if_it_is_stored_twice_and_duplicates_are_not_allowed() {
    let case = || consumed(Producer::Plain, CommitKind::Plain);
    let twice = case().write_without_response(0).write(&[0, 1, 2, 3]);
    assert_eq!(twice.causes(None), [(Cause::Retry, 1)]);
    assert_eq!(twice.causes(EOS), [(Cause::Retry, 1), (Cause::Retry, 1)]);
    assert_eq!(twice.causes(ALO), []);
    let mut stamped_again = twice;
    stamped_again.history.writes[0].content.timestamp = 6;
    assert_eq!(stamped_again.causes(None), [(Cause::Retry, 1)]);
    let mut restarted = stamped_again;
    restarted
        .history
        .restarts
        .push((Duration::from_millis(500), 1));
    assert_eq!(restarted.causes(None), []);
    assert_eq!(case().send(0, None).write(&[0, 1, 2, 3]).causes(None), []);
    // The application may write equal records on purpose, and the last may be in flight.
    assert_eq!(
        case().write(&[0, 0]).write_without_response(0).causes(None),
        []
    );
}

#[test]
fn missing_output_is_traced_to_its_cause() {
    let reset = Case::new(Producer::Idempotent)
        .fetch(0..1, true)
        .fetch(2..4, true)
        .commit(4, CommitKind::Plain)
        .write(&[2, 3]);
    assert_eq!(reset.causes(None), [(Cause::OffsetReset, 1)]);
    assert_eq!(
        reset.causes(ALO),
        [(Cause::OffsetReset, 1), (Cause::OffsetReset, 2)]
    );
    let early = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 3]);
    assert_eq!(early.causes(ALO), [(Cause::Unknown, 1)]);
    assert_eq!(
        early.send(2, None).causes(ALO),
        [(Cause::CommitBeforeOutput, 1)]
    );
    let aborted = |kind| {
        consumed(Producer::Transactional, kind)
            .write(&[0, 1, 2, 3])
            .abort("out", 1)
            .causes(ALO)
    };
    assert_eq!(aborted(CommitKind::Plain), [(Cause::OffsetsOutside, 1)]);
    assert_eq!(aborted(CommitKind::Transactional), [(Cause::Unknown, 1)]);
    let stalled = Case {
        is_drained: false,
        ..Case::new(Producer::Idempotent)
    }
    .fetch(0..2, true)
    .write(&[0]);
    assert_eq!(stalled.causes(ALO), [(Cause::Stalled, 3)]);
    assert_eq!(stalled.causes(None), [(Cause::Stalled, 1)]);
}

#[test]
fn repeated_output_is_traced_to_its_cause() {
    for (producer, kind, cause) in [
        (
            Producer::Idempotent,
            CommitKind::Plain,
            Cause::NoTransaction,
        ),
        (
            Producer::Transactional,
            CommitKind::Plain,
            Cause::OffsetsOutside,
        ),
        (Producer::Transactional, CommitKind::Unfenced, Cause::Zombie),
        (
            Producer::Transactional,
            CommitKind::Transactional,
            Cause::Unknown,
        ),
    ] {
        let case = consumed(producer, kind)
            .fetch(1..4, true)
            .write(&[0, 1, 1, 2, 3]);
        assert_eq!(
            (case.causes(EOS), case.causes(ALO)),
            (vec![(cause, 1)], vec![])
        );
        assert_eq!(case.abort("out", 1).causes(EOS), []);
    }
}

#[test]
fn aborted_input_must_not_be_delivered() {
    let case = |is_read_committed| {
        Case::new(Producer::Transactional)
            .abort("in", 1)
            .fetch(0..4, is_read_committed)
    };
    assert_eq!(case(true).write(&[0, 2, 3]).causes(EOS), []);
    assert_eq!(
        case(true).write(&[0, 1, 2, 3]).causes(EOS),
        [(Cause::UnfilteredAborts, 1)]
    );
    let findings = case(false).write(&[0, 1, 2, 3]).judge(EOS).unwrap();
    assert_eq!(
        (findings.len(), findings[0].cause),
        (1, Cause::ReadUncommitted)
    );
    assert_eq!(
        findings[0].story,
        [
            "seedlog-0000001, at offset 1 of in-0, in an aborted transaction",
            "  0.00 s  instance 1 fetched it with read_uncommitted",
            "  1.00 s  instance 1 sent it to out-0 in a transaction: broker 1 acknowledged offset 1",
            "     end  the output has it at out-0@1",
        ]
    );
}

#[test]
fn output_without_any_id_cannot_be_judged() {
    let reason = consumed(Producer::Idempotent, CommitKind::Plain)
        .write(&[9])
        .judge(ALO)
        .unwrap_err();
    assert!(
        reason.contains("no record in \"out\" has an input id"),
        "{reason}"
    );
}

#[test]
fn an_empty_output_or_an_unnamed_dead_letter_topic_cannot_be_judged() {
    let case = consumed(Producer::Idempotent, CommitKind::Plain);
    assert!(case.judge(None).unwrap_err().contains("stayed empty"));
    let mut case = case.write(&[0, 1, 3]).send(2, Some(0));
    case.history.writes[3].partition = partition("dead");
    case.store("dead", 2);
    assert!(case.judge(ALO).unwrap_err().ends_with("--output out,dead"));
    // With the other ids too, it is an audit log.
    case.store("dead", 0);
    assert_eq!(case.causes(ALO), [(Cause::Unknown, 1)]);
}

#[test]
fn a_replay_is_in_order_and_a_swap_is_not() {
    let causes = |ids| {
        Case {
            is_ordered: true,
            ..consumed(Producer::Idempotent, CommitKind::Plain)
        }
        .write(ids)
        .causes(ALO)
    };
    assert_eq!(causes(&[0, 2, 1, 2, 3, 0]), []);
    assert_eq!(causes(&[0, 2, 1, 3]), [(Cause::Order, 1)]);
}

#[test]
fn the_records_of_one_transaction_count_once() {
    let causes = |ids, per_transaction: u64| {
        let mut case = consumed(Producer::Transactional, CommitKind::Transactional).write(ids);
        for (index, write) in (0..).zip(&mut case.history.writes) {
            write.transaction = Some((1, 0, index / per_transaction));
        }
        case.causes(EOS)
    };
    assert_eq!(causes(&[0, 0, 1, 1, 2, 2, 3, 3], 2), []);
    assert_eq!(causes(&[0, 0, 1, 1, 2, 2, 3, 3], 1), [(Cause::Unknown, 4)]);
    assert_eq!(causes(&[0, 1, 1, 2, 3], 9), [(Cause::Unknown, 1)]);
}

#[test]
fn the_events_around_a_commit_decide_the_cause() {
    for (producer, kind, event, at_ms, cause) in [
        (
            Producer::Idempotent,
            CommitKind::Plain,
            Event::Sigterm,
            8_000,
            Cause::CommitAtShutdown,
        ),
        (
            Producer::Idempotent,
            CommitKind::Plain,
            Event::Rebalance,
            9_010,
            Cause::Unknown,
        ),
        (
            Producer::Idempotent,
            CommitKind::Plain,
            Event::Rebalance,
            1_000,
            Cause::CommitBeforeOutput,
        ),
        (
            Producer::Transactional,
            CommitKind::Transactional,
            Event::Abort,
            8_000,
            Cause::NoRewind,
        ),
    ] {
        let mut case = consumed(producer, kind).write(&[0, 1, 2]).send(3, None);
        case.input().commits[0].at = Duration::from_secs(9);
        case.history
            .events
            .push((Duration::from_millis(at_ms), 1, event));
        assert_eq!(case.causes(ALO), [(cause, 1)]);
    }
}

#[test]
fn a_redelivery_that_is_dropped_is_no_early_commit() {
    let mut case = consumed(Producer::Idempotent, CommitKind::Plain)
        .fetch(0..4, true)
        .write(&[0, 1, 2])
        .send(3, None);
    case.input().fetches[1].instance = 2;
    case.input().commits[0].instance = 2;
    assert_eq!(case.causes(ALO), [(Cause::Redelivery, 1)]);
}

#[test]
fn a_redelivery_behind_a_held_request_may_not_have_been_dropped() {
    // Instance 2 commits at 0 s.
    for (holder, topic, held_at, last_writer, cause) in [
        (2, "out", 0, 1, Cause::Unknown),
        (2, "out", 0, 2, Cause::Redelivery),
        (2, "out", 1, 1, Cause::Redelivery),
        (2, "audit", 0, 1, Cause::Redelivery),
        (1, "out", 0, 1, Cause::Redelivery),
    ] {
        let mut case = consumed(Producer::Idempotent, CommitKind::Plain)
            .fetch(0..4, true)
            .send(0, None)
            .write(&[0, 1, 2]);
        case.input().fetches[1].instance = 2;
        case.input().commits[0].instance = 2;
        let mut held = case.history.writes.remove(0);
        (held.instance, held.partition) = (holder, partition(topic));
        held.at = Duration::from_secs(held_at);
        case.history.held.push(held);
        case.history.writes[2].instance = last_writer;
        assert_eq!(case.causes(ALO), [(cause, 1)]);
    }
}

#[test]
fn an_exit_after_the_batch_with_a_failed_send_is_no_ignored_error() {
    for (commit_at, exits, cause) in [
        (3, true, Cause::CommitBeforeOutput),
        (3, false, Cause::DeliveryError),
        (1, true, Cause::DeliveryError),
    ] {
        let mut case = consumed(Producer::Idempotent, CommitKind::Plain)
            .send(0, None)
            .write(&[1, 2, 3]);
        case.history.writes[0].error = Some(87);
        case.input().commits[0].at = Duration::from_secs(commit_at);
        case.history
            .events
            .extend(exits.then_some((Duration::from_secs(4), 1, Event::Exit)));
        assert_eq!(case.causes(ALO), [(cause, 1)]);
    }
}

fn with_aggregates(mut case: Case, records: &[Vec<u32>]) -> Case {
    for ids in records {
        let (offset, value) = (
            case.store("out", 0),
            String::from_iter(ids.iter().map(|it| Id(*it).to_string())),
        );
        let log = case.logs.get_mut(&partition("out")).unwrap();
        log.records.get_mut(&offset).unwrap().content =
            Content::new((Some(b"key"), Some(value.as_bytes())), [].into_iter(), 7);
    }
    case
}

#[test]
fn a_redelivered_id_may_be_in_a_value_only_as_often_as_the_others() {
    let causes = |ids: &[u32]| {
        let case = consumed(Producer::Transactional, CommitKind::Transactional).fetch(3..4, true);
        with_aggregates(case, &[ids.to_vec()]).causes(EOS)
    };
    assert_eq!(causes(&[0, 1, 2, 3, 3]), [(Cause::Redelivery, 1)]);
    assert_eq!(causes(&[0, 0, 1, 1, 2, 2, 3, 3]), []);
}

#[test]
fn an_update_of_a_changelog_replaces_the_previous_one_and_a_replayed_batch_does_not() {
    let causes = |updates: u32| {
        let case = consumed(Producer::Transactional, CommitKind::Transactional);
        with_aggregates(
            case,
            &Vec::from_iter((3..3 + updates).map(|end| (0..end).collect())),
        )
        .causes(EOS)
    };
    assert_eq!((causes(30), causes(2)), (vec![], vec![(Cause::Unknown, 3)]));
}

#[test]
fn commits_past_unfinished_and_revoked_records_have_their_own_causes() {
    let case = || {
        let mut case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 3]);
        case.input().commits[0].at = Duration::from_secs(9);
        case
    };
    assert_eq!(
        case().send(2, None).causes(ALO),
        [(Cause::CommitPastUnfinished, 1)]
    );
    let mut revoked = case();
    revoked
        .history
        .events
        .push((Duration::from_secs(9), 1, Event::Rebalance));
    assert_eq!(revoked.causes(ALO), [(Cause::CommitAfterRevoke, 1)]);
}

#[test]
fn a_fix_has_the_terms_of_the_client_and_of_the_symptom() {
    let case = || consumed(Producer::Idempotent, CommitKind::Plain);
    let early = case().write(&[0, 1, 2]).send(3, None).judge(ALO).unwrap();
    for (name, expected) in [
        ("apache-kafka-java", "Spring"),
        ("shop@host (github.com/segmentio/kafka-go)", "FetchMessage"),
        ("shop", "wait for the result"),
    ] {
        let [.., fix] = early[0].describe(&BTreeSet::from_iter(Library::named(name)));
        assert!(
            fix.contains(expected) && !fix.contains("enable.auto.commit"),
            "{fix}"
        );
    }
    let repeated = case().write(&[0, 1, 1, 2, 3]).judge(EOS).unwrap();
    assert!(!repeated[0].describe(&BTreeSet::new())[2].contains("filter"));
}

#[test]
fn an_aggregate_that_starts_anew_only_at_restarts_has_lost_its_state() {
    let causes = |restarts: u64| {
        let records = (0..40).map(|at| [at / 10].into_iter().chain(10..10 + at % 10).collect());
        let case = with_aggregates(
            consumed(Producer::Transactional, CommitKind::Transactional),
            &Vec::from_iter(records),
        );
        let mut case = (0..40).fold(case, |case, offset| case.send(0, Some(offset)));
        for (write, stored) in case
            .history
            .writes
            .iter_mut()
            .zip(case.logs[&partition("out")].records.values())
        {
            write.content = stored.content.clone();
        }
        case.history
            .restarts
            .extend((1..=restarts).map(|it| (Duration::from_millis(it * 10_000 - 500), 1)));
        case.causes(EOS)
    };
    assert_eq!(
        (causes(3), causes(2)),
        (vec![(Cause::LostState, 3)], vec![])
    );
}

fn fault(name: &str, seconds: Range<u64>) -> FaultReport {
    FaultReport {
        entry: entry_of_sink(name),
        has_fired: true,
        is_required: false,
        kills: 0,
        duplicates: Vec::new(),
        refused: BTreeSet::new(),
        victims: [1].into(),
        aftermath: Default::default(),
        detail: name.to_owned(),
        time: Duration::from_secs(seconds.start)..Duration::from_secs(seconds.end),
    }
}

#[test]
fn a_fault_explains_only_the_records_of_its_time() {
    for (name, seconds, cause, is_suspected) in [
        ("refuse:DB/1", 59..62, Cause::IgnoredRejection, true),
        ("delay:DB/1", 59..62, Cause::Unknown, true),
        ("refuse:DB/1", 4..5, Cause::Unknown, false),
    ] {
        let mut case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 2]);
        case.input().fetches[0].at = Duration::from_secs(60);
        case.input().commits[0].at = Duration::from_secs(61);
        case.faults.push(fault(name, seconds));
        let [finding] = &case.judge(ALO).unwrap()[..] else {
            panic!("one finding")
        };
        assert_eq!(
            (finding.cause, !finding.suspects.is_empty()),
            (cause, is_suspected),
            "{name}"
        );
    }
}

#[test]
fn a_refusal_does_not_explain_the_commit_of_another_instance() {
    let mut case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 2]);
    case.faults.push(FaultReport {
        victims: [2].into(),
        ..fault("refuse:DB/1", 0..2)
    });
    assert_eq!(case.causes(ALO), [(Cause::Unknown, 1)]);
}

#[test]
fn a_record_that_is_never_sent_after_a_rejection_was_skipped() {
    let mut case = consumed(Producer::Plain, CommitKind::Plain)
        .send(0, None)
        .write(&[0, 1, 2]);
    case.input().commits[0].at = Duration::from_secs(9);
    assert_eq!(case.causes(ALO), [(Cause::Unknown, 1)]);
    case.history.writes[0].error = Some(seedlog_core::protocol::ErrorCode::InvalidRecord.code());
    assert_eq!(case.causes(ALO), [(Cause::RestOfPoll, 1)]);
}

#[test]
fn a_gap_between_fetches_without_any_commit_is_a_start_at_the_end() {
    let case = Case::new(Producer::Idempotent)
        .fetch(0..1, true)
        .fetch(3..4, true)
        .write(&[0, 3]);
    assert_eq!(case.causes(ALO), [(Cause::NoOffsets, 2)]);
}

#[test]
fn a_duplicate_has_the_fault_that_brought_its_record_again() {
    let mut case = consumed(Producer::Idempotent, CommitKind::Plain)
        .fetch(3..4, true)
        .write(&[0, 1, 2])
        .send(3, None)
        .write(&[3, 3]);
    case.history.writes[3].error = Some(87);
    case.history.writes[5].at = Duration::from_secs(9);
    case.input().fetches[1].at = Duration::from_secs(8);
    case.faults = vec![
        fault("refuse:DB/1", 3..4),
        fault("zombie", 6..9),
        fault("restart", 10..12),
    ];

    let finding = case.judge(EOS).unwrap().remove(0);
    assert_eq!(finding.suspects, [1]);
    let faults = Vec::from_iter(finding.story.iter().filter(|it| it.contains("fault")));
    assert_eq!(
        faults,
        [
            "  3.00 s  earlier fault: refuse:DB/1",
            "  6.00 s  fault: zombie"
        ]
    );
}

#[test]
fn a_reordering_shows_the_failed_send_and_has_a_fix_only_if_one_is_known() {
    for (producer, error, cause, fix) in [
        (
            Producer::Plain,
            19,
            Cause::OrderAfterRetry,
            "set Producer.Idempotent = true",
        ),
        (Producer::Idempotent, 19, Cause::OrderDespiteIdempotence, ""),
        (
            Producer::Idempotent,
            87,
            Cause::OrderAfterResend,
            "send a key's next record only after the previous one is acknowledged",
        ),
    ] {
        let mut case = consumed(producer, CommitKind::Plain)
            .write(&[0])
            .send(1, None)
            .write(&[2, 1, 3]);
        (case.is_ordered, case.history.writes[1].error) = (true, Some(error));
        let finding = case.judge(ALO).unwrap().remove(0);
        let advice = finding.describe(&[Library::Sarama].into());
        assert_eq!((finding.cause, advice[0], advice[2]), (cause, "order", fix));
        assert!(
            finding.story[1].contains("sent seedlog-0000001")
                && finding.story[1].contains("returned")
        );
        assert!(
            finding.story[3].contains("sent seedlog-0000001")
                && finding.story[3].contains("acknowledged")
        );
    }
}

#[test]
fn a_retried_request_does_not_explain_the_order_within_it() {
    let mut case = consumed(Producer::Idempotent, CommitKind::Plain)
        .send(1, None)
        .send(0, None)
        .write(&[1, 0, 2, 3]);
    for (write, seconds) in case.history.writes.iter_mut().zip([0, 0, 1, 1]) {
        write.at = Duration::from_secs(seconds);
    }
    case.is_ordered = true;
    assert_eq!(case.causes(ALO), [(Cause::Order, 1)]);
}

#[test]
fn a_stall_is_blamed_on_a_limit_unless_another_fault_made_the_instance_wait() {
    for (name, cause) in [
        ("long-backlog", Cause::SessionTimeout),
        ("zombie", Cause::Stalled),
    ] {
        let mut case = Case::new(Producer::Idempotent)
            .fetch(0..4, true)
            .write(&[0, 1, 2]);
        case.is_drained = false;
        case.faults.push(fault(name, 1..50));
        let (limits, silence) = (
            &mut case.history.limits,
            Duration::from_secs(2)..Duration::from_secs(41),
        );
        limits.declare(Limit::Session, 30_000);
        limits.check(Limit::Session, 1, silence);
        assert_eq!(case.causes(ALO), [(cause, 1)]);
        // With every id in the output, it still repeats them forever.
        assert_eq!(
            case.write(&[3]).causes(ALO).is_empty(),
            cause == Cause::Stalled
        );
    }
}

#[test]
fn a_record_that_is_committed_but_never_sent_in_a_backlog_was_dropped() {
    for (name, cause) in [
        ("long-backlog", Cause::DroppedInBacklog),
        ("delay:DB/1", Cause::Unknown),
    ] {
        let mut case = consumed(Producer::Idempotent, CommitKind::Plain).write(&[0, 1, 2]);
        case.faults.push(fault(name, 0..50));
        assert_eq!(case.causes(ALO), [(cause, 1)], "{name}");
    }
}

#[test]
fn three_exits_in_a_backlog_explain_a_stall() {
    for (exits, cause) in [(2, Cause::Stalled), (3, Cause::CrashOnBacklog)] {
        let mut case = Case::new(Producer::Idempotent)
            .fetch(0..4, true)
            .write(&[0, 1, 2]);
        case.is_drained = false;
        case.faults.push(fault("long-backlog", 1..50));
        let exit = |count: u64| (Duration::from_secs(10 * count), 1, Event::Exit);
        case.history.events.extend((1..=exits).map(exit));
        assert_eq!(case.causes(ALO), [(cause, 1)]);
    }
}

fn input_ids() -> InputIds {
    let mut input = InputIds::default();
    (0..4).for_each(|id| input.insert(Id(id), partition("in"), id.into()));
    input
}

#[test]
fn only_the_first_output_of_a_record_can_be_overtaken() {
    let (input, mut overtakes) = (input_ids(), Overtakes::default());
    let case = Case::new(Producer::Idempotent)
        .commit(1, CommitKind::Plain)
        .write(&[0, 2, 0]);
    let is_overtaken = [0, 1, 3].map(|id| {
        let request = Case::new(Producer::Idempotent)
            .send(id, None)
            .history
            .writes;
        overtakes.has_overtaken_record(&case.history, &input, &request)
    });
    assert_eq!(is_overtaken, [false, true, false]);

    assert!(!has_parallel_workers(&case.history, &input));
    assert!(has_parallel_workers(&case.write(&[1]).history, &input));
}

#[test]
fn a_commit_is_early_if_it_passes_a_record_that_is_sent_later() {
    let input = input_ids();
    let mut case = Case::new(Producer::Idempotent)
        .fetch(0..4, true)
        .write(&[0, 2])
        .commit(3, CommitKind::Plain);
    case.input().commits[0].at = Duration::from_millis(1500);
    assert!(!has_committed_early(&case.history, &input), "it may filter");
    case = case.write(&[1]);
    assert!(has_committed_early(&case.history, &input));
    case.input().commits[0].kind = CommitKind::Transactional;
    assert!(!has_committed_early(&case.history, &input));
}

#[test]
fn a_gap_is_closed_by_its_output_and_by_a_lower_commit() {
    let input = input_ids();
    let mut case = Case::new(Producer::Idempotent).write(&[0, 2]);
    let mut watch = Watch::new(&case.history, &input, Duration::ZERO);
    case = case.commit(3, CommitKind::Plain);
    let gap = watch.look(&case.history, &input).unwrap();
    assert_eq!((gap.instance, gap.id), (1, Id(1)));

    case = case.commit(1, CommitKind::Plain);
    assert!(!watch.is_open(&case.history, &gap));
    assert!(watch.look(&case.history, &input).is_none());
    case = case.commit(3, CommitKind::Plain);
    assert!(watch.is_open(&case.history, &gap));
    case = case.write(&[1]);
    assert!(!watch.is_open(&case.history, &gap));
}

#[test]
fn behind_a_filter_only_a_held_output_proves_a_gap() {
    let input = input_ids();
    let mut case = Case::new(Producer::Idempotent).commit(1, CommitKind::Plain);
    let mut watch = Watch::new(&case.history, &input, Duration::from_secs(5));
    case = case.commit(4, CommitKind::Plain);
    assert!(watch.look(&case.history, &input).is_none());

    case = case.send(2, None);
    case.history.held.append(&mut case.history.writes);
    assert_eq!(watch.look(&case.history, &input).unwrap().id, Id(2));
}
