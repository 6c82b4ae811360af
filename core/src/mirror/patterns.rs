//! The regular expressions that select a link's topics and groups.

use std::collections::BTreeSet;

use super::notes::Notes;
use crate::protocol::private::linking::NoteKind;
use crate::{client::Address, coordinator::Matcher, protocol::private::linking::LinkSpec};

/// Checks the syntax of a link's settings.
pub(crate) fn check_spec(spec: &LinkSpec) -> Result<(), String> {
    let servers = Address::parse_list(&spec.source).map_err(|error| error.to_string())?;
    if servers.is_empty() && !spec.source.is_empty() {
        return Err("the source has no address".to_owned());
    }
    let exclusions = spec.exclude_topics.iter().chain(&spec.exclude_groups);
    [&spec.topics, &spec.groups]
        .into_iter()
        .chain(exclusions)
        .try_for_each(|regex| matching(regex, Vec::new()).map(drop))
}

/// Returns the names that `include` matches and `exclude` does not.
pub(super) fn select(
    include: &str,
    exclude: &str,
    names: Vec<String>,
) -> Result<BTreeSet<String>, String> {
    Ok(split(include, exclude, names)?.0)
}

/// Splits the names that `exclude` does not match into those that `include` matches, and the rest.
pub(super) fn split(
    include: &str,
    exclude: &str,
    names: Vec<String>,
) -> Result<(BTreeSet<String>, BTreeSet<String>), String> {
    let (mut selected, mut rest) = (BTreeSet::new(), BTreeSet::new());
    rest.extend(names.iter().cloned());
    for name in matching(exclude, names)? {
        rest.remove(&name);
    }
    for name in matching(include, rest.iter().cloned().collect())? {
        selected.extend(rest.take(&name));
    }
    Ok((selected, rest))
}

/// Returns the names that a regular expression matches as a whole.
pub(super) fn matching(regex: &str, mut names: Vec<String>) -> Result<Vec<String>, String> {
    // No topic or group has an empty name, and most links exclude nothing.
    if regex.is_empty() {
        return Ok(Vec::new());
    }
    Matcher::for_any_text(regex)
        .map_err(|_| format!("{regex:?} is not a regular expression in RE2 syntax"))?
        .retain(&mut names, String::as_str)
        .map_err(|_| format!("{regex:?} takes too long to match"))?;
    Ok(names)
}

/// A pattern that matches less than its author meant has no other symptom before the cutover.
pub(super) fn note_unmatched(groups: &BTreeSet<String>, notes: &mut Notes) {
    const EXAMPLES: usize = 5;
    let examples = groups.iter().take(EXAMPLES);
    let examples = Vec::from_iter(examples.map(|group| format!("{group:.100}")));
    if !examples.is_empty() {
        notes.add(NoteKind::Differs, format!(
            "the regular expression of --groups does not match {} group(s), such as {}; their offsets are not mirrored",
            groups.len(),
            examples.join(", ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusion_wins_and_matches_whole_names() {
        let names = || ["canary", "canary-2", "orders"].map(str::to_owned).to_vec();
        let selected = |exclude| Vec::from_iter(select(".*", exclude, names()).unwrap());
        assert_eq!(selected(""), names());
        assert_eq!(selected("canary"), ["canary-2", "orders"]);
        assert!(select(".*", "(", names()).is_err());
    }
}
