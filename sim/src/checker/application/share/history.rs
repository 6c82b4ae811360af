//! Checks the deliveries and acknowledgements of each record in a share group.

use std::{collections::BTreeMap, ops::Range};

use seedlog_core::{ids::Epoch, protocol::ErrorCode};

use crate::{
    checker::application::{StateCheck, Violation},
    share::{AcknowledgeType, LOCK_MS},
    time::SimTime,
};

/// The shortest lock on the clients' clock. A broker's clock may run fast by half.
const SURE_LOCK_MS: u64 = LOCK_MS as u64 * 2 / 3;

/// A fetch takes effect within this time, so a later delivery count includes it.
const FETCH_MS: u64 = 20_000;

/// The history of one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    records: BTreeMap<i64, Record>,
    /// When the fetches without a response were sent. Each may have used up a delivery of any record.
    lost_fetches: Vec<SimTime>,
}

#[derive(Clone, Debug, Default)]
struct Record {
    /// The highest delivery count seen.
    count: i16,
    /// When the last fetch that got it was sent.
    fetched: Option<SimTime>,
    /// The accepts and rejects that were sent, and not declined.
    completions: u32,
    /// The accepts among them.
    accepts: u32,
    /// When the first confirmed one was sent, and when it was confirmed.
    completed: Option<(SimTime, SimTime)>,
    locks: Vec<Lock>,
}

#[derive(Clone, Debug)]
struct Lock {
    client: usize,
    leader_epoch: Option<Epoch>,
    /// The member certainly held the record in this period: its session was alive at the end of it.
    held: Range<SimTime>,
    /// The earliest time at which it can expire.
    expiry: SimTime,
}

/// A response with records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) client: usize,
    pub(super) leader_epoch: Option<Epoch>,
    pub(super) count: i16,
    pub(super) sent: SimTime,
    pub(super) received: SimTime,
}

impl History {
    pub(super) fn start_fetch(&mut self, sent: SimTime) {
        self.lost_fetches.push(sent);
    }

    pub(super) fn end_fetch(&mut self, sent: SimTime) {
        let index = self.lost_fetches.iter().rposition(|it| *it == sent);
        self.lost_fetches
            .remove(index.expect("a response follows its request"));
    }

    pub(super) fn deliver(
        &mut self,
        offsets: Range<i64>,
        delivery: Delivery,
        limit: i16,
    ) -> StateCheck {
        let Delivery {
            client,
            leader_epoch,
            count,
            sent,
            received,
        } = delivery;
        let mut result = Ok(());
        for offset in offsets {
            let record = self.records.entry(offset).or_default();
            record.count = record.count.max(count);
            record.fetched = record.fetched.max(Some(sent));
            let expiry = sent.plus_millis(SURE_LOCK_MS);
            record.locks.push(Lock {
                client,
                leader_epoch,
                held: received..received,
                expiry,
            });
            if let Some((since, confirmed)) =
                record.completed.filter(|(_, confirmed)| *confirmed <= sent)
            {
                let violation = Violation {
                    checker: "ShareAccept",
                    offset: Some(offset),
                    guarantee: "a record is not delivered again after a confirmed accept or reject",
                    seen: format!(
                        "offset {offset} was confirmed at {confirmed}, and delivered to a fetch sent at {sent}"
                    ),
                };
                result = result.and(Err((violation, since)));
            } else if !(1..=limit).contains(&count) {
                let violation = Violation {
                    checker: "ShareDelivery",
                    offset: Some(offset),
                    guarantee: "a record's delivery count stays within the limit",
                    seen: format!("offset {offset} has delivery {count} of {limit}"),
                };
                result = result.and(Err((violation, SimTime::START)));
            }
        }
        result
    }

    pub(super) fn send(&mut self, offsets: Range<i64>, kind: AcknowledgeType) {
        for (_, record) in self.records.range_mut(offsets) {
            record.completions += u32::from(completes(kind));
            record.accepts += u32::from(kind == AcknowledgeType::Accept);
        }
    }

    /// Takes the response to an acknowledgement. `request` is from its departure to now.
    pub(super) fn respond(
        &mut self,
        client: usize,
        (offsets, kind): (Range<i64>, AcknowledgeType),
        code: i16,
        request: &Range<SimTime>,
    ) -> StateCheck {
        let mut result = Ok(());
        for (offset, record) in self.records.range_mut(offsets) {
            if completes(kind) && code == 0 {
                record.completed.get_or_insert((request.start, request.end));
            } else if completes(kind) && code == ErrorCode::InvalidRecordState.code() {
                record.completions -= 1;
                record.accepts -= u32::from(kind == AcknowledgeType::Accept);
            }
            let mut locks = record.locks.iter_mut();
            let lock = locks
                .rfind(|lock| lock.client == client)
                .expect("a member acknowledges only what it got");
            lock.held.end = request.start.min(lock.expiry);
            // A later success may only mean that another member has completed the record.
            if kind == AcknowledgeType::Renew && code == 0 && request.end < lock.expiry {
                lock.expiry = request.start.plus_millis(SURE_LOCK_MS);
            }
            result = result.and_then(|()| record.check_locks(*offset));
        }
        result
    }

    pub(super) fn may_be_accepted(&self, offset: i64) -> bool {
        self.records.get(&offset).is_some_and(|it| it.accepts > 0)
    }

    pub(super) fn may_be_rejected(&self, offset: i64) -> bool {
        self.records
            .get(&offset)
            .is_some_and(|it| it.completions > it.accepts)
    }

    /// Checks the end of a run, for all offsets that have a record.
    pub(super) fn check_complete(
        &self,
        mut offsets: impl Iterator<Item = i64>,
        limit: i16,
    ) -> Result<(), Violation> {
        let never_delivered = Record::default();
        offsets.try_for_each(|offset| {
            let Record { count, completions, fetched, .. } = self.records.get(&offset).unwrap_or(&never_delivered);
            let lost = self.lost_fetches.iter().filter(|sent| Some(sent.plus_millis(FETCH_MS)) > *fetched).count();
            if *completions > 0 || lost >= usize::try_from(limit - count).unwrap_or(0) {
                return Ok(());
            }
            Err(Violation {
                checker: "ShareDelivery",
                offset: Some(offset),
                guarantee: "a record is delivered until it is accepted, rejected or at its delivery limit",
                seen: format!(
                    "offset {offset} is neither accepted nor rejected after {count} of {limit} deliveries, and {lost} fetches without a response"
                ),
            })
        })
    }

    /// Returns the history without the deliveries of lost records, given the leader epoch of the record that each offset has now.
    pub(super) fn without_lost(&self, epoch_at: impl Fn(i64) -> Option<Epoch>) -> Self {
        let mut history = self.clone();
        history.records.retain(|offset, record| {
            record
                .locks
                .iter()
                .any(|it| it.leader_epoch.is_none() || it.leader_epoch >= epoch_at(*offset))
        });
        history
    }

    /// Checks that only offsets with a committed record were delivered.
    pub(super) fn check_committed(
        &self,
        is_committed: impl Fn(i64) -> bool,
    ) -> Result<(), Violation> {
        self.records.keys().find(|offset| !is_committed(**offset)).map_or(Ok(()), |offset| {
            Err(Violation {
                checker: "ShareDelivery",
                offset: Some(*offset),
                guarantee: "with read_committed, only records of committed transactions are delivered",
                seen: format!("offset {offset} was delivered"),
            })
        })
    }
}

impl Record {
    fn check_locks(&self, offset: i64) -> StateCheck {
        for (index, first) in self.locks.iter().enumerate() {
            let overlaps = |second: &&Lock| {
                second.leader_epoch.is_some()
                    && second.leader_epoch == first.leader_epoch
                    && second.held.start < first.held.end
                    && second.held.start < second.held.end
            };
            if let Some(second) = self.locks[index + 1..].iter().find(overlaps) {
                let violation = Violation {
                    checker: "ShareLock",
                    offset: Some(offset),
                    guarantee: "under one leader, no two members hold a record at once",
                    seen: format!(
                        "client {} held offset {offset} until {}, and client {} from {}",
                        first.client, first.held.end, second.client, second.held.start
                    ),
                };
                return Err((violation, SimTime::START));
            }
        }
        Ok(())
    }
}

const fn completes(kind: AcknowledgeType) -> bool {
    matches!(kind, AcknowledgeType::Accept | AcknowledgeType::Reject)
}
