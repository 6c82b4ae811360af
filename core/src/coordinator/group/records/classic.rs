//! The record of a classic group.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Decoded, Reader, Value, Writer};
use crate::coordinator::group::{ENTRY_BYTES, Id};

/// A member's protocol names with their metadata, most preferred first and without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Protocols(pub(super) Vec<(Id, Bytes)>);

impl FromIterator<(Id, Bytes)> for Protocols {
    fn from_iter<I: IntoIterator<Item = (Id, Bytes)>>(protocols: I) -> Self {
        let mut seen = BTreeSet::new();
        Self(
            protocols
                .into_iter()
                .filter(|(name, _)| seen.insert(name.clone()))
                .collect(),
        )
    }
}

impl Protocols {
    pub(crate) fn names(&self) -> impl Iterator<Item = &Id> {
        self.0.iter().map(|(name, _)| name)
    }

    /// Returns the metadata for the `selected` protocol, or else for the preferred one.
    pub(crate) fn metadata(&self, selected: Option<&str>) -> Bytes {
        let found = self.0.iter().find(|(name, _)| Some(&**name) == selected);
        found
            .or_else(|| self.0.first())
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0
            .iter()
            .map(|(name, metadata)| 128 + name.len() + metadata.len())
            .sum()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    pub(crate) instance_id: Option<Id>,
    pub(crate) client_id: Id,
    pub(crate) client_host: Id,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// Only the group's selected protocol is stored.
    pub(crate) protocols: Protocols,
    pub(crate) assignment: Bytes,
}

impl ClassicMember {
    pub(crate) fn bytes(&self) -> usize {
        let names = self.client_id.len() + self.instance_id.as_deref().map_or(0, str::len);
        ENTRY_BYTES + names + self.protocols.bytes() + self.assignment.len()
    }
}

/// `GroupMetadataValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupMetadata {
    /// Empty in a group that only stores offsets.
    pub(crate) protocol_type: Id,
    pub(crate) generation: i32,
    pub(crate) protocol: Option<Id>,
    /// A group that is stored with members but without a leader must rebalance.
    pub(crate) leader: Option<Id>,
    pub(crate) state_timestamp: i64,
    pub(crate) members: BTreeMap<Id, ClassicMember>,
}

impl Value for GroupMetadata {
    fn encode(&self) -> Bytes {
        let mut writer = Writer::new(3, false);
        writer.string(&self.protocol_type);
        writer.i32(self.generation);
        writer.nullable_string(self.protocol.as_deref());
        writer.nullable_string(self.leader.as_deref());
        writer.i64(self.state_timestamp);
        writer.array(self.members.iter(), |writer, (id, member)| {
            writer.string(id);
            writer.nullable_string(member.instance_id.as_deref());
            writer.string(&member.client_id);
            writer.string(&member.client_host);
            writer.i32(member.rebalance_timeout_ms);
            writer.i32(member.session_timeout_ms);
            writer.bytes(&member.protocols.metadata(self.protocol.as_deref()));
            writer.bytes(&member.assignment);
        });
        writer.finish()
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, version) = Reader::value(bytes, 4)?;
        let mut group = Self {
            protocol_type: reader.id()?,
            generation: reader.i32()?,
            protocol: reader.nullable_id()?,
            leader: reader.nullable_id()?,
            state_timestamp: if version >= 2 { reader.i64()? } else { -1 },
            members: BTreeMap::new(),
        };
        let protocol = group.protocol.clone().unwrap_or_default();
        group.members = reader.array(|reader| {
            let id = reader.id()?;
            let mut member = ClassicMember {
                instance_id: if version >= 3 {
                    reader.nullable_id()?
                } else {
                    None
                },
                client_id: reader.id()?,
                client_host: reader.id()?,
                rebalance_timeout_ms: if version >= 1 { reader.i32()? } else { -1 },
                session_timeout_ms: reader.i32()?,
                protocols: Protocols(vec![(protocol.clone(), reader.bytes()?)]),
                assignment: reader.bytes()?,
            };
            if member.rebalance_timeout_ms == -1 {
                member.rebalance_timeout_ms = member.session_timeout_ms;
            }
            reader.end()?;
            Ok((id, member))
        })?;
        reader.end()?;
        Ok(group)
    }
}
