//! `seedlog consume --group`. An offset is committed only after its record was written to standard output.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    process::ExitCode,
    time::Duration,
};

use seedlog_core::{
    client::{
        ClientConfig, ConsumerEvent, GroupConfig, GroupConsumer, GroupEvent, RequestError, StartAt,
    },
    ids::{Offset, TopicPartition},
    protocol::ErrorCode,
};
use seedlog_server::client::{Driver, DriverEvent};
use tokio::time::{self, Instant};

use super::{ConsumeArgs, format::Format, report_fault, unread, writer::Writer};
use crate::{
    bootstrap::{CommandError, retriable},
    connect_errors::ConnectErrors,
    group::Queries,
    interrupts::Interrupts,
    output::print_error,
};

/// The heartbeat and commit interval: shorter than Kafka's, for quick rebalances and current lag figures.
const INTERVAL_MS: u64 = 1_000;

/// How soon the group leader notices new partitions.
const METADATA_MAX_AGE_MS: u64 = 10_000;

/// How long shutdown waits for a write to a blocked standard output.
const LAST_WRITE: Duration = Duration::from_secs(2);

/// How often timeouts are checked.
const TICK: Duration = Duration::from_millis(100);

pub(super) async fn run(
    args: &ConsumeArgs,
    group: &str,
    mut client: ClientConfig,
    initial_partitions: BTreeSet<TopicPartition>,
) -> Result<ExitCode, CommandError> {
    client.metadata_max_age_ms = METADATA_MAX_AGE_MS;
    let mut config = GroupConfig::new(group, args.topics());
    config.session_timeout_ms = args.session_timeout_ms;
    config.heartbeat_interval_ms = INTERVAL_MS.min(args.session_timeout_ms / 3);
    config.auto_commit_interval_ms = INTERVAL_MS;
    let frame_bytes_max = client.response_bytes_max;
    let mut member = Member {
        args,
        group,
        driver: args.bootstrap.driver(
            GroupConsumer::new(client, args.consumer_config(), config)
                .with_isolation_level(args.isolation_level),
            frame_bytes_max,
        ),
        format: args.format.format(&args.bootstrap)?,
        writer: Writer::new()?,
        initial_partitions,
        connect_errors: ConnectErrors::default(),
        phase: Phase::Starting,
        progress_at: Instant::now(),
        failed_commits: BTreeSet::new(),
        is_incompatible: false,
        undecoded: None,
    };
    let mut interrupts = Interrupts::listen()?;
    let result = tokio::select! {
        biased;
        status = interrupts.first() => Ok(status),
        result = member.read() => result.map(|()| ExitCode::SUCCESS),
    };
    let closed = member.close().await;
    let failed = u64::from(member.undecoded.is_some());
    args.tally.set_records(member.writer.written + failed);
    args.summarize(member.writer.written);
    if member.is_incompatible && Queries::new(&args.bootstrap)?.is_share_group(group).await {
        return Err(member.error("it is a share group; read it with --share-group"));
    }
    result.and_then(|status| closed.map(|()| status))
}

enum Phase {
    Starting,
    /// With the assigned partitions that have not reached their end.
    Reading(BTreeSet<TopicPartition>),
    /// Waiting for the last write before the partitions are released.
    Revoking,
    Rejoining,
}

struct Member<'a> {
    args: &'a ConsumeArgs,
    group: &'a str,
    driver: Driver<GroupConsumer>,
    format: Format,
    writer: Writer,
    /// The partitions that existed when the command started.
    initial_partitions: BTreeSet<TopicPartition>,
    connect_errors: ConnectErrors,
    phase: Phase,
    progress_at: Instant,
    /// The partitions whose latest commit failed.
    failed_commits: BTreeSet<TopicPartition>,
    /// The group rejected this member's protocol.
    is_incompatible: bool,
    /// Why a record could not be decoded. The earlier ones are still written and committed.
    undecoded: Option<String>,
}

impl Member<'_> {
    async fn read(&mut self) -> Result<(), CommandError> {
        let mut tick = time::interval(TICK);
        tick.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        loop {
            let is_at_end = matches!(&self.phase, Phase::Reading(unread) if unread.is_empty());
            let is_done = self.undecoded.is_some()
                || self.remaining() == 0
                || (self.args.exit_at_end && is_at_end);
            let (consumer, _) = self.driver.machine_now();
            consumer.set_paused(is_done || self.writer.is_full());
            if self.writer.is_idle() && is_done {
                return self
                    .undecoded
                    .as_ref()
                    .map_or(Ok(()), |it| Err(self.error(it)));
            }
            if self.writer.is_idle() && matches!(self.phase, Phase::Revoking) {
                consumer.release();
                self.phase = Phase::Rejoining;
            }
            tokio::select! {
                biased;
                written = self.writer.write_next(), if !self.writer.is_idle() => self.store(written)?,
                driver_event = self.driver.next() => match driver_event {
                    DriverEvent::Event(event) => self.on_event(event)?,
                    DriverEvent::CannotConnect { to, error } => self.connect_errors.report(&to, retriable(&to, error)?),
                },
                _ = tick.tick(), if self.writer.is_idle() => if let Some(result) = self.check_timeout() {
                    return result;
                },
            }
        }
    }

    /// Commits what was written and leaves the group.
    async fn close(&mut self) -> Result<(), CommandError> {
        self.writer.discard_queued();
        let mut result = Ok(());
        if !self.writer.is_idle()
            && let Ok(written) = time::timeout(LAST_WRITE, self.writer.write_next()).await
        {
            result = self.store(written);
        }
        let (consumer, now) = self.driver.machine_now();
        consumer.close(now, self.args.bootstrap.effective_timeout_ms());
        loop {
            match self.driver.next().await {
                DriverEvent::Event(GroupEvent::Closed) => break,
                DriverEvent::Event(event) => {
                    let handled = self.on_event(event);
                    result = result.and(handled);
                }
                DriverEvent::CannotConnect { .. } => {}
            }
        }
        if self.failed_commits.is_empty() {
            result
        } else {
            Err(self.error("the last offsets were not committed"))
        }
    }

    fn remaining(&self) -> u64 {
        self.args.max_messages.unwrap_or(u64::MAX) - self.writer.accepted
    }

    fn store(
        &mut self,
        written: io::Result<BTreeMap<TopicPartition, Offset>>,
    ) -> Result<(), CommandError> {
        let commits = !self.args.console.never_commits;
        let (consumer, _) = self.driver.machine_now();
        for (partition, offset) in written?.into_iter().filter(|_| commits) {
            consumer.store_offset(&partition, offset);
        }
        self.progress_at = Instant::now();
        Ok(())
    }

    /// Returns the command's result if it has waited too long. A rebalance does not count: it may wait for a dead member's session.
    fn check_timeout(&mut self) -> Option<Result<(), CommandError>> {
        let consumer = self.driver.machine();
        if !matches!(self.phase, Phase::Reading(_)) && consumer.has_coordinator() {
            self.progress_at = Instant::now();
        }
        let timeout_ms = match self.phase {
            Phase::Starting => self.args.bootstrap.effective_timeout_ms(),
            _ => self.args.bootstrap.timeout_ms?,
        };
        if self.progress_at.elapsed() < Duration::from_millis(timeout_ms) {
            return None;
        }
        self.args.tally.on_timeout();
        Some(match &self.phase {
            Phase::Reading(partitions) if partitions.is_empty() => Ok(()),
            Phase::Reading(partitions) => Err(unread(partitions)),
            _ => {
                let cause = consumer.last_error().map_or_else(
                    || "see `seedlog cluster status`".to_owned(),
                    ToString::to_string,
                );
                Err(self.error(&format!("no coordinator within {timeout_ms} ms: {cause}")))
            }
        })
    }

    fn on_event(&mut self, event: GroupEvent) -> Result<(), CommandError> {
        match event {
            GroupEvent::Assigned { offsets, .. } => {
                for (partition, _) in offsets.iter().filter(|it| it.1.is_none()) {
                    if let Some(start) = self.first_start(partition, &offsets) {
                        self.driver.machine_now().0.seek(partition, start);
                    }
                }
                self.phase = Phase::Reading(offsets.into_keys().collect());
                self.progress_at = Instant::now();
                self.failed_commits.clear();
            }
            GroupEvent::Revoked { .. } => {
                self.writer.discard_queued();
                self.phase = Phase::Revoking;
            }
            GroupEvent::Consumer(event) => self.on_consumer_event(event)?,
            GroupEvent::Committed { offsets, .. } => self
                .failed_commits
                .retain(|partition| !offsets.contains_key(partition)),
            GroupEvent::CommitFailed { offsets, error } => {
                print_error(self.error(&format!(
                    "offset commit failed ({error}); records may be delivered again"
                )));
                self.failed_commits.extend(offsets.into_keys());
            }
            GroupEvent::Failed(error) => {
                self.is_incompatible = matches!(&error, RequestError::Rejected(it) if it.code == ErrorCode::InconsistentGroupProtocol);
                let advice = advice(&error);
                return Err(self.error(&format!("{error}{advice}")));
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns where to start in a partition without a committed offset, unless the reset policy decides.
    fn first_start(
        &self,
        partition: &TopicPartition,
        committed: &BTreeMap<TopicPartition, Option<Offset>>,
    ) -> Option<StartAt> {
        let console = &self.args.console;
        if console.offset_reset.is_some() {
            return console.reset_time.map(StartAt::Timestamp);
        }

        // Every record of a partition that was added after the group began to read its topic is new to the group.
        let is_added = !self.initial_partitions.contains(partition)
            || committed
                .iter()
                .any(|(other, offset)| other.topic == partition.topic && offset.is_some());
        (!is_added && !self.args.from_beginning).then_some(StartAt::End)
    }

    fn on_consumer_event(&mut self, event: ConsumerEvent) -> Result<(), CommandError> {
        match event {
            // A later record or position would commit past it.
            _ if self.undecoded.is_some() => {}
            ConsumerEvent::Batch(batch) => {
                self.connect_errors.end();
                for record in batch
                    .records
                    .iter()
                    .take(usize::try_from(self.remaining()).unwrap_or(usize::MAX))
                {
                    if let Err(error) = self.writer.push(&self.format, &batch, record) {
                        self.undecoded = Some(error.to_string());
                        break;
                    }
                }
            }
            // Without this commit the next owner would start at a later end, and skip the records in between.
            ConsumerEvent::Positioned {
                partition, offset, ..
            } => self.writer.push_position(partition, offset),
            ConsumerEvent::EndOfPartition { partition, offset } => {
                if let Phase::Reading(unread) = &mut self.phase {
                    unread.remove(&partition);
                }
                // Transaction markers at the end would otherwise count as lag.
                self.writer.push_position(partition, offset);
            }
            other => report_fault(other)?,
        }
        Ok(())
    }

    fn error(&self, problem: &str) -> CommandError {
        CommandError::Message(format!("group \"{}\": {problem}", self.group).into())
    }
}

fn advice(error: &RequestError) -> &'static str {
    match error {
        RequestError::Unsupported(_) => "; upgrade the cluster, or consume without --group",
        RequestError::Rejected(error) if error.code == ErrorCode::InvalidSessionTimeout => {
            "; set --session-timeout-ms between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms"
        }
        RequestError::Rejected(error) if error.code == ErrorCode::InconsistentGroupProtocol => {
            "; the other members must be consumers that support the range or roundrobin assignor"
        }
        _ => "",
    }
}
