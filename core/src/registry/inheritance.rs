//! What a new version takes from the latest one, and which stored version a request with or without annotations means.
//!
//! As in Confluent's registry, `metadata` and `ruleSet` are each inherited whole, by a request that does not name them.

use serde_json::{Value, json};

use super::{
    Content,
    annotations::{self, NAMES},
};

/// The metadata property that holds the number of its own version.
const VERSION: &str = "confluent:version";

/// How well the annotations of a stored version fit a request, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    /// It has those that the request names.
    Named,
    /// It also has those that the request would inherit.
    Inherited,
    /// It has those that the request names, and no others.
    Exact,
}

/// What a subject passes on to its next version. The default is nothing.
#[derive(Debug, Default)]
pub(super) struct Inheritance {
    latest: Content,
    next_version: Option<i32>,
}

impl Inheritance {
    pub(super) const fn new(latest: Content, next_version: i32) -> Self {
        Self {
            latest,
            next_version: Some(next_version),
        }
    }

    /// Completes the annotations of a new version.
    pub(super) fn apply(&self, new: &mut Content) {
        let annotation = |name: &str| {
            let text = text(new, name).or_else(|| text(&self.latest, name))?;
            let renumbered = self.next_version.and_then(|it| renumbered(text, it));
            Some((
                name.to_owned(),
                renumbered.unwrap_or_else(|| text.to_owned()),
            ))
        };
        new.annotations = NAMES.into_iter().filter_map(annotation).collect();
    }

    /// Compares a request with the content of version `number`; returns `None` if they conflict.
    pub(super) fn fit(&self, sent: &Content, stored: &Content, number: i32) -> Option<Fit> {
        let (mut is_exact, mut is_inherited) = (true, true);
        for name in NAMES {
            let [sent, stored, latest] =
                [sent, stored, &self.latest].map(|it| Annotation::read(it, name));
            if sent.value.is_none() {
                is_exact &= sent.is_like(&stored);
                is_inherited &= latest.value.is_none() || latest.is_like(&stored);
                continue;
            }

            // A client names the next number to get a new version of the same schema.
            let is_alike = sent.is_like(&stored);
            let number = stored.version.unwrap_or_else(|| json!(number.to_string()));
            if !is_alike || sent.version.is_some_and(|it| it != number) {
                return None;
            }
        }
        Some(match (is_exact, is_inherited) {
            (true, _) => Fit::Exact,
            (false, true) => Fit::Inherited,
            (false, false) => Fit::Named,
        })
    }
}

/// An annotation in its normal form, with the version number apart.
struct Annotation {
    value: Option<Value>,
    version: Option<Value>,
}

impl Annotation {
    fn read(content: &Content, name: &str) -> Self {
        let mut value = annotations::read(content, name);
        let version = value.as_mut().and_then(|value| {
            let properties = value.get_mut("properties")?.as_object_mut()?;
            let version = properties.remove(VERSION);
            annotations::drop_empty(value);
            version
        });
        Self { value, version }
    }

    /// Ignores the numbers. Metadata that has only a number is like none.
    fn is_like(&self, other: &Self) -> bool {
        let is_empty = |it: &Self| it.value.as_ref().is_none_or(annotations::is_empty);
        let has_number = self.version.is_some() || other.version.is_some();
        self.value == other.value || (has_number && is_empty(self) && is_empty(other))
    }
}

fn text<'a>(content: &'a Content, name: &str) -> Option<&'a str> {
    let (_, text) = content.annotations.iter().find(|it| it.0 == name)?;
    Some(text)
}

/// Returns `None` if the annotation has no version number.
fn renumbered(text: &str, version: i32) -> Option<String> {
    let mut value: Value = serde_json::from_str(text).ok()?;
    *value.get_mut("properties")?.get_mut(VERSION)? = json!(version.to_string());
    Some(value.to_string())
}
