//! `seedlog link`. The brokers do the work, so interrupting a command stops nothing, except for `copy-back`.

mod copy_back;
mod cutover;
mod records;
mod session;
mod status;

use std::time::Duration;

use seedlog_core::protocol::linking::{LinkAction, LinkSpec, Note, NoteKind};
use tokio::time::{Instant, sleep};

use self::session::{LinkSession, POLL_INTERVAL};
use super::{
    bootstrap::{Bootstrap, CommandError},
    listing::Listing,
    output::{print, print_table},
};

/// How long a broker may take to read a source.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Subcommand)]
pub(super) enum LinkCommand {
    /// Start to mirror topics, their configs and group offsets from another cluster
    #[command(
        after_help = "Example: seedlog link create old --source kafka.example.com:9092 --topics 'orders|payments-.*' --dry-run"
    )]
    Create {
        #[command(flatten)]
        link: Named,
        #[command(flatten)]
        settings: Settings,
        /// Show what would be mirrored and what would not, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// List the links
    List(Listing),
    /// Show each partition's state and lag
    Status(status::StatusArgs),
    /// Change a link's settings; existing mirrors stay
    Alter {
        #[command(flatten)]
        link: Named,
        #[command(flatten)]
        settings: Settings,
    },
    /// Stop fetching; the mirrors stay read-only
    Pause(Named),
    /// End a pause, cancel unfinished promotions and resyncs, and retry the failures that can be fixed
    Resume(Named),
    /// Make mirrors writable once the source is drained, so that nothing is lost or repeated
    Promote {
        #[command(flatten)]
        selection: Selection,
        /// Cancel the promotion if the source has not stood still by then
        #[arg(long, value_name = "SECONDS", default_value_t = 120)]
        wait: u32,
    },
    /// Make mirrors writable at once, without the source, and show what may be missing
    Failover(Selection),
    /// Delete mirrors and copy them again; without --topic, those that have failed
    Resync {
        #[command(flatten)]
        selection: Selection,
        /// Delete the records that the command lists
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// With all clients stopped, write the records and group offsets since the cutover to the source
    CopyBack(copy_back::CopyBackArgs),
    /// Delete a link that has no mirrors left; its topics stay
    Delete(Named),
}

#[derive(Debug, clap::Args)]
pub(super) struct Named {
    /// The link's name
    name: String,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub(super) struct Selection {
    #[command(flatten)]
    link: Named,
    /// Only these topics; repeatable or comma-separated
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Settings {
    /// The source's plaintext brokers. If absent or empty, each broker reads NAME.properties in its seedlog.link.config.dir
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// Mirror the topics whose whole name matches; at first, all
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Mirror the offsets of the groups whose whole name matches; at first, all
    #[arg(long, value_name = "REGEX")]
    groups: Option<String>,
}

impl Settings {
    fn over(&self, old: LinkSpec) -> LinkSpec {
        LinkSpec {
            source: self.source.clone().unwrap_or(old.source),
            topics: self.topics.clone().unwrap_or(old.topics),
            groups: self.groups.clone().unwrap_or(old.groups),
        }
    }
}

pub(super) async fn run(command: &LinkCommand) -> Result<(), CommandError> {
    let (link, action, done) = match command {
        LinkCommand::Create {
            link,
            settings,
            dry_run,
        } => return create(link, settings, *dry_run).await,
        LinkCommand::List(listing) => return status::list(listing).await,
        LinkCommand::Status(args) => return status::run(args).await,
        LinkCommand::Promote { selection, wait } => {
            return cutover::promote(selection, Duration::from_secs((*wait).into())).await;
        }
        LinkCommand::Failover(selection) => return cutover::fail_over(selection).await,
        LinkCommand::Resync {
            selection,
            accept_data_loss,
        } => return cutover::resync(selection, *accept_data_loss).await,
        LinkCommand::CopyBack(args) => return copy_back::run(args).await,
        LinkCommand::Alter { link, settings } => {
            let old = LinkSession::of(link)?.status().await?.spec;
            (link, LinkAction::Alter(settings.over(old)), "Altered")
        }
        LinkCommand::Pause(link) => (link, LinkAction::Pause, "Paused"),
        LinkCommand::Resume(link) => (link, LinkAction::Resume, "Resumed"),
        LinkCommand::Delete(link) => (link, LinkAction::Delete, "Deleted"),
    };
    let mut session = LinkSession::of(link)?;
    session.command(action).await?;
    if session
        .report()
        .await?
        .links
        .iter()
        .any(|it| it.phase.is_stopped())
    {
        print("The link has had its cutover, so it mirrors no more topics.")?;
    }
    Ok(print(format_args!("{done} link {}.", link.name))?)
}

async fn create(link: &Named, settings: &Settings, is_dry_run: bool) -> Result<(), CommandError> {
    let spec = settings.over(LinkSpec {
        source: String::new(),
        topics: ".*".to_owned(),
        groups: ".*".to_owned(),
    });
    let (mut session, deadline) = (LinkSession::of(link)?, Instant::now() + SURVEY_TIMEOUT);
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
    if let Some(note) = preview
        .notes
        .first()
        .filter(|it| it.kind == NoteKind::Unreachable && preview.topics.is_empty())
    {
        return Err(failure(&note.text));
    }
    let counts = format!(
        "{} topic(s) and the offsets of {} group(s)",
        preview.topics.len(),
        preview.groups
    );
    if is_dry_run {
        print_table(
            ["TOPIC", "PARTITIONS"],
            preview
                .topics
                .into_iter()
                .map(|(name, count)| [name, count.to_string()]),
        )?;
        print(format_args!(
            "The link would mirror {counts}. It sees only those that it may describe."
        ))?;
        print("ACLs, users, quotas, share groups and transactional ids do not carry over.")?;
    } else {
        session.command(LinkAction::Create(spec)).await?;
        session
            .wait(SURVEY_TIMEOUT, |it| {
                it.sync.is_some_and(|it| it.has_surveyed)
            })
            .await?;
        print(format_args!(
            "Created link {}, which mirrors {counts}.",
            link.name
        ))?;
    }
    print_notes(&preview.notes)
}

fn print_notes(notes: &[Note]) -> Result<(), CommandError> {
    Ok(notes.iter().try_for_each(|it| {
        let label = if it.kind == NoteKind::Waiting {
            "Waiting"
        } else {
            "Warning"
        };
        print(format_args!("{label}: {}", it.text))
    })?)
}

fn failure(text: impl std::fmt::Display) -> CommandError {
    CommandError::Message(text.to_string().into())
}
