//! `kafka-consumer-groups --describe`: the offsets, the members or the state of groups.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use seedlog_commands::{
    java::joined,
    output::{print, print_note},
    session::{check, wire},
};
use seedlog_core::{
    client::{GroupDescription, MemberDescription, OffsetSpec},
    ids::TopicPartition,
    protocol::messages::{
        ConsumerGroupDescribeRequestData, OffsetFetchRequestData,
        consumer_group_describe_response::DescribedGroup,
        offset_fetch_request::OffsetFetchRequestGroup,
    },
};

use super::{
    Groups, NAME_WIDTH, cell, committed, description, is_missing, print_row, target, width,
};
use crate::{
    Flags, ToolError,
    admin::{Admin, ByPartition, by_topic},
    usage,
};

/// A column of a table.
struct Column {
    title: &'static str,
    width: usize,
    cells: Vec<String>,
}

impl Column {
    fn fixed(title: &'static str, width: usize, cells: impl IntoIterator<Item = String>) -> Self {
        let cells = cells.into_iter().collect();
        Self {
            title,
            width,
            cells,
        }
    }

    /// The column grows with its cells.
    fn fitted(title: &'static str, least: usize, cells: impl IntoIterator<Item = String>) -> Self {
        let cells = Vec::from_iter(cells);
        Self::fixed(title, width(least, &cells), cells)
    }
}

fn print_table(columns: &[Column]) -> Result<(), ToolError> {
    let widths = Vec::from_iter(columns.iter().map(|it| it.width));
    print("")?;
    print_row(&Vec::from_iter(columns.iter().map(|it| it.title)), &widths)?;
    for row in 0..columns[0].cells.len() {
        let cells = columns
            .iter()
            .map(|it| it.cells.get(row).map_or("", String::as_str));
        print_row(&Vec::from_iter(cells), &widths)?;
    }
    Ok(())
}

pub(super) fn run(mut flags: Flags) -> Result<(), ToolError> {
    let (groups, is_verbose) = (Groups::new(&mut flags)?, flags.has("verbose"));
    let view = match &flags.take(&["offsets", "members", "state"])[..] {
        [] => "offsets",
        [(view, None)] => view,
        _ => {
            return Err(usage(
                "--describe takes at most one of --offsets, --members and --state, without a value",
            ));
        }
    };
    let target = target(flags)?;
    let mut admin = Admin::new(&target)?;
    let mut described = BTreeMap::new();
    for id in groups.ids(&mut admin)? {
        match description(&mut admin, &id) {
            // It was deleted since the listing.
            Err(error) if groups.0.is_empty() && is_missing(&error) => {}
            other => described.extend([(id, other?)]),
        }
    }
    for (id, group) in &described {
        match group.state.as_str() {
            "Stable" => {}
            "Empty" => print_note(format_args!("Consumer group '{id}' has no active members.")),
            _ => print_note(format_args!(
                "Warning: Consumer group '{id}' is rebalancing."
            )),
        }
    }
    match view {
        "offsets" => print_offsets(&mut admin, &described, is_verbose),
        "members" => described
            .iter()
            .try_for_each(|(id, group)| print_members(&mut admin, id, group, is_verbose)),
        _ => described
            .iter()
            .try_for_each(|(id, group)| print_state(&mut admin, id, group, is_verbose)),
    }
}

fn print_offsets(
    admin: &mut Admin<'_>,
    groups: &BTreeMap<String, GroupDescription>,
    is_verbose: bool,
) -> Result<(), ToolError> {
    let (mut commits, mut partitions) = (Vec::new(), BTreeSet::new());
    for (id, group) in groups {
        let offsets = committed(admin, id)?;
        partitions.extend(
            group
                .members
                .iter()
                .flat_map(|it| &it.partitions)
                .chain(offsets.keys())
                .cloned(),
        );
        commits.push(offsets);
    }
    // After the commits, so that no lag is negative.
    let ends = admin.log_offsets(&partitions, OffsetSpec::Latest)?;
    for ((id, group), offsets) in groups.iter().zip(commits) {
        print_group_offsets(admin, id, group, &offsets, &ends, is_verbose)?;
    }
    Ok(())
}

fn print_group_offsets(
    admin: &mut Admin<'_>,
    id: &str,
    group: &GroupDescription,
    offsets: &ByPartition<i64>,
    ends: &ByPartition<i64>,
    is_verbose: bool,
) -> Result<(), ToolError> {
    let mut members = Vec::from_iter(&group.members);
    members.sort_by_key(|it| Reverse(it.partitions.len()));
    let assigned = members
        .iter()
        .flat_map(|member| member.partitions.iter().map(|it| (it, Some(*member))));
    let idle = offsets
        .keys()
        .filter(|it| members.iter().all(|member| !member.partitions.contains(it)));
    let rows = Vec::from_iter(assigned.chain(idle.map(|it| (it, None))));
    if rows.is_empty() {
        return Ok(());
    }
    let of_partition = |value: &dyn Fn(&TopicPartition) -> Option<i64>| {
        Vec::from_iter(rows.iter().map(|it| cell(value(it.0))))
    };
    let of_member =
        |value: fn(&MemberDescription) -> &str| rows.iter().map(move |it| cell(it.1.map(value)));
    let mut columns = vec![
        Column::fitted("GROUP", NAME_WIDTH, rows.iter().map(|_| id.to_owned())),
        Column::fitted(
            "TOPIC",
            NAME_WIDTH,
            rows.iter().map(|it| it.0.topic.to_string()),
        ),
        Column::fixed(
            "PARTITION",
            10,
            of_partition(&|it| Some(it.partition.into())),
        ),
        Column::fixed(
            "CURRENT-OFFSET",
            15,
            of_partition(&|it| offsets.get(it).copied()),
        ),
        Column::fixed(
            "LOG-END-OFFSET",
            15,
            of_partition(&|it| ends.get(it).copied()),
        ),
        Column::fixed(
            "LAG",
            15,
            of_partition(&|it| ends.get(it)?.checked_sub(*offsets.get(it)?)),
        ),
        Column::fitted("CONSUMER-ID", NAME_WIDTH, of_member(|it| &it.member_id)),
        Column::fitted("HOST", NAME_WIDTH, of_member(|it| &it.host)),
        Column::fixed("CLIENT-ID", 0, of_member(|it| &it.client_id)),
    ];
    if is_verbose {
        let epochs = leader_epochs(admin, id, group)?;
        columns.insert(
            3,
            Column::fixed(
                "LEADER-EPOCH",
                15,
                of_partition(&|it| epochs.get(it).copied()),
            ),
        );
    }
    print_table(&columns)
}

/// Returns the leader epochs that were committed with the offsets.
fn leader_epochs(
    admin: &mut Admin<'_>,
    id: &str,
    group: &GroupDescription,
) -> Result<ByPartition<i64>, ToolError> {
    let wanted = OffsetFetchRequestGroup::default()
        .with_group_id(wire(id))
        .with_topics(None);
    let request = OffsetFetchRequestData::default().with_groups(vec![wanted]);
    let response = admin.request(Some(group.coordinator.0), &request, |response| {
        response
            .groups
            .iter()
            .try_for_each(|it| check(it.error_code, None))
    })?;
    let (mut epochs, topics) = (ByPartition::new(), admin.topics()?);
    for topic in response.groups.iter().flat_map(|it| &it.topics) {
        // The latest version has only ids.
        let known = topics.iter().find(|it| it.1.topic_id == topic.topic_id);
        let name = known.map_or(topic.name.as_str(), |it| it.0);
        let partitions = topic
            .partitions
            .iter()
            .filter(|it| it.committed_leader_epoch >= 0);
        epochs.extend(partitions.map(|it| {
            (
                TopicPartition::new(name, it.partition_index),
                it.committed_leader_epoch.into(),
            )
        }));
    }
    Ok(epochs)
}

/// Returns the epochs and the target assignment, which a classic group does not have.
fn details(
    admin: &mut Admin<'_>,
    id: &str,
    group: &GroupDescription,
) -> Result<Option<DescribedGroup>, ToolError> {
    if group.group_type != "consumer" {
        return Ok(None);
    }
    let request = ConsumerGroupDescribeRequestData::default().with_group_ids(vec![wire(id)]);
    let mut response = admin.request(Some(group.coordinator.0), &request, |response| {
        response
            .groups
            .iter()
            .try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })?;
    Ok(response.groups.pop())
}

fn print_members(
    admin: &mut Admin<'_>,
    id: &str,
    group: &GroupDescription,
    is_verbose: bool,
) -> Result<(), ToolError> {
    let each = |value: fn(&MemberDescription) -> String| group.members.iter().map(value);
    let mut columns = vec![
        Column::fitted(
            "GROUP",
            NAME_WIDTH,
            group.members.iter().map(|_| id.to_owned()),
        ),
        Column::fitted("CONSUMER-ID", NAME_WIDTH, each(|it| it.member_id.clone())),
        Column::fitted("HOST", NAME_WIDTH, each(|it| it.host.clone())),
        Column::fitted("CLIENT-ID", NAME_WIDTH, each(|it| it.client_id.clone())),
        Column::fixed(
            "#PARTITIONS",
            15,
            each(|it| it.partitions.len().to_string()),
        ),
    ];
    if group.members.iter().any(|it| it.instance_id.is_some()) {
        let ids = each(|it| it.instance_id.clone().unwrap_or_default());
        columns.insert(2, Column::fitted("GROUP-INSTANCE-ID", 17, ids));
    }
    if is_verbose {
        columns.extend(assignment_columns(group, details(admin, id, group)?));
    } else {
        // Kafka's lines end with a blank.
        columns.push(Column::fixed("", 0, []));
    }
    print_table(&columns)
}

/// Returns the columns that `--members --verbose` adds.
fn assignment_columns(group: &GroupDescription, details: Option<DescribedGroup>) -> Vec<Column> {
    let members = Vec::from_iter(group.members.iter().map(|member| {
        let mut all = details.iter().flat_map(|it| &it.members);
        all.find(|it| it.member_id.as_str() == member.member_id)
    }));
    let targets = members.iter().map(|member| {
        let topics = member
            .iter()
            .flat_map(|it| &it.target_assignment.topic_partitions);
        let all = topics.flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| TopicPartition::new(topic.topic_name.as_str(), *it))
        });
        assignment(&all.collect())
    });
    let target_epoch = cell(details.as_ref().map(|it| it.assignment_epoch));
    let mut columns = vec![
        Column::fixed(
            "CURRENT-EPOCH",
            15,
            members
                .iter()
                .map(|member| cell(member.map(|it| it.member_epoch))),
        ),
        Column::fitted(
            "CURRENT-ASSIGNMENT",
            20,
            group.members.iter().map(|it| assignment(&it.partitions)),
        ),
        Column::fixed(
            "TARGET-EPOCH",
            15,
            members.iter().map(|_| target_epoch.clone()),
        ),
        Column::fitted("TARGET-ASSIGNMENT", 20, targets),
    ];
    // 1 is a member with the new protocol, 0 a classic one, and -1 unknown.
    let upgraded = Vec::from_iter(members.iter().map(|member| {
        member
            .map(|it| it.member_type)
            .filter(|it| *it >= 0)
            .map(|it| it == 1)
    }));
    if upgraded.contains(&Some(true)) && upgraded.contains(&Some(false)) {
        columns.push(Column::fixed("UPGRADED", 0, upgraded.into_iter().map(cell)));
    }
    columns
}

/// Formats partitions as `a:0,1;b:0`.
fn assignment(partitions: &BTreeSet<TopicPartition>) -> String {
    let topics = by_topic(partitions.iter().map(|it| (it, it.partition)));
    let text = joined(
        topics
            .iter()
            .map(|(name, indexes)| format!("{name}:{}", joined(indexes, ","))),
        ";",
    );
    cell(Some(text).filter(|it| !it.is_empty()))
}

fn print_state(
    admin: &mut Admin<'_>,
    id: &str,
    group: &GroupDescription,
    is_verbose: bool,
) -> Result<(), ToolError> {
    let brokers = admin.metadata(false)?.brokers;
    let broker = brokers.iter().find(|it| it.node_id == group.coordinator.0);
    let address = cell(broker.map(|it| format!("{}:{}", it.host, it.port)));
    let mut columns = vec![
        Column::fitted("GROUP", NAME_WIDTH, [id.to_owned()]),
        Column::fitted(
            "COORDINATOR (ID)",
            25,
            [format!("{address}  ({})", group.coordinator)],
        ),
        Column::fixed(
            "ASSIGNMENT-STRATEGY",
            20,
            [cell(Some(&group.assignor).filter(|it| !it.is_empty()))],
        ),
        Column::fixed("STATE", 20, [group.state.clone()]),
    ];
    if is_verbose {
        let details = details(admin, id, group)?;
        columns.extend([
            Column::fixed(
                "GROUP-EPOCH",
                15,
                [cell(details.as_ref().map(|it| it.group_epoch))],
            ),
            Column::fixed(
                "TARGET-ASSIGNMENT-EPOCH",
                25,
                [cell(details.map(|it| it.assignment_epoch))],
            ),
        ]);
    }
    columns.push(Column::fixed(
        "#MEMBERS",
        0,
        [group.members.len().to_string()],
    ));
    print_table(&columns)
}
