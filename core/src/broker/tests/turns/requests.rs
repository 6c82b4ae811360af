//! Encodes a request of any API from its schema and a line such as `Metadata Topics.Name=orders`.
//!
//! A key is `Field` or `Parent.Field`. A value is text, a number, a list with commas, `null`, or `-` for an empty list. A topic's
//! name stands for its id. An array of structs has one element for each value of its `Parent.Name`, or else one. Other
//! fields without a value are null, empty or 0.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};

use crate::{
    controller::image::MetadataImage,
    ids::Uuid,
    protocol::{
        ApiKey,
        schema::{Field, Kind, request_fields},
    },
};

pub(super) type Values = BTreeMap<String, String>;

pub(super) fn values(line: &str) -> Values {
    let pairs = line
        .split_whitespace()
        .filter_map(|word| word.split_once('='));
    (pairs.map(|(key, value)| (key.to_owned(), value.to_owned()))).collect()
}

pub(super) struct Encoder<'a> {
    pub(super) api: ApiKey,
    pub(super) version: i16,
    /// The first that has a field wins.
    pub(super) values: [&'a Values; 2],
    pub(super) image: &'a MetadataImage,
    pub(super) bytes: Vec<u8>,
}

impl<'a> Encoder<'a> {
    /// Returns the frame without its length.
    pub(super) fn frame(mut self, correlation_id: i32) -> Bytes {
        self.bytes.put_i16(self.api.key());
        self.bytes.put_i16(self.version);
        self.bytes.put_i32(correlation_id);
        self.bytes.put_slice(b"\0\x04test");
        self.no_tags();
        self.fields(
            "",
            None,
            request_fields(self.api).expect("the API has a schema"),
        );
        self.bytes.into()
    }

    fn fields(&mut self, parent: &str, name: Option<&str>, fields: &[Field]) {
        for field in fields {
            if field.is_in(self.version) && field.tag.is_none() {
                let keys = [format!("{parent}.{}", field.name), field.name.to_owned()];
                let find = |values: &'a Values| keys.iter().find_map(|key| values.get(key));
                let value = self.values.into_iter().find_map(find);
                let name = name.filter(|_| field.name == "Name");
                self.field(field, name.or_else(|| value.map(String::as_str)));
            }
        }
        self.no_tags();
    }

    fn field(&mut self, field: &Field, value: Option<&str>) {
        let is_null = field.is_nullable_in(self.version) && value.is_none_or(|it| it == "null");
        let text = value.filter(|it| *it != "-").unwrap_or_default();
        let element = match field.kind {
            Kind::Struct(_) if is_null => return self.bytes.put_i8(-1),
            Kind::Struct(fields) => return self.fields(field.name, None, fields),
            Kind::Structs { .. } if value == Some("null") => return self.length(None, 4),
            Kind::Structs { .. } if value == Some("-") => return self.length(Some(0), 4),
            Kind::Structs { fields, .. } => {
                let names = self.values[0].get(&format!("{}.Name", field.name));
                let names = Vec::from_iter(names.iter().flat_map(|it| it.split(',').map(Some)));
                let names = if names.is_empty() { vec![None] } else { names };
                self.length(Some(names.len()), 4);
                return (names.into_iter()).for_each(|name| self.fields(field.name, name, fields));
            }
            Kind::String if is_null => return self.length(None, 2),
            _ if is_null => return self.length(None, 4),
            Kind::Int8s => Kind::Int8,
            Kind::Int16s => Kind::Int16,
            Kind::Int32s => Kind::Int32,
            Kind::Int64s => Kind::Int64,
            Kind::Uuids => Kind::Uuid,
            Kind::Strings => Kind::String,
            ref kind => return self.scalar(kind, text),
        };

        let items: Vec<&str> = text.split_terminator(',').collect();
        self.length(Some(items.len()), 4);
        items.into_iter().for_each(|it| self.scalar(&element, it));
    }

    fn scalar(&mut self, kind: &Kind, text: &str) {
        // The schemas have no type for a double.
        let number = || match text {
            "" => 0,
            _ if text.contains('.') => text.parse::<f64>().unwrap().to_bits().cast_signed(),
            _ => text
                .parse()
                .unwrap_or_else(|_| panic!("{text} is no number")),
        };
        match kind {
            Kind::Int8 => self.bytes.put_int(number(), 1),
            Kind::Int16 => self.bytes.put_int(number(), 2),
            Kind::Int32 => self.bytes.put_int(number(), 4),
            Kind::Int64 => self.bytes.put_i64(number()),
            Kind::Uuid => {
                let other = || Uuid([text.bytes().next().unwrap_or(0); 16]);
                let id = self.image.topic(text).map_or_else(other, |it| it.id());
                self.bytes.put_slice(&id.0);
            }
            _ => {
                let width = if matches!(kind, Kind::String) { 2 } else { 4 };
                self.length(Some(text.len()), width);
                self.bytes.put_slice(text.as_bytes());
            }
        }
    }

    fn length(&mut self, len: Option<usize>, width: usize) {
        if !self.api.is_flexible(self.version) {
            return self.bytes.put_int(len.map_or(-1, |it| it as i64), width);
        }
        let mut rest = len.map_or(0, |it| it + 1);
        while rest >= 0x80 {
            self.bytes.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.bytes.put_u8(rest as u8);
    }

    fn no_tags(&mut self) {
        if self.api.is_flexible(self.version) {
            self.bytes.put_u8(0);
        }
    }
}
