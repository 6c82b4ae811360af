//! The state survives compaction, a takeover and a restore.

use bytes::Bytes;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::planted::PlantedSet;

#[derive(Default)]
struct Registry {
    store: Store,
    log: Vec<(Bytes, Option<Bytes>)>,
}

impl Registry {
    fn run(&mut self, command: Command) -> Outcome {
        let (records, reply) = decide(
            &self.store,
            Command::decode(&command.encode()).unwrap(),
            PlantedSet::NONE,
        )?;
        self.write(records);
        Ok(reply)
    }

    fn write(&mut self, records: Vec<Record>) {
        for record in records {
            self.log.extend(self.store.encode(&record));
            self.store.apply(record);
        }
    }

    fn registration(&self, subject: &str, text: &str) -> Box<Registration> {
        Box::new(Registration {
            subject: subject.to_owned(),
            content: Content {
                schema_type: "AVRO".to_owned(),
                text: text.to_owned(),
                ..Content::default()
            },
            stamp: self.store.subject(subject).stamp(),
            ..Registration::default()
        })
    }

    fn register(&mut self, subject: &str, text: &str) -> i32 {
        match self.run(Command::Register(self.registration(subject, text))) {
            Ok(Reply::Registered { id, .. }) => id,
            other => panic!("{other:?}"),
        }
    }

    fn erase(&mut self, subject: &str) {
        for is_permanent in [false, true] {
            self.run(Command::Delete {
                subject: subject.to_owned(),
                version: None,
                is_permanent,
            })
            .unwrap();
        }
    }

    fn load(&mut self) {
        self.store = Store::default();
        for (key, value) in &self.log {
            self.store.replay(key, value.as_deref());
        }
        self.write(self.store.missing_reservations());
    }

    fn compact_and_load(&mut self) {
        let mut seen = std::collections::BTreeSet::new();
        self.log.reverse();
        self.log
            .retain(|(key, value)| seen.insert(key.clone()) && value.is_some());
        self.log.reverse();
        self.load();
    }
}

#[test]
fn compaction_changes_no_state_and_frees_no_id() {
    let (mut registry, mut rng) = (Registry::default(), ChaCha8Rng::seed_from_u64(57));
    let mut texts = std::collections::BTreeMap::new();
    for _ in 0..600 {
        let mut below = |bound: u32| (rng.next_u32() % bound).cast_signed();
        let subject = format!("s{}", below(3));
        match below(8) {
            0..3 => {
                let text = below(30).to_string();
                let id = registry.register(&subject, &text);
                assert_eq!(*texts.entry(id).or_insert_with(|| text.clone()), text);
            }
            3..7 => drop(registry.run(Command::Delete {
                subject,
                version: Some(below(8) - 3).filter(|it| *it > 0),
                is_permanent: below(2) == 0,
            })),
            _ => {
                let before = (registry.store.export(), registry.store.bytes());
                registry.compact_and_load();
                assert_eq!((registry.store.export(), registry.store.bytes()), before);
            }
        }
    }
    assert_eq!(texts.len(), 30);
}

#[test]
fn registration_checked_against_an_older_subject_is_stale() {
    let mut registry = Registry::default();
    let late = registry.registration("a", "late");
    registry.register("a", "early");
    assert_eq!(registry.run(Command::Register(late)), Ok(Reply::Stale));
}

#[test]
fn deleted_schema_gets_a_new_id_when_its_reference_names_another_schema() {
    let mut registry = Registry::default();
    let user = |registry: &mut Registry, base| {
        let mut user = registry.registration("user", "same");
        user.reference_ids.push(registry.register("base", base));
        user.content.references.push(Reference {
            name: "b".to_owned(),
            subject: "base".to_owned(),
            version: 1,
        });
        user
    };
    for (base, id) in [("old", 2), ("new", 4)] {
        let user = user(&mut registry, base);
        assert_eq!(
            registry.run(Command::Register(user)),
            Ok(Reply::Registered { id, version: 1 })
        );
        registry.erase("user");
        registry.erase("base");
    }
    registry
        .run(Command::SetMode {
            subject: "user".to_owned(),
            mode: Some(Mode::Import),
            force: false,
        })
        .unwrap();
    let mut import = user(&mut registry, "new");
    import.id = Some(2);
    assert!(
        registry
            .run(Command::Register(import))
            .unwrap_err()
            .is(Code::NotPermitted)
    );
}

#[test]
fn deletions_of_foreign_records_survive_compaction() {
    let mut registry = Registry::default();
    let records = [
        (
            r#"{"subject":"a","version":1,"magic":1,"keytype":"SCHEMA"}"#,
            r#"{"id":3,"schema":"x"}"#,
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#,
            r#"{"id":9,"schema":"y"}"#,
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#,
            "",
        ),
        (
            r#"{"keytype":"SCHEMA","subject":":.other:c","version":1,"magic":1}"#,
            r#"{"id":3,"schema":"z"}"#,
        ),
        ("not JSON", "[]"),
    ];
    registry
        .log
        .extend(records.map(|(key, value)| (key.into(), Some(value.into()))));
    registry.load();
    assert_eq!(registry.store.content(3).unwrap().text, "x");
    registry.erase("a");
    registry.compact_and_load();
    assert_eq!(registry.store.subject("a").versions, []);
    assert_eq!(registry.register("a", "new"), 10);
}

#[test]
fn stored_reservation_keeps_its_id_for_its_schema() {
    let mut registry = Registry::default();
    let value = br#"{"digest":"ywIZhiM6uf59ZE50RheR9TRpBwG9pwDZkIRwq77oS7U="}"#;
    registry.store.replay(
        br#"{"keytype":"NOOP","subject":"seedlog.id.7","magic":0}"#,
        Some(value),
    );
    assert_eq!(
        [registry.register("a", "y"), registry.register("a", "x")],
        [8, 7]
    );
}

#[test]
fn restored_registry_keeps_its_ids_and_skips_later_ones() {
    let mut registry = Registry::default();
    registry.register("a", "x");
    let backup = std::mem::take(&mut registry.store).export();
    for [key, value] in backup.as_chunks().0 {
        registry.store.replay(key, Some(value));
    }
    for _ in 0..2 {
        for record in registry.store.skip_ids(Some("7".to_owned()), &[]) {
            registry
                .store
                .replay(&record.key(), record.value().as_deref());
        }
    }
    assert_eq!(
        [registry.register("a", "x"), registry.register("a", "y")],
        [1, 100_002]
    );
}
