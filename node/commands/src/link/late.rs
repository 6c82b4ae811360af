//! `seedlog link late-records`: deals with the records that reached the source after the cutover.

use std::collections::BTreeSet;

use seedlog_core::{
    ids::TopicName,
    protocol::private::linking::{CopyState, LinkAction, LinkStatus, NoteKind, OffsetPair},
};

use super::{
    SURVEY_TIMEOUT, Selection, failure,
    lease::{Lease, Progress, Step},
    partitions::{Partition, Sides, TopicConfigs},
    print_notes,
    records::{OrderedWriter, PendingBatch, RangeReader, is_copy},
    session::{LinkSession, require_topics},
    source::SourceArgs,
};
use crate::{
    bootstrap::CommandError,
    link::partitions,
    output::{print, print_table},
};

#[derive(Debug, clap::Args)]
pub struct LateArgs {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    source: SourceArgs,
    /// Append them to the same partitions here, after the records that are there now
    #[arg(long, conflicts_with = "set_aside")]
    copy: bool,
    /// Leave them at the source, and go on without them
    #[arg(long)]
    set_aside: bool,
    /// Copy into compacted topics too, where a late record replaces a newer value of its key
    #[arg(long, requires = "copy")]
    accept_overwrites: bool,
}

/// Reads the source's records above a partition's checkpoint.
struct Collector<'command> {
    ours: RangeReader,
    theirs: RangeReader,
    /// Only with `--copy`.
    writer: Option<OrderedWriter<'command>>,
    /// Only if the checkpoints are to move.
    progress: Option<&'command Progress>,
}

pub(super) async fn run(args: &LateArgs) -> Result<(), CommandError> {
    let (selection, here) = (&args.selection, &args.selection.link.bootstrap);
    let mut session = LinkSession::of(&selection.link)?;
    let link = session.status().await?;
    require_topics(&link)?;
    let source = &args.source.bootstrap(here, &link.spec.source)?;
    let progress = Progress::default();
    let mut lease = Lease::take(session, &link, &progress).await?;
    let result = collect(args, Sides { here, source }, &link, &mut lease, &progress).await;
    let rows = lease.release(result).await?;
    if rows.is_empty() {
        return Ok(print("The source has no late records.")?);
    }
    print_table(["TOPIC", "PARTITION", "SOURCE-OFFSETS", "RECORDS"], rows)?;
    if args.copy {
        print(
            "These records are now here too. After a copy-back, the source has them twice; groups that have read past the cutover skip the first copy.",
        )?;
    } else if args.set_aside {
        print(
            "These records stay at the source only. After a copy-back, groups that have read past the cutover skip them.",
        )?;
    } else {
        return Err(failure(
            "the source has records that are not here; stop their producers, then add --copy or --set-aside",
        ));
    }
    Ok(())
}

/// Fails if clients have used the wrong cluster since the cutover, of which only the link would tell.
pub(super) async fn require_none(session: &mut LinkSession<'_>) -> Result<(), CommandError> {
    let link = session.status().await?;
    // Below feature level 7, the records of a copy-back look like late ones.
    if link.checkpoints.is_none()
        || link
            .partitions
            .iter()
            .any(|mirror| !mirror.phase.is_stopped())
    {
        return Ok(());
    }
    for mirrors in link
        .partitions
        .chunk_by(|one, next| one.topic_id == next.topic_id)
    {
        for checkpoint in session.checkpoints(mirrors[0].topic_id).await? {
            let mirror = mirrors
                .iter()
                .find(|mirror| mirror.partition == checkpoint.partition);
            let end = mirror.and_then(|mirror| Some(mirror.leader.as_ref()?.end));
            let problem = match checkpoint.state {
                CopyState::Copying => "is being copied back, or that was interrupted",
                CopyState::Returned if end > checkpoint.pairs.last().map(|pair| pair.here) => {
                    "has been written here since it went back"
                }
                CopyState::Returned | CopyState::Idle => continue,
            };
            return Err(failure(format_args!(
                "topic {} {problem}; run `seedlog link copy-back` again, or add --force",
                mirrors[0].topic
            )));
        }
    }
    // Any command makes the link read its source anew. After its cutover, it does nothing else when it resumes.
    let action = match link.phase.is_stopped() {
        true => LinkAction::Resume,
        false => LinkAction::Alter(link.spec),
    };
    session.command(action).await?;
    let has_surveyed =
        |link: &LinkStatus| link.is_paused || link.sync.is_some_and(|sync| sync.has_surveyed);
    let LinkStatus {
        is_paused,
        mut notes,
        ..
    } = session.wait(SURVEY_TIMEOUT, has_surveyed).await?;
    if is_paused || notes.iter().any(|note| note.kind == NoteKind::Unreachable) {
        print(
            "Warning: the link cannot read its source, which may have records that are not here.",
        )?;
    }
    notes.retain(|note| note.kind == NoteKind::LateWrites);
    if notes.is_empty() {
        return Ok(());
    }
    print_notes(&notes)?;
    Err(failure(
        "clients have used the source since the cutover, and nothing would report that without the link; resolve it, or add --force",
    ))
}

/// Without `--topic`, these are the link's topics that have had their cutover.
fn topics(selection: &Selection, link: &LinkStatus) -> BTreeSet<TopicName> {
    let excluded = partitions::excluded(link);
    let stopped = link.partitions.iter().filter(|mirror| {
        selection.topics.is_empty()
            && mirror.phase.is_stopped()
            && !excluded.contains(&*mirror.topic)
    });
    let names = stopped.map(|mirror| &mirror.topic).chain(&selection.topics);
    names.map(|name| TopicName::new(name)).collect()
}

/// Fails before anything is copied, if a copy could replace newer records.
fn check_copy(
    args: &LateArgs,
    partition: &Partition,
    configs: &TopicConfigs,
) -> Result<(), CommandError> {
    let name = &partition.name;
    if !args.copy || partition.source.end == partition.cursor.head().source {
        Ok(())
    } else if partition.may_have_orphans(configs) {
        Err(failure(format_args!(
            "the source's records in {name} may be the copies of a killed copy-back, whose originals are gone here; use --set-aside for that topic"
        )))
    } else if configs.is_compacted(&name.topic) && !args.accept_overwrites {
        Err(failure(format_args!(
            "{name} is compacted, so a late record would replace a newer value of its key; add --accept-overwrites, or use --set-aside for that topic"
        )))
    } else {
        Ok(())
    }
}

/// Returns a row for each partition with late records.
async fn collect(
    args: &LateArgs,
    sides: Sides<'_>,
    link: &LinkStatus,
    lease: &mut Lease<'_>,
    progress: &Progress,
) -> Result<Vec<[String; 4]>, CommandError> {
    let acts = args.copy || args.set_aside;
    if acts && !lease.stores_checkpoints() {
        return Err(failure(
            "--copy and --set-aside need the controller, and seedlog.metadata.version=7; see `seedlog cluster features`",
        ));
    }
    let topics = topics(&args.selection, link);
    let [ours, theirs] = partitions::describe(sides, link, &topics).await?;
    if let Some(topic) = topics.iter().find(|topic| ours.topic(topic).is_none()) {
        return Err(failure(format_args!(
            "this cluster has no topic \"{topic}\""
        )));
    }
    let mut partitions = partitions::load(lease.session(), link, &ours, &topics).await?;
    partitions.retain(|partition| theirs.partition(&partition.name).is_some());
    partitions::list_ranges(sides, &mut partitions).await?;
    let configs = TopicConfigs::of(sides.here, &topics).await?;
    partitions
        .iter()
        .try_for_each(|partition| check_copy(args, partition, &configs))?;
    let unread = |partition: &Partition| partition.source.end - partition.cursor.head().source;
    let step = Step {
        verb: "Read",
        offsets: partitions.iter().map(unread).sum(),
    };
    let mut collector = Collector {
        ours: RangeReader::new(sides.here)?,
        theirs: RangeReader::new(sides.source)?,
        writer: args.copy.then(|| OrderedWriter::new(sides.here)),
        progress: acts.then_some(progress),
    };
    let work = async {
        let mut rows = Vec::new();
        for partition in &mut partitions {
            let batch = PendingBatch::new(configs.message_bytes_max(&partition.name.topic));
            rows.extend(collector.run(partition, batch).await?);
        }
        Ok(rows)
    };
    lease.during(step, work).await
}

impl Collector<'_> {
    /// Returns the partition's row, if the source has offsets that are no copies of ours.
    async fn run(
        &mut self,
        partition: &mut Partition,
        mut batch: PendingBatch,
    ) -> Result<Option<[String; 4]>, CommandError> {
        let (name, head, end) = (
            partition.name.clone(),
            partition.cursor.head(),
            partition.source.end,
        );
        self.theirs
            .seek(&name, head.source.max(partition.source.start)..end);
        // An interrupted copy-back leaves copies of our records above the checkpoint, also between late ones.
        let may_be_copied = head.here.max(partition.here.start)..partition.here.end;
        self.ours.seek(
            &name,
            if head.source < end {
                may_be_copied
            } else {
                0..0
            },
        );
        let (mut own, mut count, mut first) = (self.ours.next().await?, 0_u64, None);
        while let Some(record) = self.theirs.next().await? {
            if let Some(ours) = own.take_if(|ours| is_copy(ours, &record)) {
                self.flush(partition, &mut batch).await?;
                partition.cursor.pass(OffsetPair {
                    here: ours.offset,
                    source: record.offset,
                });
                own = self.ours.next().await?;
                continue;
            }
            (count, first) = (count + 1, first.or(Some(record.offset)));
            if let Some(record) = batch.push(&name, record) {
                self.flush(partition, &mut batch).await?;
                batch.push(&name, record);
            }
        }
        let first = first.unwrap_or_else(|| partition.cursor.head().source);
        self.flush(partition, &mut batch).await?;
        self.theirs.require_whole(&name)?;
        partition.cursor.skip_source_to(end);
        if partition.state == CopyState::Copying {
            partition.state = CopyState::Idle;
        }
        if let Some(progress) = self.progress {
            progress.store(partition.checkpoint());
        }
        Ok((first < end).then(|| {
            let offsets = format!("{first}-{}", end - 1);
            [
                name.topic.to_string(),
                name.partition.to_string(),
                offsets,
                count.to_string(),
            ]
        }))
    }

    async fn flush(
        &mut self,
        partition: &mut Partition,
        batch: &mut PendingBatch,
    ) -> Result<(), CommandError> {
        let (Some(writer), Some(progress)) = (&mut self.writer, self.progress) else {
            batch.clear();
            return Ok(());
        };
        let (before, bytes) = (partition.cursor.head().source, batch.bytes());
        if let Some(last) = writer.write(&partition.name, batch).await?.last() {
            partition.cursor.skip_source_to(last.from + 1);
            progress.store(partition.checkpoint());
            progress.count(last.from + 1 - before, bytes);
        }
        Ok(())
    }
}
