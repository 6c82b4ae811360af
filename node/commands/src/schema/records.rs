//! Converts between JSON and records that are framed with a schema id. Only the main thread has the stack for it.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, btree_map::Entry},
    fmt,
    path::Path,
};

use seedlog_core::registry::Guid;
use seedlog_schema::Schema;
use seedlog_server::client::schemas::{RegistryClient, RegistryError, frame, unframe};
use serde_json::Value;

use super::{failure, read};
use crate::{bootstrap::CommandError, output::print_error};

const CACHED_SCHEMAS_MAX: usize = 1000;
const GUID_MAGIC: u8 = 1;

#[derive(Debug)]
pub struct Encoder {
    id: i32,
    schema: Schema,
    message: Option<String>,
}

impl Encoder {
    /// `source` is a file, which is registered for the topic's values, or else a subject.
    pub fn new(
        client: &RegistryClient,
        source: &str,
        topic: &str,
        message: Option<String>,
    ) -> Result<Self, CommandError> {
        let (id, schema) = if Path::new(source).is_file() {
            let definition = read(Path::new(source), None)?;
            let schema = client.parse(&definition)?;
            (
                client.register(&format!("{topic}-value"), &definition)?,
                schema,
            )
        } else {
            let latest = client.version(source, None).map_err(|error| {
                failure(format!(
                    "{source} is not a file, and cannot be read as a subject: {error}"
                ))
            })?;
            (latest.id, client.parse(&latest.definition)?)
        };
        Ok(Self {
            id,
            schema,
            message,
        })
    }

    pub fn encode(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        serde_json::from_slice::<Value>(json)
            .map_err(|error| format!("invalid JSON: {error}; each line must be one whole value"))?;
        let text = String::from_utf8_lossy(json);
        match self.schema.encode_text(&text, self.message.as_deref()) {
            Ok(payload) => Ok(frame(self.id, &payload)),
            Err(error) => Err(format!("the value does not match the schema: {error}")),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Decoder {
    client: RegistryClient,
    /// `None` for an id that the registry does not know.
    schemas: RefCell<BTreeMap<SchemaId, Option<Schema>>>,
    has_warned: Cell<bool>,
}

impl Decoder {
    pub(crate) fn new(client: RegistryClient) -> Self {
        Self {
            client,
            schemas: RefCell::default(),
            has_warned: Cell::new(false),
        }
    }

    /// Returns `None` for a key or value that is not framed. Some only look framed, such as a big-endian number.
    pub(crate) fn decode(
        &self,
        field: &[u8],
        header: Option<&[u8]>,
    ) -> Result<Option<String>, RegistryError> {
        // A header has what would otherwise precede the payload.
        let framed = [header.unwrap_or_default(), field].concat();
        let found = match &framed[..] {
            [GUID_MAGIC, rest @ ..] if header.is_some() => rest
                .split_first_chunk()
                .map(|(guid, payload)| (SchemaId::Guid(Guid(*guid)), payload)),
            other => unframe(other).map(|(id, payload)| (SchemaId::Number(id), payload)),
        };
        let Some((id, payload)) = found else {
            return Ok(None);
        };
        let mut schemas = self.schemas.borrow_mut();
        if schemas.len() > CACHED_SCHEMAS_MAX {
            schemas.clear();
        }
        let schema = match schemas.entry(id) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let definition = match id {
                    SchemaId::Number(id) => self.client.by_id(id)?,
                    SchemaId::Guid(guid) => self.client.by_guid(guid)?,
                };
                entry.insert(definition.map(|it| self.client.parse(&it)).transpose()?)
            }
        };
        let problem = match schema.as_ref().map(|it| it.decode_text(payload)) {
            Some(Ok(value)) => return Ok(Some(value)),
            Some(Err(error)) => format!("does not match its schema {id} ({error})"),
            None => format!("has the unknown schema id {id}"),
        };
        if !self.has_warned.replace(true) {
            print_error(format_args!(
                "warning: a key or value {problem}; all that cannot be decoded are printed unchanged"
            ));
        }
        Ok(None)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SchemaId {
    Number(i32),
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(out),
            Self::Guid(guid) => guid.fmt(out),
        }
    }
}
