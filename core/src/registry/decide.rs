//! Turns a command into records and a reply. Any prefix of the records leaves a valid state.

use std::ops::Bound;

use super::{
    Code, Command, Config, Content, Error, Mode, Record, Registration, Reply, Store, Subject,
    Version, records::Stored,
};
use crate::planted::{Planted, PlantedSet};

const VERSIONS_MAX: usize = 10_000;
/// A page of subjects ends once it has this many versions.
const PAGE_VERSIONS: usize = 2_000;
/// Mostly enough to authorize a lookup by id without a second command.
const SAMPLED_SUBJECTS: usize = 16;
const IDS_PER_GUID_MAX: usize = 8;

type Decision = Result<(Vec<Record>, Reply), Error>;

pub(crate) fn decide(store: &Store, command: Command, planted: PlantedSet) -> Decision {
    let reply = match command {
        Command::Subject(name) => Reply::Subject(store.subject(&name)),
        Command::Subjects { prefix, after } => page(store, &prefix, &after, u32::MAX),
        Command::Page {
            prefix,
            after,
            limit,
        } => page(store, &prefix, &after, limit),
        Command::Lookup { id, subject } => look_up(store, id, &subject)?,
        Command::Ids(guid) => Reply::Numbers(store.ids_of(guid).take(IDS_PER_GUID_MAX).collect()),
        Command::Version { subject, version } => {
            let missing = || Code::VersionNotFound.because(format!("Version {version} not found."));
            Reply::Version(store.version(&subject, version).ok_or_else(missing)?)
        }
        Command::Schema(id) => Reply::Schema {
            content: content(store, id)?.clone(),
            subjects: store
                .uses(id)
                .take(SAMPLED_SUBJECTS)
                .map(|(subject, _)| subject.to_owned())
                .collect(),
            max_id: store.max_id(),
        },
        Command::Uses(id) => {
            content(store, id)?;
            Reply::Uses(
                store
                    .uses(id)
                    .map(|(subject, version)| (subject.to_owned(), version))
                    .collect(),
            )
        }
        Command::Referrers { subject, version } => referrers(store, &subject, version, false),
        Command::AllReferrers { subject, version } => referrers(store, &subject, version, true),
        Command::Register(registration) => return register(store, *registration, planted),
        Command::Delete {
            subject,
            version,
            is_permanent,
        } => return delete(store, &store.subject(&subject), version, is_permanent),
        Command::SetConfig { subject, config } => {
            return set_config(store.subject(&subject), config);
        }
        Command::SetMode {
            subject,
            mode,
            force,
        } => return set_mode(store, store.subject(&subject), mode, force),
        Command::Vacate { is_dry_run } => return vacate(store, is_dry_run),
    };
    Ok((Vec::new(), reply))
}

fn content(store: &Store, id: i32) -> Result<&Content, Error> {
    store
        .content(id)
        .ok_or_else(|| Code::SchemaNotFound.because(format!("Schema {id} not found")))
}

fn look_up(store: &Store, id: i32, subject: &str) -> Result<Reply, Error> {
    let own = store.last_use(id, subject).map(|it| (subject, it));
    // Confluent's registry would return the schema of that context.
    if own.is_none() && store.contexts().has(id, subject) {
        return Err(Code::SchemaNotFound.because(format!("Schema {id} of subject '{subject}' is in another context, and contexts are not supported.")));
    }
    let uses = own.into_iter().chain(store.uses(id)).take(SAMPLED_SUBJECTS);
    Ok(Reply::Found {
        content: content(store, id)?.clone(),
        uses: uses.map(|(name, it)| (name.to_owned(), it)).collect(),
        max_id: store.max_id(),
    })
}

fn referrers(store: &Store, subject: &str, version: i32, with_deleted: bool) -> Reply {
    let all = store.referrers(subject, version);
    let visible = all.filter(|(_, it)| with_deleted || !it.is_deleted);
    let mut ids: Vec<i32> = visible.map(|(_, it)| it.id).collect();
    ids.dedup();
    Reply::Numbers(ids)
}

fn page(store: &Store, prefix: &str, after: &str, limit: u32) -> Reply {
    let from = if after < prefix {
        Bound::Included(prefix)
    } else {
        Bound::Excluded(after)
    };
    let mut versions = 0;
    let fits = |subject: &Subject| {
        let has_room = versions < PAGE_VERSIONS;
        versions += subject.versions.len();
        has_room && subject.name.starts_with(prefix)
    };
    let subjects = store.subjects(from).take(limit as usize);
    Reply::Subjects(subjects.take_while(fits).collect())
}

fn register(store: &Store, new: Registration, planted: PlantedSet) -> Decision {
    Subject::check_name(&new.subject)?;
    let (subject, digest) = (store.subject(&new.subject), new.content.digest());
    let is_same = |it: &&Version| {
        !it.is_deleted
            && it.digest == digest
            && new.id.is_none_or(|id| id == it.id)
            && new.version.is_none_or(|number| number == it.number)
    };
    if let Some(same) = subject.versions.iter().rfind(is_same) {
        return Ok((
            Vec::new(),
            Reply::Registered {
                id: same.id,
                version: same.number,
            },
        ));
    }
    let resolved = new
        .content
        .references
        .iter()
        .map(|it| Some(store.version(&it.subject, it.version)?.id));
    if new.stamp != subject.stamp() || !resolved.eq(new.reference_ids.iter().copied().map(Some)) {
        return Ok((Vec::new(), Reply::Stale));
    }
    check_writable(&subject)?;
    // The references of a deleted schema may name other schemas by now.
    let is_unchanged = |id| store.content(id).is_some() || new.content.references.is_empty();
    let id = match (subject.mode() == Mode::Import, new.id) {
        (true, Some(id))
            if id >= 0
                && store
                    .digest(id)
                    .is_none_or(|it| it == digest && is_unchanged(id)) =>
        {
            id
        }
        (true, Some(id)) => {
            return Err(Code::NotPermitted
                .because(format!("Id {id} names, or once named, another schema.")));
        }
        (true, None) => {
            return Err(not_permitted(
                &subject,
                "is in IMPORT mode, which needs an id",
            ));
        }
        (false, Some(_)) => return Err(not_permitted(&subject, "is not in IMPORT mode")),
        (false, None) => {
            let known = store.id(digest).filter(|id| is_unchanged(*id));
            known
                .or_else(|| next_id(store, planted))
                .ok_or_else(|| Code::Store.because(format!("Ids end at {}.", i32::MAX)))?
        }
    };
    let version = new_version(&subject, new.version, id)?;
    let stored = Stored {
        id,
        content: new.content,
        is_deleted: false,
    };
    let mut records = vec![Record::Version(new.subject, version, Some(stored))];
    // As in Confluent's registry, the new version replaces the schema's soft-deleted ones.
    let replaced = subject.versions.iter().filter(|it| {
        it.is_deleted
            && it.id == id
            && it.number < version
            && store.referrers(&subject.name, it.number).next().is_none()
    });
    records.extend(replaced.map(|it| Record::Version(subject.name.clone(), it.number, None)));
    Ok((records, Reply::Registered { id, version }))
}

fn next_id(store: &Store, planted: PlantedSet) -> Option<i32> {
    let last = store.max_id();
    if planted.has(Planted::SCHEMA_ID_REUSED) && last > 0 && store.content(last).is_none() {
        return Some(last);
    }
    last.checked_add(1)
}

fn new_version(subject: &Subject, wanted: Option<i32>, id: i32) -> Result<i32, Error> {
    if subject.versions.len() >= VERSIONS_MAX {
        return Err(not_permitted(
            subject,
            &format!("has reached the limit of {VERSIONS_MAX} versions"),
        ));
    }
    let next = subject
        .versions
        .last()
        .map_or(0, |it| it.number)
        .checked_add(1);
    let version = wanted.or(next).filter(|it| *it > 0);
    let version = version.ok_or_else(|| {
        Code::InvalidVersion.because(format!("Versions range from 1 to {}.", i32::MAX))
    })?;
    if Some(version) != next && subject.mode() != Mode::Import {
        return Err(Code::InvalidSchema.because(format!(
            "Version {version} is not the subject's next version."
        )));
    }
    if subject
        .versions
        .iter()
        .any(|it| it.number == version && it.id != id)
    {
        return Err(not_permitted(
            subject,
            &format!("has another schema as version {version}"),
        ));
    }
    Ok(version)
}

fn delete(store: &Store, subject: &Subject, number: Option<i32>, is_permanent: bool) -> Decision {
    let name = &subject.name;
    let (mut versions, target, [not_deleted, deleted]) = match number {
        Some(it) => (
            vec![subject.version(number, true)?],
            format!("Subject '{name}' Version {it}"),
            [Code::VersionNotSoftDeleted, Code::VersionSoftDeleted],
        ),
        None => (
            subject.visible(true)?,
            format!("Subject '{name}'"),
            [Code::SubjectNotSoftDeleted, Code::SubjectSoftDeleted],
        ),
    };
    let has_live = versions.iter().any(|it| !it.is_deleted);
    if !is_permanent && !has_live {
        return Err(deleted.because(format!(
            "{target} is already soft-deleted; permanent=true removes it."
        )));
    }
    check_writable(subject)?;
    versions.retain(|it| is_permanent || !it.is_deleted);
    for version in &versions {
        let blocks = |(other, it): &(&str, Version)| {
            (is_permanent || !it.is_deleted) && (number.is_some() || other != name)
        };
        if let Some((_, referrer)) = store.referrers(name, version.number).find(blocks) {
            return Err(Code::ReferenceExists.because(format!(
                "Schema {} refers to version {} of subject '{name}'.",
                referrer.id, version.number
            )));
        }
    }
    let records = match (is_permanent, number) {
        (true, _) if has_live => {
            return Err(not_deleted.because(format!("{target} must be soft-deleted first.")));
        }
        (true, _) => erase(subject, &versions),
        (false, Some(_)) => vec![store.record(
            name,
            Version {
                is_deleted: true,
                ..versions[0]
            },
        )],
        // Compaction keeps only the last such record, so it covers the versions of the earlier ones too.
        (false, None) => vec![Record::DeleteSubject(
            name.clone(),
            subject.versions.last().map(|it| it.number),
        )],
    };
    Ok((
        records,
        Reply::Numbers(versions.iter().map(|it| it.number).collect()),
    ))
}

fn erase(subject: &Subject, versions: &[Version]) -> Vec<Record> {
    let name = || subject.name.clone();
    // Newest first, since a version may refer to an older one.
    let pairs = versions.iter().rev().flat_map(|it| {
        [
            Record::Reservation(it.id, it.digest),
            Record::Version(name(), it.number, None),
        ]
    });
    let mut records: Vec<Record> = pairs.collect();
    if versions.len() == subject.versions.len() {
        records.extend(subject.own.config.map(|_| Record::Config(name(), None)));
        records.extend(subject.own.mode.map(|_| Record::Mode(name(), None)));
    }
    records
}

fn set_config(subject: Subject, config: Option<Config>) -> Decision {
    check_scope(&subject, config.or(subject.own.config).is_some())?;
    check_writable(&subject)?;
    let merged = config.map(|it| it.or(subject.own.config.unwrap_or_default()));
    Ok((
        vec![Record::Config(subject.name.clone(), merged)],
        Reply::Subject(subject),
    ))
}

fn set_mode(store: &Store, subject: Subject, mode: Option<Mode>, force: bool) -> Decision {
    check_scope(&subject, mode.or(subject.own.mode).is_some())?;
    let is_live = |it: &Subject| it.versions.iter().any(|it| !it.is_deleted);
    let starts_import = mode == Some(Mode::Import) && subject.mode() != Mode::Import;
    if starts_import
        && !force
        && (is_live(&subject)
            || subject.name.is_empty() && store.subjects(Bound::Unbounded).any(|it| is_live(&it)))
    {
        return Err(Code::NotPermitted.because("Schemas exist, so IMPORT mode needs force=true."));
    }
    Ok((
        vec![Record::Mode(subject.name.clone(), mode)],
        Reply::Subject(subject),
    ))
}

fn vacate(store: &Store, is_dry_run: bool) -> Decision {
    if !store.is_unused() {
        return Err(Code::NotPermitted.because("The registry here has schemas or settings."));
    }
    let read_only = (!is_dry_run).then(|| Record::Mode(String::new(), Some(Mode::Readonly)));
    Ok((Vec::from_iter(read_only), Reply::Numbers(Vec::new())))
}

/// A subject's setting can be removed only if it is set.
fn check_scope(subject: &Subject, is_set: bool) -> Result<(), Error> {
    match subject.name.as_str() {
        "" => Ok(()),
        name if is_set => Subject::check_name(name),
        name => Err(Code::SubjectNotFound.because(format!("Subject '{name}' not found."))),
    }
}

fn check_writable(subject: &Subject) -> Result<(), Error> {
    match subject.mode() {
        Mode::Readonly | Mode::ReadonlyOverride => {
            Err(not_permitted(subject, "is in READONLY mode"))
        }
        Mode::Readwrite | Mode::Import => Ok(()),
    }
}

fn not_permitted(subject: &Subject, reason: &str) -> Error {
    Code::NotPermitted.because(match subject.name.as_str() {
        "" => format!("The registry {reason}."),
        name => format!("Subject '{name}' {reason}."),
    })
}
