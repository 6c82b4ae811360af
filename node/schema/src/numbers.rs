//! Detects the numbers of a record that a floating-point type would change.
//!
//! No binary type holds 0.1 exactly. So a type keeps a number if printing it to the written precision gives the same digits.

use std::{collections::BTreeSet, fmt::LowerExp, iter};

use bigdecimal::BigDecimal;
use serde_json::Value;

use crate::{Error, json::token};

/// Bounds both the digits and the exponent of a number.
pub(crate) const DIGITS_MAX: usize = 2_000;

/// The doubles of a parsed record that print with fewer digits than its text has, such as 0.10000000000000001.
#[derive(Debug, Default)]
pub(crate) struct Rounded(BTreeSet<u64>);

impl Rounded {
    /// Fails if valid JSON has a number that neither a 64-bit integer nor a double keeps.
    pub(crate) fn find(mut json: &str) -> Result<Self, Error> {
        let tokens = iter::repeat_with(|| token(&mut json)).take_while(|it| !it.is_empty());
        let mut rounded = BTreeSet::new();
        for text in tokens.filter(|it| it.parse::<i64>().is_err() && it.parse::<u64>().is_err()) {
            let Ok(double) = text.parse::<f64>() else {
                continue;
            };
            if !keeps(double, text) {
                return Err(Error::new(format!(
                    "the number {text:.60} would be rounded; write a decimal as a string"
                )));
            }
            if decimal(text) != decimal(&Value::from(double).to_string()) {
                rounded.insert(double.to_bits());
            }
        }
        Ok(Self(rounded))
    }

    pub(crate) fn contains(&self, value: &Value) -> bool {
        value.is_f64()
            && value
                .as_f64()
                .is_some_and(|it| self.0.contains(&it.to_bits()))
    }
}

pub(crate) fn keeps(float: impl LowerExp, text: &str) -> bool {
    decimal(text).is_some_and(|written| {
        let places = written.digits().saturating_sub(1) as usize;
        let equals = |printed: String| decimal(&printed).is_some_and(|it| it == written);
        equals(format!("{float:e}")) || equals(format!("{float:.places$e}"))
    })
}

/// Parses a number, and drops its trailing zeros.
pub(crate) fn decimal(text: &str) -> Option<BigDecimal> {
    // The crate also takes underscores, and a sign after the point.
    if text.len() > DIGITS_MAX || text.parse::<f64>().is_err() {
        return None;
    }
    let number: BigDecimal = text.parse().ok()?;
    (number.fractional_digit_count().unsigned_abs() <= DIGITS_MAX as u64)
        .then(|| number.normalized())
}

/// Returns the text of a number, which may be in a string.
pub(crate) fn written(value: &Value) -> Option<String> {
    match value {
        Value::Number(number) => Some(number.to_string()),
        _ => value.as_str().map(str::to_owned),
    }
}
