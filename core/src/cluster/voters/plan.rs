//! Validates a voter request and determines its next step.

use crate::{
    cluster::Cluster,
    controller::{Capability, VoterRequest},
    ids::{NodeId, Uuid},
    protocol::{ErrorCode, KafkaString},
    raft::{Endpoint, Voter, VoterSet},
    time::Instant,
};

const LISTENERS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 255;
/// The only version of the quorum protocol.
pub(super) const KRAFT_VERSION: i16 = 1;

/// An error code and its message. `RequestTimedOut` marks a condition that may still come true.
pub(super) type Rejection = (ErrorCode, String);

/// One change of the voter set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Add,
    Remove,
    /// The first half of a replacement; the node stays on the roster.
    RemoveOldDirectory,
    UpdateEndpoints,
}

impl Step {
    pub(super) fn apply(self, voters: &VoterSet, voter: &Voter) -> VoterSet {
        let others = voters.iter().filter(|other| other.id != voter.id);
        let entry = matches!(self, Self::Add | Self::UpdateEndpoints).then_some(voter);
        VoterSet::new(others.chain(entry).cloned())
    }
}

fn require(
    holds: bool,
    error: ErrorCode,
    message: impl FnOnce() -> String,
) -> Result<(), Rejection> {
    holds.then_some(()).ok_or_else(|| (error, message()))
}

fn endpoint(name: &KafkaString, host: &KafkaString, port: u16) -> Endpoint {
    Endpoint {
        name: name.as_str().to_ascii_uppercase(),
        host: host.as_str().to_owned(),
        port,
    }
}

/// Returns the cluster id and the voter that a request names.
fn parse(request: &VoterRequest) -> (Option<&KafkaString>, Voter) {
    let (cluster_id, id, directory, endpoints) = match request {
        VoterRequest::Add(data) => {
            let endpoints = data
                .listeners
                .iter()
                .map(|at| endpoint(&at.name, &at.host, at.port));
            (
                &data.cluster_id,
                data.voter_id,
                data.voter_directory_id,
                endpoints.collect(),
            )
        }
        VoterRequest::Update(data) => {
            let endpoints = data
                .listeners
                .iter()
                .map(|at| endpoint(&at.name, &at.host, at.port));
            (
                &data.cluster_id,
                data.voter_id,
                data.voter_directory_id,
                endpoints.collect(),
            )
        }
        VoterRequest::Remove(data) => (
            &data.cluster_id,
            data.voter_id,
            data.voter_directory_id,
            Vec::new(),
        ),
    };
    (
        cluster_id.as_ref(),
        Voter {
            id: NodeId(id),
            directory: Some(directory.into()),
            endpoints,
        },
    )
}

impl Cluster {
    /// Checks everything that does not depend on the voter set.
    pub(super) fn validate_voter(&self, request: &VoterRequest) -> Result<Voter, Rejection> {
        let (cluster_id, voter) = parse(request);
        if let Some((given, own)) = cluster_id.zip(self.cluster_id.as_deref()) {
            // Nodes send the stored id, and tools the one that they were told.
            require(
                [own, crate::logdir::cluster_id::reported(own)].contains(&given.as_str()),
                ErrorCode::InconsistentClusterId,
                || format!("This is cluster {own}."),
            )?;
        }
        if let VoterRequest::Update(data) = request {
            let epoch = self.raft.epoch().0;
            require(
                data.current_leader_epoch >= epoch,
                ErrorCode::FencedLeaderEpoch,
                String::new,
            )?;
            require(
                data.current_leader_epoch == epoch,
                ErrorCode::UnknownLeaderEpoch,
                String::new,
            )?;
        }
        require(
            self.raft.is_elected(),
            ErrorCode::NotController,
            String::new,
        )?;
        require(
            voter.id.0 >= 0 && voter.directory != Some(Uuid::ZERO),
            ErrorCode::InvalidRequest,
            || "A voter needs a non-negative id and a directory id.".to_owned(),
        )?;
        match request {
            VoterRequest::Remove(_) => return Ok(voter),
            VoterRequest::Add(_) => {}
            VoterRequest::Update(data) => {
                let range = &data.k_raft_version_feature;
                let is_supported = (0..=KRAFT_VERSION).contains(&range.min_supported_version)
                    && range.max_supported_version >= KRAFT_VERSION;
                require(is_supported, ErrorCode::InvalidRequest, String::new)?;
            }
        }
        let listener = &self.addresses.listener;
        require(
            voter.endpoints.iter().any(|at| at.name == *listener),
            ErrorCode::InvalidRequest,
            || format!("The voter needs an endpoint for the controller listener {listener}."),
        )?;
        let is_name = |text: &str| {
            (1..=NAME_BYTES_MAX).contains(&text.len())
                && text.bytes().all(|byte| byte.is_ascii_graphic())
        };
        let is_valid = |at: &Endpoint| is_name(&at.name) && is_name(&at.host) && at.port != 0;
        require(
            voter.endpoints.len() <= LISTENERS_MAX && voter.endpoints.iter().all(is_valid),
            ErrorCode::InvalidRequest,
            || {
                format!(
                    "A voter has at most {LISTENERS_MAX} endpoints, each with a port, and a name and host of 1 to {NAME_BYTES_MAX} printable characters."
                )
            },
        )?;
        Ok(voter)
    }

    /// Returns the change that a request needs next, if any.
    pub(super) fn plan_step(
        &self,
        now: Instant,
        request: &VoterRequest,
        voter: &Voter,
    ) -> Result<Option<Step>, Rejection> {
        self.image()
            .require(Capability::VoterChanges)
            .map_err(|message| (ErrorCode::UnsupportedVersion, message))?;
        let (voters, key) = (self.raft.voters(), voter.key());
        let (id, directory) = (key.id, key.directory);
        let step = match (request, voters.get(id)) {
            (VoterRequest::Add(_), None) => Step::Add,
            (VoterRequest::Add(_), Some(old)) => {
                let message = format!(
                    "Node {id} is already a voter, with directory id {}.",
                    old.key().directory
                );
                return Err((ErrorCode::DuplicateVoter, message));
            }
            (VoterRequest::Remove(_), Some(old)) if old.is(key) => Step::Remove,
            // DescribeQuorum does not show the directory id of a node that was lost between the two steps of a replacement.
            (VoterRequest::Remove(_), None) if self.is_on_roster(id) => Step::Remove,
            (VoterRequest::Update(_), Some(old)) if old == voter => return Ok(None),
            (VoterRequest::Update(_), Some(old)) if old.is(key) => Step::UpdateEndpoints,
            (VoterRequest::Update(_), Some(_)) if self.has_replaced_disk(now, voter) => {
                Step::RemoveOldDirectory
            }
            (VoterRequest::Update(_), None) if self.is_on_roster(id) => Step::Add,
            (VoterRequest::Remove(_) | VoterRequest::Update(_), _) => {
                return Err((
                    ErrorCode::VoterNotFound,
                    format!("Node {id} with directory id {directory} is not a voter."),
                ));
            }
        };
        let next = step.apply(voters, voter);
        require(!next.is_empty(), ErrorCode::VoterNotFound, || {
            "The last voter cannot be removed.".to_owned()
        })?;
        if matches!(step, Step::Add | Step::RemoveOldDirectory) {
            require(
                self.raft.has_caught_up(key, now),
                ErrorCode::RequestTimedOut,
                || {
                    format!(
                        "Node {id} with directory id {directory} is not an observer that has caught up with the metadata log."
                    )
                },
            )?;
            require(
                !self.joining.is_standalone,
                ErrorCode::InvalidRequest,
                || {
                    format!(
                        "Controller {} is configured without peers, so it would bootstrap a second cluster if it lost its disk. List all \
                     controllers in its controller.quorum.bootstrap.servers and restart it first.",
                        self.node_id
                    )
                },
            )?;
        }
        let fetching = next
            .iter()
            .filter(|voter| self.raft.is_fetching(voter.key(), now))
            .count();
        require(
            fetching >= next.majority(),
            ErrorCode::RequestTimedOut,
            || {
                format!(
                    "Only {fetching} of the resulting {} voters are available, which is not a majority. Remove failed voters first.",
                    next.len()
                )
            },
        )?;
        Ok(Some(step))
    }

    /// Returns whether an observer has replaced the voter with its id, and is not a second process with that id.
    fn has_replaced_disk(&self, now: Instant, observer: &Voter) -> bool {
        let key = observer.key();
        let is_registered = self
            .image()
            .broker(key.id)
            .is_some_and(|broker| broker.log_dirs.contains(&key.directory));
        key.id != self.node_id
            && self.raft.is_fetching(key, now)
            && (is_registered || self.raft.is_silent(key.id, now))
    }

    pub(super) fn is_on_roster(&self, node: NodeId) -> bool {
        self.image()
            .voters()
            .iter()
            .any(|voter| voter.node_id == node)
    }
}
