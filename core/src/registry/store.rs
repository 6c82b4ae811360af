//! The state that the records of `_schemas` describe.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::{
    Content, Digest, Guid, Record, Settings, Subject, Version,
    contexts::{OtherContexts, is_in_context},
    records::Stored,
    unsupported::Skipped,
};
use crate::replay_check::StoredState;

/// The estimated memory of an id, a version or a subject's settings, without text.
const ENTRY_BYTES: usize = 512;

/// More ids than a restore, a truncation or an unclean election is expected to lose.
const RECOVERY_ID_SKIP: i32 = 100_000;

#[derive(Debug, Default)]
struct Schema {
    digest: Digest,
    /// `None` once no version uses it.
    content: Option<Content>,
    uses: BTreeSet<(String, i32)>,
    is_reserved: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    /// Every id that was ever issued.
    schemas: BTreeMap<i32, Schema>,
    ids: BTreeMap<Digest, i32>,
    guids: BTreeSet<(Guid, i32)>,
    /// Each version's id, and whether it is soft-deleted.
    subjects: BTreeMap<String, BTreeMap<i32, (i32, bool)>>,
    /// A subject, a version, and the id of a schema that refers to it.
    referrers: BTreeSet<(String, i32, i32)>,
    settings: BTreeMap<String, Settings>,
    /// Another registry's spellings of a key. Compaction would bring their values back unless they are overwritten too.
    spellings: BTreeMap<Bytes, BTreeSet<Bytes>>,
    recovery: String,
    has_barrier: bool,
    contexts: OtherContexts,
    skipped: Skipped,
    bytes: usize,
}

impl Store {
    /// Returns whether the record is a barrier.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> bool {
        let record = Record::decode(key, value);
        self.skipped.replay(key, value, record.as_ref());
        let is_barrier = record == Some(Record::Barrier);
        if let Some(record) = record {
            let own = record.key();
            if own != key && !matches!(record, Record::Reservation(..)) {
                self.spellings
                    .entry(own)
                    .or_default()
                    .insert(Bytes::copy_from_slice(key));
            }
            self.apply(record);
        }
        is_barrier
    }

    /// Leaves out what a load may add: reservations, and the ids that it skips after a loss.
    pub(crate) fn stored_state(&self, state: &mut StoredState) {
        for (id, schema) in self.schemas.iter().filter(|(_, it)| !it.uses.is_empty()) {
            let value = (schema.digest, &schema.content, &schema.uses);
            state.add(format_args!("schema {id}"), value);
        }
        for (subject, versions) in &self.subjects {
            state.add(format_args!("subject {subject}"), versions);
        }
        state.add("the settings", &self.settings);
        state.add("the references", &self.referrers);
    }

    pub(crate) fn apply(&mut self, record: Record) {
        match record {
            Record::Version(subject, version, stored) if is_in_context(&subject) => {
                self.contexts.apply(subject, version, stored);
            }
            Record::Version(subject, version, stored) => {
                self.remove_version(&subject, version);
                if let Some(stored) = stored {
                    self.add_version(subject, version, stored);
                }
            }
            Record::DeleteSubject(subject, last) => {
                if let Some((versions, last)) = self.subjects.get_mut(&subject).zip(last) {
                    versions
                        .range_mut(..=last)
                        .for_each(|(_, (_, is_deleted))| *is_deleted = true);
                }
            }
            Record::Config(subject, config) => self.set(
                Settings {
                    config,
                    ..self.settings(&subject)
                },
                subject,
            ),
            Record::Mode(subject, mode) => self.set(
                Settings {
                    mode,
                    ..self.settings(&subject)
                },
                subject,
            ),
            Record::Reservation(id, digest) => {
                let schema = self.schemas.entry(id).or_insert_with(|| Schema {
                    digest,
                    ..Schema::default()
                });
                schema.is_reserved = true;
                self.ids.entry(schema.digest).or_insert(id);
            }
            Record::Recovery(name) => self.recovery = name,
            Record::Barrier => self.has_barrier = true,
        }
    }

    fn add_version(&mut self, subject: String, version: i32, stored: Stored) {
        let Stored {
            id,
            content,
            is_deleted,
        } = stored;
        // Karapace may store an id again in another layout. As there, the last record counts.
        self.drop_content(id);
        self.bytes += content.bytes() + ENTRY_BYTES + 2 * subject.len();
        self.referrers.extend(
            content
                .references
                .iter()
                .map(|it| (it.subject.clone(), it.version, id)),
        );
        self.guids.insert((Guid::of(&content), id));
        let schema = self.schemas.entry(id).or_default();
        schema.digest = content.digest();
        schema.content = Some(content);
        schema.uses.insert((subject.clone(), version));
        self.ids.insert(schema.digest, id);
        self.subjects
            .entry(subject)
            .or_default()
            .insert(version, (id, is_deleted));
    }

    fn remove_version(&mut self, subject: &str, version: i32) {
        let Some((id, _)) = self
            .subjects
            .get_mut(subject)
            .and_then(|it| it.remove(&version))
        else {
            return;
        };
        if self.subjects[subject].is_empty() {
            self.subjects.remove(subject);
        }
        self.bytes -= ENTRY_BYTES + 2 * subject.len();
        let schema = self.schemas.get_mut(&id).expect("a version has a schema");
        schema.uses.remove(&(subject.to_owned(), version));
        if schema.uses.is_empty() {
            self.drop_content(id);
        }
    }

    fn drop_content(&mut self, id: i32) {
        if let Some(content) = self.schemas.get_mut(&id).and_then(|it| it.content.take()) {
            self.bytes -= content.bytes();
            self.guids.remove(&(Guid::of(&content), id));
            for reference in content.references {
                self.referrers
                    .remove(&(reference.subject, reference.version, id));
            }
        }
    }

    fn set(&mut self, settings: Settings, subject: String) {
        let bytes = ENTRY_BYTES + subject.len();
        self.bytes -= self.settings.remove(&subject).map_or(0, |_| bytes);
        if settings != Settings::default() {
            self.bytes += bytes;
            self.settings.insert(subject, settings);
        }
    }

    /// Returns the keys and values that store a record.
    pub(crate) fn encode(&self, record: &Record) -> Vec<(Bytes, Option<Bytes>)> {
        let (key, value) = (record.key(), record.value());
        let others = self.spellings.get(&key).into_iter().flatten();
        others
            .chain([&key])
            .map(|key| (key.clone(), value.clone()))
            .collect()
    }

    /// Returns reservations for the schemas that another registry deleted, before compaction erases their ids.
    pub(crate) fn missing_reservations(&self) -> Vec<Record> {
        let unused = self
            .schemas
            .iter()
            .filter(|(_, it)| it.content.is_none() && !it.is_reserved);
        unused
            .map(|(id, it)| Record::Reservation(*id, it.digest))
            .collect()
    }

    /// Returns the key and the value of each record of a backup, in turn.
    pub(crate) fn export(&self) -> Vec<Bytes> {
        let mut fields = Vec::new();
        let mut add = |record: Record| {
            fields.extend(
                record
                    .value()
                    .into_iter()
                    .flat_map(|value| [record.key(), value]),
            )
        };
        if self.has_barrier {
            add(Record::Barrier);
        }
        for (id, schema) in &self.schemas {
            if schema.content.is_none() {
                add(Record::Reservation(*id, schema.digest));
            }
            self.uses(*id)
                .for_each(|(subject, version)| add(self.record(subject, version)));
        }
        for (subject, settings) in &self.settings {
            add(Record::Config(subject.clone(), settings.config));
            add(Record::Mode(subject.clone(), settings.mode));
        }
        self.contexts.records().for_each(add);
        fields
    }

    /// Describes what the loaded records have that this registry does not support.
    pub(crate) fn unsupported(&self) -> BTreeSet<String> {
        let contexts = self.contexts.names().into_iter();
        contexts
            .map(|it| format!("the schemas of context {it:.256}"))
            .chain(self.skipped.findings())
            .collect()
    }

    /// Returns the records that skip the ids which these events may have lost, once for each event.
    pub(crate) fn skip_ids(&self, recovery: Option<String>, losses: &[String]) -> Vec<Record> {
        let mut last = self.max_id();
        let mut skip = |digest| {
            last = last.saturating_add(RECOVERY_ID_SKIP);
            Record::Reservation(last, digest)
        };
        // Only one replica knows of a loss, so each has a reservation that names it.
        let losses = losses.iter().map(|name| Digest::from(Sha256::digest(name)));
        let new_losses = losses.filter(|digest| !self.ids.contains_key(digest));
        let mut records: Vec<Record> = new_losses.map(&mut skip).collect();
        if let Some(recovery) = recovery.filter(|it| *it != self.recovery) {
            records.extend([skip(Digest::default()), Record::Recovery(recovery)]);
        }
        records
    }

    pub(crate) const fn has_barrier(&self) -> bool {
        self.has_barrier
    }

    /// Returns whether no id was ever issued, and nothing is set but the global mode.
    pub(super) fn is_unused(&self) -> bool {
        let mut settings = self.settings.iter();
        self.max_id() == 0
            && settings.all(|(subject, own)| subject.is_empty() && own.config.is_none())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes + ENTRY_BYTES * self.schemas.len()
    }

    pub(super) fn max_id(&self) -> i32 {
        let own = self.schemas.last_key_value().map_or(0, |(id, _)| *id);
        own.max(self.contexts.max_id())
    }

    pub(super) const fn contexts(&self) -> &OtherContexts {
        &self.contexts
    }

    pub(super) fn ids_of(&self, guid: Guid) -> impl Iterator<Item = i32> {
        self.guids
            .range((guid, 0)..=(guid, i32::MAX))
            .map(|(_, id)| *id)
    }

    /// Returns the newest version of a subject with an id.
    pub(super) fn last_use(&self, id: i32, subject: &str) -> Option<Version> {
        let key = |number| (subject.to_owned(), number);
        let mut uses = self.schemas.get(&id)?.uses.range(key(0)..=key(i32::MAX));
        self.version(subject, uses.next_back()?.1)
    }

    pub(crate) fn content(&self, id: i32) -> Option<&Content> {
        self.schemas.get(&id)?.content.as_ref()
    }

    /// Also knows the ids of permanently deleted schemas, as does [`Self::id`].
    pub(super) fn digest(&self, id: i32) -> Option<Digest> {
        Some(self.schemas.get(&id)?.digest)
    }

    pub(super) fn id(&self, digest: Digest) -> Option<i32> {
        self.ids
            .get(&digest)
            .copied()
            .filter(|id| self.digest(*id) == Some(digest))
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<Version> {
        let (id, is_deleted) = *self.subjects.get(subject)?.get(&number)?;
        Some(Version {
            number,
            id,
            is_deleted,
            digest: self.digest(id)?,
        })
    }

    pub(super) fn record(&self, subject: &str, version: Version) -> Record {
        let Version {
            number,
            id,
            is_deleted,
            ..
        } = version;
        let content = self.content(id).expect("a version has a schema").clone();
        Record::Version(
            subject.to_owned(),
            number,
            Some(Stored {
                id,
                content,
                is_deleted,
            }),
        )
    }

    pub(super) fn subject(&self, name: &str) -> Subject {
        let numbers = self.subjects.get(name).into_iter().flat_map(BTreeMap::keys);
        Subject {
            name: name.to_owned(),
            versions: numbers
                .filter_map(|number| self.version(name, *number))
                .collect(),
            own: self.settings(name),
            global: self.settings(""),
        }
    }

    pub(super) fn subjects(&self, from: Bound<&str>) -> impl Iterator<Item = Subject> {
        self.subjects
            .range::<str, _>((from, Bound::Unbounded))
            .map(|(name, _)| self.subject(name))
    }

    pub(super) fn uses(&self, id: i32) -> impl Iterator<Item = (&str, Version)> {
        let uses = self.schemas.get(&id).into_iter().flat_map(|it| &it.uses);
        uses.filter_map(|(subject, number)| {
            Some((subject.as_str(), self.version(subject, *number)?))
        })
    }

    /// Returns the versions that refer to a version, by ascending id.
    pub(super) fn referrers(
        &self,
        subject: &str,
        version: i32,
    ) -> impl Iterator<Item = (&str, Version)> {
        let key = |id| (subject.to_owned(), version, id);
        self.referrers
            .range(key(0)..=key(i32::MAX))
            .flat_map(|(_, _, id)| self.uses(*id))
    }

    fn settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).copied().unwrap_or_default()
    }
}
