//! Each checker rejects a bad history and accepts its nearest good one.

use super::*;
use crate::{
    batch::ValueId,
    checker::{NodeChange, Phase, Seen, bench},
    disk::{CorruptionSite, Disk},
    history::{Acked, Acks, Note, Outcome, PartitionTable, Values, WriteId},
    model::Guarantee,
    share::{AcknowledgeType, ShareObservation},
    workload::Target,
};

const P: PartitionRef = PartitionRef(0);

struct History {
    model: ReferenceModel,
    checkers: ApplicationCheckers,
    findings: Findings,
    now: SimTime,
}

impl History {
    fn new(groups: usize, offsets_expire: bool) -> Self {
        let partition_refs = PartitionTable::new(vec![bench::partition()]);
        let mut model = ReferenceModel::new(partition_refs, &[Guarantee::single(true)]);
        let retention =
            offsets_expire.then(|| (crate::group::OFFSETS_RETENTION.to_owned(), "0".to_owned()));
        model.health.of_mut(0).properties.extend(retention);
        Self {
            model,
            checkers: ApplicationCheckers::new(vec![("g".to_owned(), P); groups]),
            findings: Findings::default(),
            now: SimTime::START,
        }
    }

    fn step(&mut self, act: impl FnOnce(&mut ApplicationCheckers, &mut Context<'_>)) {
        let moment = Moment {
            at: self.now,
            step: 0,
        };
        act(
            &mut self.checkers,
            &mut Context {
                model: &self.model,
                moment,
                findings: &mut self.findings,
            },
        );
        self.now = self.now.plus_millis(1);
    }

    fn observe(&mut self, client: usize, observation: Observation) {
        self.step(|checkers, context| checkers.observe(context, client, &observation, None));
    }

    fn member(&mut self, client: usize, observation: GroupObservation) {
        self.observe(client, Observation::Group(0, observation));
    }

    fn instant(&self) -> Instant {
        Instant::from_nanos(self.now.as_nanos())
    }

    fn join(&mut self, client: usize) {
        self.member(client, GroupObservation::Subscribed { heartbeats: true });
        self.member(
            client,
            GroupObservation::Owns {
                tenure: 0,
                partition_refs: [P].into(),
            },
        );
        self.heartbeat(client, self.instant());
    }

    fn heartbeat(&mut self, client: usize, sent: Instant) {
        self.member(client, GroupObservation::Confirmed { tenure: 0, sent });
    }

    fn send_commit(&mut self, offset: i64) -> Instant {
        let sent = self.instant();
        self.member(
            0,
            GroupObservation::Committing {
                offsets: [(P, offset)].into(),
                once: true,
            },
        );
        sent
    }

    fn commit(&mut self, offset: i64) {
        let sent = self.send_commit(offset);
        self.member(
            0,
            GroupObservation::Committed {
                tenure: 0,
                sent,
                offsets: [(P, offset)].into(),
            },
        );
    }

    fn fetch(&mut self, offset: i64) {
        self.member(
            0,
            GroupObservation::Fetched {
                sent: self.instant(),
                offsets: [(P, offset)].into(),
            },
        );
    }

    /// The values 0 to 9 are acknowledged, and the final read reads `values`.
    fn drain(&mut self, values: &[u64]) {
        let (write, end) = (WriteId(0), i64::try_from(values.len()).unwrap());
        self.model.see(self.now, &Seen::Phase(Phase::Drain));
        for note in &[
            Note::Invoked {
                write,
                partition_ref: P,
                acks: Acks::All,
                values: Values {
                    first: ValueId(0),
                    count: 10,
                },
                timestamp: 0,
            },
            Note::Responded {
                write,
                outcome: Outcome::Ok(Acked {
                    base: 0,
                    append_time: -1,
                    log_start: 0,
                }),
            },
            Note::Polled {
                partition_ref: P,
                from: 0,
                records: bench::records(0, values),
                high_watermark: end,
                log_start: 0,
                requested: 0,
            },
            Note::Drained {
                partition_ref: P,
                start: 0,
                end,
            },
        ] {
            self.model.see(
                self.now,
                &Seen::Note {
                    client: 0,
                    note,
                    cause: None,
                },
            );
        }
    }

    fn fault(&mut self, change: NodeChange<'_>) {
        let (node, disk) = (0, &Disk::new(1));
        self.model.see(self.now, &Seen::Node { node, change, disk });
    }

    /// A share group on partition 0 whose coordinators have partition 1. It does not use partition 2.
    fn of_share_group() -> Self {
        let partition = |partition| seedlog_core::ids::TopicPartition {
            partition,
            ..bench::partition()
        };
        let partition_refs = PartitionTable::new((0..3).map(partition).collect());
        let plan = SharePlan {
            nodes: 1,
            delivery_limit: 3,
            dead_letters: None,
            state: Target::new(&partition_refs, PartitionRef(1)),
            offsets: Target::new(&partition_refs, PartitionRef(1)),
            data: vec![Target::new(&partition_refs, P)],
            transactions: None,
        };
        let mut history = Self::new(0, false);
        history.model = ReferenceModel::new(partition_refs, &[Guarantee::single(true); 3]);
        history.checkers = history.checkers.with_share_group(Some(plan));
        history
    }

    fn corrupt(&mut self, partition_ref: usize) {
        let path = format!(
            "{}/{:020}.log",
            self.model
                .partition_table()
                .partition(PartitionRef(partition_ref)),
            0
        );
        self.fault(NodeChange::Corrupted(&CorruptionSite { path, at: 0 }));
    }

    fn failed(&mut self) -> Option<&'static str> {
        self.findings.failed.pop().map(|finding| finding.checker)
    }

    fn judge(&mut self) -> Option<&'static str> {
        self.step(|checkers, context| checkers.judge(context));
        self.failed()
    }
}

#[test]
fn idempotent_records_are_stored_once_and_in_order() {
    for (log, expected) in [
        ([1, 2, 3], None),
        ([1, 2, 2], Some("duplicate")),
        ([1, 3, 2], Some("nonmonotonic-send")),
    ] {
        let mut history = History::new(0, false);
        history.observe(0, Observation::Idempotent { producer: 0 });
        history.drain(&log);
        assert_eq!(history.judge(), expected);
    }
}

#[test]
fn reissued_id_and_forgotten_sequence_are_rejected() {
    let mut history = History::new(0, false);
    for (id, expected) in [(1, None), (2, None), (1, Some("PidUnique"))] {
        history.observe(0, Observation::ProducerId { id });
        assert_eq!(history.failed(), expected);
    }
    history.observe(
        0,
        Observation::OutOfOrder {
            partition_ref: P,
            previous: Some(3),
            since: Instant::ORIGIN,
        },
    );
    assert_eq!(history.failed(), Some("ProducerState"));
}

#[test]
fn superseded_member_may_only_receive_late_responses() {
    let mut history = History::new(1, false);
    history.join(0);
    let before = history.instant();
    history.join(1);
    history.heartbeat(0, before);
    assert_eq!(history.failed(), None);
    history.commit(5);
    assert_eq!(history.failed(), Some("CommitFenced"));
    history.heartbeat(0, history.instant());
    assert_eq!(history.failed(), Some("GroupExclusive"));
}

#[test]
fn fetched_offset_is_the_last_acknowledged_or_an_unresolved_one() {
    let mut history = History::new(1, false);
    history.send_commit(1);
    history.commit(2);
    history.commit(3);
    let sent = history.send_commit(4);
    history.member(0, GroupObservation::CommitRejected { sent });
    for offset in -1..=5 {
        history.fetch(offset);
        assert_eq!(
            history.failed().is_none(),
            offset == 1 || offset == 3,
            "{offset}"
        );
    }
}

#[test]
fn a_loss_excuses_only_earlier_commits() {
    let mut history = History::new(1, false);
    history.commit(2);
    history.fault(NodeChange::Wiped);
    history.fetch(-1);
    assert_eq!(history.failed(), None);
    history.commit(3);
    history.fetch(-1);
    assert_eq!(history.failed(), Some("OffsetDurable"));
}

#[test]
fn offsets_expire_only_without_a_member() {
    for (confirmed, expected) in [(0, Some("OffsetDurable")), (1, None)] {
        let mut history = History::new(1, true);
        history.join(0);
        history.commit(2);
        history.fetch(-1);
        history.heartbeat(confirmed, history.instant());
        assert_eq!(history.failed(), expected);
    }
}

#[test]
fn records_may_be_repeated_but_not_skipped() {
    let mut history = History::new(1, false);
    for (from, to, expected) in [
        (0, 5, None),
        (2, 3, None),
        (5, 6, None),
        (7, 8, Some("consume-skip")),
    ] {
        history.member(
            0,
            GroupObservation::Consumed {
                partition_ref: P,
                from,
                to,
            },
        );
        assert_eq!(history.failed(), expected);
    }
}

#[test]
fn group_must_be_quiet_confirmed_and_caught_up() {
    let mut history = History::new(1, false);
    history.drain(&[1, 2]);
    history.join(0);
    assert_eq!(history.judge(), Some("GroupStable"));
    history.now = history.now.plus_millis(5_000);
    assert_eq!(history.judge(), Some("GroupStable"));
    history.heartbeat(0, history.instant());
    assert_eq!(history.judge(), Some("GroupStable"));
    history.fetch(-1);
    assert_eq!(history.judge(), Some("unseen"));
    history.member(
        0,
        GroupObservation::Consumed {
            partition_ref: P,
            from: 0,
            to: 2,
        },
    );
    assert_eq!(history.judge(), None);
}

#[test]
fn only_a_loss_in_its_own_partitions_excuses_a_share_group() {
    for (partition_ref, is_excused) in [(0, true), (1, true), (2, false)] {
        let mut history = History::of_share_group();
        let delivery = |sent| {
            Observation::Share(ShareObservation::Delivered {
                partition_ref: P,
                offsets: 0..1,
                count: 1,
                sent,
            })
        };
        history.observe(0, delivery(history.now));
        let accept = (P, 0..1, AcknowledgeType::Accept);
        history.observe(
            0,
            Observation::Share(ShareObservation::Acknowledging(vec![accept.clone()])),
        );
        history.observe(
            0,
            Observation::Share(ShareObservation::Acknowledged {
                acknowledgement: accept,
                code: 0,
                sent: history.now,
            }),
        );
        history.corrupt(partition_ref);
        history.observe(1, delivery(history.now));
        assert_eq!(history.failed(), (!is_excused).then_some("ShareAccept"));
        assert_eq!(history.judge(), (!is_excused).then_some("ShareDelivery"));
    }
}
