//! Parses .proto text with protox, after rewriting the syntax that only Confluent accepts.

use prost_reflect::prost_types::FileDescriptorProto;

use super::{
    lexer::{Lexer, quote},
    options::{Literal, Setting},
    tree::{self, Node},
};
use crate::{Error, SCHEMA_BYTES_MAX, limits};

/// The nesting limit of message declarations in protox.
const MESSAGE_DEPTH_MAX: usize = 31;
/// protox takes nearly 1 kB for each statement or list item.
const ITEMS_MAX: usize = 100_000;

/// Returns a descriptor with unresolved names, whose options are stored [`Setting`]s.
pub(super) fn parse(text: &str) -> Result<FileDescriptorProto, Error> {
    let prepared = prepare(text)?;
    let mut file: FileDescriptorProto = protox::file::File::from_source("", &prepared)
        .map_err(|error| located(&error))?
        .into();
    file.source_code_info = None;
    if file.syntax.is_none() && prepared.trim_start().starts_with("syntax") {
        file.syntax = Some("proto2".to_owned());
    }
    tree::check_names(&mut file)?;
    tree::visit(&mut file, &mut |_, node| {
        // Confluent's message indexes do not count the entry type of a `map<>` field.
        if let Node::Message(message) = node {
            message.nested_type.sort_by_key(tree::is_implicit_entry);
        }
    });
    Ok(file)
}

/// Only the debug form, `file:line:column: message`, has the position. The column refers to the rewritten text.
fn located(error: &protox::Error) -> Error {
    if error.to_string().contains("recursion limit") {
        return Error::new(format!(
            "messages exceed the limit of {MESSAGE_DEPTH_MAX} nested levels"
        ));
    }
    match format!("{error:?}")
        .split(':')
        .nth(1)
        .and_then(|line| line.parse::<usize>().ok())
    {
        Some(line) => Error::new(format!("line {line}: {error}")),
        None => Error::new(error),
    }
}

/// Checks the limits and returns the text for protox, with the same line numbers.
pub(super) fn prepare(text: &str) -> Result<String, Error> {
    limits::check_size(text)?;
    if text.matches([',', ';']).count() > ITEMS_MAX {
        return Err(Error::new(format!(
            "the schema exceeds the limit of {ITEMS_MAX} commas and semicolons"
        )));
    }
    let mut lexer = Lexer::new(text)?;
    if lexer.peek(0) == "edition" {
        return Err(Error::new(
            "Protobuf editions are not supported: use proto2 or proto3",
        ));
    }
    let proto3 = lexer.peek(0) == "syntax" && lexer.peek(2).contains("proto3");
    let mut output = String::new();
    let (mut line, mut commas, mut copied_bytes, mut name_bytes) = (1, 0, 0, 0);
    let (mut keyword, mut previous, mut is_bytes) = ("", ";", false);
    while !lexer.peek(0).is_empty() {
        let string = lexer.string().map(quote);
        let token = if string.is_some() { "" } else { lexer.take() };
        output += &"\n".repeat(lexer.line - line);
        line = lexer.line;
        let starts_statement = matches!(previous, ";" | "{" | "}");
        if starts_statement {
            (keyword, commas) = (token, 0);
            is_bytes = token == "bytes" || (lexer.peek(0) == "bytes" && lexer.peek(1) != "=");
        }
        let continues_name = previous.ends_with('.') || token.starts_with('.');
        name_bytes = token.len() + if continues_name { name_bytes } else { 0 };
        tree::check_name_length(name_bytes)?;
        commas += usize::from(token == ",");
        previous = token;
        match token {
            "option" if starts_statement && lexer.peek(0) != "=" => {
                output += &format!("option {};", disguised(&Setting::parse(&mut lexer)?));
                lexer.require(";")?;
                previous = ";";
            }
            "[" => {
                let options = option_list(&mut lexer, proto3, is_bytes)?;
                // protox copies the options of an `extensions` statement to each of its ranges.
                copied_bytes += commas * options.len();
                if copied_bytes > SCHEMA_BYTES_MAX {
                    return Err(Error::new(format!(
                        "the options of extension ranges exceed the limit of {SCHEMA_BYTES_MAX} bytes"
                    )));
                }
                output += &options;
            }
            // protox rejects an empty oneof, and a `reserved` statement with both names and numbers.
            "oneof" if starts_statement && lexer.peek(1) == "{" && lexer.peek(2) == "}" => {
                for _ in 0..3 {
                    previous = lexer.take();
                }
            }
            "," if keyword == "reserved" => output += "; reserved",
            _ => output += string.as_deref().unwrap_or(token),
        }
        output.push(' ');
    }
    Ok(output)
}

fn option_list(lexer: &mut Lexer<'_>, proto3: bool, is_bytes: bool) -> Result<String, Error> {
    let mut options = Vec::new();
    while !lexer.accept("]") {
        let mut setting = Setting::parse(lexer)?;
        // Confluent stores the default of a bytes field without quotes.
        if is_bytes
            && setting.path == ["default"]
            && let Literal::Scalar(value) = &mut setting.value
            && !value.starts_with('"')
        {
            *value = quote(&*value);
        }
        let is_descriptor_field =
            setting.path == ["json_name"] || (setting.path == ["default"] && !proto3);
        options.push(if is_descriptor_field {
            setting.text()
        } else {
            disguised(&setting)
        });
        lexer.accept(",");
    }
    Ok(if options.is_empty() {
        String::new()
    } else {
        format!("[{}]", options.join(","))
    })
}

/// protox turns this into the form of [`Setting::stored`], whatever the option's syntax.
fn disguised(setting: &Setting) -> String {
    format!("_ = {}", quote(setting.text()))
}
