//! Prints the producer's progress, errors and summary to standard error.

use std::{
    io::{self, IsTerminal, Write as _},
    time::{Duration, Instant},
};

use seedlog_core::{
    client::{Address, DeliveryReport, Outcome},
    ids::TopicName,
};

use crate::{
    bootstrap::Bootstrap,
    connect_errors::ConnectErrors,
    output::{print_error, print_note, records},
};

#[derive(Debug)]
pub(super) struct Progress<'a> {
    bootstrap: &'a Bootstrap,
    quiet: bool,
    lively: bool,
    started: Instant,
    delivered: u64,
    unacknowledged: u64,
    failed: u64,
    unknown: u64,
    repeated: u64,
    has_unsent: bool,
    reported: u32,
    connect_errors: ConnectErrors,
}

impl<'a> Progress<'a> {
    pub(super) fn new(quiet: bool, bootstrap: &'a Bootstrap) -> Self {
        Self {
            bootstrap,
            quiet,
            lively: !quiet && io::stderr().is_terminal(),
            started: Instant::now(),
            delivered: 0,
            unacknowledged: 0,
            failed: 0,
            unknown: 0,
            repeated: 0,
            has_unsent: false,
            reported: 0,
            connect_errors: ConnectErrors::default(),
        }
    }

    pub(super) const fn has_failures(&self) -> bool {
        self.has_unsent || self.failed + self.unknown > 0
    }

    pub(super) fn last_connect_error(&mut self) -> Option<io::Error> {
        self.connect_errors.take_last()
    }

    pub(super) fn on_connect_error(&mut self, to: &Address, error: io::Error) {
        self.erase();
        self.connect_errors.report(to, error);
    }

    pub(super) fn report(&mut self, report: &DeliveryReport, is_idempotent: bool) {
        let count = u64::try_from(report.records.len()).unwrap_or(u64::MAX);
        // The count warns of possible duplicates.
        if report.transmissions > 1 && !is_idempotent {
            self.repeated += count;
        }
        match report.outcome {
            Outcome::Delivered { .. } => {
                self.delivered += count;
                self.connect_errors.end();
            }
            Outcome::Unacknowledged => self.unacknowledged += count,
            Outcome::Failed(failure) => {
                self.failed += count;
                self.print_error(report, "not written", &failure);
            }
            Outcome::Unknown(failure) => {
                self.unknown += count;
                self.print_error(report, "not acknowledged, but possibly written", &failure);
            }
        }
    }

    /// Counts a line that was too large to send.
    pub(super) const fn skip(&mut self) {
        self.failed += 1;
    }

    /// Reports unsent bytes. Without acknowledgements, the affected lines are unknown.
    pub(super) fn unsent(&mut self, bytes: usize) {
        if bytes > 0 {
            self.has_unsent = true;
            self.erase();
            print_error(format_args!(
                "lines are missing: {bytes} bytes could not be sent to the cluster"
            ));
        }
    }

    fn print_error(&mut self, report: &DeliveryReport, what: &str, why: &impl std::fmt::Display) {
        self.reported += 1;
        if self.reported > PRINTED_ERRORS_MAX {
            return;
        }
        self.erase();
        let lines = (report.records.first(), report.records.last());
        if let (Some(first), Some(last)) = lines {
            let (first, last) = (first.token, last.token);
            let partition = report.partition.as_ref();
            let at = partition.map_or_else(String::new, |at| format!(" for {at}"));
            let detail = report.message.as_ref();
            let detail = detail.map_or_else(String::new, |text| format!(": {text}"));
            let line = format!("lines {first} to {last}{at} {what}: {why}{detail}");
            print_error(self.bootstrap.explain_denial(line, "Write"));
        }
        if self.reported == PRINTED_ERRORS_MAX {
            print_error("further errors are only counted");
        }
    }

    /// Prints the progress if standard error is a terminal.
    pub(super) fn show(&self) {
        let done = self.delivered + self.unacknowledged;
        if self.lively && done > 0 {
            let rate = rate(done, self.started.elapsed());
            let _ = write!(io::stderr(), "\r{done} records sent, {rate} per second ");
        }
    }

    fn erase(&self) {
        if self.lively {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }

    pub(super) fn summary(&self, topic: &TopicName, is_new: bool) {
        if self.quiet {
            return;
        }
        self.erase();
        let took = self.started.elapsed();
        let sent = self.delivered + self.unacknowledged;
        if is_new && sent > 0 {
            print_note(format_args!(
                "topic {topic} did not exist; the broker created it with its defaults"
            ));
        }
        let mut text = format!(
            "{} sent to {topic} in {:.1} s",
            records(sent),
            took.as_secs_f64()
        );
        for (count, what) in [
            (self.unacknowledged, "not confirmed (acks=0)"),
            (self.failed, "not written"),
            (self.unknown, "perhaps written"),
            (self.repeated, "sent more than once"),
        ] {
            if count > 0 {
                text.push_str(&format!(", {count} {what}"));
            }
        }
        print_note(text);
    }
}

fn rate(count: u64, time: Duration) -> u64 {
    let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
    count.saturating_mul(1_000) / millis
}

pub(super) const INTERVAL: Duration = Duration::from_millis(500);

/// The most errors that are printed individually.
const PRINTED_ERRORS_MAX: u32 = 10;
