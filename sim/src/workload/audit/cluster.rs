//! Descriptions of the cluster, compared with the scenario.

use seedlog_core::protocol::{
    ErrorCode,
    messages::{
        self as m, describe_quorum_request as quorum, update_features_request::FeatureUpdateKey,
    },
};

use super::{
    Auditor,
    script::{Connection, Step, check, equal, expect_error, only, require, succeeded},
    text,
};

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let broker = &auditor.any_broker().await?;
    let request = message!(m::DescribeClusterRequestData {
        endpoint_type: 1,
        include_fenced_brokers: true
    });
    let cluster = broker.call(2, &request).await?;
    succeeded(cluster.error_code)?;
    require(
        cluster.brokers.len() == auditor.plan.nodes,
        "a broker is not registered",
    )?;
    for described in cluster.brokers {
        equal(
            described.host.as_str(),
            &format!("node-{}", described.broker_id - 1),
            "a broker is described with its own address",
        )?;
    }
    let state = describe_quorum(broker).await?;
    if !auditor.plan.has_fixed_voters {
        return features(broker).await;
    }
    let mut voters: Vec<i32> = state
        .current_voters
        .iter()
        .map(|voter| voter.replica_id)
        .collect();
    voters.sort_unstable();
    equal(
        voters,
        (auditor.plan.voters.clone())
            .map(|node| node as i32 + 1)
            .collect(),
        "the quorum has the configured voters",
    )?;
    let leader = state
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == state.leader_id);
    // The offsets are fsynced ones, so the leader's own may trail. -1 is a voter that has not fetched yet.
    let ends = state
        .current_voters
        .iter()
        .map(|voter| voter.log_end_offset);
    let holders = ends
        .filter(|end| *end == -1 || *end >= state.high_watermark)
        .count();
    check(
        leader.is_some() && 2 * holders > auditor.plan.voters.len(),
        "the quorum leader is a voter, and a majority has all committed records",
        &state,
    )?;
    features(broker).await
}

pub(super) async fn describe_quorum(
    broker: &Connection,
) -> Step<m::describe_quorum_response::PartitionData> {
    let topics = vec![message!(quorum::TopicData {
        topic_name: text("__cluster_metadata"),
        partitions: vec![quorum::PartitionData::default()]
    })];
    let response = broker
        .call(2, &message!(m::DescribeQuorumRequestData { topics }))
        .await?;
    succeeded(response.error_code)?;
    let state = only(only(response.topics)?.partitions)?;
    succeeded(state.error_code)?;
    Ok(state)
}

async fn features(broker: &Connection) -> Step {
    let request = message!(m::ApiVersionsRequestData {
        client_software_name: text("audit"),
        client_software_version: text("1")
    });
    let versions = broker.call(4, &request).await?;
    succeeded(versions.error_code)?;
    let name = "seedlog.metadata.version";
    let mut finalized = versions.finalized_features;
    finalized.retain(|feature| feature.name.as_str() == name);
    let level = only(finalized)?.max_version_level;
    for max_version_level in [level, level - 1, i16::MAX] {
        let feature_updates = vec![message!(FeatureUpdateKey {
            feature: text(name),
            max_version_level,
            upgrade_type: 1
        })];
        let request = message!(m::UpdateFeaturesRequestData {
            feature_updates,
            timeout_ms: 5_000
        });
        let code = broker.call(2, &request).await?.error_code;
        if max_version_level == level {
            succeeded(code)?;
        } else {
            expect_error(
                code,
                ErrorCode::InvalidUpdateVersion,
                "an upgrade to a lower or unsupported level is rejected",
            )?;
        }
    }
    Ok(())
}
