//! Commands to the leader of `_schemas`, and its replies.
//!
//! They travel in a [`RegistryRequest`] and a [`RegistryResponse`].
//! The encoding is JSON, so a later release may add variants and optional fields, but may rename nothing.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Code, Config, Content, Digest, Error, Guid, Mode, Subject, Version};
use crate::protocol::{
    RequestBody, ResponseBody,
    messages::{ReadShareGroupStateRequestData, ReadShareGroupStateResponseData},
    private::{Carrier, Hop, RegistryRequest, RegistryResponse},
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

impl Command {
    /// Returns a request of version 0 for any broker.
    pub fn to_request(&self) -> ReadShareGroupStateRequestData {
        carry(Hop::Forward, self)
    }

    /// Returns `None` if the outcome is unknown.
    pub fn outcome(response: &ReadShareGroupStateResponseData) -> Option<Outcome> {
        let RegistryResponse(outcome) = response.payload()?;
        serde_json::from_slice(&outcome).ok()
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
    let command = command.encode().into();
    ReadShareGroupStateRequestData::default().with_payload(&RegistryRequest { hop, command })
}

/// Returns the encoded command of a request that carries one.
pub(crate) fn carried(request: &RequestBody) -> Option<(Hop, Bytes)> {
    let RequestBody::ReadShareGroupState(request) = request else {
        return None;
    };
    let RegistryRequest { hop, command } = request.payload()?;
    request.topics.is_empty().then_some((hop, command))
}

pub(crate) fn to_response(outcome: Option<&Outcome>) -> ResponseBody {
    let payload = outcome.map(|outcome| RegistryResponse(encode(outcome).into()));
    ReadShareGroupStateResponseData::default()
        .with_optional_payload(payload.as_ref())
        .into()
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("no type has a map")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills in the parts that several cases share.
    fn expanded(json: &str) -> String {
        let parts = [
            (
                "SUBJECT",
                r#"{"name":"s","versions":[VERSION],"own":SETTINGS,"global":SETTINGS}"#,
            ),
            ("SETTINGS", r#"{"config":CONFIG,"mode":"IMPORT"}"#),
            ("CONFIG", r#"{"compatibility":"FULL","normalize":true}"#),
            (
                "VERSION",
                r#"{"number":1,"id":2,"is_deleted":false,"digest":DIGEST}"#,
            ),
            ("DIGEST", &format!("[{}]", ["1"; 32].join(","))),
            (
                "CONTENT",
                r#"{"schema_type":"AVRO","text":"x","references":[REFERENCE],"annotations":[["a","b"]]}"#,
            ),
            ("REFERENCE", r#"{"name":"n","subject":"s","version":1}"#),
        ];
        parts.iter().fold(json.to_owned(), |json, (name, part)| {
            json.replace(name, part)
        })
    }

    #[test]
    fn commands_keep_their_json() {
        let cases = [
            r#"{"Subject":"s"}"#,
            r#"{"Subjects":{"prefix":"p","after":"a"}}"#,
            r#"{"Schema":1}"#,
            r#"{"Uses":1}"#,
            r#"{"Referrers":{"subject":"s","version":1}}"#,
            r#"{"Register":{"subject":"s","content":CONTENT,"stamp":DIGEST,"reference_ids":[1],"id":2,"version":3}}"#,
            r#"{"Delete":{"subject":"s","version":1,"is_permanent":true}}"#,
            r#"{"SetConfig":{"subject":"s","config":CONFIG}}"#,
            r#"{"SetMode":{"subject":"s","mode":"READONLY","force":true}}"#,
            r#"{"Lookup":{"id":1,"subject":"s"}}"#,
            r#"{"Ids":[1,1,1,1,1,1,1,1,1,1,1,1,1,1,1,1]}"#,
            r#"{"Version":{"subject":"s","version":1}}"#,
            r#"{"Page":{"prefix":"p","after":"a","limit":1}}"#,
            r#"{"AllReferrers":{"subject":"s","version":1}}"#,
            r#"{"Vacate":{"is_dry_run":true}}"#,
        ];
        for json in cases.map(expanded) {
            let command = Command::decode(json.as_bytes()).expect(&json);
            assert_eq!(String::from_utf8(command.encode()).unwrap(), json);
        }
    }

    #[test]
    fn outcomes_keep_their_json() {
        let cases = [
            r#"{"Ok":{"Subject":SUBJECT}}"#,
            r#"{"Ok":{"Subjects":[SUBJECT]}}"#,
            r#"{"Ok":{"Schema":{"content":CONTENT,"subjects":["s"],"max_id":1}}}"#,
            r#"{"Ok":{"Uses":[["s",VERSION]]}}"#,
            r#"{"Ok":{"Numbers":[1]}}"#,
            r#"{"Ok":{"Registered":{"id":1,"version":2}}}"#,
            r#"{"Ok":"Stale"}"#,
            r#"{"Ok":{"Found":{"content":CONTENT,"uses":[["s",VERSION]],"max_id":1}}}"#,
            r#"{"Ok":{"Version":VERSION}}"#,
            r#"{"Err":{"code":40401,"message":"x"}}"#,
        ];
        for json in cases.map(expanded) {
            let outcome: Outcome = serde_json::from_str(&json).expect(&json);
            assert_eq!(String::from_utf8(encode(&outcome)).unwrap(), json);
        }
    }
}
