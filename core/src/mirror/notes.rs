//! A bounded list of findings about a link.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    controller::image::MetadataImage,
    ids::Uuid,
    protocol::linking::{Note, NoteKind},
};

const PER_KIND_MAX: usize = 200;
const TEXT_BYTES_MAX: usize = 600;

/// The texts of each kind, and how many more there were.
#[derive(Clone, Debug, Default)]
pub(super) struct Notes(BTreeMap<NoteKind, (BTreeSet<String>, usize)>);

impl Notes {
    pub(super) fn add(&mut self, kind: NoteKind, mut text: String) {
        let (texts, more) = self.0.entry(kind).or_default();
        if texts.len() < PER_KIND_MAX {
            if let Some((end, _)) = text.char_indices().find(|(at, _)| *at >= TEXT_BYTES_MAX) {
                text.truncate(end);
                text.shrink_to_fit();
            }
            texts.insert(text);
        } else {
            *more += 1;
        }
    }

    /// Adds a sentence whose subject is a partition.
    pub(super) fn about(
        &mut self,
        kind: NoteKind,
        image: &MetadataImage,
        (topic_id, index): (Uuid, i32),
        rest: &str,
    ) {
        if let Some(topic) = image.topic_by_id(topic_id) {
            self.add(kind, format!("{}-{index} {rest}", topic.name()));
        }
    }

    pub(super) fn list(&self) -> Vec<Note> {
        let all = self.0.iter().flat_map(|(&kind, (texts, more))| {
            let rest = (*more > 0).then(|| format!("{more} more of this kind are not shown"));
            texts
                .iter()
                .cloned()
                .chain(rest)
                .map(move |text| Note { kind, text })
        });
        all.collect()
    }
}
