//! The record types of the metadata log.
//!
//! A record is (type, version, length, body). Each (type, version) has a frozen struct with golden bytes in the tests. In memory a
//! record is the newest version of its type. An unknown type or version is an error, because skipping it could miss any change.
//! Such a record cannot appear before the cluster's metadata version enables it, and a build rejects a level above its own.

mod access;
mod balancing;
mod cluster;
mod codec;
mod credentials;
mod links;
mod remote;
mod topics;

pub use self::{
    access::{AclV1, ClientQuotaV1, RateQuotaV1},
    balancing::{BalancingV1, ManualAssignmentV1},
    cluster::{
        BrokerDefaultsV1, BrokerRegistrationChangeV1, ClusterIdV1, ConfigV1, EndpointV1,
        FeatureLevelV1, FeatureRangeV1, GroupConfigV1, NoOpV1, ProducerIdsV1, RegisterBrokerV1,
        UnregisterBrokerV1, VoterV1, VotersV1,
    },
    credentials::{RemoveScramCredentialV1, ScramCredentialV1},
    links::{
        LinkAclV1, LinkCheckpointV1, LinkConsentV1, LinkExclusionsV1, LinkV1, MirrorHoldV1,
        MirrorTopicV1, RemoveLinkV1,
    },
    remote::{RemoteLogV1, RemoteSegmentV1, RemoteSegmentsV1, RemoteTombstoneV1, StoreClaimV1},
    topics::{
        ClearElrV1, LeaderRecoveryV1, PartitionChangeV1, PartitionV1, RemoveTopicV1, TopicV1,
    },
};
pub use crate::protocol::private::linking::MirrorPartitionV1;

use self::codec::{Frame, decode_body, encode_body, frame_size};

/// The feature whose level says which metadata records may appear.
///
/// Not Kafka's `metadata.version`, whose numbers stand for record formats that this log does not use.
pub const METADATA_VERSION: &str = "seedlog.metadata.version";

/// Kafka's feature whose level says whether there are eligible leader replicas (KIP-966); here there always are.
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";

/// The highest level of [`METADATA_VERSION`] that this build understands.
pub const METADATA_VERSION_MAX: u16 = 9;

/// Why a record cannot be encoded or decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes end within the header.
    #[error("metadata record has an incomplete header")]
    Truncated,
    /// The body's length differs from the one in the header.
    #[error("metadata record declares a body of {said} bytes, but has {found}")]
    Length {
        /// The length in the header.
        said: usize,
        /// The actual length.
        found: usize,
    },
    /// The body exceeds the size limit.
    #[error("metadata record of type {kind} is too large: {bytes} bytes")]
    TooLarge {
        /// The record's type.
        kind: u16,
        /// The body's length.
        bytes: usize,
    },
    /// A newer release wrote it.
    #[error("metadata record of type {kind}, version {version} is not known to this release")]
    Unknown {
        /// The record's type.
        kind: u16,
        /// The record's version.
        version: u8,
    },
    /// The body does not match the schema of its type and version.
    #[error("metadata record of type {kind}, version {version} is malformed")]
    Malformed {
        /// The record's type.
        kind: u16,
        /// The record's version.
        version: u8,
    },
    /// A value exceeds the limits of its encoding.
    #[error("metadata record cannot be encoded")]
    Unencodable,
}

macro_rules! records {
    ($($(#[$doc:meta])* $name:ident($body:ident) = $kind:literal v $version:literal level $level:literal,)+) => {
        /// One metadata record, in memory.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Record {
            $($(#[$doc])* $name($body),)+
        }

        impl Record {
            /// Returns the number of the record's type.
            #[must_use]
            pub const fn kind(&self) -> u16 {
                match self { $(Self::$name(_) => $kind,)+ }
            }

            /// Returns the version that the record is written in.
            #[must_use]
            pub const fn version(&self) -> u8 {
                match self { $(Self::$name(_) => $version,)+ }
            }

            /// Returns the lowest level of [`METADATA_VERSION`] at which the record may be written.
            #[must_use]
            pub const fn metadata_version(&self) -> u16 {
                match self { $(Self::$name(_) => $level,)+ }
            }

            /// Encodes the record.
            ///
            /// # Errors
            /// If the body is larger than any record may be.
            pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
                let body = match self { $(Self::$name(body) => encode_body(body)?,)+ };
                Frame { kind: self.kind(), version: self.version(), body: &body }.write()
            }

            /// Returns how many bytes [`Self::encode`] makes.
            ///
            /// # Errors
            /// If the body is larger than any record may be.
            pub fn encoded_size(&self) -> Result<usize, RecordError> {
                match self { $(Self::$name(body) => frame_size(self.kind(), body),)+ }
            }

            /// Decodes one record; `bytes` must hold nothing else.
            ///
            /// # Errors
            /// If the bytes are not a record of a type and version that this build knows.
            pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
                let frame = Frame::read(bytes)?;
                match (frame.kind, frame.version) {
                    $(($kind, $version) => decode_body(&frame).map(Self::$name),)+
                    (kind, version) => Err(RecordError::Unknown { kind, version }),
                }
            }
        }

        $(impl From<$body> for Record {
            fn from(body: $body) -> Self {
                Self::$name(body)
            }
        })+
    };
}

// The numbers are written on disks: never reused, never changed.
records! {
    /// Only advances the log end offset.
    NoOp(NoOpV1) = 1 v 1 level 1,
    /// A feature's finalized level.
    FeatureLevel(FeatureLevelV1) = 2 v 1 level 1,
    /// The cluster's id.
    ClusterId(ClusterIdV1) = 3 v 1 level 1,
    /// The controller quorum's voters.
    Voters(VotersV1) = 4 v 1 level 1,
    /// A broker registers.
    RegisterBroker(RegisterBrokerV1) = 5 v 1 level 1,
    /// A broker is fenced, unfenced, shuts down or loses a directory.
    BrokerRegistrationChange(BrokerRegistrationChangeV1) = 6 v 1 level 1,
    /// A broker is unregistered.
    UnregisterBroker(UnregisterBrokerV1) = 7 v 1 level 1,
    /// A topic is created.
    Topic(TopicV1) = 8 v 1 level 1,
    /// A partition's full state.
    Partition(PartitionV1) = 9 v 1 level 1,
    /// A partition changes.
    PartitionChange(PartitionChangeV1) = 10 v 1 level 1,
    /// A topic is deleted.
    RemoveTopic(RemoveTopicV1) = 11 v 1 level 1,
    /// A config is set or removed.
    Config(ConfigV1) = 12 v 1 level 1,
    /// ELRs are cleared.
    ClearElr(ClearElrV1) = 13 v 1 level 1,
    /// A block of producer ids is allocated.
    ProducerIds(ProducerIdsV1) = 14 v 1 level 2,
    /// A group config is set or removed.
    GroupConfig(GroupConfigV1) = 15 v 1 level 2,
    /// A SCRAM credential is set.
    ScramCredential(ScramCredentialV1) = 26 v 1 level 3,
    /// A SCRAM credential is deleted.
    RemoveScramCredential(RemoveScramCredentialV1) = 27 v 1 level 3,
    /// Partitions are taken from the balancer, or returned to it.
    ManualAssignment(ManualAssignmentV1) = 16 v 1 level 3,
    /// The balancer's goals.
    Balancing(BalancingV1) = 17 v 1 level 3,
    /// An ACL is created or deleted.
    Acl(AclV1) = 29 v 1 level 3,
    /// A client quota is set or removed.
    ClientQuota(ClientQuotaV1) = 30 v 1 level 3,
    /// A partition's latest elections from outside the ISR and ELR.
    LeaderRecovery(LeaderRecoveryV1) = 31 v 1 level 4,
    /// A partition's remote log changes.
    RemoteLog(RemoteLogV1) = 32 v 1 level 5,
    /// A deleted topic had a remote log.
    RemoteTombstone(RemoteTombstoneV1) = 33 v 1 level 5,
    /// A broker publishes its static defaults.
    BrokerDefaults(BrokerDefaultsV1) = 34 v 1 level 6,
    /// The cluster renews its claim to the object store.
    StoreClaim(StoreClaimV1) = 35 v 1 level 6,
    /// Older remote segments of a partition.
    RemoteSegments(RemoteSegmentsV1) = 36 v 1 level 6,
    /// A quota other than a byte rate is set or removed.
    RateQuota(RateQuotaV1) = 37 v 1 level 6,
    /// A cluster link is created or changed.
    Link(LinkV1) = 38 v 1 level 6,
    /// A cluster link is deleted.
    RemoveLink(RemoveLinkV1) = 39 v 1 level 6,
    /// A topic becomes a mirror, grows, or changes its phase.
    MirrorTopic(MirrorTopicV1) = 40 v 1 level 6,
    /// A mirror partition's leader records its progress.
    MirrorPartition(MirrorPartitionV1) = 41 v 1 level 6,
    /// A cluster link leaves topics or groups out.
    LinkExclusions(LinkExclusionsV1) = 42 v 1 level 7,
    /// A partition's records since its cutover are reconciled with the source's up to some offsets.
    LinkCheckpoint(LinkCheckpointV1) = 43 v 1 level 7,
    /// A cluster link creates an ACL.
    LinkAcl(LinkAclV1) = 44 v 1 level 9,
    /// An operator accepts, or no longer accepts, mirrors that are weaker than their source.
    LinkConsent(LinkConsentV1) = 45 v 1 level 9,
    /// A mirror that is open to all stops following its source, or follows it again.
    MirrorHold(MirrorHoldV1) = 46 v 1 level 9,
}

#[cfg(test)]
pub(crate) mod tests;
