//! Equality and arithmetic of JSON values, where 1 equals 1.0 and 0.1 divides 0.3.

use std::cmp::Ordering;

use serde_json::{Number, Value};

/// Returns a text that only equal values share.
pub(super) fn identity(value: &Value) -> String {
    normalized(value).to_string()
}

fn normalized(value: &Value) -> Value {
    match value {
        Value::Number(number) => integer(number)
            .and_then(Number::from_i128)
            .map_or_else(|| value.clone(), Value::Number),
        Value::Array(items) => items.iter().map(normalized).collect(),
        Value::Object(members) => members
            .iter()
            .map(|(key, member)| (key, normalized(member)))
            .collect(),
        _ => value.clone(),
    }
}

pub(super) fn is_integer(number: &Number) -> bool {
    number.as_f64().is_some_and(|float| float.fract() == 0.0)
}

fn integer(number: &Number) -> Option<i128> {
    let float = number
        .as_f64()
        .filter(|float| is_integer(number) && float.abs() < 1e38)?;
    Some(number.as_i128().unwrap_or(float as i128))
}

pub(super) fn order(left: &Number, right: &Number) -> Ordering {
    match (integer(left), integer(right)) {
        (Some(left), Some(right)) => left.cmp(&right),
        _ => left
            .as_f64()
            .partial_cmp(&right.as_f64())
            .unwrap_or(Ordering::Equal),
    }
}

pub(super) fn is_multiple(number: &Number, divisor: &Number) -> bool {
    match (decimal(number), decimal(divisor)) {
        (Some((0, _)), _) => true,
        (Some((digits, exponent)), Some((divisor @ 1.., scale))) if exponent >= scale => {
            // A divisor has at most 64 factors of 2 or 5, so further powers of ten change nothing.
            let powers = (scale..exponent).take(64);
            powers.fold(digits % divisor, |rest, _| rest * 10 % divisor) == 0
        }
        _ => false,
    }
}

/// Splits the magnitude into digits without trailing zeros and a power of ten.
fn decimal(number: &Number) -> Option<(u128, i32)> {
    let text = match number.as_i128() {
        Some(integer) => format!("{integer:e}"),
        None => format!("{:e}", number.as_f64()?),
    };
    let (mantissa, exponent) = text.split_once('e')?;
    let digits = mantissa.replace(['-', '.'], "");
    let exponent = exponent.parse::<i32>().ok()? + 1 - i32::try_from(digits.len()).ok()?;
    Some((digits.parse().ok()?, exponent))
}
