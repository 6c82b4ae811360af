//! Writes the dead letters of share partitions (KIP-1191), and archives their records once the letters are committed.
//!
//! A share partition with due letters has one job, which handles one batch at a time:
//!
//! ```text
//! queued -> reading (only to copy records) -> producing -> done
//!    ^--------------- backing off <---------------'
//! ```
//!
//! No failure archives a record, so a lost response or a failover may write a letter twice.

mod blocked;
mod destination;
mod letters;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use self::{
    blocked::Blocked,
    destination::Destination,
    letters::{Content, Letters},
};
use super::table::{Table, led_replica};
use crate::{
    capacity::Capacity,
    coordinator::{BrokerCall, BrokerCaller},
    frontend::Services,
    id_ranges::DEAD_LETTER_READS,
    ids::Offset,
    log::{FetchSlice, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest},
    planted::{Planted, PlantedSet},
    protocol::{ErrorCode, ResponseBody, messages::CreatableTopic},
    replication::{SlotId, Tiers},
    time::Instant,
};

const BACKOFF_MS: u64 = 25;
const BACKOFF_MS_MAX: u64 = 1_000;
/// A job is reported at this failure in a row, after about 3 s, and then about once a minute.
const FIRST_WARNING: u32 = 8;
const WARNING_INTERVAL: u32 = 60;

type ReadResult = Result<FetchSlice, ReadError>;

#[derive(Debug, Default)]
struct Job {
    failures: u32,
    content: Content,
    /// Where the read in flight starts. Records below it may become due meanwhile.
    from: Offset,
    /// The records whose letters are in flight.
    offsets: Vec<Offset>,
}

#[derive(Debug)]
enum Completion {
    Read(ReadResult),
    Produce(ErrorCode, String),
}

/// All collections hold the ids of share partitions.
#[derive(Debug, Default)]
pub(crate) struct DeadLetters {
    jobs: BTreeMap<u64, Job>,
    queued: VecDeque<u64>,
    /// An entry outlives its share partition, as the buffer does.
    active: BTreeSet<u64>,
    backing_off: BTreeSet<(Instant, u64)>,
    completions: VecDeque<(u64, Completion)>,
    calls: VecDeque<BrokerCall>,
    missing_topics: Vec<CreatableTopic>,
    blocked: Blocked,
    /// Set by [`Self::work`], before any job is active.
    planted: PlantedSet,
}

impl DeadLetters {
    pub(super) const fn owns_read(read: ReadId) -> bool {
        read.0 >= DEAD_LETTER_READS
    }

    pub(super) fn on_change(&mut self, table: &Table, id: u64) {
        let window = table.get(id).and_then(|it| it.window());
        if !self.jobs.contains_key(&id) && window.is_some_and(|it| it.has_due_letters()) {
            self.jobs.insert(id, Job::default());
            self.queued.push_back(id);
        }
    }

    pub(super) fn on_read(&mut self, read: ReadId, result: ReadResult) {
        self.completions
            .push_back((read.0 - DEAD_LETTER_READS, Completion::Read(result)));
    }

    pub(crate) fn on_response(&mut self, id: u64, response: Option<&ResponseBody>) {
        if !self.active.contains(&id) {
            return;
        }

        let result = match response {
            Some(ResponseBody::Produce(it)) => {
                it.topics.iter().flat_map(|it| &it.partitions).next()
            }
            _ => None,
        };
        let error = result.map_or(ErrorCode::NetworkException, |it| it.error_code);
        let message = result
            .and_then(|it| it.error_message.as_ref())
            .map(|it| format!(": {it}"));
        self.completions
            .push_back((id, Completion::Produce(error, message.unwrap_or_default())));
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        while self.deadline().is_some_and(|at| at <= now) {
            self.queued
                .extend(self.backing_off.pop_first().map(|(_, id)| id));
        }
    }

    pub(crate) fn poll_call(&mut self) -> Option<BrokerCall> {
        self.calls.pop_front()
    }

    pub(super) fn poll_missing_topic(&mut self) -> Option<CreatableTopic> {
        self.missing_topics.pop()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.backing_off.first().map(|(at, _)| *at)
    }

    pub(super) fn has_work(&self) -> bool {
        !self.completions.is_empty() || self.may_start()
    }

    fn may_start(&self) -> bool {
        !self.queued.is_empty()
            && !Capacity::DeadLetterJobs.is_full(self.planted, self.active.len())
    }

    /// Advances one job; returns whether there was any to advance.
    pub(super) fn work(&mut self, services: &mut Services<'_>, table: &mut Table) -> bool {
        self.planted = services.planted;
        let (id, completion) = if let Some((id, completion)) = self.completions.pop_front() {
            (id, Some(completion))
        } else if self.may_start()
            && let Some(id) = self.queued.pop_front()
        {
            (id, None)
        } else {
            return false;
        };
        self.active.remove(&id);
        let mut job = self
            .jobs
            .remove(&id)
            .expect("a job outlives its operations");
        let result = match completion {
            None => self.advance(services, table, (id, &mut job), None),
            Some(Completion::Read(read)) => {
                self.advance(services, table, (id, &mut job), Some(read))
            }
            Some(Completion::Produce(ErrorCode::None, _)) => {
                archive(table, id, &job.offsets);
                Ok(())
            }
            Some(Completion::Produce(error, message)) => {
                job.content = match (error, job.offsets.len()) {
                    (ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, 1)
                        if job.content != Content::OneWithoutCopy =>
                    {
                        Content::OneWithoutCopy
                    }
                    (ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge, _) => Content::One,
                    _ => Content::Many,
                };
                Err(format!(
                    "Produce to the dead-letter topic failed with {error}{message}"
                ))
            }
        };
        if let Err(reason) = result {
            let backoff_ms = (BACKOFF_MS << job.failures.min(16)).min(BACKOFF_MS_MAX);
            self.backing_off
                .insert((services.now.instant.plus_millis(backoff_ms), id));
            job.failures += 1;
            if job.failures % WARNING_INTERVAL == FIRST_WARNING {
                self.blocked.insert(services, table, id, reason);
            }
        } else if !self.active.contains(&id) {
            self.blocked.remove(services, id);
            return true;
        }
        self.jobs.insert(id, job);
        true
    }

    /// Starts a job's read or its Produce, and makes it active. Otherwise it has nothing left to do.
    fn advance(
        &mut self,
        services: &mut Services<'_>,
        table: &mut Table,
        (id, job): (u64, &mut Job),
        read: Option<ReadResult>,
    ) -> Result<(), String> {
        let Some((partition, window)) = table.get(id).and_then(|it| Some((it, it.window()?)))
        else {
            return Ok(());
        };
        let (key, settings) = (
            &partition.key,
            table.settings(services, &partition.key.group),
        );
        let due = || window.due_letters(settings.delivery_limit);
        let led = led_replica(services, key.partition)
            .ok()
            .filter(|(_, it)| it.leader_epoch() == Some(partition.leader_epoch));
        let Some(((slot, replica), first)) = led.zip(due().next()) else {
            return Ok(());
        };
        if !settings.has_dead_letters {
            let offsets: Vec<Offset> = due().map(|it| it.offset).collect();
            archive(table, id, &offsets);
            return Ok(());
        }
        let destination = Destination::of(services.cluster, key, &mut self.missing_topics)?;
        // Only the record that was too large may lose its copy.
        if job.offsets.first() != Some(&first.offset) {
            job.content = Content::Many;
        }
        let log_start = Tiers::of(replica).start();
        let (offsets, slice) = match read {
            _ if !destination.copies_records || job.content == Content::OneWithoutCopy => {
                (0..Offset::MAX, None)
            }
            _ if first.offset < log_start => (0..log_start, None),
            Some(Ok(slice)) if slice.next_offset > job.from => {
                (job.from..slice.next_offset, Some(slice))
            }
            Some(Ok(_)) => return Err(format!("offset {} cannot be read yet", job.from)),
            Some(Err(error)) => return Err(format!("cannot read offset {}: {error:?}", job.from)),
            None => {
                job.from = first.offset;
                let limit = replica.high_watermark();
                self.read(services, id, slot, job.from..limit);
                return Ok(());
            }
        };
        let now_ms = services.now.wall.as_millis();
        let mut letters = Letters::new(
            &key.group,
            replica.name(),
            now_ms,
            destination.bytes_max,
            job.content,
            services.planted,
        );
        let log = slice.as_ref().map_or(&[][..], |it| it.contiguous());
        letters.fill(due().filter(|it| offsets.contains(&it.offset)), log);
        let batch;
        (batch, job.offsets) = letters.build().map_err(|error| error.to_string())?;
        self.calls
            .push_back(destination.produce((BrokerCaller::DeadLetters, id), batch));
        self.active.insert(id);
        if services.planted.has(Planted::ARCHIVED_BEFORE_DEAD_LETTER) {
            archive(table, id, &job.offsets);
        }
        Ok(())
    }

    fn read(&mut self, services: &mut Services<'_>, id: u64, slot: SlotId, offsets: Range<Offset>) {
        self.active.insert(id);
        let id = ReadId(DEAD_LETTER_READS + id);
        // A new leader's high watermark may still be below a delivered record.
        if offsets.is_empty() {
            return self.on_read(id, Ok(FetchSlice::empty(offsets.start)));
        }
        let request = ReadRequest {
            offset: offsets.start,
            max_bytes: Capacity::DeadLetterBytes.size_u32(services.planted),
            min_one_batch: true,
            limit: offsets.end,
            form: ReadForm::Bytes,
            id,
        };
        let (partitions, mut context) = services.partitions();
        match partitions.read(&mut context, slot, request) {
            Some(ReadOutcome::Pending) => {}
            Some(ReadOutcome::Ready(slice)) => self.on_read(id, Ok(slice)),
            Some(ReadOutcome::Failed(error)) => self.on_read(id, Err(error)),
            None => self.on_read(id, Err(ReadError::NotOpen)),
        }
    }
}

fn archive(table: &mut Table, id: u64, offsets: &[Offset]) {
    if let Some(partition) = table.change(id)
        && let Some(window) = partition.window_mut()
    {
        window.archive(offsets);
        partition.write(None);
    }
}
