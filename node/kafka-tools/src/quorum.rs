//! `kafka-metadata-quorum`.

use std::{io, path::Path};

use seedlog_commands::{
    bootstrap::block_on,
    java::joined,
    output::{print, print_fields},
    session::{check, wire},
    times::now_ms,
    voter::listener,
};
use seedlog_core::{
    client::Address,
    config::OverrideMap,
    ids::Uuid,
    protocol::{
        ErrorCode,
        messages::{
            AddRaftVoterRequestData, DescribeQuorumRequestData, RemoveRaftVoterRequestData,
            describe_quorum_request as request,
            describe_quorum_response::{Node, PartitionData, ReplicaState},
        },
    },
};
use seedlog_server::config::identity;

use super::{
    Flags, Tool, ToolError, admin::Admin, cluster, direct, failure, flags::unsupported,
    target::Target, usage,
};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-metadata-quorum",
    operands: "describe|add-controller|remove-controller ",
    flags: "bootstrap-server= bootstrap-controller= command-config= status replication human-readable controller-id|i= \
            controller-directory-id|d= dry-run unregister",
    rejected: &[],
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    match flags.operand().as_deref() {
        Some("describe") => describe(flags),
        Some("add-controller") => add(flags),
        Some("remove-controller") => remove(flags),
        other => Err(unsupported(&TOOL, other.unwrap_or("a missing subcommand"))),
    }
}

struct Quorum {
    log: PartitionData,
    leader: ReplicaState,
    nodes: Vec<Node>,
}

fn describe(mut flags: Flags) -> Result<(), ToolError> {
    let wants_status = flags.action(&["status", "replication"])? == "status";
    let is_relative = !wants_status && flags.has("human-readable");
    let target = Target::new(flags)?;
    if !wants_status {
        return Ok(Quorum::fetch(target)?.print_replication(is_relative)?);
    }
    let cluster_id = cluster::describe(&target, false)?.cluster_id;
    Ok(Quorum::fetch(target)?.print_status(cluster_id.as_str())?)
}

impl Quorum {
    fn fetch(mut target: Target) -> Result<Self, ToolError> {
        // Brokers forward the request. Of the controllers, only the leader serves it.
        if target.is_controller {
            target.bootstrap.bootstrap_server.addresses = cluster::controllers(&target, None)?;
        }
        let topic = request::TopicData::default()
            .with_topic_name(wire("__cluster_metadata"))
            .with_partitions(vec![request::PartitionData::default()]);
        let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
        block_on(direct::retry(&target.bootstrap, async |to| {
            let response = direct::request(&target.bootstrap, to, 2, &request).await?;
            if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
                return Ok(Err(failure("this needs Describe on the cluster")));
            }
            let mut partitions = response.topics.into_iter().flat_map(|it| it.partitions);
            let found = partitions.find(|it| it.error_code == 0).and_then(|log| {
                let leader = log
                    .current_voters
                    .iter()
                    .find(|it| it.replica_id == log.leader_id)?
                    .clone();
                Some(Ok(Self {
                    log,
                    leader,
                    nodes: response.nodes,
                }))
            });
            found.ok_or_else(|| io::Error::other("no quorum leader responds there"))
        }))?
    }

    fn lag(&self, replica: &ReplicaState) -> i64 {
        self.leader
            .log_end_offset
            .saturating_sub(replica.log_end_offset)
    }

    fn print_status(&self, cluster_id: &str) -> io::Result<()> {
        let slowest = self
            .log
            .current_voters
            .iter()
            .min_by_key(|it| it.log_end_offset)
            .unwrap_or(&self.leader);
        let lag_ms = match (
            self.leader.last_caught_up_timestamp,
            slowest.last_caught_up_timestamp,
        ) {
            _ if slowest.replica_id == self.leader.replica_id => 0,
            (leader @ 0.., slowest @ 0..) => leader - slowest,
            _ => -1,
        };
        let listed = |replicas: &[ReplicaState]| {
            format!(
                "[{}]",
                joined(replicas.iter().map(|it| self.json(it)), ", ")
            )
        };
        for (name, value) in [
            ("ClusterId:", cluster_id.to_owned()),
            ("LeaderId:", self.log.leader_id.to_string()),
            ("LeaderEpoch:", self.log.leader_epoch.to_string()),
            ("HighWatermark:", self.log.high_watermark.to_string()),
            ("MaxFollowerLag:", self.lag(slowest).to_string()),
            ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
            ("CurrentVoters:", listed(&self.log.current_voters)),
            ("CurrentObservers:", listed(&self.log.observers)),
        ] {
            print(format_args!("{name:24}{value}"))?;
        }
        Ok(())
    }

    fn json(&self, replica: &ReplicaState) -> String {
        let mut fields = vec![format!(r#""id": {}"#, replica.replica_id)];
        let directory = Uuid::from(replica.replica_directory_id);
        fields
            .extend((directory != Uuid::ZERO).then(|| format!(r#""directoryId": "{directory}""#)));
        let listeners = self
            .nodes
            .iter()
            .filter(|it| it.node_id == replica.replica_id)
            .flat_map(|it| &it.listeners);
        let endpoints = joined(
            listeners.map(|it| {
                format!(
                    r#""{}://{}""#,
                    it.name,
                    Address::new(it.host.as_str(), it.port)
                )
            }),
            ", ",
        );
        fields.extend((!endpoints.is_empty()).then(|| format!(r#""endpoints": [{endpoints}]"#)));
        format!("{{{}}}", fields.join(", "))
    }

    fn print_replication(&self, is_relative: bool) -> io::Result<()> {
        let time = |millis: i64| match is_relative && millis >= 0 {
            true => format!("{} ms ago", (now_ms() - millis).max(0)),
            false => millis.to_string(),
        };
        let followers = self
            .log
            .current_voters
            .iter()
            .filter(|it| it.replica_id != self.leader.replica_id);
        let replicas = [(&self.leader, "Leader")]
            .into_iter()
            .chain(followers.map(|it| (it, "Follower")))
            .chain(self.log.observers.iter().map(|it| (it, "Observer")));
        let header = [
            "NodeId",
            "DirectoryId",
            "LogEndOffset",
            "Lag",
            "LastFetchTimestamp",
            "LastCaughtUpTimestamp",
            "Status",
        ];
        let mut rows = vec![header.map(str::to_owned)];
        rows.extend(replicas.map(|(it, status)| {
            [
                it.replica_id.to_string(),
                Uuid::from(it.replica_directory_id).to_string(),
                it.log_end_offset.to_string(),
                self.lag(it).to_string(),
                time(it.last_fetch_timestamp),
                time(it.last_caught_up_timestamp),
                status.to_owned(),
            ]
        }));
        let width = |column: usize| rows.iter().map(|it| it[column].len()).max().unwrap_or(0);
        for row in &rows {
            let cells = row
                .iter()
                .enumerate()
                .map(|(at, text)| format!("{text:0$}", width(at)));
            // A tab follows the last cell too.
            print_fields(&Vec::from_iter(cells.chain([String::new()])))?;
        }
        Ok(())
    }
}

/// `--command-config` is the new controller's own configuration file.
fn add(mut flags: Flags) -> Result<(), ToolError> {
    let (node, is_dry) = (flags.properties("command-config")?, flags.has("dry-run"));
    let dir = ["metadata.log.dir", "log.dirs", "log.dir"]
        .iter()
        .find_map(|it| node.get(*it));
    let dir = dir.ok_or_else(|| {
        usage("--command-config must name the new controller's configuration file, with log.dirs")
    })?;
    let meta = identity(Path::new(dir.trim()));
    let meta = meta.ok_or_else(|| {
        failure(format!(
            "{dir} has no readable meta.properties; start the controller first"
        ))
    })?;
    let endpoints = controller_endpoints(&node)?;
    let listeners: Result<_, _> = endpoints
        .iter()
        .map(|it| listener(it).map_err(usage))
        .collect();
    let is_for_clients = |name: &str| {
        name == "security.protocol" || name.starts_with("ssl.") || name.starts_with("sasl.")
    };
    let target = Target::with(
        flags,
        node.clone()
            .into_iter()
            .filter(|it| is_for_clients(&it.0))
            .collect(),
    )?;
    let mut admin = Admin::new(&target)?;
    let request = AddRaftVoterRequestData::default()
        .with_timeout_ms(admin.request_timeout_ms())
        .with_voter_id(meta.node_id.0)
        .with_voter_directory_id(meta.directory_id.into())
        .with_listeners(listeners?);
    if !is_dry {
        admin.request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })?;
    }
    Ok(print(format_args!(
        "{} controller {} with directory id {} and endpoints: {}",
        if is_dry { "DRY RUN of adding" } else { "Added" },
        meta.node_id,
        meta.directory_id,
        endpoints.join(", ")
    ))?)
}

fn controller_endpoints(node: &OverrideMap) -> Result<Vec<String>, ToolError> {
    let list = |name: &str| {
        node.get(name)
            .map_or("", String::as_str)
            .split(',')
            .map(str::trim)
    };
    let endpoints = list("controller.listener.names").map(|name| {
        let mut all = list("advertised.listeners")
            .chain(list("listeners"))
            .filter_map(|it| it.split_once("://"));
        let (_, address) = all.find(|it| it.0.eq_ignore_ascii_case(name))?;
        let host = if address.starts_with(':') {
            "localhost"
        } else {
            ""
        };
        Some(format!("{}://{host}{address}", name.to_ascii_uppercase()))
    });
    let endpoints: Option<_> = endpoints.collect();
    endpoints.ok_or_else(|| {
        usage("--command-config needs controller.listener.names, and a listener for each")
    })
}

fn remove(mut flags: Flags) -> Result<(), ToolError> {
    let id: i32 = flags
        .value("controller-id")?
        .ok_or_else(|| usage("--controller-id is required"))?;
    let directory = Uuid::from_base64(&flags.required("controller-directory-id")?);
    let directory = directory.ok_or_else(|| {
        usage("--controller-directory-id must have 22 characters, as describe prints them")
    })?;
    let (is_dry, unregisters) = (flags.has("dry-run"), flags.has("unregister"));
    let target = Target::new(flags)?;
    let request = RemoveRaftVoterRequestData::default()
        .with_voter_id(id)
        .with_voter_directory_id(directory.into());
    if !is_dry {
        Admin::new(&target)?.request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })?;
    }
    let (removed, unregistered) = if is_dry {
        ("DRY RUN of removing", "DRY RUN of unregistering")
    } else {
        ("Removed", "Unregistered")
    };
    print(format_args!(
        "{removed} KRaft controller {id} with directory id {directory}"
    ))?;
    // A controller is registered exactly while it is a voter.
    if unregisters {
        print(format_args!("{unregistered} KRaft controller {id}"))?;
    }
    Ok(())
}
