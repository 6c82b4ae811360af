//! The binary encoding, through `apache-avro`.
//!
//! The crate gets a schema with the same encoding, generated names, and no defaults or logical types. An enum is a
//! record of its index. A map is a record of an array of entries, because the crate writes maps in random order, and
//! equal keys of Kafka records must have equal bytes.

use std::mem;

use apache_avro::{
    Schema, reader::datum::GenericDatumReader, types::Value as Datum, util,
    writer::datum::GenericDatumWriter,
};
use serde_json::{Value, json};

use super::types::{Id, Kind, Types};
use crate::{
    Error,
    limits::{self, Budget},
};

const DECODED_BYTES_MAX: usize = 128 << 20;

/// The crate's decoder recurses up to four times for a level, and takes 35 kB of stack each time when unoptimised.
const RECORD_DEPTH_MAX: usize = 40;

pub(super) fn parse(types: &Types) -> Result<Schema, Error> {
    let mut layout = Layout {
        types,
        seen: vec![false; types.all.len()],
        budget: Budget::default(),
    };
    Schema::parse(layout.schema(types.root, 0)?).map_err(Error::new)
}

pub(super) fn write(schema: &Schema, datum: Datum) -> Result<Vec<u8>, Error> {
    let writer = GenericDatumWriter::builder(schema).validate(false).build();
    writer
        .and_then(|writer| writer.write_value_to_vec(datum))
        .map_err(Error::new)
}

pub(super) fn read(schema: &Schema, mut payload: &[u8]) -> Result<Datum, Error> {
    // The first call in a process sets these limits.
    util::max_allocation_bytes(DECODED_BYTES_MAX);
    util::max_decode_recursion_depth(4 * (RECORD_DEPTH_MAX + 1));
    let reader = GenericDatumReader::builder(schema).build();
    let datum = reader
        .and_then(|reader| reader.read_value(&mut payload))
        .map_err(Error::new)?;
    if !payload.is_empty() {
        return Err(Error::new(format!(
            "{} bytes follow the end of the record",
            payload.len()
        )));
    }
    Ok(datum)
}

pub(super) fn check_record_depth(depth: usize) -> Result<(), Error> {
    if depth > RECORD_DEPTH_MAX {
        return Err(Error::new(format!(
            "the record exceeds the limit of {RECORD_DEPTH_MAX} nested levels"
        )));
    }
    Ok(())
}

pub(super) fn tuple(fields: impl IntoIterator<Item = Datum>) -> Datum {
    Datum::Record(
        fields
            .into_iter()
            .enumerate()
            .map(|(index, datum)| (format!("f{index}"), datum))
            .collect(),
    )
}

fn tuple_schema(name: &str, fields: Vec<Value>) -> Value {
    let fields = fields.into_iter().enumerate().map(|(index, schema)| {
        Value::from_iter([("name", format!("f{index}").into()), ("type", schema)])
    });
    Value::from_iter([
        ("type", "record".into()),
        ("name", name.into()),
        ("fields", fields.collect::<Value>()),
    ])
}

fn array_schema(items: Value) -> Value {
    Value::from_iter([("type", "array".into()), ("items", items)])
}

struct Layout<'a> {
    types: &'a Types,
    seen: Vec<bool>,
    budget: Budget,
}

impl Layout<'_> {
    fn schema(&mut self, id: Id, depth: usize) -> Result<Value, Error> {
        limits::check_depth(depth)?;
        // The crate's parser copies a type for each record that encloses it.
        (0..=8 * depth).try_for_each(|_| self.budget.step(depth))?;
        let name = format!("t{id}");
        if mem::replace(&mut self.seen[id], true) {
            return Ok(name.into());
        }
        let node = &self.types[id];
        let children = node
            .children()
            .into_iter()
            .map(|child| self.schema(child, depth + 1));
        let mut children = children.collect::<Result<Vec<_>, _>>()?;
        Ok(match node.kind {
            Kind::Union(_) => children.into(),
            Kind::Record { .. } => tuple_schema(&name, children),
            Kind::Enum { .. } => tuple_schema(&name, vec!["long".into()]),
            Kind::Fixed(size) => json!({"type": "fixed", "name": name, "size": size}),
            Kind::Array(_) => array_schema(children.remove(0)),
            Kind::Map(_) => {
                children.insert(0, "string".into());
                tuple_schema(
                    &name,
                    vec![array_schema(tuple_schema(&format!("e{id}"), children))],
                )
            }
            _ => node.keyword().into(),
        })
    }
}
