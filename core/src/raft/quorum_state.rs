//! Encodes and decodes the `quorum-state` file.
//!
//! Epoch, leader and vote are replaced together, so that no crash can separate them: a vote with the wrong epoch is a second vote.
//! The format is Kafka's data version 1, on one line. Kafka's reader skips unknown fields, so two follow its five: a flag for
//! bootstrap voters, and a checksum, because an epoch with a flipped digit would still parse.

use std::fmt::Write as _;

use crate::ids::{Epoch, NodeId, Uuid};

use super::voters::ReplicaKey;

pub(super) const FILE_NAME: &str = "quorum-state";

pub(super) const FILE_LEN_MAX: u32 = 512;

/// The durable part of an election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ElectionState {
    /// The highest epoch that this replica knows.
    pub(super) epoch: Epoch,
    /// Its leader, where one was learnt from a peer.
    pub(super) leader: Option<NodeId>,
    /// The one replica that got this replica's vote in this epoch.
    pub(super) voted: Option<ReplicaKey>,
    /// This replica voted in the bootstrap election and has no voter set in its log yet, so an empty log is expected. Without this
    /// flag, an empty log may have lost acknowledged entries.
    pub(super) is_bootstrap_voter: bool,
}

impl ElectionState {
    #[must_use]
    pub(super) fn encode(&self) -> String {
        let voted = self.voted.map_or(NOBODY, |voted| voted.id.0);
        let directory = self.voted.map_or(Uuid::ZERO, |voted| voted.directory);
        let mut text = format!(
            "{{\"leaderId\":{},\"leaderEpoch\":{},\"votedId\":{voted},\"votedDirectoryId\":\"{directory}\",\
             \"data_version\":{DATA_VERSION}",
            self.leader.map_or(NOBODY, |leader| leader.0),
            self.epoch,
        );
        if self.is_bootstrap_voter {
            text.push_str(BOOTSTRAP_VOTER);
        }
        let crc = crc32c::crc32c(text.as_bytes());
        // Writing to a string cannot fail.
        let _ = write!(text, "{CHECKSUM}{crc}}}");
        text
    }

    /// Accepts only the exact output of [`ElectionState::encode`], with an optional line end.
    ///
    /// # Errors
    /// The content is corrupt, or was written by Kafka or another release.
    pub(super) fn decode(content: &[u8]) -> Result<Self, StateFault> {
        let text = std::str::from_utf8(content).map_err(|_| StateFault::Form)?;
        let text = text.strip_suffix('\n').unwrap_or(text);
        // Kafka's file ends with its version. A torn one has no end, and one with a corrupt checksum field ends with that.
        let last_field = text.rsplit(',').next().unwrap_or_default();
        let is_last = last_field.contains("data_version") && last_field.matches(':').count() == 1;
        if text.ends_with('}') && !text.contains(CHECKSUM) && is_last {
            return Err(StateFault::Foreign);
        }
        let mut rest = text;
        let leader = take_number(&mut rest, "{\"leaderId\":")?;
        let epoch = take_number(&mut rest, ",\"leaderEpoch\":")?;
        let voted = take_number(&mut rest, ",\"votedId\":")?;
        let directory = take_directory(&mut rest, ",\"votedDirectoryId\":\"")?;
        let version = take_number(&mut rest, ",\"data_version\":")?;
        if version != DATA_VERSION {
            return Err(StateFault::Version { version });
        }
        let voted = node(voted)?.map(|id| ReplicaKey { id, directory });
        let state = Self {
            epoch: Epoch(epoch),
            leader: node(leader)?,
            voted,
            is_bootstrap_voter: rest.starts_with(BOOTSTRAP_VOTER),
        };
        if epoch < 0 || (voted.is_none() && directory != Uuid::ZERO) {
            return Err(StateFault::Value);
        }
        if state.encode() != text {
            return Err(StateFault::Checksum);
        }
        Ok(state)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum StateFault {
    /// The text is malformed.
    #[error("it is not in the form of data version 1")]
    Form,
    /// Written by another release.
    #[error("data version {version} is unknown")]
    Version { version: i32 },
    /// A number is out of range.
    #[error("a value is out of range")]
    Value,
    #[error("checksum mismatch")]
    Checksum,
    /// Apache Kafka's file, which has no checksum.
    #[error(
        "it was written by Apache Kafka, whose metadata Seedlog can only import; run `seedlog start` with seedlog.import.kafka=true, or set log.dirs to an empty directory"
    )]
    Foreign,
    #[error("it is larger than {FILE_LEN_MAX} bytes")]
    TooLarge,
}

const DATA_VERSION: i32 = 1;
const CHECKSUM: &str = ",\"crc32c\":";
const BOOTSTRAP_VOTER: &str = ",\"foundingVoter\":true";
const NOBODY: i32 = -1;

fn node(id: i32) -> Result<Option<NodeId>, StateFault> {
    match id {
        NOBODY => Ok(None),
        id if id >= 0 => Ok(Some(NodeId(id))),
        _ => Err(StateFault::Value),
    }
}

fn take_number(rest: &mut &str, name: &str) -> Result<i32, StateFault> {
    let value = rest.strip_prefix(name).ok_or(StateFault::Form)?;
    let end = value.find([',', '}']).ok_or(StateFault::Form)?;
    let (digits, after) = value.split_at(end);
    *rest = after;
    digits.parse().map_err(|_| StateFault::Form)
}

fn take_directory(rest: &mut &str, name: &str) -> Result<Uuid, StateFault> {
    let value = rest.strip_prefix(name).ok_or(StateFault::Form)?;
    let (id, after) = value.split_once('"').ok_or(StateFault::Form)?;
    *rest = after;
    Uuid::from_base64(id).ok_or(StateFault::Form)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voted() -> ElectionState {
        let candidate = ReplicaKey {
            id: NodeId(1),
            directory: Uuid([7; 16]),
        };
        ElectionState {
            epoch: Epoch(2),
            voted: Some(candidate),
            ..ElectionState::default()
        }
    }

    #[test]
    fn content_is_kafkas_json_with_a_checksum_behind_it() {
        assert_eq!(
            voted().encode(),
            "{\"leaderId\":-1,\"leaderEpoch\":2,\"votedId\":1,\"votedDirectoryId\":\"BwcHBwcHBwcHBwcHBwcHBw\",\
             \"data_version\":1,\"crc32c\":3917784837}"
        );
    }

    #[test]
    fn what_was_written_is_read_again() {
        let follower = ElectionState {
            epoch: Epoch(i32::MAX),
            leader: Some(NodeId(3)),
            voted: None,
            is_bootstrap_voter: false,
        };
        let bootstrap_voter = ElectionState {
            is_bootstrap_voter: true,
            ..voted()
        };
        for state in [ElectionState::default(), voted(), follower, bootstrap_voter] {
            assert_eq!(ElectionState::decode(state.encode().as_bytes()), Ok(state));
            let line = format!("{}\n", state.encode());
            assert_eq!(ElectionState::decode(line.as_bytes()), Ok(state));
        }
    }

    #[test]
    fn no_corrupt_byte_and_no_truncation_is_accepted() {
        let good = voted().encode().into_bytes();
        for at in 0..good.len() {
            for flip in 1..=255_u8 {
                let mut bad = good.clone();
                bad[at] ^= flip;
                assert!(ElectionState::decode(&bad).is_err(), "byte {at} ^ {flip}");
            }
            assert!(
                ElectionState::decode(&good[..at]).is_err(),
                "truncated at {at}"
            );
        }
        assert!(ElectionState::decode(&vec![0; good.len()]).is_err());
    }

    #[test]
    fn file_of_apache_kafka_is_distinguished_from_one_that_was_torn() {
        let of_3_9 = "{\"clusterId\":\"\",\"leaderId\":1,\"leaderEpoch\":2,\"votedId\":-1,\"appliedOffset\":0,\
                      \"currentVoters\":[{\"voterId\":1}],\"data_version\":0}";
        let of_4 = "{\"leaderId\":1,\"leaderEpoch\":2,\"votedId\":-1,\
                    \"votedDirectoryId\":\"AAAAAAAAAAAAAAAAAAAAAA\",\"data_version\":1}";
        for text in [of_3_9, of_4] {
            let decoded = ElectionState::decode(text.as_bytes());
            assert_eq!(decoded, Err(StateFault::Foreign));
            let torn = ElectionState::decode(&text.as_bytes()[..40]);
            assert_ne!(torn, Err(StateFault::Foreign));
        }
    }

    #[test]
    fn another_data_version_is_named() {
        let text = voted()
            .encode()
            .replace("\"data_version\":1", "\"data_version\":2");
        assert_eq!(
            ElectionState::decode(text.as_bytes()),
            Err(StateFault::Version { version: 2 })
        );
    }

    #[test]
    fn negative_epoch_and_directory_without_a_vote_are_out_of_range() {
        let negative = ElectionState {
            epoch: Epoch(-1),
            ..voted()
        };
        let no_vote = voted().encode().replace("\"votedId\":1", "\"votedId\":-1");
        for text in [negative.encode(), no_vote] {
            assert_eq!(
                ElectionState::decode(text.as_bytes()),
                Err(StateFault::Value)
            );
        }
    }
}
