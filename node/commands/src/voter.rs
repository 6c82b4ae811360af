//! `seedlog voter`: the members of the controller quorum (KIP-853).

use clap::Subcommand;
use seedlog_core::{
    client::{Address, QuorumReplica, QuorumStatus},
    ids::Uuid,
    protocol::messages::{
        AddRaftVoterRequestData, RemoveRaftVoterRequestData, add_raft_voter_request::Listener,
    },
    time::Timestamp,
};
use serde_json::Value;

use super::{
    bootstrap::{Bootstrap, CommandError},
    cluster,
    listing::{Listing, print_listing},
    output::print,
    session::{Session, check, wire},
};

#[derive(Debug, Subcommand)]
pub enum VoterCommand {
    /// List the voters and observers, with their directory ids and lag
    List(Listing),
    /// Make a running controller a voter
    #[command(after_help = "Example:
  seedlog voter add 4 --listener CONTROLLER://d.example.com:9093")]
    Add {
        /// The controller's advertised listener; repeatable
        #[arg(long = "listener", value_name = "NAME://HOST:PORT", required = true, value_parser = listener)]
        listeners: Vec<Listener>,
        #[command(flatten)]
        voter: Voter,
    },
    /// Remove a voter from the quorum; it stays an observer while it runs
    Remove(Voter),
}

#[derive(Debug, clap::Args)]
pub struct Voter {
    /// The controller's node.id
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    /// The directory.id in its meta.properties [default: the one that the quorum reports]
    #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = directory_id)]
    directory_id: Option<Uuid>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub fn listener(text: &str) -> Result<Listener, String> {
    let (name, address) = text.split_once("://").ok_or("expected NAME://HOST:PORT")?;
    let Address { host, port } = address
        .parse::<Address>()
        .map_err(|error| error.to_string())?;
    let listener = Listener::default().with_name(name.to_ascii_uppercase().into());
    Ok(listener.with_host(wire(&host)).with_port(port))
}

fn directory_id(text: &str) -> Result<Uuid, &'static str> {
    Uuid::from_base64(text).ok_or("expected 22 characters, as `seedlog voter list` prints them")
}

async fn quorum(bootstrap: &Bootstrap) -> Result<QuorumStatus, CommandError> {
    cluster::quorum(
        &mut Session::new(bootstrap)?,
        bootstrap.effective_timeout_ms(),
    )
    .await
}

/// How long ago a running voter has fetched at most. An idle one does so twice a second.
const FETCH_AGE_MS_MAX: i64 = 1_000;

impl Voter {
    /// Returns whether the node's current disk votes. A replaced disk stays in the voter set, but fetches no more.
    async fn is_voting(&self) -> Result<bool, CommandError> {
        let quorum = quorum(&self.bootstrap).await?;
        let fetched_ms = |replica: &QuorumReplica| replica.last_fetch.map(Timestamp::as_millis);
        let latest_ms = quorum.voters.iter().filter_map(fetched_ms).max();
        let is_current = |voter: &QuorumReplica| {
            let times = fetched_ms(voter).zip(latest_ms);
            times.is_some_and(|(own, latest)| latest - own <= FETCH_AGE_MS_MAX)
        };

        let is_own = |replica: &&QuorumReplica| replica.id.0 == self.id;
        Ok(self.directory_id.is_none()
            && !quorum.observers.iter().any(|it| is_own(&it))
            && quorum.voters.iter().filter(is_own).any(is_current))
    }

    /// An observer that has had two disks is listed twice; the one that fetched last is current.
    async fn directory(&self, is_voter: bool) -> Result<Uuid, CommandError> {
        if let Some(directory) = self.directory_id {
            return Ok(directory);
        }
        let quorum = quorum(&self.bootstrap).await?;
        let (replicas, role) = match is_voter {
            true => (quorum.voters, "a voter"),
            false => (quorum.observers, "an observer of the quorum"),
        };
        let own = replicas.iter().filter(|replica| replica.id.0 == self.id);
        let current = own.max_by_key(|replica| replica.last_fetch);
        let text = format!("node {} is not {role}; see `seedlog voter list`", self.id);
        Ok(current
            .ok_or_else(|| CommandError::Message(text.into()))?
            .directory)
    }
}

pub async fn run(command: &VoterCommand) -> Result<(), CommandError> {
    match command {
        VoterCommand::List(listing) => list(listing).await,
        VoterCommand::Add { listeners, voter } => {
            // A controller may have added itself.
            if voter.is_voting().await? {
                return Ok(print(format_args!(
                    "Node {} is already a voter.",
                    voter.id
                ))?);
            }

            // The controller's explanation of a timeout must arrive before the command's own.
            let timeout_ms =
                i32::try_from(voter.bootstrap.effective_timeout_ms() / 2).unwrap_or(i32::MAX);
            let request = AddRaftVoterRequestData::default()
                .with_timeout_ms(timeout_ms)
                .with_voter_id(voter.id)
                .with_voter_directory_id(voter.directory(false).await?.into())
                .with_listeners(listeners.clone());
            Session::new(&voter.bootstrap)?
                .request(None, &request, |it| {
                    check(it.error_code, it.error_message.as_ref())
                })
                .await?;
            Ok(print(format_args!("Added voter {}.", voter.id))?)
        }
        VoterCommand::Remove(voter) => {
            let request = RemoveRaftVoterRequestData::default()
                .with_voter_id(voter.id)
                .with_voter_directory_id(voter.directory(true).await?.into());
            Session::new(&voter.bootstrap)?
                .request(None, &request, |it| {
                    check(it.error_code, it.error_message.as_ref())
                })
                .await?;
            Ok(print(format_args!("Removed voter {}.", voter.id))?)
        }
    }
}

async fn list(listing: &Listing) -> Result<(), CommandError> {
    let quorum = quorum(&listing.bootstrap).await?;
    let leader_end = quorum
        .voters
        .iter()
        .map(|voter| voter.log_end)
        .max()
        .unwrap_or(0);
    let voters = quorum.voters.iter().map(|voter| {
        (
            voter,
            if voter.id == quorum.leader {
                "leader"
            } else {
                "follower"
            },
        )
    });
    let replicas = voters.chain(quorum.observers.iter().map(|it| (it, "observer")));
    let rows = replicas.map(|(replica, role)| -> [Value; 4] {
        let lag = (replica.log_end >= 0).then(|| leader_end.saturating_sub(replica.log_end));
        [
            replica.id.0.into(),
            role.into(),
            replica.directory.to_string().into(),
            lag.into(),
        ]
    });
    print_listing(listing, ["id", "role", "directory_id", "lag"], rows)
}
