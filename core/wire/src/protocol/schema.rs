//! Validates a message against its schema, without allocating, before the wire crate decodes it.
//!
//! The wire crate reads null as empty, has no size limits and names no field in errors. This pass rejects the same messages as
//! Kafka, bounds memory and names the invalid field.

use bytes::Bytes;

use super::{
    Fault, canonical,
    reader::{FieldFault, Read, Reader},
};

#[derive(Debug)]
pub struct Schema {
    pub(super) fields: &'static [Field],
}

/// Returns the fields of a request; `None` for Produce and Fetch, which have their own decoders.
pub fn request_fields(api: super::ApiKey) -> Option<&'static [Field]> {
    let (_, schema) = super::request::SCHEMAS
        .iter()
        .find(|(known, _)| *known == api)?;
    Some(schema.fields)
}

/// One field, in wire order.
#[derive(Debug)]
pub struct Field {
    pub name: &'static str,
    pub kind: Kind,
    pub(super) from: i16,
    pub(super) until: i16,
    pub(super) nullable_from: i16,
    /// The tag number, if this is a tagged field.
    pub tag: Option<u32>,
}

/// The type of a field.
#[derive(Debug)]
pub enum Kind {
    Int8,
    Int16,
    Int32,
    Int64,
    Uuid,
    Uuids,
    String,
    Bytes,
    Int8s,
    Int16s,
    Int32s,
    Int64s,
    Strings,
    /// One struct.
    Struct(&'static [Field]),
    /// An array of structs, with the bytes that one takes in memory.
    Structs {
        fields: &'static [Field],
        element_bytes: usize,
    },
}

/// A field of all versions that is never null.
pub const fn field(name: &'static str, kind: Kind) -> Field {
    Field {
        name,
        kind,
        from: 0,
        until: i16::MAX,
        nullable_from: i16::MAX,
        tag: None,
    }
}

/// An array of structs that the wire crate keeps as `T`.
pub const fn structs<T>(name: &'static str, fields: &'static [Field]) -> Field {
    field(
        name,
        Kind::Structs {
            fields,
            element_bytes: size_of::<T>(),
        },
    )
}

impl Field {
    /// Limits the field to `version` and later.
    pub const fn from(mut self, version: i16) -> Self {
        self.from = version;
        self
    }

    /// Limits the field to `version` and earlier.
    pub const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    /// Allows null in `version` and later.
    pub const fn nullable_from(mut self, version: i16) -> Self {
        self.nullable_from = version;
        self
    }

    /// Moves the field to the tagged ones.
    pub const fn tagged(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    /// Returns whether `version` has the field.
    pub const fn is_in(&self, version: i16) -> bool {
        self.from <= version && version <= self.until
    }

    /// Returns whether `version` allows null.
    pub const fn is_nullable_in(&self, version: i16) -> bool {
        version >= self.nullable_from
    }
}

impl Schema {
    /// Checks a message body and only then lets the wire crate decode it. Trailing bytes are ignored, as by Kafka.
    pub(super) fn decode<T>(
        &self,
        reader: &mut Reader<'_>,
        version: i16,
        read: fn(&mut Bytes, i16) -> kacrab_protocol::Result<T>,
    ) -> Read<T> {
        let mut bytes = self.check(reader, version)?;
        match read(&mut bytes, version) {
            Ok(message) if bytes.is_empty() => Ok(message),
            _ => Err(FieldFault::new("message", Fault::Codec)),
        }
    }

    /// Returns the body in its canonical form.
    fn check(&self, reader: &mut Reader<'_>, version: i16) -> Read<Bytes> {
        let mut start = reader.clone();
        check_struct(self.fields, reader, version)?;
        if reader.is_irregular() {
            canonical::rewrite(self.fields, &mut start, version)
        } else {
            Ok(reader.read_since(start.position()))
        }
    }
}

fn check_struct(fields: &[Field], reader: &mut Reader<'_>, version: i16) -> Read<()> {
    for field in fields {
        if field.is_in(version) && field.tag.is_none() {
            check_field(field, reader, version)?;
        }
    }
    reader.tags(|reader, tag| {
        let known = |field: &&Field| field.is_in(version) && field.tag == Some(tag);
        match fields.iter().find(known) {
            Some(field) => check_field(field, reader, version).map(|()| true),
            None if fields.iter().any(|field| field.tag == Some(tag)) => {
                Err(FieldFault::new("tagged fields", Fault::TagVersion(tag)))
            }
            None => Ok(false),
        }
    })
}

pub(super) fn check_field(field: &Field, reader: &mut Reader<'_>, version: i16) -> Read<()> {
    let name = field.name;
    let nullable = field.is_nullable_in(version);
    match field.kind {
        Kind::Int8 => reader.skip(name, 1),
        Kind::Int16 => reader.skip(name, 2),
        Kind::Int32 => reader.skip(name, 4),
        Kind::Int64 => reader.skip(name, 8),
        Kind::Uuid => reader.skip(name, 16),
        Kind::String => reader.skip_string(name, nullable),
        Kind::Bytes => match reader.nullable_bytes(name)? {
            None if !nullable => Err(FieldFault::new(name, Fault::Null)),
            _ => Ok(()),
        },
        // A nullable struct starts with a byte that is negative for null.
        Kind::Struct(_) if nullable && reader.i8(name)? < 0 => Ok(()),
        Kind::Struct(fields) => check_struct(fields, reader, version),
        Kind::Int8s => skip_each(reader, name, 1, nullable),
        Kind::Int16s => skip_each(reader, name, 2, nullable),
        Kind::Int32s => skip_each(reader, name, 4, nullable),
        Kind::Int64s => skip_each(reader, name, 8, nullable),
        Kind::Uuids => skip_each(reader, name, 16, nullable),
        Kind::Strings => {
            let count = count(
                reader,
                name,
                size_of::<kacrab_protocol::KafkaString>(),
                nullable,
            )?;
            for _ in 0..count {
                reader.skip_string(name, false)?;
            }
            Ok(())
        }
        Kind::Structs {
            fields,
            element_bytes,
        } => {
            let count = count(reader, name, element_bytes, nullable)?;
            for _ in 0..count {
                check_struct(fields, reader, version)?;
            }
            Ok(())
        }
    }
}

fn skip_each(
    reader: &mut Reader<'_>,
    name: &'static str,
    element_bytes: usize,
    nullable: bool,
) -> Read<()> {
    let count = count(reader, name, element_bytes, nullable)?;
    for _ in 0..count {
        reader.skip(name, element_bytes)?;
    }
    Ok(())
}

fn count(
    reader: &mut Reader<'_>,
    name: &'static str,
    element_bytes: usize,
    nullable: bool,
) -> Read<u32> {
    if nullable {
        reader
            .nullable_count(name, element_bytes)
            .map(Option::unwrap_or_default)
    } else {
        reader.count(name, element_bytes)
    }
}
