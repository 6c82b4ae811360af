//! `seedlog link copy-back`: returns to a source that accepts no offsets, by producing to it.
//!
//! It keeps no state. The source's records above a cutover offset must be a prefix of ours, and the copy continues after them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use seedlog_core::{
    client::{AdminCall, AdminResult, Cluster, ConsumedRecord, OffsetSpec},
    config::{OverrideMap, parse_properties},
    ids::{Offset, TopicName, TopicPartition, Uuid},
    protocol::{
        linking::{FailureKind, LinkStatus},
        messages::{DescribeConfigsRequestData, DescribeConfigsResource},
    },
};

use super::{
    Selection, failure,
    records::{OrderedWriter, RangeReader},
    session::LinkSession,
};
use crate::{
    Clock,
    cli::{
        bootstrap::{Bootstrap, CommandError, unexpected},
        extended_session::{ExtendedSession, check, wire},
        group::Queries,
        output::{print, print_table},
    },
    config::read_text,
};

type Offsets = BTreeMap<TopicPartition, Offset>;

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct CopyBackArgs {
    #[command(flatten)]
    selection: Selection,
    /// A properties file with the source's bootstrap.servers, and a login that may write [default: the link's --source]
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Copy compacted topics even if tombstones have expired here, so that their keys stay alive at the source
    #[arg(long)]
    accept_lost_tombstones: bool,
}

/// The progress of one partition.
struct Transfer {
    /// Our next offset to read.
    next: Offset,
    source_end: Offset,
    /// The committed offsets above the cutover that the copy has yet to pass, and the source's for the others.
    untranslated: BTreeSet<Offset>,
    translated: BTreeMap<Offset, Offset>,
    /// Our first record that has another offset at the source.
    shifted_from: Option<Offset>,
}

impl Transfer {
    /// Notes that our record, or our log end, has this offset at the source.
    fn pair(&mut self, ours: Offset, theirs: Offset) {
        self.translated.extend(
            self.untranslated
                .extract_if(..=ours, |_| true)
                .map(|it| (it, theirs)),
        );
        self.shifted_from = self
            .shifted_from
            .or_else(|| (ours != theirs).then_some(ours));
        self.next = ours + 1;
    }
}

pub(super) async fn run(args: &CopyBackArgs) -> Result<(), CommandError> {
    let (selection, here) = (&args.selection, &args.selection.link.bootstrap);
    let status = LinkSession::of(&selection.link)?.status().await?;
    selection.ids(&status)?;
    let source = source_of(args, &status)?;
    let cutovers = cutovers(selection, &status, &source).await?;
    if !args.accept_lost_tombstones {
        check_tombstones(selection, &status).await?;
    }
    let (mut ours, mut theirs) = (Queries::new(here)?, Queries::new(&source)?);
    let groups = stopped_groups(&mut ours, &cutovers).await?;
    let ([starts, ends], [source_starts, source_ends]) = (
        ranges(&mut ours, &cutovers).await?,
        ranges(&mut theirs, &cutovers).await?,
    );
    let (mut reader, mut source_reader) = (RangeReader::new(here)?, RangeReader::new(&source)?);
    let mut transfers = BTreeMap::new();
    for (name, &cutover) in &cutovers {
        if !(source_starts[name]..=source_ends[name]).contains(&cutover) {
            return Err(failure(format_args!(
                "the source's log of {name} does not contain the cutover offset {cutover}"
            )));
        }
        if cutover < starts[name] {
            print(format_args!(
                "Warning: offsets {cutover} to {} of {name} are already deleted here, and cannot be copied.",
                starts[name] - 1
            ))?;
        }
        let committed = groups.values().filter_map(|it| it.get(name).copied());
        let mut transfer = Transfer {
            next: cutover.max(starts[name]),
            source_end: source_ends[name],
            untranslated: committed.filter(|it| *it > cutover).collect(),
            translated: BTreeMap::new(),
            shifted_from: None,
        };
        reader.seek(name, transfer.next..ends[name]);
        source_reader.seek(name, cutover..transfer.source_end);
        while let Some(found) = source_reader.next().await? {
            let own = reader.next().await?.filter(|it| is_copy(it, &found)).ok_or_else(|| {
                failure(format_args!("the source has other records in {name} from offset {} on; nothing was copied", found.offset))
            })?;
            transfer.pair(own.offset, found.offset);
        }
        transfers.insert(name, transfer);
    }
    copy(reader, &source, &mut transfers, &ends).await?;
    if ranges(&mut ours, &cutovers).await?[1] != ends
        || stopped_groups(&mut ours, &cutovers).await? != groups
    {
        return Err(failure(
            "clients still use the topics here; stop them, and run the command again",
        ));
    }
    commit(&mut theirs, groups, &transfers).await
}

async fn copy(
    mut reader: RangeReader,
    source: &Bootstrap,
    transfers: &mut BTreeMap<&TopicPartition, Transfer>,
    ends: &Offsets,
) -> Result<(), CommandError> {
    let (mut writer, mut rows) = (OrderedWriter::new(source)?, Vec::new());
    for (&name, transfer) in transfers {
        let first = transfer.source_end;
        reader.seek(name, transfer.next..ends[name]);
        while let Some(record) = reader.next().await? {
            transfer.pair(record.offset, transfer.source_end);
            writer.push(name, record, transfer.source_end).await?;
            transfer.source_end += 1;
        }
        writer.flush(name).await?;
        transfer.pair(ends[name], transfer.source_end);
        let offsets = transfer
            .shifted_from
            .map_or_else(|| "equal".to_owned(), |it| format!("differ from {it} on"));
        rows.push([
            name.topic.to_string(),
            name.partition.to_string(),
            (transfer.source_end - first).to_string(),
            offsets,
        ]);
    }
    Ok(print_table(
        ["TOPIC", "PARTITION", "COPIED", "OFFSETS"],
        rows,
    )?)
}

async fn commit(
    source: &mut Queries<'_>,
    groups: BTreeMap<String, Offsets>,
    transfers: &BTreeMap<&TopicPartition, Transfer>,
) -> Result<(), CommandError> {
    let count = groups.len();
    for (group, mut offsets) in groups {
        for (name, offset) in &mut offsets {
            let transfer = &transfers[name];
            *offset = transfer
                .source_end
                .min(*transfer.translated.get(offset).unwrap_or(offset));
        }
        for (name, theirs) in source.committed(&group).await? {
            if let Some(ours) = offsets.get_mut(&name)
                && (*ours + 1..=transfers[&name].source_end).contains(&theirs)
            {
                print(format_args!(
                    "Group {group} is ahead at the source, and keeps offset {theirs} of {name} instead of {ours}."
                ))?;
                *ours = theirs;
            }
        }
        if let Some(code) = source
            .commit(&group, offsets, false)
            .await?
            .into_values()
            .find(|it| it.is_error())
        {
            return Err(failure(format_args!(
                "the source rejects the offsets of group {group}: {code}; the group must have no members there"
            )));
        }
    }
    Ok(print(format_args!(
        "The source has the records that are here, and the offsets of {count} group(s). Restart the clients against it."
    ))?)
}

fn is_copy(ours: &ConsumedRecord, theirs: &ConsumedRecord) -> bool {
    (&ours.key, &ours.value, &ours.headers) == (&theirs.key, &theirs.value, &theirs.headers)
        && (ours.timestamp == theirs.timestamp
            || ours.timestamp.min(theirs.timestamp).as_millis() < 0)
}

/// A login goes only to the servers of its own file.
fn source_of(args: &CopyBackArgs, link: &LinkStatus) -> Result<Bootstrap, CommandError> {
    let (mut properties, mut servers) = (OverrideMap::new(), link.spec.source.clone());
    if let Some(path) = &args.source_config {
        let text = read_text(path)
            .map_err(|error| failure(format_args!("cannot read {}: {error}", path.display())))?;
        properties.extend(
            parse_properties(&text)
                .into_iter()
                .map(|it| (it.name, it.value)),
        );
        servers = properties.remove("bootstrap.servers").unwrap_or_default();
    }
    if servers.is_empty() {
        return Err(failure(
            "--source-config must name a file with the source's bootstrap.servers",
        ));
    }
    args.selection
        .link
        .bootstrap
        .for_other(&servers, properties)
        .map_err(failure)
}

async fn describe(
    cluster: &Bootstrap,
    topics: &BTreeSet<TopicName>,
) -> Result<Cluster, CommandError> {
    match cluster
        .call(AdminCall::DescribeTopics {
            topics: Some(topics.iter().cloned().collect()),
        })
        .await?
        .response
    {
        AdminResult::Cluster(cluster) => Ok(cluster),
        _ => Err(unexpected()),
    }
}

/// The usual remedies name the flags of this cluster.
fn source_error(error: CommandError) -> CommandError {
    let CommandError::Unreachable { servers, last, .. } = error else {
        return error;
    };
    let cause = last.map(|it| format!(" ({it})")).unwrap_or_default();
    failure(format_args!(
        "the source does not respond at {servers}{cause}; --source-config gives another address or a login"
    ))
}

/// Checks that the source still has the mirrored topics. A partition that was added here starts at 0.
async fn cutovers(
    selection: &Selection,
    link: &LinkStatus,
    source: &Bootstrap,
) -> Result<Offsets, CommandError> {
    let topics = BTreeSet::from_iter(selection.of(link).map(|it| TopicName::new(&it.topic)));
    let (ours, theirs) = (
        describe(&selection.link.bootstrap, &topics).await?,
        describe(source, &topics).await.map_err(source_error)?,
    );
    if theirs.cluster_id.as_deref().unwrap_or_default()
        != link.cluster_id.as_deref().unwrap_or_default()
    {
        return Err(failure("that cluster is not the link's source"));
    }
    let mut offsets = Offsets::new();
    for topic in &topics {
        let [here, there] =
            [&ours, &theirs].map(|it| it.topic(topic).map_or(0, |it| it.partitions.len()));
        if here != there {
            return Err(failure(format_args!(
                "topic {topic} has {here} partition(s) here, and {there} at the source"
            )));
        }
        offsets.extend((0..).take(here).map(|partition| {
            (
                TopicPartition {
                    topic: topic.clone(),
                    partition,
                },
                0,
            )
        }));
    }
    for it in selection.of(link) {
        let name = TopicPartition {
            topic: TopicName::new(&it.topic),
            partition: it.partition,
        };
        let cutover = it.cutover.ok_or_else(|| {
            failure(format_args!(
                "{name} has had no cutover; name the other topics with --topic"
            ))
        })?;
        let has_diverged = it.failure.is_some_and(|it| {
            matches!(it.kind, FailureKind::Diverged | FailureKind::TopicRecreated)
        });
        if has_diverged || ![Uuid::ZERO, theirs.topic_id(&name.topic)].contains(&it.source_id) {
            return Err(failure(format_args!(
                "the source no longer has the records of {name} from before the cutover"
            )));
        }
        offsets.insert(name, cutover.offset);
    }
    Ok(offsets)
}

async fn check_tombstones(selection: &Selection, link: &LinkStatus) -> Result<(), CommandError> {
    const TOPIC: i8 = 2;
    let (mut session, now_ms) = (
        ExtendedSession::new(&selection.link.bootstrap)?,
        Clock::start().now().wall.as_millis(),
    );
    let ages = BTreeMap::from_iter(
        selection
            .of(link)
            .filter_map(|it| Some((&it.topic, now_ms - it.cutover?.time_ms))),
    );
    for (topic, age_ms) in ages {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(wire(topic))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequestData::default().with_resources(vec![resource]);
        let response = session
            .request(None, &request, |it| {
                it.results
                    .iter()
                    .try_for_each(|it| check(it.error_code, None))
            })
            .await?;
        let configs = || response.results.iter().flat_map(|it| &it.configs);
        let value = |name: &str| {
            configs()
                .find(|it| it.name.as_str() == name)
                .and_then(|it| it.value.as_ref())
                .map_or("", |it| it.as_str())
        };
        if value("cleanup.policy").contains("compact")
            && value("delete.retention.ms")
                .parse()
                .is_ok_and(|it: i64| it < age_ms)
        {
            return Err(failure(format_args!(
                "the cutover of {topic} is older than its delete.retention.ms, so keys that were deleted here may stay alive at the source; to copy it anyway, add --accept-lost-tombstones"
            )));
        }
    }
    Ok(())
}

/// Returns the start and end offsets of all these partitions.
async fn ranges(
    cluster: &mut Queries<'_>,
    partitions: &Offsets,
) -> Result<[Offsets; 2], CommandError> {
    let names = partitions.keys().cloned().collect();
    let found = [
        cluster.log_offsets(&names, OffsetSpec::Earliest).await?,
        cluster.log_offsets(&names, OffsetSpec::Latest).await?,
    ];
    match names
        .iter()
        .find(|name| !found.iter().all(|it| it.contains_key(name)))
    {
        Some(name) => Err(failure(format_args!(
            "{name} is unavailable in one of the clusters"
        ))),
        None => Ok(found),
    }
}

/// Returns each group's offsets in these partitions. Fails if such a group has members.
async fn stopped_groups(
    cluster: &mut Queries<'_>,
    partitions: &Offsets,
) -> Result<BTreeMap<String, Offsets>, CommandError> {
    let mut groups = BTreeMap::new();
    for (group, listing) in cluster
        .groups()
        .await?
        .into_iter()
        .filter(|(_, it)| it.group_type != "share")
    {
        let mut offsets = cluster.committed(&group).await?;
        offsets.retain(|name, offset| *offset >= 0 && partitions.contains_key(name));
        if offsets.is_empty() {
            continue;
        }
        if listing.state != "Empty" {
            return Err(failure(format_args!(
                "group {group} still has members here; stop them first"
            )));
        }
        groups.insert(group, offsets);
    }
    Ok(groups)
}
