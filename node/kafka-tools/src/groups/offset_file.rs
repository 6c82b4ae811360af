//! The CSV file of `--reset-offsets --from-file`. It rejects what Kafka rejects, and names the cause.

use seedlog_core::ids::TopicPartition;

use super::reset::Plans;
use crate::{ToolError, usage};

const FORM: &str = "GROUP,TOPIC,PARTITION,OFFSET";

/// Reads lines of `GROUP,TOPIC,PARTITION,OFFSET`. With one `--group`, all of them may omit it.
pub(super) fn read_csv(text: &str, only_group: Option<&String>) -> Result<Plans, ToolError> {
    let lines = || text.trim_end_matches('\n').split('\n');
    let first = lines().next().and_then(csv_fields);
    let implied = only_group.filter(|_| first.is_some_and(|it| it.len() == 3));

    let mut plans = Plans::new();
    for (number, line) in (1..).zip(lines()) {
        let (group, partition, offset) = read_row(line, implied).map_err(|problem| {
            let problem = layout_problem(line).map_or(problem, str::to_owned);
            usage(format!("--from-file: line {number} {problem}"))
        })?;
        plans.entry(group).or_default().insert(partition, offset);
    }
    Ok(plans)
}

fn read_row(line: &str, implied: Option<&String>) -> Result<(String, TopicPartition, i64), String> {
    let fields = csv_fields(line).ok_or("has a quote that does not enclose a whole field")?;
    let (count, fields) = (fields.len(), implied.cloned().into_iter().chain(fields));
    let [group, topic, index, offset] = Vec::from_iter(fields).try_into().map_err(|_| {
        let form = if implied.is_some() {
            "TOPIC,PARTITION,OFFSET, as line 1 is"
        } else {
            FORM
        };
        format!("is not of the form {form}: its number of fields is {count}")
    })?;

    let invalid = |name: &str, text: &str| {
        format!("has the {name} {text:?}, which is not a whole number in plain digits")
    };
    let index = index
        .trim()
        .parse()
        .map_err(|_| invalid("partition", &index))?;
    let offset: i64 = offset
        .trim()
        .parse()
        .map_err(|_| invalid("offset", &offset))?;
    // -1 often stands for "none" or "latest", and must not move a group to the start.
    if offset < 0 {
        return Err("has a negative offset: Invalid negative offset".to_owned());
    }
    Ok((group, TopicPartition::new(&topic, index), offset))
}

/// Explains an invalid line by the way that a spreadsheet or an editor has saved it.
fn layout_problem(line: &str) -> Option<&'static str> {
    let line = line.trim();
    let separates = |separator: char| line.matches(separator).count() >= 2;
    let is_number = |field: &str| field.parse::<i64>().is_ok();
    let lacks_offset = matches!(Vec::from_iter(line.split(','))[..], [.., topic, index, ""] if !is_number(topic) && is_number(index));
    Some(match line {
        _ if line.chars().all(|it| ",; \t".contains(it)) => "is empty; remove it",
        _ if line.contains('\r') => {
            "has several rows that end in CR alone; end each with LF or CRLF"
        }
        _ if separates(';') => "has semicolons between its fields; save the file with commas",
        _ if separates('\t') => "has tabs between its fields; save the file with commas",
        _ if !line.contains(char::is_numeric) => "is a header or a title; remove it",
        _ if lacks_offset => "has an empty offset",
        _ => return None,
    })
}

/// Splits a line at the commas outside of quotes. Blanks belong to a field, and one comma may end the line.
///
/// The crate `csv` accepts a quote without an end, so it would read a truncated `"1234"` as offset 1.
fn csv_fields(line: &str) -> Option<Vec<String>> {
    let (mut fields, mut rest) = (Vec::new(), line.trim_end_matches('\r'));
    while !rest.is_empty() {
        let Some(mut quoted) = rest.strip_prefix('"') else {
            let (field, tail) = rest.split_once(',').unwrap_or((rest, ""));
            fields.push(field.to_owned());
            rest = tail;
            continue;
        };
        let mut parts = Vec::new();
        let tail = loop {
            let (part, tail) = quoted.split_once('"')?;
            parts.push(part);
            match tail.strip_prefix('"') {
                Some(more) => quoted = more,
                None => break tail.trim_start(),
            }
        };
        fields.push(parts.join("\""));
        rest = if tail.is_empty() {
            tail
        } else {
            tail.strip_prefix(',')?
        };
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_quotes_are_no_offset() {
        assert!(read_csv(r#""g" ,t,0,"12""#, None).is_ok_and(|plans| plans.contains_key("g")));
        for line in [r#"g,t,0,"1"#, r#"g,t,0,"1"2"#] {
            assert!(read_csv(line, None).is_err(), "{line}");
        }
    }
}
