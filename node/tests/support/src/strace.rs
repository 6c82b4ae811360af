//! Parses system calls from the output of `strace -f -ttt -yy -xx -o FILE`.

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
};

use crate::broker::{Process, Site};

/// Starts a broker under strace, which writes the calls that match `filter` to `output`. Panics if strace is missing.
pub fn start(site: &Site, filter: &str, output: &Path) -> Process {
    let output = output.to_str().expect("a path in UTF-8");
    // Whole strings in hexadecimal; descriptors with their file or socket.
    site.start_under(&[
        "strace", "-f", "-ttt", "-yy", "-xx", "-s", "1000000", "-e", filter, "-o", output,
    ])
}

/// One system call. `start` and `end` are line numbers in the trace, which is in the order that strace observed.
#[derive(Debug)]
pub struct Call {
    pub start: usize,
    pub end: usize,
    pub name: String,
    arguments: String,
    result: String,
}

/// Parses a trace. Joins calls that strace split across lines, and omits those that never returned.
pub fn read(trace: &str) -> Vec<Call> {
    let mut begun: HashMap<&str, (usize, String)> = HashMap::new();
    let mut calls = Vec::new();
    for (line_number, line) in trace.lines().enumerate() {
        // Process, time and the call, in columns.
        let Some((process, rest)) = line.split_once(' ') else {
            continue;
        };
        let Some((_time, rest)) = rest.trim_start().split_once(' ') else {
            continue;
        };
        if let Some(head) = rest.strip_suffix("<unfinished ...>") {
            begun.insert(process, (line_number, head.trim_end().to_owned()));
        } else if let Some((_, tail)) = rest
            .strip_prefix("<... ")
            .and_then(|rest| rest.split_once(" resumed>"))
        {
            if let Some((start, head)) = begun.remove(process) {
                calls.extend(call(start, line_number, &(head + tail)));
            }
        } else {
            calls.extend(call(line_number, line_number, rest));
        }
    }
    calls.sort_by_key(|call| call.start);
    calls
}

/// Parses `name(arguments) = result`. Returns `None` for signals and exits.
fn call(start: usize, end: usize, text: &str) -> Option<Call> {
    let (name, rest) = text.split_once('(')?;
    let (arguments, result) = rest
        .rsplit_once(") = ")
        .or_else(|| rest.rsplit_once(" = "))?;
    let is_name = !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_name.then(|| Call {
        start,
        end,
        name: name.to_owned(),
        arguments: arguments.to_owned(),
        result: result.to_owned(),
    })
}

impl Call {
    /// The return value; negative for errors.
    pub fn result(&self) -> i64 {
        let digits = self.result.split(['<', ' ']).next().unwrap_or_default();
        digits.parse().unwrap_or(-1)
    }

    /// The file behind the first argument, if that is an open file.
    pub fn file(&self) -> Option<PathBuf> {
        path(&annotation(&self.arguments)?)
    }

    /// The file that the call opened.
    pub fn opened(&self) -> Option<PathBuf> {
        path(&annotation(&self.result)?)
    }

    /// The socket behind the first argument, as `LOCAL->PEER`.
    pub fn socket(&self) -> Option<String> {
        Some(
            annotation(&self.arguments)?
                .strip_prefix("TCP:[")?
                .strip_suffix(']')?
                .to_owned(),
        )
    }

    /// Whether the first argument is an eventfd.
    pub fn is_on_eventfd(&self) -> bool {
        annotation(&self.arguments).is_some_and(|target| target.contains("eventfd"))
    }

    /// Whether the arguments name a flag.
    pub fn has(&self, flag: &str) -> bool {
        self.arguments.contains(flag)
    }

    /// The concatenated bytes of all quoted arguments, up to the length that the kernel accepted.
    pub fn bytes(&self) -> Vec<u8> {
        let mut quoted = self
            .arguments
            .split('"')
            .skip(1)
            .step_by(2)
            .flat_map(unhex)
            .collect::<Vec<u8>>();
        quoted.truncate(usize::try_from(self.result()).unwrap_or(0));
        quoted
    }

    /// The bytes of the first quoted argument as a path.
    pub fn first_path(&self) -> Option<PathBuf> {
        let quoted = self.arguments.split('"').nth(1)?;
        Some(PathBuf::from(String::from_utf8(unhex(quoted)).ok()?))
    }
}

/// Returns the `<…>` annotation of the leading descriptor, which for a socket contains `->`.
fn annotation(text: &str) -> Option<String> {
    let (number, rest) = text.split_once('<')?;
    number
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then_some(())?;
    let message = rest.get(..rest.replace("->", "__").find('>')?)?;
    if message.starts_with("\\x") {
        String::from_utf8(unhex(message)).ok()
    } else {
        Some(message.to_owned())
    }
}

fn path(annotation: &str) -> Option<PathBuf> {
    let path = PathBuf::from(annotation);
    path.is_absolute().then_some(path)
}

fn unhex(quoted: &str) -> Vec<u8> {
    quoted
        .split("\\x")
        .skip(1)
        .map_while(|digits| u8::from_str_radix(digits.get(..2)?, 16).ok())
        .collect()
}
