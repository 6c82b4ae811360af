//! Messages and tables. A closed stream changes neither what a command does nor its exit status.

use std::{
    fmt::Display,
    io::{self, Write as _},
};

pub use seedlog_server::logging::escaped;

/// Writes an error to standard error.
pub fn print_error(what: impl Display) {
    print_note(format_args!("seedlog: {what}"));
}

/// Writes an escaped line to standard error.
pub fn print_note(line: impl Display) {
    let _ = writeln!(io::stderr(), "{}", escaped(line));
}

/// Writes an escaped line to standard output.
pub fn print(line: impl Display) -> io::Result<()> {
    print_fields(&[line])
}

/// Writes a line of escaped fields, with tabs between them, to standard output.
pub fn print_fields(fields: &[impl Display]) -> io::Result<()> {
    let line = Vec::from_iter(fields.iter().map(escaped)).join("\t");
    write_text(&(line + "\n"))
}

/// Writes text to standard output as it is. The caller escapes what comes from a user.
pub fn write_text(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    match stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
    {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Writes aligned columns to standard output. An empty cell becomes `-`.
pub(crate) fn print_table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> io::Result<()> {
    table(header, rows).into_iter().try_for_each(print)
}

/// Returns the escaped lines of [`print_table`].
pub(crate) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Vec<String> {
    /// One very long name must not pad every row.
    const WIDTH_MAX: usize = 80;
    let cell = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            escaped(text)
        }
    };
    let mut lines = vec![header.map(str::to_owned)];
    lines.extend(rows.into_iter().map(|row| row.map(cell)));
    let widths: [usize; N] = std::array::from_fn(|column| {
        let widest = lines.iter().map(|line| line[column].chars().count()).max();
        widest.unwrap_or_default().min(WIDTH_MAX)
    });
    let lines = lines.iter().map(|line| {
        let cells: Vec<String> = line
            .iter()
            .zip(widths)
            .map(|(text, width)| format!("{text:width$}"))
            .collect();
        cells.join("  ").trim_end().to_owned()
    });
    lines.collect()
}

/// Returns the table cell of a value that may be unknown.
pub fn cell(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

pub(crate) fn records(count: u64) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}
