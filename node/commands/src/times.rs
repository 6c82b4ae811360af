//! Parses and formats timestamps.

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Reads milliseconds since the Unix epoch, or an ISO 8601 date or time, which is in UTC unless it has an offset.
pub fn parse(text: &str) -> Result<i64, &'static str> {
    let mut completions = ["", "Z", ":00Z", "T00:00:00Z"].into_iter();
    let iso =
        completions.find_map(|rest| OffsetDateTime::parse(&format!("{text}{rest}"), &Rfc3339).ok());
    let millis = iso.map(|time| time.unix_timestamp() * 1_000 + i64::from(time.millisecond()));
    millis
        .or_else(|| text.parse().ok())
        .ok_or("expected milliseconds since the Unix epoch, or a time such as 2026-01-31T12:00:00Z")
}

/// Like [`parse`], for a time that is not before the epoch.
pub(crate) fn parse_non_negative(text: &str) -> Result<i64, &'static str> {
    Some(parse(text)?)
        .filter(|millis| *millis >= 0)
        .ok_or("the time is before 1970")
}

pub fn now_ms() -> i64 {
    let now = OffsetDateTime::now_utc();
    now.unix_timestamp() * 1_000 + i64::from(now.millisecond())
}

/// Returns the time in UTC, or the number if it is no time that ISO 8601 can show.
pub(crate) fn format(millis: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * 1_000_000).ok();
    let text = time
        .filter(|_| millis >= 0)
        .and_then(|time| time.format(&Rfc3339).ok());
    text.unwrap_or_else(|| millis.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_names_the_same_time() {
        for text in [
            "86400000",
            "1970-01-02",
            "1970-01-02T00:00",
            "1970-01-02 00:00:00",
            "1970-01-02T01:00:00.000+01:00",
        ] {
            assert_eq!(parse(text), Ok(86_400_000), "{text}");
        }
        assert!(parse("1970-02-30").is_err() && parse_non_negative("1969-12-31").is_err());
        assert_eq!(
            [86_400_001, -1].map(format),
            ["1970-01-02T00:00:00.001Z", "-1"]
        );
    }
}
