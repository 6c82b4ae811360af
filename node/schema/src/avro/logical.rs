//! Logical types in the form that people write: `"19.99"`, `"2026-01-31"`. An invalid one is its underlying type, as Avro specifies.

use apache_avro::{Uuid, types::Value as Datum};
use bigdecimal::{BigDecimal, Zero, num_bigint::BigInt};
use prost_reflect::prost::encoding::{decode_varint, encode_varint};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::types::{Kind, Type};
use crate::numbers::{DIGITS_MAX, decimal, written};

const DAY_NANOS: i128 = 86_400_000_000_000;
const DURATION_FIELDS: [&str; 3] = ["months", "days", "milliseconds"];

#[derive(Clone, Copy)]
pub(super) enum Logical {
    Decimal {
        precision: u32,
        scale: u32,
    },
    /// Each value has its own scale.
    BigDecimal,
    Time(Clock),
    Uuid,
    Duration,
}

impl Logical {
    pub(super) fn of(node: &Type) -> Option<Self> {
        let properties = &node.attributes.properties;
        let property = |name| properties.iter().find(|it| it.0 == name).map(|it| &it.1);
        let number = |name| property(name).map_or(Some(0), |it| it.to_string().parse().ok());
        Some(match (property("logicalType")?.as_str()?, &node.kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let precision = number("precision").filter(|it| *it > 0)?;
                let scale = number("scale").filter(|it| *it <= precision)?;
                Self::Decimal { precision, scale }
            }
            ("big-decimal", Kind::Bytes) => Self::BigDecimal,
            ("uuid", Kind::Fixed(16)) => Self::Uuid,
            ("duration", Kind::Fixed(12)) => Self::Duration,
            (name, kind) => Self::Time(Clock::of(name, kind)?),
        })
    }

    /// Returns whether this kind of JSON value is read as the logical type.
    pub(super) fn takes(self, value: &Value) -> bool {
        match self {
            Self::Decimal { .. } | Self::BigDecimal => value.is_string() || value.is_number(),
            Self::Time(_) | Self::Uuid => value.is_string(),
            Self::Duration => value.is_object(),
        }
    }

    pub(super) fn label(self) -> String {
        match self {
            Self::Decimal { precision, scale } => {
                format!("a decimal with precision {precision} and scale {scale}")
            }
            Self::BigDecimal => "a decimal".to_owned(),
            Self::Time(clock) => format!(
                "a value like {}, and no more precise",
                clock.print(1).unwrap_or_default()
            ),
            Self::Uuid => "a UUID".to_owned(),
            Self::Duration => "months, days and milliseconds".to_owned(),
        }
    }

    /// Returns `None` unless the type holds the value exactly.
    pub(super) fn encode(self, kind: &Kind, value: &Value) -> Option<Datum> {
        let bytes = match self {
            Self::Decimal { precision, scale } => unscaled(&written(value)?, precision, scale)?,
            Self::BigDecimal => write_big_decimal(&written(value)?)?,
            Self::Time(clock) => {
                let ticks = clock.parse(value.as_str()?)?;
                return match kind {
                    Kind::Int => ticks.try_into().ok().map(Datum::Int),
                    _ => Some(Datum::Long(ticks)),
                };
            }
            Self::Uuid => Uuid::try_parse(value.as_str()?).ok()?.as_bytes().to_vec(),
            Self::Duration => {
                let fields = value.as_object().filter(|it| it.len() == 3)?;
                let part = |name| u32::try_from(fields.get(name)?.as_u64()?).ok();
                let [months, days, millis] = DURATION_FIELDS.map(part);
                [months?, days?, millis?].map(u32::to_le_bytes).concat()
            }
        };
        let &Kind::Fixed(size) = kind else {
            return Some(Datum::Bytes(bytes));
        };
        let sign = if *bytes.first()? < 0x80 { 0 } else { 0xff };
        let padding = size
            .checked_sub(bytes.len())
            .filter(|it| *it <= DIGITS_MAX)?;
        Some(Datum::Fixed(size, [vec![sign; padding], bytes].concat()))
    }

    /// Returns `None` if the datum is invalid or too long. A time that has no text stays a number.
    pub(super) fn decode(self, datum: &Datum) -> Option<Value> {
        let (ticks, bytes) = match datum {
            Datum::Int(ticks) => (i64::from(*ticks), &[][..]),
            Datum::Long(ticks) => (*ticks, &[][..]),
            Datum::Bytes(bytes) | Datum::Fixed(_, bytes) => (0, &bytes[..]),
            _ => return None,
        };
        Some(match self {
            Self::Decimal { scale, .. } => print_decimal(bytes, scale.into())?.into(),
            Self::BigDecimal => read_big_decimal(bytes)?.into(),
            Self::Time(clock) => clock.print(ticks).map_or_else(|| ticks.into(), Value::from),
            Self::Uuid => Uuid::from_slice(bytes).ok()?.to_string().into(),
            Self::Duration => {
                let parts = bytes.as_chunks().0.iter().map(|it| u32::from_le_bytes(*it));
                DURATION_FIELDS.into_iter().zip(parts).collect()
            }
        })
    }
}

/// Ticks since the Unix epoch. Their text is an RFC 3339 timestamp without a constant prefix and suffix.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    tick_nanos: i128,
    prefix: &'static str,
    suffix: &'static str,
}

impl Clock {
    fn of(name: &str, kind: &Kind) -> Option<Self> {
        let (base, tick_nanos) = match name.rsplit_once('-') {
            Some((base, "millis")) => (base, 1_000_000),
            Some((base, "micros")) => (base, 1_000),
            Some((base, "nanos")) => (base, 1),
            _ => ("", DAY_NANOS),
        };
        let (prefix, suffix) = match (name, kind) {
            ("date", Kind::Int) => ("", "T00:00:00Z"),
            ("time-millis", Kind::Int) | ("time-micros", Kind::Long) => ("1970-01-01T", "Z"),
            (_, Kind::Long) if base == "timestamp" => ("", ""),
            (_, Kind::Long) if base == "local-timestamp" => ("", "Z"),
            _ => return None,
        };
        Some(Self {
            tick_nanos,
            prefix,
            suffix,
        })
    }

    fn parse(self, text: &str) -> Option<i64> {
        let time = OffsetDateTime::parse(&[self.prefix, text, self.suffix].concat(), &Rfc3339);
        let nanos = time.ok()?.unix_timestamp_nanos();
        // The parser drops the digits after nanoseconds, and moves a leap second.
        let fraction = text.split_once('.').unwrap_or_default().1.bytes();
        let mut dropped = fraction.take_while(u8::is_ascii_digit).skip(9);
        let is_exact =
            nanos % self.tick_nanos == 0 && dropped.all(|it| it == b'0') && !text.contains(":60");
        (nanos / self.tick_nanos)
            .try_into()
            .ok()
            .filter(|_| is_exact)
    }

    fn print(self, ticks: i64) -> Option<String> {
        let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(ticks) * self.tick_nanos);
        let text = time.ok()?.format(&Rfc3339).ok()?;
        let text = text.strip_prefix(self.prefix)?.strip_suffix(self.suffix)?;
        Some(text.to_owned())
    }
}

fn unscaled(text: &str, precision: u32, scale: u32) -> Option<Vec<u8>> {
    let number = decimal(text)?;
    if number.fractional_digit_count() > scale.into() || scale as usize > DIGITS_MAX {
        return None;
    }
    let scaled = number.with_scale(scale.into());
    (scaled.is_zero() || scaled.digits() <= precision.into())
        .then(|| scaled.into_bigint_and_exponent().0.to_signed_bytes_be())
}

fn print_decimal(unscaled: &[u8], scale: i64) -> Option<String> {
    (unscaled.len() <= DIGITS_MAX && scale.unsigned_abs() <= DIGITS_MAX as u64)
        .then(|| BigDecimal::new(BigInt::from_signed_bytes_be(unscaled), scale).to_plain_string())
}

/// Writes Avro's encoding of the unscaled bytes and the scale. The crate's own functions for this are private.
fn write_big_decimal(text: &str) -> Option<Vec<u8>> {
    decimal(text)?;
    let (digits, scale) = text.parse::<BigDecimal>().ok()?.into_bigint_and_exponent();
    let (digits, mut bytes) = (digits.to_signed_bytes_be(), Vec::new());
    encode_varint(digits.len() as u64 * 2, &mut bytes);
    bytes.extend(digits);
    encode_varint(((scale << 1) ^ (scale >> 63)).cast_unsigned(), &mut bytes);
    Some(bytes)
}

fn read_big_decimal(mut bytes: &[u8]) -> Option<String> {
    let long = |bytes: &mut &[u8]| {
        let zigzag = decode_varint(bytes).ok()?;
        Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    };
    let length = long(&mut bytes)?.try_into().ok()?;
    let (digits, mut rest) = bytes.split_at_checked(length)?;
    print_decimal(digits, long(&mut rest)?).filter(|_| rest.is_empty())
}
