//! Pairs the registry's commands with their outcomes, and checks what spans subjects: ids.

use std::collections::BTreeMap;

use seedlog_core::registry::{Code, Command, Digest, Outcome, Reply, Subject, Version};

use super::subject::{Span, SubjectHistory, Violations};
use crate::{checker::Violation, time::SimTime};

#[derive(Debug, Default)]
pub(super) struct History {
    /// Each client's last command, and when it was sent.
    in_flight: BTreeMap<usize, (Command, SimTime)>,
    /// The empty name has the global config.
    subjects: BTreeMap<String, SubjectHistory>,
    /// The versions that each stamp stands for.
    stamps: BTreeMap<Digest, Vec<Version>>,
    /// Each schema's text, and when it was first sent.
    schemas: BTreeMap<Digest, (String, SimTime)>,
    ids: BTreeMap<i32, Digest>,
}

impl History {
    pub(super) fn send(&mut self, now: SimTime, client: usize, command: &Command) {
        self.in_flight.insert(client, (command.clone(), now));
        match command {
            Command::Register(new) => {
                let digest = new.content.digest();
                self.schemas
                    .entry(digest)
                    .or_insert_with(|| (new.content.text.clone(), now));
                let base = self.stamps.get(&new.stamp).cloned().unwrap_or_default();
                self.subject(&new.subject)
                    .send_registration(now, digest, &base);
            }
            Command::Delete { subject, .. } | Command::SetConfig { subject, .. } => {
                self.subject(subject).send_change(now, client, command);
            }
            _ => {}
        }
    }

    pub(super) fn receive(&mut self, now: SimTime, client: usize, outcome: &Outcome) -> Violations {
        let (command, sent) = self
            .in_flight
            .remove(&client)
            .expect("an outcome has a command");
        let (span, mut found) = (Span { sent, done: now }, Vec::new());
        match (&command, outcome) {
            (_, Ok(Reply::Subject(subject))) => self.see_subject(span, subject, &mut found),
            (Command::Register(new), Ok(Reply::Registered { id, version })) => {
                let version = Version {
                    number: *version,
                    id: *id,
                    is_deleted: false,
                    digest: new.content.digest(),
                };
                self.see_version(span, &new.subject, version, &mut found);
            }
            (Command::Schema(id), Ok(Reply::Schema { content, .. })) => {
                self.see_id(*id, content.digest(), &mut found);
            }
            (Command::Lookup { id, .. }, Ok(Reply::Found { content, uses, .. })) => {
                self.see_id(*id, content.digest(), &mut found);
                for (subject, version) in uses {
                    self.subject(subject).see_lookup(now, *version, &mut found);
                }
            }
            (Command::Version { subject, .. }, Ok(Reply::Version(version))) => {
                self.see_id(version.id, version.digest, &mut found);
                self.subject(subject).see_lookup(now, *version, &mut found);
            }
            (Command::Schema(id) | Command::Lookup { id, .. }, Err(error))
                if error.is(Code::SchemaNotFound) =>
            {
                for subject in self.subjects.values() {
                    subject.check_missing(sent, |it| it.id == *id, &mut found);
                }
            }
            _ => {}
        }
        if let Command::Delete { subject, .. } | Command::SetConfig { subject, .. } = &command {
            self.subject(subject).resolve_change(now, client, outcome);
        }
        found
    }

    fn subject(&mut self, name: &str) -> &mut SubjectHistory {
        self.subjects
            .entry(name.to_owned())
            .or_insert_with(|| SubjectHistory::new(name))
    }

    fn see_subject(&mut self, span: Span, read: &Subject, found: &mut Violations) {
        self.stamps.insert(read.stamp(), read.versions.clone());
        let subject = self.subject(&read.name);
        let is_missing = |known: &Version| {
            !read
                .versions
                .iter()
                .any(|it| (it.number, it.id) == (known.number, known.id))
        };
        subject.check_missing(span.sent, is_missing, found);
        subject.check_config(span.sent, read.own.config, found);
        self.subject("")
            .check_config(span.sent, read.global.config, found);
        for version in &read.versions {
            self.see_version(span, &read.name, *version, found);
        }
    }

    fn see_version(&mut self, span: Span, subject: &str, version: Version, found: &mut Violations) {
        self.see_id(version.id, version.digest, found);
        self.subject(subject).see_version(span, version, found);
    }

    fn see_id(&mut self, id: i32, digest: Digest, found: &mut Violations) {
        let Some(earlier) = self.ids.insert(id, digest).filter(|it| *it != digest) else {
            return;
        };
        let [(first, first_sent), (second, second_sent)] = [earlier, digest].map(|it| {
            let schema = self.schemas.get(&it);
            schema.map_or(
                ("a schema that no client sent", SimTime::NEVER),
                |(text, sent)| (text.as_str(), *sent),
            )
        });
        let violation = Violation {
            checker: "SchemaId",
            offset: None,
            guarantee: "an id never names two schemas",
            seen: format!("id {id} named {first}, and now names {second}"),
        };
        found.push((violation, first_sent.min(second_sent)));
    }
}
