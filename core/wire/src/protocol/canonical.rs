//! Rewrites a message that Kafka accepts and the wire crate would reject into its canonical encoding.
//!
//! Only irregular messages pay for this copy, and only after they have passed the schema's checks and limits.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    reader::{Read, Reader},
    schema::{Field, Kind, check_field},
};

/// Returns the message with valid UTF-8, plain nulls and ascending tags. Unknown tags are dropped.
pub(super) fn rewrite(fields: &[Field], reader: &mut Reader<'_>, version: i16) -> Read<Bytes> {
    let mut writer = Writer::new(reader, version);
    writer.fields(fields, reader)?;
    Ok(writer.out.freeze())
}

struct Writer {
    out: BytesMut,
    version: i16,
    flexible: bool,
}

impl Writer {
    fn new(reader: &Reader<'_>, version: i16) -> Self {
        Self {
            out: BytesMut::new(),
            version,
            flexible: reader.is_flexible(),
        }
    }

    fn fields(&mut self, fields: &[Field], reader: &mut Reader<'_>) -> Read<()> {
        let version = self.version;
        let present = || fields.iter().filter(|field| field.is_in(version));
        for field in present().filter(|field| field.tag.is_none()) {
            self.field(field, reader)?;
        }
        if !self.flexible {
            return Ok(());
        }
        let mut tags = BTreeMap::new();
        reader.tags(|reader, tag| {
            let Some(field) = present().find(|field| field.tag == Some(tag)) else {
                return Ok(false);
            };
            let mut content = Self::new(reader, version);
            content.field(field, reader)?;
            tags.insert(tag, content.out);
            Ok(true)
        })?;
        self.varint(tags.len());
        for (tag, content) in tags {
            self.varint(tag as usize);
            self.varint(content.len());
            self.out.put(content);
        }
        Ok(())
    }

    fn field(&mut self, field: &Field, reader: &mut Reader<'_>) -> Read<()> {
        let name = field.name;
        match field.kind {
            Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 | Kind::Uuid => {
                let start = reader.position();
                check_field(field, reader, self.version)?;
                self.out.put(reader.read_since(start));
            }
            Kind::String => self.string(name, reader)?,
            Kind::Bytes => {
                let bytes = reader.nullable_bytes(name)?;
                self.length(bytes.as_ref().map(Bytes::len), 4);
                self.out.put(bytes.unwrap_or_default());
            }
            Kind::Int8s => self.scalars(name, 1, reader)?,
            Kind::Int16s => self.scalars(name, 2, reader)?,
            Kind::Int32s => self.scalars(name, 4, reader)?,
            Kind::Int64s => self.scalars(name, 8, reader)?,
            Kind::Uuids => self.scalars(name, 16, reader)?,
            Kind::Strings => {
                for _ in 0..self.count(name, reader)? {
                    self.string(name, reader)?;
                }
            }
            Kind::Structs { fields, .. } => {
                for _ in 0..self.count(name, reader)? {
                    self.fields(fields, reader)?;
                }
            }
            Kind::Struct(fields) if !field.is_nullable_in(self.version) => {
                self.fields(fields, reader)?
            }
            Kind::Struct(_) if reader.i8(name)? < 0 => self.out.put_i8(-1),
            Kind::Struct(fields) => {
                self.out.put_i8(1);
                self.fields(fields, reader)?;
            }
        }
        Ok(())
    }

    fn string(&mut self, name: &'static str, reader: &mut Reader<'_>) -> Read<()> {
        let text = reader.nullable_string(name)?;
        self.length(text.as_ref().map(|text| text.len()), 2);
        self.out.put_slice(text.unwrap_or_default().as_bytes());
        Ok(())
    }

    fn scalars(&mut self, name: &'static str, width: usize, reader: &mut Reader<'_>) -> Read<()> {
        let count = self.count(name, reader)?;
        let start = reader.position();
        reader.skip(name, count * width)?;
        self.out.put(reader.read_since(start));
        Ok(())
    }

    fn count(&mut self, name: &'static str, reader: &mut Reader<'_>) -> Read<usize> {
        let count = reader.nullable_count(name, 0)?.map(|count| count as usize);
        self.length(count, 4);
        Ok(count.unwrap_or(0))
    }

    /// Writes a length, which takes `width` bytes unless the version is flexible.
    fn length(&mut self, length: Option<usize>, width: usize) {
        if self.flexible {
            self.varint(length.map_or(0, |length| length + 1));
        } else {
            self.out
                .put_uint(length.map_or(u64::MAX, |length| length as u64), width);
        }
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.out.put_u8(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.out.put_u8(value.to_le_bytes()[0]);
    }
}
