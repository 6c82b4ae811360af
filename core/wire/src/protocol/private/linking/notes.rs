//! The findings about a link, in words for its operator.

use serde::{Deserialize, Serialize};

/// The kind of a [`Note`], most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NoteKind {
    /// A broker cannot use the source.
    Unreachable,
    /// Clients still use a topic at the source after its cutover.
    LateWrites,
    /// A mirror or a group is more open than at the source, or has fewer replicas.
    Weaker,
    /// A matching topic is not mirrored.
    NotMirrored,
    /// A group would skip or repeat records, until the operator chooses its offsets.
    Conflict,
    /// The group offsets here are older than their limit.
    Stale,
    /// Group offsets or a promotion wait for something.
    Waiting,
    /// A config or a group does not carry over.
    Differs,
}

impl NoteKind {
    /// Returns whether a status with such a note fails its check.
    #[must_use]
    pub(crate) fn needs_attention(self) -> bool {
        self < Self::Waiting
    }
}

/// A finding about a link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "EncodedNote", into = "EncodedNote")]
pub struct Note {
    /// Its kind.
    pub kind: NoteKind,
    /// It may quote the source, so escape it.
    pub text: String,
}

/// The form that release 0.4.0 sends and reads: `Conflict` and `Stale` travel in a member of their own.
#[derive(Serialize, Deserialize)]
struct EncodedNote {
    kind: NoteKind,
    #[serde(default)]
    exact_kind: Option<NoteKind>,
    /// Release 0.4.0 cannot read that kind in either member. As `NotMirrored`, it fails the check and stops a promotion there too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_weaker: bool,
    text: String,
}

impl From<Note> for EncodedNote {
    fn from(Note { kind, text }: Note) -> Self {
        let is_later = matches!(kind, NoteKind::Conflict | NoteKind::Stale);
        Self {
            kind: match kind {
                NoteKind::Weaker => NoteKind::NotMirrored,
                _ if is_later => NoteKind::Differs,
                _ => kind,
            },
            is_weaker: kind == NoteKind::Weaker,
            exact_kind: is_later.then_some(kind),
            text,
        }
    }
}

impl From<EncodedNote> for Note {
    fn from(note: EncodedNote) -> Self {
        Self {
            kind: match note.is_weaker {
                true => NoteKind::Weaker,
                false => note.exact_kind.unwrap_or(note.kind),
            },
            text: note.text,
        }
    }
}

/// Quotes a name for a POSIX shell, unless it needs no quotes.
#[must_use]
pub fn shell_word(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-=,:/".contains(&byte);
    if !name.is_empty() && name.bytes().all(is_plain) {
        name.to_owned()
    } else {
        format!("'{}'", name.replace('\'', r"'\''"))
    }
}

/// Returns the command that adds a name to a link's exclusions. `kind` is `topics` or `groups`, and `excluded` their present value.
#[must_use]
pub fn exclusion_command(link: &str, kind: &str, excluded: &str, name: &str) -> String {
    alter_command(link, &format!("exclude-{kind}"), excluded, name)
}

/// Returns the command that adds a group to those that a link mirrors. `groups` is the present value of that option.
#[must_use]
pub fn inclusion_command(link: &str, groups: &str, name: &str) -> String {
    alter_command(link, "groups", groups, name)
}

fn alter_command(link: &str, option: &str, present: &str, name: &str) -> String {
    let mut regex = present.to_owned();
    if !regex.is_empty() {
        regex.push('|');
    }
    for letter in name.chars() {
        if r"\.+*?()|[]{}^$".contains(letter) {
            regex.push('\\');
        }
        regex.push(letter);
    }
    format!(
        "seedlog link alter {link} --{option}={}",
        shell_word(&regex)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_travels_in_the_member_that_the_previous_release_reads() {
        let note = Note {
            kind: NoteKind::Stale,
            text: "old".to_owned(),
        };
        let encoded = serde_json::to_value(&note).unwrap();
        assert_eq!(encoded["kind"], "Differs");
        assert_eq!(serde_json::from_value::<Note>(encoded).unwrap(), note);
        let plain = serde_json::from_str::<Note>(r#"{"kind":"Waiting","text":""}"#);
        assert_eq!(plain.unwrap().kind, NoteKind::Waiting);
    }

    #[test]
    fn name_in_a_command_is_neither_a_pattern_nor_shell_syntax() {
        assert_eq!(
            exclusion_command("old", "groups", "", "app-1"),
            "seedlog link alter old --exclude-groups=app-1"
        );
        assert_eq!(
            exclusion_command("old", "groups", "a.*", "it's $(x).y"),
            r"seedlog link alter old --exclude-groups='a.*|it'\''s \$\(x\)\.y'"
        );
    }
}
