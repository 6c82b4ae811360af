//! A bounded list of findings about a link.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    controller::image::MetadataImage,
    ids::TopicIdPartition,
    protocol::private::linking::{Note, NoteKind},
};

/// A source chooses the names in the notes, so both their number and their length have a limit.
const PER_KIND_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Notes(BTreeMap<NoteKind, Texts>);

#[derive(Clone, Debug, Default)]
struct Texts {
    shown: BTreeSet<String>,
    omitted: usize,
}

impl Notes {
    pub(super) fn add(&mut self, kind: NoteKind, mut text: String) {
        let texts = self.0.entry(kind).or_default();
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.shrink_to_fit();
        }
        if texts.shown.len() < PER_KIND_MAX {
            texts.shown.insert(text);
        } else if !texts.shown.contains(&text) {
            texts.omitted += 1;
        }
    }

    /// Adds a sentence whose subject is a partition.
    pub(super) fn about(
        &mut self,
        kind: NoteKind,
        image: &MetadataImage,
        TopicIdPartition {
            topic_id,
            partition: index,
        }: TopicIdPartition,
        rest: &str,
    ) {
        if let Some(topic) = image.topic_by_id(topic_id) {
            self.add(kind, format!("{}-{index} {rest}", topic.name()));
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn list(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (&kind, Texts { shown, omitted }) in &self.0 {
            let rest = (*omitted > 0).then(|| format!("{omitted} more of this kind are not shown"));
            let texts = shown.iter().cloned().chain(rest);
            notes.extend(texts.map(|text| Note { kind, text }));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_text_of_a_source_is_cut_between_characters() {
        let mut notes = Notes::default();
        notes.add(
            NoteKind::Waiting,
            format!("a{}", "é".repeat(TEXT_BYTES_MAX)),
        );
        let len = notes.list()[0].text.len();
        assert!(
            (TEXT_BYTES_MAX - 1..=TEXT_BYTES_MAX).contains(&len),
            "{len}"
        );
    }
}
