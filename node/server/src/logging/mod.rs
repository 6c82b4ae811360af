//! Writes the broker's events as structured log lines to standard error.

mod audit;
mod escape;
mod levels;
mod maintenance;
mod metadata;
mod setup;

use seedlog_core::{event::Event, ids::NodeId};

pub use self::setup::{end_on_panic, start};
pub(crate) use self::{
    audit::{AuditLine, summarize_denials},
    levels::{initial_levels, set_levels},
    setup::without_crate_suffix,
};
pub use self::{
    escape::{escaped, is_unprintable},
    setup::start_with_clock,
};

/// Writes an event of the machine as a log line.
#[expect(
    clippy::too_many_lines,
    reason = "one arm per event, none of which does anything"
)]
pub fn log(event: &Event) {
    match event {
        Event::Ready => tracing::info!("ready: clients can connect"),
        Event::LogOpened {
            partition,
            start,
            end,
            recovered: true,
        } => {
            tracing::info!(%partition, start, end, "log recovered")
        }
        Event::LogOpened {
            partition,
            start,
            end,
            recovered: false,
        } => tracing::debug!(%partition, start, end, "log opened"),
        Event::TailTruncated {
            partition,
            file,
            at,
            bytes,
            end,
        } => tracing::warn!(
            %partition, %file, at, bytes, end,
            "truncated a torn write above the flushed offset"
        ),
        Event::ProducerSnapshotCorrupt { partition, file } => {
            tracing::warn!(%partition, %file, "unreadable producer snapshot; rebuilding the state from the log");
        }
        Event::ProducersEvicted {
            partition,
            evicted,
            limit,
        } => {
            tracing::warn!(%partition, evicted, limit, "too many producer ids; evicted the least recently active");
        }
        Event::IndexRebuilt { partition, file } => {
            tracing::warn!(%partition, %file, "rebuilt a missing or corrupt index");
        }
        Event::PartitionOffline {
            partition,
            file,
            at,
            reason,
        } => tracing::error!(%partition, %file, at, %reason, "partition is offline"),
        Event::CoordinatorLoaded {
            partition,
            records: 0,
            ..
        } => tracing::debug!(%partition, "coordinator started on an empty partition"),
        Event::CoordinatorLoaded {
            partition,
            epoch,
            records,
        } => tracing::info!(%partition, %epoch, records, "coordinator loaded"),
        Event::CoordinatorFailed { partition, reason } => {
            tracing::error!(%partition, reason, "coordinator failed and will reload");
        }
        Event::CoordinatorUnavailable { reason } => {
            tracing::warn!(reason, "a coordinator is unavailable");
        }
        Event::SchemaStateIgnored(item) => {
            tracing::warn!(item = escaped(item), "unsupported in _schemas, and ignored");
        }
        Event::DeadLettersBlocked(group, partition, reason) => {
            let (group, reason) = (escaped(group), escaped(reason));
            tracing::warn!(group, %partition, reason, "cannot write dead letters; retrying");
        }
        Event::CoordinatorWanted { client } => {
            tracing::warn!(%client, "a client requested an unsupported kind of coordinator")
        }
        Event::MetadataChanged(change) => metadata::log(change),
        Event::SettingOverridden(name) => tracing::warn!(
            config = name,
            "static setting has no effect: a dynamic broker config overrides it; change that with `seedlog config`"
        ),
        Event::FlushIntervalElapsed(partition) => tracing::trace!(%partition, "flush.ms elapsed"),
        Event::ConfigWithoutEffect { topic, name } => tracing::warn!(
            topic,
            config = name,
            "topic config has no effect in this release"
        ),
        Event::DiskFull { partition, file } => tracing::error!(
            %partition, %file,
            "no space left on the disk: rejecting writes; shorten retention, delete records or topics, or add space"
        ),
        Event::DirectorySetAside {
            partition,
            directory,
            topic_id,
        } => {
            let topic_id = topic_id.map(tracing::field::display);
            tracing::warn!(
                %partition, folder = %directory, topic_id,
                "renamed the stray directory of a deleted topic or replica; remove it if its data is not needed"
            );
        }
        Event::SegmentRolled { partition, base } => {
            tracing::debug!(%partition, base, "rolled a segment");
        }
        Event::LogStartMoved {
            partition,
            start,
            reason,
        } => tracing::info!(%partition, start, ?reason, "log start offset advanced"),
        Event::VotersChanged { voters } => {
            let voters: Vec<String> = voters
                .iter()
                .map(|(id, directory)| format!("{id}:{directory}"))
                .collect();
            tracing::info!(voters = voters.join(","), "quorum voter set");
        }
        Event::BecameController { epoch } => tracing::info!(%epoch, "became active controller"),
        Event::BecameLeader {
            partition,
            epoch,
            start,
        } => tracing::debug!(%partition, %epoch, start, "became leader"),
        Event::BecameFollower {
            partition,
            epoch,
            leader,
            end,
        } => tracing::debug!(%partition, %epoch, %leader, end, "became follower"),
        Event::PartitionChanged {
            partition,
            topic_id,
            partition_epoch,
            leader,
            epoch,
            isr,
        } => tracing::debug!(
            %partition, %topic_id, partition_epoch, ?leader, %epoch, isr = %ids(isr),
            "partition state changed"
        ),
        Event::LogDiverged {
            partition,
            epoch,
            end,
            to,
            high_watermark,
        } if to >= end => tracing::debug!(
            %partition, %epoch, end, to, high_watermark,
            "aligning log with the leader: no diverging records"
        ),
        Event::LogDiverged {
            partition,
            epoch,
            end,
            to,
            high_watermark,
        } => tracing::warn!(
            %partition, %epoch, end, to, high_watermark,
            "truncating log: diverged from the leader"
        ),
        // Logged as `IsrChanging`.
        Event::IsrProposed { .. } => {}
        Event::IsrChanging {
            partition,
            epoch,
            from,
            to,
        } => {
            let change = if to.len() > from.len() {
                "expanding"
            } else {
                "shrinking"
            };
            tracing::info!(%partition, %epoch, from = %ids(from), isr = %ids(to), "{change} ISR");
        }
        Event::IsrRejected {
            partition,
            epoch,
            error,
        } => tracing::info!(
            %partition, %epoch, ?error,
            "controller rejected the ISR change"
        ),
        Event::PayloadRejected {
            partition,
            leader,
            fault,
        } => {
            tracing::error!(%partition, %leader, ?fault, "rejected records fetched from the leader")
        }
        Event::GroupRebalanceStarted {
            group,
            epoch,
            reason,
            member,
            client,
        } => {
            let (client_id, host) = client.as_ref().map(|(id, host)| (id, host)).unzip();
            tracing::info!(
                group,
                epoch,
                reason,
                member,
                client_id,
                host,
                "group rebalance started"
            )
        }
        Event::GroupAssigned {
            group,
            epoch,
            members,
            assignor,
        } => tracing::info!(
            group,
            epoch,
            members,
            assignor,
            "group has a new assignment"
        ),
        Event::GroupOffsetsExpired { group, offsets } => {
            tracing::info!(group, offsets, "committed offsets expired")
        }
        Event::TransactionTimedOut {
            transactional_id,
            timeout_ms,
        } => tracing::info!(
            transactional_id,
            timeout_ms,
            "aborting a transaction that timed out"
        ),
        Event::TransactionalIdExpired { transactional_id } => {
            tracing::debug!(transactional_id, "transactional id expired")
        }
        Event::TransactionRejected {
            transactional_id,
            message,
        } => tracing::warn!(transactional_id, "{message}"),
        Event::GroupWarning { group, message } => tracing::warn!(group, "{message}"),
        Event::NodeDown { node } => {
            tracing::info!(peer = %node, "node is down: it closed its connection and refused a new one")
        }
        Event::ReplicaSetAside {
            partition,
            directory,
            ..
        } => tracing::warn!(
            %partition, %directory,
            "set an offline replica aside to fetch it again; remove the directory once the replica is in the ISR"
        ),
        Event::LeaderElectedByLogs {
            partition,
            leader,
            epoch,
        } => tracing::info!(
            %partition, %leader, %epoch,
            "elected the replica with the best log: no ISR or ELR member could lead"
        ),
        Event::TruncationRejected {
            partition,
            leader,
            epoch,
            to,
            high_watermark,
        } => tracing::error!(
            %partition, %leader, %epoch, to, high_watermark,
            "not truncating committed records that the leader lacks; this replica stays out of the ISR. \
             To give them up, set unclean.leader.election.enable=true on the topic"
        ),
        Event::TruncatedTailSetAside {
            partition,
            file,
            from,
            end,
            fault: None,
        } => tracing::warn!(
            %partition, %file, from, end,
            "copied records that the new leader lacks before truncating them; they may have been acknowledged"
        ),
        Event::TruncatedTailSetAside {
            partition,
            file,
            fault: Some(fault),
            ..
        } => tracing::warn!(
            %partition, %file, %fault,
            "cannot copy records before truncating them; this replica stays out of the ISR and retries"
        ),
        Event::LogCompacted { .. }
        | Event::CompactionFailed { .. }
        | Event::StaleReplicaReplaced { .. }
        | Event::JournalReplayed { .. }
        | Event::FileCorrupt { .. }
        | Event::RemoteStorageFailed { .. }
        | Event::RemoteStorageRecovered
        | Event::RemoteSegmentRepaired(..)
        | Event::ConditionBegan(_)
        | Event::ConditionEnded(_)
        | Event::ScrubFailed { .. }
        | Event::ScrubCompleted { .. } => maintenance::log(event),
        Event::QuorumWarning { message } => tracing::warn!("{message}"),
        Event::LeaderElectedUncleanly {
            partition,
            epoch,
            is_only_replica: true,
            ..
        } => tracing::debug!(
            %partition, %epoch,
            "re-elected the only replica after an unclean shutdown"
        ),
        Event::LeaderElectedUncleanly {
            partition,
            topic_id,
            leader,
            epoch,
            is_only_replica: false,
        } => tracing::warn!(
            %partition, %topic_id, %leader, %epoch,
            "unclean leader election: no eligible replica; committed records may be lost"
        ),
        Event::HighWatermark { partition, offset } => {
            tracing::trace!(%partition, offset, "high watermark moved");
        }
        Event::FutureTimestamp {
            partition,
            offset,
            timestamp,
        } => tracing::warn!(
            %partition, offset, timestamp,
            "record timestamp is in the future, which delays time-based retention of its segment"
        ),
        Event::ConnectionRefused { connection, reason } => {
            tracing::info!(connection = connection.0, reason, "closed connection");
        }
        Event::RangeUnreadable { file, fault } => {
            tracing::error!(?file, %fault, "cannot read the records of a Fetch response");
        }
        Event::RequestDenied {
            api,
            principal,
            client,
            operation,
            resource,
            is_metadata_loaded,
        } => {
            let hint = if *is_metadata_loaded {
                ""
            } else {
                ": only super.users are admitted until the metadata is loaded"
            };
            tracing::warn!(%api, principal, %client, %operation, resource, "denied request{hint}");
        }
        Event::AuthenticationFailed {
            peer,
            listener,
            reason,
        } => tracing::warn!(%peer, listener, reason, "authentication failed"),
        Event::TokenKeysWanted { listener } => {
            tracing::debug!(listener, "a token has an unknown key")
        }
        Event::PeerLoginFailed { node, reason } => {
            tracing::error!(%node, reason, "cannot authenticate to node; retrying")
        }
        Event::ConnectionEvicted { connection, limit } => tracing::warn!(
            connection = connection.0,
            limit,
            "closed the slowest connection: unsent responses and pending requests exceed a quarter of seedlog.memory.budget.bytes"
        ),
        Event::LogDirFailed { path, fault } => {
            tracing::error!(dir = path.log_dir().0, %path, %fault, "log directory failed");
        }
        Event::DiskStalled { waited_ms } => tracing::error!(
            waited_ms,
            "disk is stalled; giving up the leaderships that other nodes can take"
        ),
        Event::DiskRecovered => tracing::warn!("disk is no longer stalled"),
        Event::CleanShutdown { found: true } => {
            tracing::info!("found clean-shutdown marker")
        }
        Event::CleanShutdown { found: false } => {
            tracing::info!("wrote clean-shutdown marker")
        }
        Event::Audited(entry) => audit::log_entry(entry),
        Event::WriteRejected(write) => audit::log_rejection(write),
        Event::RequestReceived(request) => audit::log_request(request),
        // The audit log has the change.
        Event::LogLevelsChanged(_) => {}
        Event::Fatal { message } => tracing::error!("fatal error: {message}"),
        other => tracing::info!(?other, "event"),
    }
}

pub(crate) fn ids(nodes: &[NodeId]) -> String {
    let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
    nodes.join(",")
}

#[cfg(test)]
mod tests {
    use std::{os::unix::process::ExitStatusExt, process::Command};

    use seedlog_core::ids::{Epoch, TopicName, TopicPartition};

    use super::*;

    const CHILD: &str = "SEEDLOG_TEST_PANICS";

    /// Returns the output for an event at the default level.
    fn logged(event: &Event) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(subscriber.finish(), || log(event));
        std::fs::read_to_string(file).unwrap()
    }

    fn partition() -> TopicPartition {
        TopicPartition {
            topic: TopicName::new("orders"),
            partition: 0,
        }
    }

    #[test]
    fn truncation_warns_only_if_it_removes_records() {
        let truncation = |to| Event::LogDiverged {
            partition: partition(),
            epoch: Epoch(1),
            end: 7,
            to,
            high_watermark: 5,
        };
        assert!(logged(&truncation(6)).contains("WARN"));
        assert_eq!(logged(&truncation(7)), "");
    }

    #[test]
    fn isr_change_is_logged_with_its_direction() {
        let change = |from, to| {
            logged(&Event::IsrChanging {
                partition: partition(),
                epoch: Epoch(1),
                from: (1..=from).map(NodeId).collect(),
                to: (1..=to).map(NodeId).collect(),
            })
        };
        assert!(
            change(2, 3).contains("expanding ISR partition=orders-0 epoch=1 from=1,2 isr=1,2,3")
        );
        assert!(change(3, 2).contains("shrinking ISR"));
    }

    #[test]
    fn panic_of_one_task_ends_the_process() {
        if std::env::var_os(CHILD).is_some() {
            end_on_panic();
            let task = std::thread::spawn(|| panic!("wanted by the test"));
            let _ = task.join();
            return;
        }
        let child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "logging::tests::panic_of_one_task_ends_the_process",
            ])
            .env(CHILD, "1")
            .output()
            .unwrap();
        assert!(child.status.signal().is_some(), "{child:?}");
    }
}
