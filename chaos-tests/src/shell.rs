//! The shell commands that reports print.

use seedlog_core::planted::Planted;

use crate::swarm::Family;

/// Returns the `chaos` command that applies `verb` to a seed or a capsule file.
pub(crate) fn command(verb: &str, what: &str, family: Family, bug: Option<Planted>) -> String {
    let directory = if what.starts_with('-') { "./" } else { "" };
    let cluster = if family == Family::Cluster {
        " --cluster"
    } else {
        ""
    };
    let planted = bug
        .map(|bug| format!(" --planted {}", bug.id()))
        .unwrap_or_default();
    let what = quoted(&format!("{directory}{what}"));
    format!("cargo run --bin seedlog-chaos-tests -- {verb} {what}{cluster}{planted}")
}

pub(crate) fn quoted(word: &str) -> String {
    if word
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c))
    {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
