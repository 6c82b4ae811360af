//! Short histories of one subject, each with the checker that must reject its last step.

use seedlog_core::registry::{
    Code, Command, Compatibility, Config, Content, Outcome, Registration, Reply, Subject, Version,
};

use self::Step::{
    Configure, Erase, Late, NotFound, Read, ReadConfig, Register, Rejected, SoftDelete, Unresolved,
};
use super::history::History;
use crate::time::SimTime;

/// A version's number, id and text, and whether it is soft-deleted.
type Row = (i32, i32, &'static str, bool);

const A: Row = (1, 1, "a", false);
const A_DELETED: Row = (1, 1, "a", true);
const B: Row = (2, 2, "b", false);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Against the last read.
    Register(Row),
    Read(&'static [Row]),
    NotFound(i32),
    SoftDelete(i32),
    Erase(i32),
    Configure(Compatibility),
    ReadConfig(Option<Compatibility>),
    Unresolved(&'static Self),
    Rejected(&'static Self),
    /// Sent before all other steps.
    Late(&'static Self),
}

fn content(text: &str) -> Content {
    Content {
        text: text.to_owned(),
        ..Content::default()
    }
}

fn subject(rows: &[Row], level: Option<Compatibility>) -> Subject {
    let version = |&(number, id, text, is_deleted): &Row| Version {
        number,
        id,
        is_deleted,
        digest: content(text).digest(),
    };
    let mut subject = Subject {
        name: "s".to_owned(),
        versions: rows.iter().map(version).collect(),
        ..Subject::default()
    };
    subject.own.config = level.map(|it| Config {
        compatibility: Some(it),
        normalize: None,
    });
    subject
}

fn exchange(step: Step, last_read: &Subject) -> (Command, Option<Outcome>) {
    let name = last_read.name.clone();
    let (command, reply) = match step {
        Register((version, id, text, _)) => {
            let new = Registration {
                subject: name,
                content: content(text),
                stamp: last_read.stamp(),
                ..Registration::default()
            };
            (
                Command::Register(new.into()),
                Reply::Registered { id, version },
            )
        }
        Read(rows) => (Command::Subject(name), Reply::Subject(subject(rows, None))),
        ReadConfig(level) => (Command::Subject(name), Reply::Subject(subject(&[], level))),
        SoftDelete(number) | Erase(number) => (
            Command::Delete {
                subject: name,
                version: Some(number),
                is_permanent: matches!(step, Erase(_)),
            },
            Reply::Numbers(vec![number]),
        ),
        Configure(level) => (
            Command::SetConfig {
                subject: name,
                config: subject(&[], Some(level)).own.config,
            },
            Reply::Subject(last_read.clone()),
        ),
        NotFound(id) => {
            return (
                Command::Schema(id),
                Some(Err(Code::SchemaNotFound.because(""))),
            );
        }
        Unresolved(step) => return (exchange(*step, last_read).0, None),
        Rejected(step) => {
            return (
                exchange(*step, last_read).0,
                Some(Err(Code::Store.because(""))),
            );
        }
        Late(step) => return exchange(*step, last_read),
    };
    (command, Some(Ok(reply)))
}

fn check(prefix: &[Step], cases: &[(&[Step], Option<&str>)]) {
    for (steps, expected) in cases {
        let (mut history, mut last_read, mut failed) =
            (History::default(), subject(&[], None), None);
        for (at, step) in (1..).step_by(2).zip(prefix.iter().chain(*steps)) {
            assert_eq!(failed, None, "before {step:?} of {steps:?}");
            let (command, outcome) = exchange(*step, &last_read);
            let sent = if matches!(step, Late(_)) { 0 } else { at };
            history.send(SimTime::from_millis(sent), 0, &command);
            let Some(outcome) = outcome else { continue };
            let found = history.receive(SimTime::from_millis(at + 1), 0, &outcome);
            failed = found.first().map(|(it, _)| it.checker);
            if let Ok(Reply::Subject(read)) = outcome {
                last_read = read;
            }
        }
        assert_eq!(failed, *expected, "{steps:?}");
    }
}

#[test]
fn id_of_a_deleted_schema_names_no_other() {
    check(
        &[Register(A), SoftDelete(1), Erase(1)],
        &[
            (&[Register((1, 1, "b", false))], Some("SchemaId")),
            (&[Register((1, 2, "b", false))], None),
            (&[Register(A)], None),
        ],
    );
}

#[test]
fn version_stays_until_a_client_deletes_it() {
    const AGAIN: Row = (2, 1, "a", false);
    let lost = Some("SchemaDurable");
    check(
        &[Register(A)],
        &[
            (&[Read(&[])], lost),
            (&[Late(&Read(&[]))], None),
            (&[NotFound(1)], lost),
            (&[NotFound(2)], None),
            (&[Read(&[A_DELETED])], lost),
            (
                &[Unresolved(&SoftDelete(1)), Read(&[A]), Read(&[A_DELETED])],
                None,
            ),
            (&[SoftDelete(1), Read(&[])], lost),
            (&[SoftDelete(1), Unresolved(&Erase(1)), Read(&[])], None),
            (&[SoftDelete(1), Unresolved(&Erase(2)), Read(&[])], lost),
            (&[SoftDelete(1), Rejected(&Erase(1)), Read(&[])], lost),
            (&[SoftDelete(1), Erase(1), Register(A), Read(&[])], lost),
            (
                &[
                    SoftDelete(1),
                    Read(&[A_DELETED]),
                    Register(AGAIN),
                    Read(&[AGAIN]),
                ],
                None,
            ),
        ],
    );
}

#[test]
fn deleted_version_returns_only_if_a_delayed_registration_can_apply() {
    let stale = Some("SchemaRead");
    check(
        &[Register(A), Read(&[A])],
        &[
            (&[SoftDelete(1), Read(&[A])], stale),
            (&[SoftDelete(1), Late(&Read(&[A]))], None),
            (&[SoftDelete(1), Erase(1), Read(&[A])], None),
            (&[SoftDelete(1), Erase(1), Read(&[A_DELETED])], stale),
            (
                &[Register(B), SoftDelete(1), Erase(1), Read(&[A, B])],
                stale,
            ),
        ],
    );
}

#[test]
fn read_has_the_last_acknowledged_config_or_an_unresolved_one() {
    use Compatibility::{Forward, Full};
    let stale = Some("SchemaRead");
    check(
        &[Configure(Full), ReadConfig(Some(Full))],
        &[
            (&[ReadConfig(None)], stale),
            (&[Configure(Forward), ReadConfig(Some(Full))], stale),
            (
                &[
                    Unresolved(&Configure(Forward)),
                    Configure(Full),
                    ReadConfig(Some(Forward)),
                ],
                None,
            ),
        ],
    );
}

#[test]
fn one_stamp_admits_one_new_version() {
    check(
        &[Register(A)],
        &[
            (&[Register(B)], Some("SchemaStamp")),
            (&[Register((1, 2, "b", false))], Some("SchemaStamp")),
            (
                &[Unresolved(&Register(B)), Read(&[A, B])],
                Some("SchemaStamp"),
            ),
            (&[Register(A)], None),
            (&[Read(&[A]), Register(B)], None),
        ],
    );
}
