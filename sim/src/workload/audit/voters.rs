//! An operator who removes a voter, often the leader, and adds it again.

use seedlog_core::{
    ids::Uuid,
    protocol::{
        ErrorCode,
        messages::{
            self as m, add_raft_voter_request::Listener, describe_quorum_response::ReplicaState,
        },
    },
};

use super::{
    Auditor,
    cluster::describe_quorum,
    script::{Connection, Step, expect_error, require, succeeded},
    text,
};

pub(super) async fn run(auditor: &mut Auditor) -> Step {
    let broker = &auditor.any_broker().await?;
    let controllers = auditor.plan.voters.len();
    promote_observers(broker, controllers).await?;
    let state = describe_quorum(broker).await?;
    let leader = state
        .current_voters
        .iter()
        .find(|voter| voter.replica_id == state.leader_id);
    let voter = leader
        .filter(|_| auditor.stream.one_in(2))
        .unwrap_or_else(|| auditor.stream.pick(&state.current_voters));
    let removal = message!(m::RemoveRaftVoterRequestData {
        cluster_id: None,
        voter_id: voter.replica_id,
        voter_directory_id: voter.replica_directory_id
    });
    let code = broker.call(0, &removal).await?.error_code;
    if controllers == 1 {
        expect_error(code, ErrorCode::VoterNotFound, "the last voter stays")?;
    } else {
        succeeded(code)?;
        // Under faults, another operator or a delayed request may have added it again.
        let voters = describe_quorum(broker).await?.current_voters;
        require(
            voters
                .iter()
                .all(|other| other.replica_id != voter.replica_id),
            "the removed voter is still listed",
        )?;
        auditor.io.sleep(auditor.stream.magnitude(10..=3_000)).await;
        promote_observers(broker, controllers).await?;
    }
    let code = broker.call(1, &addition(voter)).await?.error_code;
    require(
        code == ErrorCode::DuplicateVoter.code(),
        "a voter was added twice",
    )?;
    for (request, error) in [
        (
            removal
                .clone()
                .with_voter_directory_id(Uuid([9; 16]).into()),
            ErrorCode::VoterNotFound,
        ),
        (
            removal.clone().with_voter_directory_id(Uuid::ZERO.into()),
            ErrorCode::InvalidRequest,
        ),
        (
            removal.with_cluster_id(Some(text("other"))),
            ErrorCode::InconsistentClusterId,
        ),
    ] {
        expect_error(
            broker.call(0, &request).await?.error_code,
            error,
            "a removal must name the cluster and the voter's directory",
        )?;
    }
    Ok(())
}

/// Makes every controller a voter.
async fn promote_observers(broker: &Connection, controllers: usize) -> Step {
    let is_complete = async || {
        let state = describe_quorum(broker).await?;
        for observer in &state.observers {
            if usize::try_from(observer.replica_id).is_ok_and(|id| id <= controllers) {
                broker.call(0, &addition(observer)).await?;
            }
        }
        Ok(state.current_voters.len() == controllers)
    };
    broker
        .until("a controller cannot be added", is_complete)
        .await
}

fn addition(replica: &ReplicaState) -> m::AddRaftVoterRequestData {
    let host = text(&format!("node-{}", replica.replica_id - 1));
    message!(m::AddRaftVoterRequestData {
        cluster_id: None,
        timeout_ms: 5_000,
        voter_id: replica.replica_id,
        voter_directory_id: replica.replica_directory_id,
        listeners: vec![message!(Listener {
            name: text("CONTROLLER"),
            host,
            port: 9093
        })]
    })
}
