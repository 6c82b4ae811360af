//! The words of the command line, merged with an options file, and the commands that repeat a run.

use std::{
    ffi::OsString,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use clap::Args as _;
use seedlog_commands::output::print_note;
use toml::{Table, Value};

use super::TestArgs;

const DEFAULT_FILE: &str = "seedlog-test.toml";
const FILE_BYTES_MAX: usize = 1 << 20;
/// The name of the application, in the file and among the options.
const COMMAND: &str = "command";

/// The name and the words of each option. The application comes last.
#[derive(Clone, Debug, Default)]
pub struct Options(Vec<(String, Vec<OsString>)>);

impl Options {
    /// Takes the arguments after `test`. An option among them replaces all values that the file has for it.
    pub fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, String> {
        let mut options = Self::default();
        for word in arguments {
            let text = word.to_string_lossy();
            let name = match text.strip_prefix("--") {
                Some("") => Some(COMMAND),
                None if text == "-h" => Some("help"),
                rest => rest.and_then(|it| it.split('=').next()),
            };
            match options.0.last_mut() {
                Some((last, words)) if last == COMMAND || name.is_none() => words.push(word),
                _ => options
                    .0
                    .push((name.unwrap_or_default().to_owned(), vec![word])),
            }
        }
        if let Some(path) = options.file().filter(|_| !options.has("help")) {
            let mut stored =
                read_file(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            stored.0.retain(|(name, _)| !options.has(name));
            options.0.append(&mut stored.0);
            options.0.sort_by_key(|(name, _)| name == COMMAND);
            print_note(format_args!("options from {}", path.display()));
        } else if !options.has("help") && options.has(COMMAND) == Path::new(DEFAULT_FILE).exists() {
            print_note(format_args!(
                "{DEFAULT_FILE} {}",
                if options.has(COMMAND) {
                    "is not read beside a command, unless --config names it"
                } else {
                    "was not found"
                }
            ));
        }
        Ok(options)
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|it| it.0 == name)
    }

    fn file(&self) -> Option<PathBuf> {
        match self.0.iter().find(|it| it.0 == "config") {
            Some((_, words)) => match words[0].to_string_lossy().split_once('=') {
                Some((_, path)) => Some(path.into()),
                None => words.get(1).map(PathBuf::from),
            },
            None => {
                Some(PathBuf::from(DEFAULT_FILE)).filter(|it| !self.has(COMMAND) && it.exists())
            }
        }
    }

    /// Returns the options as a command line.
    pub fn words(&self) -> impl Iterator<Item = OsString> {
        self.0.iter().flat_map(|it| it.1.clone())
    }

    pub(crate) fn without(mut self, names: &[&str]) -> Self {
        self.0.retain(|it| !names.contains(&&*it.0));
        self
    }

    pub(crate) fn with(mut self, name: &str, value: impl ToString) -> Self {
        let option = (name.to_owned(), words(name, value.to_string()));
        match self.0.iter_mut().find(|it| it.0 == name) {
            Some(old) => *old = option,
            None => self.0.insert(0, option),
        }
        self
    }

    /// Returns a command for a shell. It omits the password, because reports end up in CI logs.
    pub(crate) fn command(&self, password: Option<&str>) -> String {
        let word = |text: &str| match password {
            Some(password) if text.contains(password) => {
                let parts = text.split(password).map(|it| {
                    if it.is_empty() {
                        String::new()
                    } else {
                        shell_word(it)
                    }
                });
                Vec::from_iter(parts).join(r#""$SASL_PASSWORD""#)
            }
            _ => shell_word(text),
        };
        let words = Vec::from_iter(self.words().map(|it| word(&it.to_string_lossy())));
        format!("seedlog test {}", words.join(" "))
    }
}

fn words(name: &str, value: String) -> Vec<OsString> {
    if value.starts_with('-') {
        vec![format!("--{name}={value}").into()]
    } else {
        vec![format!("--{name}").into(), value.into()]
    }
}

fn read_file(path: &Path) -> Result<Options, String> {
    let mut text = String::new();
    File::open(path)
        .and_then(|it| it.take(FILE_BYTES_MAX as u64 + 1).read_to_string(&mut text))
        .map_err(|error| error.to_string())?;
    if text.len() > FILE_BYTES_MAX {
        return Err(format!("it exceeds the limit of {FILE_BYTES_MAX} bytes"));
    }
    // The parser's own message quotes the line, which may have a password.
    let table: Table = text.parse().map_err(|error: toml::de::Error| {
        let before = text.bytes().take(error.span().map_or(0, |it| it.start));
        format!(
            "line {}: {}",
            before.filter(|it| *it == b'\n').count() + 1,
            error.message()
        )
    })?;
    let (known, mut options) = (
        TestArgs::augment_args(clap::Command::new("test")),
        Vec::new(),
    );
    for (name, value) in table {
        let option = known
            .get_arguments()
            .find(|it| it.get_long() == Some(&name) && name != "config");
        let words = match (
            option.map(|it| {
                it.get_action().takes_values() && !(name == "bad-input" && value.is_bool())
            }),
            &value,
        ) {
            (None, Value::Array(_)) if name == COMMAND => ["--".to_owned()]
                .into_iter()
                .chain(texts(&value))
                .map(Into::into)
                .collect(),
            (None, _) if name == COMMAND => {
                return Err(r#"command must be a list such as ["python", "app.py"]"#.to_owned());
            }
            (None, _) => {
                return Err(format!(
                    "unknown option {name:?}: the keys are command, and the long options of seedlog test --help"
                ));
            }
            (Some(false), Value::Boolean(false)) => continue,
            (Some(false), Value::Boolean(true)) => vec![format!("--{name}").into()],
            (Some(false), _) => return Err(format!("{name} must be true or false")),
            (Some(true), Value::Boolean(_)) => {
                return Err(format!("{name} needs a value other than true or false"));
            }
            (Some(true), _) => texts(&value)
                .into_iter()
                .flat_map(|it| words(&name, it))
                .collect(),
        };
        options.push((name, words));
    }
    Ok(Options(options))
}

/// A list repeats its option, and a table gives it each `NAME=VALUE`.
fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::String(it) => vec![it.clone()],
        Value::Integer(it) => vec![it.to_string()],
        Value::Float(it) => vec![it.to_string()],
        Value::Boolean(it) => vec![it.to_string()],
        Value::Datetime(it) => vec![it.to_string()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Table(table) => {
            let pairs = table.iter().flat_map(|(key, value)| {
                let separator = if value.is_table() { '.' } else { '=' };
                texts(value)
                    .into_iter()
                    .map(move |it| format!("{key}{separator}{it}"))
            });
            pairs.collect()
        }
    }
}

fn shell_word(text: &str) -> String {
    let is_plain = !text.is_empty()
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-_./:=,@+".contains(it));
    if is_plain {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_word_back() {
        for text in [
            "plain",
            "",
            "a b",
            "it's",
            "$HOME `id` \"x\" \\ *",
            "{a,b}",
            "~",
        ] {
            let script = format!("printf '[%s]' {}", shell_word(text));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(
                String::from_utf8(output.stdout).unwrap(),
                format!("[{text}]")
            );
        }
    }
}
