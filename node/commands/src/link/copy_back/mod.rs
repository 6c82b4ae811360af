//! `seedlog link copy-back`: returns to a source that accepts no offsets, by producing to it.
//!
//! | step | with `--live` | without |
//! | --- | --- | --- |
//! | [`topics`]: create what the source lacks | yes | yes |
//! | [`transfer`]: check that the source has only copies of our records above each checkpoint | yes | yes |
//! | copy the rest | up to the open transactions, again while that takes long | all, and fail if a client writes |
//! | [`groups`]: translate the offsets | for the next checkpoint | and commit them at the source |
//!
//! The checkpoints are only a shortcut. Without one, the check starts at the cutover offset.

mod groups;
mod topics;
mod transfer;

use std::{collections::BTreeSet, time::Duration};

use seedlog_core::{
    client::Cluster,
    ids::TopicName,
    protocol::private::linking::{CopyState, LinkStatus, OffsetPair},
};
use tokio::time::Instant;

use self::{groups::Groups, transfer::Transfer};
use super::{
    Selection,
    cursor::Cursor,
    failure,
    lease::{Lease, Progress, Step},
    partitions::{Partition, Sides, TopicConfigs},
    session::{LinkSession, require_topics},
    source::SourceArgs,
};
use crate::{
    bootstrap::CommandError,
    link::partitions,
    output::{print, print_note, print_table},
};

/// After a pass this short, the final step will be short too.
const SHORT_PASS: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
pub struct CopyBackArgs {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    source: SourceArgs,
    /// Copy the records so far while clients still run, so that the run without this flag has little left to do
    #[arg(long)]
    live: bool,
    /// Also copy the topics that the link did not bring, and create them at the source; --topic may name single ones
    #[arg(long, conflicts_with = "topics")]
    all_topics: bool,
    /// Copy compacted topics even if tombstones have expired here, so that their keys stay alive at the source
    #[arg(long)]
    accept_lost_tombstones: bool,
}

pub(super) async fn run(args: &CopyBackArgs) -> Result<(), CommandError> {
    let here = &args.selection.link.bootstrap;
    let mut session = LinkSession::of(&args.selection.link)?;
    let link = session.status().await?;
    require_topics(&link)?;
    let source = &args.source.bootstrap(here, &link.spec.source)?;
    let progress = Progress::default();
    let mut lease = Lease::take(session, &link, &progress).await?;
    let result = copy_back(args, Sides { here, source }, &link, &mut lease, &progress).await;
    Ok(print(lease.release(result).await?)?)
}

/// Returns the last line of the output.
async fn copy_back(
    args: &CopyBackArgs,
    sides: Sides<'_>,
    link: &LinkStatus,
    lease: &mut Lease<'_>,
    progress: &Progress,
) -> Result<String, CommandError> {
    let plan = lease
        .during(Step::QUIET, topics::prepare(args, sides, link))
        .await?;
    let mut partitions =
        partitions::load(lease.session(), link, &plan.cluster, &plan.topics).await?;
    if args.live && !lease.stores_checkpoints() {
        print_note(
            "Warning: without seedlog.metadata.version=7, the final step reads these records again to compare them.",
        );
    }
    for partition in &mut partitions {
        // An earlier command may have filled a topic that the source has deleted since.
        if plan.created.contains(&partition.name.topic) {
            partition.cursor = Cursor::new(vec![OffsetPair { here: 0, source: 0 }]);
        }
    }
    let groups = copy(args, sides, &plan, &mut partitions, lease, progress).await?;
    for partition in &mut partitions {
        if !args.live {
            partition.state = CopyState::Returned;
        }
        progress.store(partition.checkpoint());
    }
    plan.left_behind
        .iter()
        .chain(groups.left_behind())
        .try_for_each(print)?;
    Ok(if args.live {
        "The source has the records so far. Now stop the clients here, and run the command without --live.".to_owned()
    } else {
        format!(
            "The source has the records that these topics have here, and the offsets of {} group(s). ACLs, users and quotas do not go back. Restart the clients against it.",
            groups.len()
        )
    })
}

async fn copy(
    args: &CopyBackArgs,
    sides: Sides<'_>,
    plan: &Plan,
    partitions: &mut [Partition],
    lease: &mut Lease<'_>,
    progress: &Progress,
) -> Result<Groups, CommandError> {
    let transfer = Transfer::new(sides, plan, args.live, progress);
    let mut last_pass = Duration::MAX;
    let groups = loop {
        let began = Instant::now();
        let groups = lease
            .during(Step::QUIET, Groups::read(sides.here, partitions, args.live))
            .await?;
        groups.mark(partitions);
        transfer.pass(lease, partitions).await?;
        // Clients that write faster than the copy would keep it going for ever.
        if !args.live || began.elapsed() < SHORT_PASS || began.elapsed() >= last_pass {
            break groups;
        }
        last_pass = began.elapsed();
    };
    print_table(
        ["TOPIC", "PARTITION", "COPIED", "OFFSETS"],
        transfer.rows(partitions),
    )?;
    let finish = async {
        let translated = groups
            .translate(sides.here, &plan.configs, partitions)
            .await?;
        if !args.live {
            require_unchanged(sides, partitions, &groups).await?;
            translated.commit(sides.source, partitions).await?;
        }
        Ok(())
    };
    lease.during(Step::QUIET, finish).await?;
    Ok(groups)
}

async fn require_unchanged(
    sides: Sides<'_>,
    partitions: &[Partition],
    groups: &Groups,
) -> Result<(), CommandError> {
    let names = BTreeSet::from_iter(partitions.iter().map(|partition| partition.name.clone()));
    let ranges = partitions::ranges(sides.here, &names).await?;
    let has_grown = |partition: &Partition| ranges[&partition.name].end != partition.here.end;
    if partitions.iter().any(has_grown)
        || Groups::read(sides.here, partitions, false).await? != *groups
    {
        return Err(failure(
            "clients still use the topics here; stop them, and run the command again",
        ));
    }
    Ok(())
}

/// What a copy-back covers.
struct Plan {
    /// All topics here.
    cluster: Cluster,
    topics: BTreeSet<TopicName>,
    /// Those that this command has created at the source.
    created: BTreeSet<TopicName>,
    configs: TopicConfigs,
    source_configs: TopicConfigs,
    /// A line for each thing that does not go back.
    left_behind: Vec<String>,
}
