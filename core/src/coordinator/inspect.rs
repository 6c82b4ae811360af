//! Decodes the records of the coordinators' topics for `seedlog dump`.

use std::fmt::Debug;

use super::{group, share, txn};

/// A field of a decoded record.
#[derive(Debug)]
pub enum RecordField {
    /// An integer.
    Number(i64),
    /// Text, which may come from a client.
    Text(String),
}

#[derive(Default)]
pub(super) struct Fields(Vec<(&'static str, RecordField)>);

impl Fields {
    pub(super) fn number(mut self, name: &'static str, value: impl Into<i64>) -> Self {
        self.0.push((name, RecordField::Number(value.into())));
        self
    }

    pub(super) fn text(mut self, name: &'static str, value: &str) -> Self {
        self.0.push((name, RecordField::Text(value.to_owned())));
        self
    }

    pub(super) fn debug(self, name: &'static str, value: &dyn Debug) -> Self {
        self.text(name, &format!("{value:?}"))
    }
}

/// Returns `None` for another topic, an unknown record type or a malformed record.
#[must_use]
pub fn decode_internal_record(
    topic: &str,
    key: &[u8],
    value: Option<&[u8]>,
) -> Option<Vec<(&'static str, RecordField)>> {
    let fields = match topic {
        "__consumer_offsets" => group::records::inspect(key, value),
        "__transaction_state" => txn::inspect(key, value),
        "__share_group_state" => share::inspect(key, value),
        _ => None,
    };
    fields.map(|it| it.0)
}
