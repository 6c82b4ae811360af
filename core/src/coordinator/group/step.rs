//! The inputs and outputs of one change to one group.

use rand_chacha::{ChaCha12Rng, rand_core::Rng};

use super::{
    Effects, Id,
    records::{Key, Value},
    responses::Rejection,
    settings::Settings,
    timers::{Timer, Timers},
};
use crate::{
    acl::Subject,
    batch::Compression,
    config::group_keys::GroupSetting,
    controller::image::MetadataImage,
    coordinator::shard::{ReplyToken, ShardRecord},
    event::Event,
    ids::Uuid,
    planted::PlantedSet,
    protocol::{ErrorCode, ResponseBody},
    time::Now,
};

/// Room for the fixed-size fields of a record. If a variable-size record fits with this margin, so
/// do the group's fixed-size records and tombstones.
const FIXED_FIELDS_BYTES: usize = 32;
/// Records are compressed on the event loop, so a larger one is rejected with its plain size.
const COMPRESSED_INPUT_MAX: usize = 16 << 20;

pub(super) struct Step<'shard> {
    pub(super) group: &'shard Id,
    pub(super) now: Now,
    pub(super) image: &'shard MetadataImage,
    pub(super) topics_version: u64,
    /// The sender of a ConsumerGroupHeartbeat, whose ACLs limit the matches of its regex.
    pub(super) subject: Option<Subject>,
    pub(super) max_record_bytes: usize,
    pub(super) free_bytes: usize,
    pub(super) settings: &'shard Settings,
    pub(super) planted: PlantedSet,
    pub(super) timers: &'shard mut Timers,
    pub(super) rng: &'shard mut ChaCha12Rng,
    pub(super) effects: &'shard mut Effects,
}

impl Step<'_> {
    pub(super) fn respond(&mut self, token: ReplyToken, body: impl Into<ResponseBody>) {
        self.effects.responses.push((token, body.into()));
    }

    /// Encodes a record and checks that the runtime can append it.
    pub(super) fn record(
        &mut self,
        key: Key<'_>,
        value: &impl Value,
    ) -> Result<ShardRecord, Rejection> {
        // `write` stores smaller versions of an assignment unchecked, and a smaller record may compress worse.
        let may_compress = !matches!(key, Key::CurrentAssignment(_))
            && self.settings.compression != Compression::None;
        let (key, value) = (key.encode(self.group), value.encode());
        let mut bytes = key.len() + value.len();
        let record = ShardRecord {
            key,
            value: Some(value),
        };
        if may_compress
            && (self.max_record_bytes.saturating_sub(FIXED_FIELDS_BYTES)..=COMPRESSED_INPUT_MAX)
                .contains(&bytes)
            && let Ok(batch) = record.compressed(self.settings.compression, 0)
        {
            bytes = bytes.min(batch.size());
        }
        self.check_record_size(bytes)?;
        Ok(record)
    }

    pub(super) fn check_record_size(&mut self, bytes: usize) -> Result<(), Rejection> {
        let limit = self.max_record_bytes.saturating_sub(FIXED_FIELDS_BYTES);
        if bytes <= limit {
            return Ok(());
        }
        let message = format!(
            "cannot write {bytes} bytes: max.message.bytes of __consumer_offsets allows {limit}"
        );
        self.warn(message.clone());
        Err(Rejection::new(ErrorCode::UnknownServerError, message))
    }

    /// Checks that the shard's state may grow by `bytes`.
    pub(super) fn check_room(&mut self, bytes: usize) -> Result<(), Rejection> {
        if bytes <= self.free_bytes {
            return Ok(());
        }
        let message = format!(
            "the groups of this broker have reached the limit of {} MiB; delete unused groups or raise seedlog.group.state.max.bytes",
            self.settings.max_state_bytes >> 20
        );
        self.warn(message.clone());
        Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
    }

    pub(super) fn append(&mut self, records: impl IntoIterator<Item = ShardRecord>) {
        self.effects.records.extend(records);
    }

    /// Appends a record that is no larger than one that has passed [`Step::record`].
    pub(super) fn write(&mut self, key: Key<'_>, value: &impl Value) {
        self.append([ShardRecord {
            key: key.encode(self.group),
            value: Some(value.encode()),
        }]);
    }

    pub(super) fn tombstone(&mut self, key: Key<'_>) {
        self.append([ShardRecord {
            key: key.encode(self.group),
            value: None,
        }]);
    }

    pub(super) fn set_timer(&mut self, timer: Timer, millis: i32) {
        let at = self
            .now
            .instant
            .plus_millis(u64::try_from(millis).unwrap_or(0));
        self.timers.set((self.group.clone(), timer), at);
    }

    pub(super) fn set_timer_if_unset(&mut self, timer: Timer, millis: i32) {
        if !self.timers.is_set(&(self.group.clone(), timer.clone())) {
            self.set_timer(timer, millis);
        }
    }

    pub(super) fn cancel_timer(&mut self, timer: Timer) {
        self.timers.cancel((self.group.clone(), timer));
    }

    pub(super) fn setting(&self, setting: &GroupSetting) -> i32 {
        setting.resolve(self.image.group_configs(self.group))
    }

    pub(super) fn random_uuid(&mut self) -> Uuid {
        let mut bytes = [0; 16];
        self.rng.fill_bytes(&mut bytes);
        Uuid::from_random(bytes)
    }

    pub(super) fn require_group_id(&self) -> Result<(), ErrorCode> {
        if self.group.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        Ok(())
    }

    pub(super) fn rebalance_started(
        &mut self,
        epoch: i32,
        reason: &'static str,
        member: Option<&str>,
        client: Option<(&str, &str)>,
    ) {
        self.effects.events.push(Event::GroupRebalanceStarted {
            group: self.group.to_string(),
            epoch,
            reason,
            member: member.map(str::to_owned),
            client: client.map(|(id, host)| (id.to_owned(), host.to_owned())),
        });
    }

    pub(super) fn assigned(&mut self, epoch: i32, members: usize, assignor: &str) {
        self.effects.events.push(Event::GroupAssigned {
            group: self.group.to_string(),
            epoch,
            members,
            assignor: assignor.to_owned(),
        });
    }

    pub(super) fn warn(&mut self, message: String) {
        let group = self.group.to_string();
        self.effects
            .events
            .push(Event::GroupWarning { group, message });
    }
}
