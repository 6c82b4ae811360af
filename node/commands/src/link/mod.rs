//! `seedlog link`. The brokers do the work, except for the commands that copy after the cutover.

mod copy_back;
mod create;
mod cursor;
mod cutover;
mod late;
mod lease;
mod partitions;
mod records;
mod session;
mod source;
mod status;

use std::time::Duration;

use seedlog_core::protocol::private::linking::{
    LinkAction, LinkSpec, MirrorState, MirrorStatus, Note, NoteKind,
};

use self::{cutover::Leniency, session::LinkSession, source::SourceArgs};
use super::{
    acl,
    bootstrap::{Bootstrap, CommandError},
    listing::Listing,
    output::print,
};

/// How long a broker may take to read a source.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Subcommand)]
pub enum LinkCommand {
    /// Start to mirror topics, their configs, ACLs and group offsets from another cluster
    #[command(
        after_help = "Example: seedlog link create old --source kafka.example.com:9092 --topics 'orders|payments-.*' --dry-run"
    )]
    Create {
        #[command(flatten)]
        link: Named,
        #[command(flatten)]
        settings: Settings,
        /// Show the sizes, and what would not carry over or would behave differently; change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Add all of the source's ACLs to this cluster once, also those that no link follows
    CopyAcls {
        /// The source's plaintext brokers
        #[arg(
            long,
            value_name = "HOST:PORT",
            required_unless_present = "source_config",
            conflicts_with = "source_config"
        )]
        source: Option<String>,
        #[command(flatten)]
        login: SourceArgs,
        /// List the ACLs that would be added, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Copy even the ACLs that are not enforced here as at the source, except those that cannot be stored
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        bootstrap: Bootstrap,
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
    Resume {
        #[command(flatten)]
        link: Named,
        /// Also accept that the source deleted records before they were mirrored, so that the status passes again
        #[arg(long)]
        accept_skipped: bool,
    },
    /// Make mirrors writable, but only once no group can skip or repeat a record
    Promote {
        #[command(flatten)]
        selection: Selection,
        /// The cluster cancels the promotion after this time, even if this command is killed
        #[arg(long, value_name = "SECONDS", default_value_t = 120)]
        wait: u32,
        /// Promote even the mirrors that are more open than at the source, or have fewer replicas; all other checks stay
        #[arg(long)]
        accept_weaker: bool,
        /// Fail over once the mirrors have caught up, whatever is still in the way; groups may then skip or repeat records
        #[arg(long)]
        force: bool,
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
    /// List the records that reached the source after the cutover, and copy them here or set them aside
    LateRecords(late::LateArgs),
    /// Write the records and group offsets since the cutover to the source: first with --live, then with all clients stopped
    CopyBack(copy_back::CopyBackArgs),
    /// Delete a link that has no mirrors left; its topics stay
    Delete {
        #[command(flatten)]
        link: Named,
        /// Delete it although clients have used the source since the cutover
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, clap::Args)]
pub struct Named {
    /// The link's name
    name: String,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub struct Selection {
    #[command(flatten)]
    link: Named,
    /// Only these topics; repeatable or comma-separated
    #[arg(short, long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct Settings {
    /// The source's plaintext brokers. If absent or empty, each broker reads NAME.properties in its seedlog.link.config.dir
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// Mirror the topics whose whole name matches; at first, all
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Mirror the offsets of the groups whose whole name matches; at first, all. A promotion checks the others too
    #[arg(long, value_name = "REGEX")]
    groups: Option<String>,
    /// Leave out the topics whose whole name matches; nothing waits for an existing mirror that does. Empty for none
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Option<String>,
    /// Leave out the groups whose whole name matches; no promotion waits for them. Empty for none
    #[arg(long, value_name = "REGEX")]
    exclude_groups: Option<String>,
    /// Mirror even the topics that are more open here than at the source, or have fewer replicas. It holds until an `alter` without it
    #[arg(long)]
    force: bool,
}

impl Settings {
    fn over(&self, old: LinkSpec) -> LinkSpec {
        LinkSpec {
            source: self.source.clone().unwrap_or(old.source),
            topics: self.topics.clone().unwrap_or(old.topics),
            groups: self.groups.clone().unwrap_or(old.groups),
            exclude_topics: self.exclude_topics.clone(),
            exclude_groups: self.exclude_groups.clone(),
        }
    }
}

pub async fn run(command: &LinkCommand) -> Result<(), CommandError> {
    match command {
        LinkCommand::Create {
            link,
            settings,
            dry_run,
        } => create::run(link, settings, *dry_run).await,
        LinkCommand::CopyAcls {
            source,
            login,
            dry_run,
            force,
            bootstrap,
        } => {
            let source = login.bootstrap(bootstrap, source.as_deref().unwrap_or_default())?;
            let mode = acl::CopyMode {
                is_dry_run: *dry_run,
                is_forced: *force,
            };
            source::acls(&source).await?.copy_to(bootstrap, mode).await
        }
        LinkCommand::List(listing) => status::list(listing).await,
        LinkCommand::Status(args) => status::run(args).await,
        LinkCommand::Promote {
            selection,
            wait,
            accept_weaker,
            force,
        } => {
            let wait = Duration::from_secs((*wait).into());
            cutover::promote(selection, wait, Leniency::of(*force, *accept_weaker)).await
        }
        LinkCommand::Failover(selection) => cutover::fail_over(selection).await,
        LinkCommand::Resync {
            selection,
            accept_data_loss,
        } => cutover::resync(selection, *accept_data_loss).await,
        LinkCommand::LateRecords(args) => late::run(args).await,
        LinkCommand::CopyBack(args) => copy_back::run(args).await,
        LinkCommand::Alter { link, settings } => alter(link, settings).await,
        LinkCommand::Pause(link) => {
            let mut session = LinkSession::of(link)?;
            session.command(LinkAction::Pause).await?;
            confirm(session, link, "Paused").await
        }
        LinkCommand::Resume {
            link,
            accept_skipped,
        } => {
            let mut session = LinkSession::of(link)?;
            session.command(LinkAction::Resume).await?;
            if *accept_skipped {
                accept_skipped_offsets(&mut session).await?;
            }
            confirm(session, link, "Resumed").await
        }
        LinkCommand::Delete { link, force } => {
            let mut session = LinkSession::of(link)?;
            if !force {
                late::require_none(&mut session).await?;
            }
            session.command(LinkAction::Delete).await?;
            confirm(session, link, "Deleted").await
        }
    }
}

async fn alter(link: &Named, settings: &Settings) -> Result<(), CommandError> {
    let mut session = LinkSession::of(link)?.accepting_weaker(settings.force);
    let spec = settings.over(session.status().await?.spec);
    session.command(LinkAction::Alter(spec)).await?;
    confirm(session, link, "Altered").await
}

async fn accept_skipped_offsets(session: &mut LinkSession<'_>) -> Result<(), CommandError> {
    const GAP_TIMEOUT: Duration = Duration::from_secs(10);
    // A leader that has yet to pass its gap would report it again.
    let has_passed = |mirror: &MirrorStatus| {
        let end = mirror.leader.as_ref().map(|leader| leader.end);
        mirror.state != MirrorState::Mirroring
            || mirror.skipped.is_none_or(|gap| end >= Some(gap.to))
    };
    session
        .wait(GAP_TIMEOUT, |link| link.partitions.iter().all(has_passed))
        .await?;
    session.command(LinkAction::AcceptSkipped).await.map(drop)
}

/// Waits until every broker has seen a command.
async fn confirm(
    mut session: LinkSession<'_>,
    link: &Named,
    done: &str,
) -> Result<(), CommandError> {
    let links = session.report().await?.links;
    if links.iter().any(|link| link.phase.is_stopped()) {
        print("The link has had its cutover, so it mirrors no more topics.")?;
    }
    Ok(print(format_args!("{done} link {}.", link.name))?)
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
