//! Commands to the leader of `_schemas`, and its replies.
//!
//! Kafka has no such API, so they travel as a tagged field of an empty ReadShareGroupState request, which only brokers may send.
//! The encoding is JSON, so a later release may add variants and optional fields, but may rename nothing.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Code, Config, Content, Digest, Error, Guid, Mode, Subject, Version};
use crate::protocol::{
    RequestBody, ResponseBody,
    balancing::{tagged, untagged},
    messages::{ReadShareGroupStateRequestData, ReadShareGroupStateResponseData},
};

const COMMAND_BYTES_MAX: usize = 16 << 20;

/// Where a subject may be omitted, the empty name stands for the global settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Gets [`Reply::Subject`].
    Subject(String),
    /// Gets [`Reply::Subjects`]: the next page in name order, which is empty at the end.
    Subjects { prefix: String, after: String },
    /// Gets [`Reply::Schema`] by id. A deposed leader may respond with a schema that was deleted permanently.
    Schema(i32),
    /// Gets [`Reply::Uses`] of an id.
    Uses(i32),
    /// Gets [`Reply::Numbers`]: the ids of the live schemas that refer to a version.
    Referrers { subject: String, version: i32 },
    /// Gets [`Reply::Registered`] or [`Reply::Stale`].
    Register(Box<Registration>),
    /// Deletes one version or all, and gets their [`Reply::Numbers`].
    Delete {
        subject: String,
        version: Option<i32>,
        is_permanent: bool,
    },
    /// Merges or removes a config, and gets the previous [`Reply::Subject`].
    SetConfig {
        subject: String,
        config: Option<Config>,
    },
    /// Sets or removes a mode, and gets the previous [`Reply::Subject`].
    SetMode {
        subject: String,
        mode: Option<Mode>,
        force: bool,
    },
    /// Like [`Self::Schema`], but gets [`Reply::Found`]. The subject, which may be empty, is that of the record to decode.
    Lookup { id: i32, subject: String },
    /// Gets [`Reply::Numbers`]: the lowest ids with a GUID. A deposed leader may respond.
    Ids(Guid),
    /// Gets [`Reply::Version`]. A deposed leader may respond, and a soft delete may be uncommitted.
    Version { subject: String, version: i32 },
    /// Like [`Self::Subjects`], with at most `limit` of them.
    Page {
        prefix: String,
        after: String,
        limit: u32,
    },
    /// Like [`Self::Referrers`], with the soft-deleted schemas.
    AllReferrers { subject: String, version: i32 },
    /// Fails unless the registry has never been used. Then it stops taking schemas, so that a cluster link can replace its topic.
    #[doc(hidden)]
    Vacate { is_dry_run: bool },
}

/// A schema that the sender has found valid and compatible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub subject: String,
    pub content: Content,
    /// The [`Subject::stamp`] that the sender saw.
    pub stamp: Digest,
    /// The id that each reference resolved to.
    pub reference_ids: Vec<i32>,
    /// Needs [`Mode::Import`].
    pub id: Option<i32>,
    pub version: Option<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    Subject(Subject),
    Subjects(Vec<Subject>),
    Schema {
        content: Content,
        /// Some of its subjects.
        subjects: Vec<String>,
        max_id: i32,
    },
    Uses(Vec<(String, Version)>),
    Numbers(Vec<i32>),
    Registered {
        id: i32,
        version: i32,
    },
    /// The subject or a reference has changed since the sender's check.
    Stale,
    Found {
        content: Content,
        /// Some of its versions, starting with that of the given subject.
        uses: Vec<(String, Version)>,
        max_id: i32,
    },
    Version(Version),
}

pub type Outcome = Result<Reply, Error>;

/// What the receiver of a command does with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hop {
    Forward = 0,
    Execute = 1,
    /// Responds at once: with a committed schema or version, or else with [`Reply::Stale`].
    Peek = 2,
}

impl Command {
    /// Returns a request of version 0 for any broker.
    pub fn to_request(&self) -> ReadShareGroupStateRequestData {
        carry(Hop::Forward, self)
    }

    /// Returns `None` if the outcome is unknown.
    pub fn outcome(response: &ReadShareGroupStateResponseData) -> Option<Outcome> {
        serde_json::from_slice(&untagged(&response._unknown_tagged_fields)?).ok()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(Some(bytes).filter(|it| it.len() <= COMMAND_BYTES_MAX)?).ok()
    }

    /// Returns whether consumers need it to decode records, so that it starts as a [`Hop::Peek`].
    pub(crate) const fn is_lookup(&self) -> bool {
        matches!(
            self,
            Self::Schema(_) | Self::Lookup { .. } | Self::Ids(_) | Self::Version { .. }
        )
    }

    /// Returns whether a second execution is harmless. The others could undo a change that was acknowledged in between.
    pub(crate) const fn is_repeatable(&self) -> bool {
        !matches!(
            self,
            Self::Delete { .. } | Self::SetConfig { .. } | Self::SetMode { .. }
        )
    }
}

/// Later releases recognise this text, so it must not change.
pub(crate) fn unknown_command() -> Error {
    Code::Store.because("The leader of _schemas cannot decode the command.")
}

pub(crate) fn carry(hop: Hop, command: &Command) -> ReadShareGroupStateRequestData {
    ReadShareGroupStateRequestData {
        _unknown_tagged_fields: tagged([&[hop as u8], &command.encode()[..]].concat()),
        ..Default::default()
    }
}

/// Returns the encoded command of a request that carries one.
pub(crate) fn carried(request: &RequestBody) -> Option<(Hop, Bytes)> {
    let RequestBody::ReadShareGroupState(request) = request else {
        return None;
    };
    let data = untagged(&request._unknown_tagged_fields).filter(|_| request.topics.is_empty())?;
    let hop = *[Hop::Forward, Hop::Execute, Hop::Peek].get(usize::from(*data.first()?))?;
    Some((hop, data.slice(1..)))
}

pub(crate) fn to_response(outcome: Option<&Outcome>) -> ResponseBody {
    ReadShareGroupStateResponseData {
        _unknown_tagged_fields: outcome.map(|it| tagged(encode(it))).unwrap_or_default(),
        ..Default::default()
    }
    .into()
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("no type has a map")
}
