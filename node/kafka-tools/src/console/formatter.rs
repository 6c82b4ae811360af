//! The formatter of `kafka-console-consumer`, and its deserializers.

use encoding_rs::{UTF_16BE, UTF_16LE, mem::decode_latin1};
use seedlog_commands::{
    consume::{ConsoleFormat, Deserializer},
    java::decimal,
    output::print_note,
};
use seedlog_core::config::OverrideMap;

use super::{assignments, note_remaining, switch};
use crate::{Flags, ToolError, usage};

/// Returns the options that `seedlog consume` has no flags for, and the flags for the others.
pub(super) fn take(flags: &mut Flags) -> Result<(ConsoleFormat, Vec<String>), ToolError> {
    let mut properties = flags.properties("formatter-config")?;
    for field in ["key", "value"] {
        let class = flags.value::<String>(&format!("{field}-deserializer"))?;
        let class = class.filter(|it| !it.is_empty());
        properties.extend(class.map(|it| (format!("{field}.deserializer"), it)));
    }
    properties.extend(assignments(flags, "formatter"));
    if is_silent(flags)? {
        properties = [("print.value".to_owned(), "false".to_owned())].into();
    }

    let mut words = Vec::new();
    for field in ["timestamp", "partition", "offset", "headers", "key"] {
        if switch(&mut properties, &format!("print.{field}")) == Some(true) {
            words.push(format!("--print-{field}"));
        }
    }
    for name in ["key.separator", "null.literal"] {
        let value = properties.remove(name);
        words.extend(value.map(|it| format!("--{}={it}", name.replace('.', "-"))));
    }
    // Kafka's tool drops these values before it formats a record.
    let fields = [
        ("print.delivery", "Delivery:NOT_PRESENT"),
        ("print.epoch", "Epoch:NOT_PRESENT"),
    ];
    let constants = fields
        .into_iter()
        .filter(|it| switch(&mut properties, it.0) == Some(true));
    let format = ConsoleFormat {
        constants: constants.map(|it| it.1).collect(),
        hides_value: switch(&mut properties, "print.value") == Some(false),
        line_separator: properties.remove("line.separator"),
        headers_separator: properties.remove("headers.separator"),
        key: deserializer(&mut properties, "key")?,
        value: deserializer(&mut properties, "value")?,
        header: deserializer(&mut properties, "headers")?,
        skips_errors: flags.has("skip-message-on-error"),
    };
    note_remaining(&properties, "formatter");
    Ok((format, words))
}

fn is_silent(flags: &mut Flags) -> Result<bool, ToolError> {
    let Some(class) = flags.value::<String>("formatter")? else {
        return Ok(false);
    };
    // The second package is that of Kafka 3.
    match class
        .rsplit_once('.')
        .filter(|it| matches!(it.0, "org.apache.kafka.tools.consumer" | "kafka.tools"))
    {
        Some((_, "DefaultMessageFormatter" | "LoggingMessageFormatter")) => Ok(false),
        Some((_, "NoOpMessageFormatter")) => Ok(true),
        _ => Err(usage(
            "--formatter must be Kafka's DefaultMessageFormatter, LoggingMessageFormatter or NoOpMessageFormatter; there are no Java classes",
        )),
    }
}

/// Returns `None` if the bytes are printed as they are.
fn deserializer(
    properties: &mut OverrideMap,
    field: &str,
) -> Result<Option<Deserializer>, ToolError> {
    let Some(class) = properties.remove(&format!("{field}.deserializer")) else {
        return Ok(None);
    };
    let name = class
        .strip_prefix("org.apache.kafka.common.serialization.")
        .and_then(|it| it.strip_suffix("Deserializer"));
    Ok(Some(match name {
        Some("String") => string(properties, field)?,
        Some("Short") => |bytes| Some(i16::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Integer") => |bytes| Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Long") => |bytes| Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Float") => |bytes| Some(decimal(f32::from_be_bytes(bytes.try_into().ok()?))),
        Some("Double") => |bytes| Some(decimal(f64::from_be_bytes(bytes.try_into().ok()?))),
        Some("Boolean") => |bytes| matches!(bytes, [0 | 1]).then(|| (bytes == [1]).to_string()),
        Some("Bytes") => |bytes| Some(bytes.iter().map(|it| escaped_byte(*it)).collect()),
        Some("UUID") => uuid,
        Some("ByteArray" | "ByteBuffer" | "List" | "Void") => {
            return Err(usage(format!(
                "{class} is not supported; without a deserializer, the bytes are printed as they are"
            )));
        }
        _ => {
            print_note(format_args!(
                "ERROR Unable to instantiate a deserializer from {class}"
            ));
            return Ok(None);
        }
    }))
}

fn string(properties: &mut OverrideMap, field: &str) -> Result<Deserializer, ToolError> {
    // The deserializer gets its properties without the prefix, and treats headers as values.
    let own = if field == "key" { "key." } else { "value." };
    let [specific, general] = [own, ""]
        .map(|it| properties.remove(&format!("{field}.deserializer.{it}deserializer.encoding")));
    let charset = specific.or(general).unwrap_or_else(|| "UTF-8".to_owned());
    Ok(
        match charset.to_uppercase().replace(['-', '_'], "").as_str() {
            "UTF8" => |bytes| Some(String::from_utf8_lossy(bytes).into_owned()),
            "ISO88591" | "LATIN1" => |bytes| Some(decode_latin1(bytes).into_owned()),
            "UTF16BE" => |bytes| Some(UTF_16BE.decode_without_bom_handling(bytes).0.into_owned()),
            "UTF16LE" => |bytes| Some(UTF_16LE.decode_without_bom_handling(bytes).0.into_owned()),
            "UTF16" => |bytes| Some(UTF_16BE.decode(bytes).0.into_owned()),
            _ => {
                return Err(usage(format!(
                    "the encoding {charset} is not supported; UTF-8, UTF-16 and ISO-8859-1 are"
                )));
            }
        },
    )
}

fn escaped_byte(byte: u8) -> String {
    match byte {
        b' '..=b'~' if byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\x{byte:02X}"),
    }
}

/// Java reads five hexadecimal numbers of any width, and prints them in the standard form.
fn uuid(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().filter(|it| it.len() <= 36)?;
    let parts: [&str; 5] = Vec::from_iter(text.split('-')).try_into().ok()?;
    let standard = parts
        .into_iter()
        .zip([8, 4, 4, 4, 12])
        .map(|(part, digits): (_, usize)| {
            let number = i64::from_str_radix(part, 16).ok()? & ((1 << (4 * digits)) - 1);
            Some(format!("{number:0digits$x}"))
        });
    Some(standard.collect::<Option<Vec<_>>>()?.join("-"))
}
