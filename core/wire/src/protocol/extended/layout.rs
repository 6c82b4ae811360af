//! Derives the codec of one flexible version from a list of fields.

use bytes::{Bytes, BytesMut};
use kacrab_protocol::{self as wire, KafkaString, KafkaUuid, RawTaggedField, Result};

/// Kafka's tags are positive 32-bit integers, so none reaches this.
const FIRST_RESERVED_TAG: u32 = u32::MAX - 15;

pub(super) trait Layout: Sized {
    fn get(buffer: &mut Bytes) -> Result<Self>;
    fn put(&self, buffer: &mut BytesMut) -> Result<()>;

    fn to_bytes(&self) -> Result<Bytes> {
        let mut buffer = BytesMut::new();
        self.put(&mut buffer)?;
        Ok(buffer.freeze())
    }
}

/// A field that its struct lacks. It is stored only if it differs from its default.
pub(super) struct Added<T> {
    tag: u32,
    default: fn() -> T,
}

impl<T: Layout + PartialEq> Added<T> {
    pub(super) const fn new(number: u32, default: fn() -> T) -> Self {
        Self {
            tag: FIRST_RESERVED_TAG + number,
            default,
        }
    }

    pub(super) fn value(&self, tags: &[RawTaggedField]) -> T {
        let field = tags.iter().find(|field| field.tag == self.tag);
        field
            .and_then(|field| T::get(&mut field.data.clone()).ok())
            .unwrap_or_else(self.default)
    }

    pub(super) fn set(&self, tags: &mut Vec<RawTaggedField>, value: &T) -> Result<()> {
        tags.retain(|field| field.tag != self.tag);
        if *value != (self.default)() {
            tags.reserve_exact(1);
            tags.push(RawTaggedField {
                tag: self.tag,
                data: value.to_bytes()?,
            });
        }
        Ok(())
    }
}

pub(super) fn without_reserved(mut tags: Vec<RawTaggedField>) -> Vec<RawTaggedField> {
    tags.retain(|field| field.tag < FIRST_RESERVED_TAG);
    tags.sort_by_key(|field| field.tag);
    tags
}

/// Takes each struct's fields in wire order, with the [`Added`] ones in brackets, and optionally a check before encoding.
macro_rules! layout {
    (@get $it:ident $buffer:ident [$added:ident]) => { $added.set(&mut $it._unknown_tagged_fields, &Layout::get($buffer)?)? };
    (@get $it:ident $buffer:ident $field:ident) => { $it.$field = Layout::get($buffer)? };
    (@put $it:ident $buffer:ident [$added:ident]) => { $added.value(&$it._unknown_tagged_fields).put($buffer)? };
    (@put $it:ident $buffer:ident $field:ident) => { $it.$field.put($buffer)? };
    ($($name:ty { $($field:tt),* } $(=> $check:ident;)?)*) => {$(
        impl Layout for $name {
            fn get(buffer: &mut Bytes) -> Result<Self> {
                let mut it = Self::default();
                $(layout!(@get it buffer $field);)*
                let tags = kacrab_protocol::read_tagged_fields(buffer)?;
                it._unknown_tagged_fields.extend($crate::protocol::extended::layout::without_reserved(tags));
                Ok(it)
            }

            fn put(&self, buffer: &mut BytesMut) -> Result<()> {
                $($check(self)?;)?
                $(layout!(@put self buffer $field);)*
                let tags = $crate::protocol::extended::layout::without_reserved(self._unknown_tagged_fields.clone());
                Ok(kacrab_protocol::write_tagged_fields(buffer, &tags)?)
            }
        }
    )*};
}

/// For structs that are encoded as in an earlier version.
macro_rules! unchanged {
    ($version:literal: $($name:ty),*) => {$(
        impl Layout for $name {
            fn get(buffer: &mut Bytes) -> Result<Self> {
                Self::read(buffer, $version)
            }

            fn put(&self, buffer: &mut BytesMut) -> Result<()> {
                self.write(buffer, $version)
            }
        }
    )*};
}

pub(super) use {layout, unchanged};

macro_rules! primitives {
    ($($name:ty: $read:ident, |$buffer:ident, $value:ident| $write:expr;)*) => {$(
        impl Layout for $name {
            fn get(buffer: &mut Bytes) -> Result<Self> {
                let value = wire::$read(buffer)?;
                Ok(value)
            }

            fn put(&self, $buffer: &mut BytesMut) -> Result<()> {
                let $value = self;
                $write;
                Ok(())
            }
        }
    )*};
}

primitives! {
    bool: read_bool, |buffer, value| wire::write_bool(buffer, *value);
    i8: read_i8, |buffer, value| wire::write_i8(buffer, *value);
    i16: read_i16, |buffer, value| wire::write_i16(buffer, *value);
    i32: read_i32, |buffer, value| wire::write_i32(buffer, *value);
    i64: read_i64, |buffer, value| wire::write_i64(buffer, *value);
    KafkaUuid: read_uuid, |buffer, value| wire::write_uuid(buffer, value);
    KafkaString: read_compact_string, |buffer, value| wire::write_compact_string(buffer, value)?;
    Option<KafkaString>: read_compact_nullable_string, |buffer, value| wire::write_compact_nullable_string(buffer, value.as_ref())?;
}

impl<T: Layout> Layout for Vec<T> {
    fn get(buffer: &mut Bytes) -> Result<Self> {
        Option::<Self>::get(buffer).map(Option::unwrap_or_default)
    }

    fn put(&self, buffer: &mut BytesMut) -> Result<()> {
        // A longer array exceeds the size of a frame too.
        wire::write_compact_array_length(buffer, self.len().try_into().unwrap_or(i32::MAX));
        self.iter().try_for_each(|element| element.put(buffer))
    }
}

impl<T: Layout> Layout for Option<Vec<T>> {
    fn get(buffer: &mut Bytes) -> Result<Self> {
        let count = wire::read_compact_array_length(buffer)?;
        let mut elements = Vec::with_capacity(wire::array_read_capacity(count, buffer.len()));
        for _ in 0..count {
            elements.push(T::get(buffer)?);
        }
        Ok((count >= 0).then_some(elements))
    }

    fn put(&self, buffer: &mut BytesMut) -> Result<()> {
        match self {
            Some(elements) => elements.put(buffer)?,
            None => wire::write_compact_array_length(buffer, -1),
        }
        Ok(())
    }
}

impl<T: Layout> Layout for Option<Box<T>> {
    fn get(buffer: &mut Bytes) -> Result<Self> {
        (i8::get(buffer)? >= 0)
            .then(|| T::get(buffer).map(Box::new))
            .transpose()
    }

    fn put(&self, buffer: &mut BytesMut) -> Result<()> {
        wire::write_i8(buffer, if self.is_some() { 1 } else { -1 });
        self.iter().try_for_each(|value| value.put(buffer))
    }
}
