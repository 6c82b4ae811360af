//! Formats records as Kafka's console consumer does.

use std::{
    io::{self, Write},
    mem,
};

use bytes::Bytes;
use seedlog_core::{
    batch::TimestampType,
    client::{ConsumedBatch, ConsumedRecord, Header},
};
use serde_json::Value;

use crate::{
    bootstrap::{Bootstrap, CommandError},
    java, json,
    output::{escaped, print_note},
    schema::{Decoder, RegistryArgs},
    times,
};

/// What is printed of a record beside its value.
#[derive(Debug, clap::Args)]
pub struct FormatArgs {
    /// Print timestamps
    #[arg(long)]
    print_timestamp: bool,
    /// Print timestamps in ISO 8601 and UTC
    #[arg(long)]
    iso_time: bool,
    /// Print each record as a JSON object with all its fields
    #[arg(long)]
    json: bool,
    /// Print keys and values that are framed with a schema id as JSON
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    registry: RegistryArgs,
    /// Print topic names
    #[arg(long)]
    print_topic: bool,
    /// Print partition numbers
    #[arg(long)]
    print_partition: bool,
    /// Print offsets
    #[arg(long)]
    print_offset: bool,
    /// Print headers
    #[arg(long)]
    print_headers: bool,
    /// Print keys
    #[arg(long)]
    print_key: bool,
    /// The separator between the fields of a line [default: tab]
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "\t",
        hide_default_value = true
    )]
    key_separator: String,
    /// The text printed for a null key or value
    #[arg(long, value_name = "TEXT", default_value = "null")]
    null_literal: String,
    /// Print only errors on standard error
    #[arg(short, long)]
    quiet: bool,
    #[arg(skip)]
    pub console: ConsoleFormat,
}

/// Turns a key or a value into text, unless it is invalid.
pub type Deserializer = fn(&[u8]) -> Option<String>;

/// The options that only `kafka-console-consumer` has.
#[derive(Clone, Debug, Default)]
pub struct ConsoleFormat {
    /// Fields that follow the offset.
    pub constants: Vec<&'static str>,
    pub hides_value: bool,
    pub line_separator: Option<String>,
    pub headers_separator: Option<String>,
    pub key: Option<Deserializer>,
    pub value: Option<Deserializer>,
    pub header: Option<Deserializer>,
    /// Goes on after a record that cannot be deserialized, instead of failing.
    pub skips_errors: bool,
}

impl FormatArgs {
    pub(super) fn format(&self, bootstrap: &Bootstrap) -> Result<Format, CommandError> {
        let client = self.decode.then(|| self.registry.client(bootstrap));
        Ok(Format {
            timestamp: self.print_timestamp || self.iso_time,
            is_iso: self.iso_time,
            is_json: self.json,
            topic: self.print_topic,
            partition: self.print_partition,
            offset: self.print_offset,
            headers: self.print_headers,
            key: self.print_key,
            separator: self.key_separator.clone(),
            null: self.null_literal.clone(),
            decoder: client.transpose()?.map(Decoder::new),
            console: self.console.clone(),
        })
    }

    pub(super) const fn is_quiet(&self) -> bool {
        self.quiet
    }
}

#[derive(Debug, Default)]
pub(super) struct Format {
    timestamp: bool,
    is_iso: bool,
    is_json: bool,
    topic: bool,
    partition: bool,
    offset: bool,
    headers: bool,
    key: bool,
    separator: String,
    null: String,
    decoder: Option<Decoder>,
    console: ConsoleFormat,
}

impl Format {
    /// Writes nothing if the schema of the record is unavailable. Like Kafka, it writes the fields before one that a deserializer rejects.
    pub(super) fn write(
        &self,
        out: &mut impl Write,
        batch: &ConsumedBatch,
        record: &ConsumedRecord,
    ) -> io::Result<()> {
        let printed_key = record.key.as_deref().filter(|_| self.key || self.is_json);
        let key = self.decode(printed_key, "__key_schema_id", batch, record)?;
        let value = self.decode(record.value.as_deref(), "__value_schema_id", batch, record)?;
        let millis = record.timestamp.as_millis();
        let iso = self.is_iso.then(|| times::format(millis));
        if self.is_json {
            let headers = record
                .headers
                .iter()
                .map(|it| json::header(&it.key, it.value.as_deref()));
            // Assembled as text, because a `Value` would round the numbers of a decoded record.
            let document = format!(
                r#"{{"headers":{},"key":{},"offset":{},"partition":{},"timestamp":{},"topic":{},"value":{}}}"#,
                headers.collect::<Value>(),
                key.unwrap_or_else(|| json::bytes(record.key.as_deref()).to_string()),
                record.offset,
                batch.partition.partition,
                iso.map_or_else(|| Value::from(millis), Value::from),
                Value::from(batch.partition.topic.as_str()),
                value.unwrap_or_else(|| json::bytes(record.value.as_deref()).to_string()),
            );
            return writeln!(out, "{}", json::line(&document));
        }
        let [key, value] = [key, value].map(|it| it.map(|it| Bytes::from(json::line(&it))));
        let key = key.or_else(|| record.key.clone());
        let value = value.or_else(|| record.value.clone());
        match self.write_line(out, batch, record, [key.as_deref(), value.as_deref()]) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let problem = format!(
                    "{}SerializationException: cannot deserialize {} at offset {}",
                    java::ERRORS,
                    batch.partition,
                    record.offset
                );
                if !self.console.skips_errors {
                    return Err(io::Error::other(problem));
                }
                print_note("ERROR Error processing message, skipping this message:");
                print_note(problem);
                Ok(())
            }
            written => written,
        }
    }

    fn write_line<W: Write>(
        &self,
        out: &mut W,
        batch: &ConsumedBatch,
        record: &ConsumedRecord,
        [key, value]: [Option<&[u8]>; 2],
    ) -> io::Result<()> {
        let mut is_empty = true;
        let mut begin_field = |out: &mut W| match mem::take(&mut is_empty) {
            true => Ok(()),
            false => out.write_all(self.separator.as_bytes()),
        };
        if self.timestamp {
            let kind = match batch.timestamp_type {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            };
            let millis = record.timestamp.as_millis();
            let time = if self.is_iso {
                times::format(millis)
            } else {
                millis.to_string()
            };
            begin_field(out)?;
            write!(out, "{kind}:{time}")?;
        }
        if self.topic {
            begin_field(out)?;
            write!(out, "Topic:{}", escaped(&batch.partition.topic))?;
        }
        if self.partition {
            begin_field(out)?;
            write!(out, "Partition:{}", batch.partition.partition)?;
        }
        if self.offset {
            begin_field(out)?;
            write!(out, "Offset:{}", record.offset)?;
        }
        for text in &self.console.constants {
            begin_field(out)?;
            out.write_all(text.as_bytes())?;
        }
        if self.headers {
            begin_field(out)?;
            self.write_headers(out, &record.headers)?;
        }
        for (field, is_shown, deserializer) in [
            (key, self.key, self.console.key),
            (value, !self.console.hides_value, self.console.value),
        ] {
            if is_shown {
                begin_field(out)?;
                self.write_field(out, field, deserializer)?;
            }
        }
        let end = self.console.line_separator.as_deref().unwrap_or("\n");
        out.write_all(if is_empty { b"" } else { end.as_bytes() })
    }

    fn decode(
        &self,
        field: Option<&[u8]>,
        id_header: &str,
        batch: &ConsumedBatch,
        record: &ConsumedRecord,
    ) -> io::Result<Option<String>> {
        let Some((decoder, field)) = self.decoder.as_ref().zip(field) else {
            return Ok(None);
        };
        let (partition, offset) = (&batch.partition, record.offset);
        let header = record.headers.iter().rfind(|it| it.key == id_header);
        let header = header.and_then(|it| it.value.as_deref());
        decoder.decode(field, header).map_err(|error| {
            io::Error::other(format!(
                "cannot decode {partition} at offset {offset}: {error}"
            ))
        })
    }

    fn write_headers(&self, out: &mut impl Write, headers: &[Header]) -> io::Result<()> {
        if headers.is_empty() {
            return out.write_all(b"NO_HEADERS");
        }
        for (at, header) in headers.iter().enumerate() {
            if at > 0 {
                let separator = self.console.headers_separator.as_deref();
                out.write_all(separator.unwrap_or(",").as_bytes())?;
            }
            out.write_all(&header.key)?;
            out.write_all(b":")?;
            self.write_field(out, header.value.as_deref(), self.console.header)?;
        }
        Ok(())
    }

    /// Kafka passes the literal for null through the deserializer too.
    fn write_field(
        &self,
        out: &mut impl Write,
        field: Option<&[u8]>,
        deserializer: Option<Deserializer>,
    ) -> io::Result<()> {
        let bytes = field.unwrap_or(self.null.as_bytes());
        match deserializer {
            Some(deserialize) => out.write_all(
                deserialize(bytes)
                    .ok_or(io::ErrorKind::InvalidData)?
                    .as_bytes(),
            ),
            None => out.write_all(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::{
        ids::{Epoch, TopicName, TopicPartition},
        time::Timestamp,
    };

    use super::*;

    fn written(format: &Format, record: &ConsumedRecord) -> String {
        let batch = ConsumedBatch {
            partition: TopicPartition {
                topic: TopicName::new("t"),
                partition: 3,
            },
            records: Vec::new(),
            leader_epoch: Epoch(0),
            timestamp_type: TimestampType::CreateTime,
            next_offset: 8,
            high_watermark: 8,
        };
        let mut out = Vec::new();
        format.write(&mut out, &batch, record).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn lines_look_like_those_of_kafkas_console_consumer() {
        let record = ConsumedRecord {
            offset: 7,
            timestamp: Timestamp::from_millis(5),
            key: None,
            value: Some(Bytes::from_static(b"v")),
            headers: vec![
                Header {
                    key: Bytes::from_static(b"a"),
                    value: Some(Bytes::from_static(b"1")),
                },
                Header {
                    key: Bytes::from_static(b"b"),
                    value: None,
                },
            ],
        };
        let mut format = Format {
            separator: "\t".to_owned(),
            null: "null".to_owned(),
            ..Format::default()
        };
        assert_eq!(written(&format, &record), "v\n");
        format.timestamp = true;
        format.partition = true;
        format.offset = true;
        format.headers = true;
        format.key = true;
        assert_eq!(
            written(&format, &record),
            "CreateTime:5\tPartition:3\tOffset:7\ta:1,b:null\tnull\tv\n"
        );
        let bare = ConsumedRecord {
            headers: Vec::new(),
            ..record
        };
        assert!(written(&format, &bare).contains("\tNO_HEADERS\t"));
    }
}
