//! Rows that print as a table, or with `--json` as an array of objects.

use serde_json::{Map, Value};

use super::{
    bootstrap::{Bootstrap, CommandError},
    json,
    output::print_table,
};

#[derive(Debug, clap::Args)]
pub struct Listing {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub(crate) bootstrap: Bootstrap,
}

/// `columns` are the JSON field names.
pub(crate) fn print_listing<const N: usize>(
    listing: &Listing,
    columns: [&str; N],
    rows: impl IntoIterator<Item = [Value; N]>,
) -> Result<(), CommandError> {
    let rows = rows.into_iter();
    if listing.json {
        let object =
            |row: [Value; N]| Map::from_iter(columns.map(str::to_owned).into_iter().zip(row));
        return Ok(json::print(rows.map(object).collect::<Vec<_>>())?);
    }
    let header = columns.map(|name| name.to_uppercase().replace('_', "-"));
    Ok(print_table(
        header.each_ref().map(String::as_str),
        rows.map(|row| row.map(cell)),
    )?)
}

fn cell(value: Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text,
        Value::Array(items) => items.into_iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
