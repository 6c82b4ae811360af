//! Kafka's primitive encodings, in their fixed-width and flexible (KIP-482) forms.

use std::sync::Arc;

use bytes::Bytes;

use super::shard::CorruptRecord;

type Id = Arc<str>;

pub(crate) type Decoded<T> = Result<T, CorruptRecord>;

pub(super) struct Writer {
    bytes: Vec<u8>,
    flexible: bool,
}

impl Writer {
    /// Starts a key with its record type, or a value with its version.
    pub(super) fn new(prefix: i16, flexible: bool) -> Self {
        let mut writer = Self {
            bytes: Vec::with_capacity(64),
            flexible,
        };
        writer.raw(&prefix.to_be_bytes());
        writer
    }

    pub(super) fn finish(self) -> Bytes {
        self.bytes.into()
    }

    pub(super) fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn i32(&mut self, value: i32) {
        self.raw(&value.to_be_bytes());
    }

    pub(super) fn i64(&mut self, value: i64) {
        self.raw(&value.to_be_bytes());
    }

    fn varint(&mut self, mut value: usize) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    fn length(&mut self, length: usize) {
        if self.flexible {
            self.varint(length + 1);
        } else {
            self.i32(i32::try_from(length).expect("a request frame bounds every length"));
        }
    }

    pub(super) fn string(&mut self, value: &str) {
        if self.flexible {
            self.length(value.len());
        } else {
            let length = i16::try_from(value.len()).expect("request decoding bounds strings");
            self.raw(&length.to_be_bytes());
        }
        self.raw(value.as_bytes());
    }

    pub(super) fn nullable_string(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.string(value),
            None if self.flexible => self.varint(0),
            None => self.raw(&(-1_i16).to_be_bytes()),
        }
    }

    pub(super) fn bytes(&mut self, value: &[u8]) {
        self.length(value.len());
        self.raw(value);
    }

    pub(super) fn array<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        self.length(items.len());
        items.for_each(|item| write(self, item));
    }

    /// Ends a struct without tagged fields.
    pub(super) fn end(&mut self) {
        if self.flexible {
            self.varint(0);
        }
    }

    /// Ends a flexible struct with encoded fields, in tag order.
    pub(super) fn end_with_tags(&mut self, fields: &[(usize, &[u8])]) {
        self.varint(fields.len());
        for (tag, bytes) in fields {
            self.varint(*tag);
            self.varint(bytes.len());
            self.raw(bytes);
        }
    }

    /// Ends a struct whose only tagged field, tag 0, is omitted unless `present`.
    pub(super) fn end_with_tag(&mut self, present: bool, write: impl FnOnce(&mut Self)) {
        if !(present && self.flexible) {
            return self.end();
        }
        let mut field = Self {
            bytes: Vec::new(),
            flexible: true,
        };
        write(&mut field);
        self.raw(&[1, 0]);
        self.varint(field.bytes.len());
        self.raw(&field.bytes);
    }
}

pub(crate) struct Reader<'record> {
    bytes: &'record [u8],
    flexible: bool,
}

impl<'record> Reader<'record> {
    /// Opens a flexible struct that has no prefix.
    pub(crate) const fn flexible(bytes: &'record [u8]) -> Self {
        let flexible = true;
        Self { bytes, flexible }
    }

    /// Opens a key and returns its record type.
    pub(crate) fn key(bytes: &'record [u8]) -> Decoded<(Self, i16)> {
        let mut reader = Self {
            bytes,
            flexible: false,
        };
        let prefix = i16::from_be_bytes(reader.fixed()?);
        Ok((reader, prefix))
    }

    /// Opens a value and returns its version. In every record type, only the newest is flexible.
    pub(super) fn value(bytes: &'record [u8], newest: i16) -> Decoded<(Self, i16)> {
        let (mut reader, version) = Self::key(bytes)?;
        if !(0..=newest).contains(&version) {
            return Err(CorruptRecord("unknown value version"));
        }
        reader.flexible = version == newest;
        Ok((reader, version))
    }

    fn take(&mut self, length: usize) -> Decoded<&'record [u8]> {
        self.bytes
            .split_off(..length)
            .ok_or(CorruptRecord("truncated field"))
    }

    pub(crate) fn fixed<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    pub(crate) fn i8(&mut self) -> Decoded<i8> {
        self.fixed().map(i8::from_be_bytes)
    }

    pub(crate) fn i16(&mut self) -> Decoded<i16> {
        self.fixed().map(i16::from_be_bytes)
    }

    pub(crate) fn i32(&mut self) -> Decoded<i32> {
        self.fixed().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Decoded<i64> {
        self.fixed().map(i64::from_be_bytes)
    }

    pub(crate) fn varint(&mut self) -> Decoded<usize> {
        let mut value = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.fixed()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(CorruptRecord("varint longer than 5 bytes"))
    }

    /// Reads the length of an array or of bytes; null counts as empty.
    fn length(&mut self) -> Decoded<usize> {
        if self.flexible {
            Ok(self.varint()?.saturating_sub(1))
        } else {
            Ok(usize::try_from(self.i32()?).unwrap_or(0))
        }
    }

    pub(crate) fn nullable_str(&mut self) -> Decoded<Option<&'record str>> {
        let length = if self.flexible {
            self.varint()?.checked_sub(1)
        } else {
            usize::try_from(i16::from_be_bytes(self.fixed()?)).ok()
        };
        match length {
            None => Ok(None),
            Some(0x8000..) => Err(CorruptRecord("string longer than 32767 bytes")),
            Some(length) => str::from_utf8(self.take(length)?)
                .map(Some)
                .map_err(|_| CorruptRecord("string is not UTF-8")),
        }
    }

    pub(crate) fn str(&mut self) -> Decoded<&'record str> {
        self.nullable_str()?
            .ok_or(CorruptRecord("null in a required string"))
    }

    pub(super) fn id(&mut self) -> Decoded<Id> {
        self.str().map(Id::from)
    }

    pub(super) fn nullable_id(&mut self) -> Decoded<Option<Id>> {
        Ok(self.nullable_str()?.map(Id::from))
    }

    pub(crate) fn bytes(&mut self) -> Decoded<Bytes> {
        let length = self.length()?;
        self.take(length).map(Bytes::copy_from_slice)
    }

    pub(crate) fn array<T, C: FromIterator<T>>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<C> {
        (0..self.length()?).map(|_| read(self)).collect()
    }

    /// Ends a struct and skips its tagged fields.
    pub(crate) fn end(&mut self) -> Decoded<()> {
        self.end_with_tag(|_| Ok(()))
    }

    /// Ends a struct and returns its tag 0, or the default. Other tags are skipped.
    pub(crate) fn end_with_tag<T: Default>(
        &mut self,
        read: impl Fn(&mut Self) -> Decoded<T>,
    ) -> Decoded<T> {
        let mut value = T::default();
        self.end_with_tags(|tag, field| {
            if tag == 0 {
                value = read(field)?;
            }
            Ok(())
        })?;
        Ok(value)
    }

    /// Ends a struct and passes each tagged field to `read`.
    pub(crate) fn end_with_tags(
        &mut self,
        mut read: impl FnMut(usize, &mut Self) -> Decoded<()>,
    ) -> Decoded<()> {
        let tags = if self.flexible { self.varint()? } else { 0 };
        for _ in 0..tags {
            let (tag, length) = (self.varint()?, self.varint()?);
            let bytes = self.take(length)?;
            read(
                tag,
                &mut Self {
                    bytes,
                    flexible: true,
                },
            )?;
        }
        Ok(())
    }
}
