//! Logs the long turns of the event loop, with what they were doing.

use std::{fmt::Write as _, time::Duration};

use seedlog_core::{
    broker::Call,
    event::{Event, MetadataChange},
    ids::ConnectionId,
    protocol::ApiKey,
    storage::{Completion, Owner},
    time::Instant,
};

use super::Shard;

/// A turn this long noticeably delays other connections. It is logged if no turn has been longer.
const SLOW_TURN: Duration = Duration::from_millis(50);

/// A turn this long is a fifth of the timeout for a slow follower. It is logged unless another one just was.
const VERY_SLOW_TURN: Duration = Duration::from_millis(250);
const LOG_INTERVAL_MS: u64 = 10_000;

/// What a turn has handled. It only counts, because a reading of the clock for each step would slow down small requests.
#[derive(Debug, Default)]
pub(super) struct TurnWork {
    /// The connection and the API key of the first frame.
    first_frame: Option<(ConnectionId, [u8; 2])>,
    frames: u32,
    timeouts: u32,
    metadata_changes: u32,
    metadata_completions: usize,
    completions: usize,
    ends_startup: bool,
    pub(super) disk_waits: u32,
    pub(super) monitoring_queries: u32,
}

impl TurnWork {
    pub(super) fn on_call(&mut self, call: &Call) {
        if let Some((connection, bytes)) = call.frame() {
            let key = bytes.first_chunk().copied().unwrap_or_default();
            self.first_frame.get_or_insert((connection, key));
            self.frames += 1;
        } else if matches!(call, Call::Timeout) {
            self.timeouts += 1;
        }
    }

    pub(super) fn on_completions(&mut self, completions: &[Completion]) {
        let is_metadata = |it: &&Completion| it.id.owner == Owner::METADATA;
        self.completions += completions.len();
        self.metadata_completions += completions.iter().filter(is_metadata).count();
    }

    pub(super) fn on_event(&mut self, event: &Event) {
        match event {
            Event::MetadataChanged(MetadataChange::Partitions { from, to, .. }) => {
                self.metadata_changes += to.abs_diff(*from);
            }
            Event::MetadataChanged(_) => self.metadata_changes += 1,
            Event::Ready => self.ends_startup = true,
            _ => {}
        }
    }

    /// `peer` names the other end of a connection.
    fn describe(&self, peer: impl Fn(ConnectionId) -> String) -> String {
        let mut text = match self.first_frame {
            None => String::new(),
            Some((id, _)) if id.is_dialled() => format!("a response from {}", peer(id)),
            Some((id, key)) => {
                let api = ApiKey::from_i16(i16::from_be_bytes(key));
                let name = api.map_or("an unknown request", |api| api.spec().name);
                format!("{name} from {}", peer(id))
            }
        };

        let counts = [
            ("further frames", self.frames.saturating_sub(1) as usize),
            ("timeouts", self.timeouts as usize),
            (
                "changed partitions, brokers and configs",
                self.metadata_changes as usize,
            ),
            ("file operations", self.completions),
            ("of the metadata log", self.metadata_completions),
            ("waits for the disk", self.disk_waits as usize),
            ("HTTP queries", self.monitoring_queries as usize),
        ];
        for (name, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            let separator = if text.is_empty() { "" } else { ", " };
            let _ = write!(text, "{separator}{name}: {count}");
        }
        if text.is_empty() {
            text.push_str("sockets");
        }
        text
    }
}

#[derive(Debug, Default)]
pub(super) struct LongTurns {
    pub(super) longest: Duration,
    quiet_until: Instant,
    is_serving: bool,
}

impl LongTurns {
    /// Returns the message for a turn that is to be logged.
    fn on_turn(&mut self, now: Instant, took: Duration) -> Option<&'static str> {
        let is_record = took > self.longest;
        self.longest = self.longest.max(took);
        let message = match is_record {
            true if took >= SLOW_TURN => "slowest event loop iteration so far",
            false if took >= VERY_SLOW_TURN && self.quiet_until <= now => {
                "slow event loop iteration"
            }
            _ => return None,
        };
        self.quiet_until = now.plus_millis(LOG_INTERVAL_MS);
        Some(message)
    }
}

impl Shard {
    pub(super) fn report_turn(&mut self, took: Duration) {
        self.monitor.on_turn(took);
        if let Some(message) = self.long_turns.on_turn(self.now.instant, took) {
            let work = self.work.describe(|id| match self.connections.get(&id) {
                Some(connection) => connection.peer().to_string(),
                None => "a closed connection".to_owned(),
            });
            let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
            let is_starting = (!self.long_turns.is_serving).then_some(true);
            tracing::warn!(took_us, work, is_starting, "{message}");
        }

        // The startup delayed no client, and its record would hide the turns that do.
        if self.work.ends_startup {
            self.long_turns = LongTurns {
                is_serving: true,
                ..LongTurns::default()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_logged_and_other_very_slow_turns_once_in_ten_seconds() {
        let mut turns = LongTurns::default();
        let logged = [
            (0, 49),
            (1, 60),
            (2, 55),
            (3, 900),
            (4, 300),
            (13, 200),
            (14, 300),
            (15, 300),
        ]
        .map(|(second, millis)| {
            let now = Instant::ORIGIN.plus_millis(second * 1_000);
            turns.on_turn(now, Duration::from_millis(millis)).is_some()
        });
        assert_eq!(
            logged,
            [false, true, false, true, false, false, true, false]
        );
    }
}
