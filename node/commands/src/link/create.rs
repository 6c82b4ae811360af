//! `seedlog link create`, and its dry run.

use seedlog_core::protocol::private::linking::{LinkAction, LinkSpec, NoteKind, Preview};
use tokio::time::{Instant, sleep};

use super::{
    Named, SURVEY_TIMEOUT, Settings, failure, print_notes,
    session::{LinkSession, POLL_INTERVAL},
    status::or_unknown,
};
use crate::{
    bootstrap::CommandError,
    output::{print, print_table},
};

pub(super) async fn run(
    link: &Named,
    settings: &Settings,
    is_dry_run: bool,
) -> Result<(), CommandError> {
    let spec = settings.over(LinkSpec {
        topics: ".*".to_owned(),
        groups: ".*".to_owned(),
        ..LinkSpec::default()
    });
    let mut session = LinkSession::of(link)?.accepting_weaker(settings.force);
    let preview = preview(&mut session, &spec).await?;
    let is_weaker = (preview.notes.iter()).any(|note| note.kind == NoteKind::Weaker);
    let is_refused = is_weaker && !settings.force;
    let counts = format!(
        "{} topic(s) and the offsets of {} group(s)",
        preview.topics.len(),
        preview.groups
    );
    if is_dry_run {
        print_sizes(&preview)?;
        print(format_args!(
            "The link would mirror {counts}. It sees only those that it may describe."
        ))?;
        print("Users, quotas, share groups and transactional ids do not carry over.")?;
    } else if !is_refused {
        session.command(LinkAction::Create(spec)).await?;
        session
            .wait(SURVEY_TIMEOUT, |status| {
                status.sync.is_some_and(|sync| sync.has_surveyed)
            })
            .await?;
        print(format_args!(
            "Created link {}, which mirrors {counts}.",
            link.name
        ))?;
    }
    print_notes(&preview.notes)?;
    match is_refused {
        true => Err(failure(
            "no link is created, because what is named above would be weaker here than at the source. Resolve that, leave it out \
             with --exclude-topics or --exclude-groups, or accept it with --force",
        )),
        false => Ok(()),
    }
}

async fn preview(session: &mut LinkSession<'_>, spec: &LinkSpec) -> Result<Preview, CommandError> {
    let deadline = Instant::now() + SURVEY_TIMEOUT;
    let preview = loop {
        match session
            .command(LinkAction::Preview(spec.clone()))
            .await?
            .preview
        {
            Some(preview) => break preview,
            None if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            None => return Err(failure("the broker has not finished reading the source")),
        }
    };
    match preview.notes.first() {
        Some(note) if note.kind == NoteKind::Unreachable && preview.topics.is_empty() => {
            Err(failure(&note.text))
        }
        _ => Ok(preview),
    }
}

fn print_sizes(preview: &Preview) -> Result<(), CommandError> {
    let size = |name: &String| preview.sizes.get(name).copied().unwrap_or_default();
    let rows = preview.topics.iter().map(|(name, partitions)| {
        [
            name.clone(),
            partitions.to_string(),
            or_unknown(size(name).offsets),
            or_unknown(size(name).bytes),
        ]
    });
    print_table(["TOPIC", "PARTITIONS", "OFFSETS", "BYTES"], rows)?;
    let mut topics = preview.topics.iter();
    let bytes = topics.try_fold(0_i64, |sum, (name, _)| {
        Some(sum.saturating_add(size(name).bytes?))
    });
    Ok(match bytes {
        Some(bytes) => print(format_args!(
            "One copy has {:.1} MB on the source's disks, without its tiered records. Each replica here needs as much.",
            bytes as f64 / 1e6
        )),
        None => print("For the sizes in bytes, the link needs Describe on the source's cluster."),
    }?)
}
