//! Compares objects and arrays, whose content models are open, closed or partially open.

use super::{
    compatibility::Comparison,
    model::{Array, FALSE, Id, Kind, Model, Object, Rest, TRUE},
    traversal::Path,
};
use crate::Error;

/// The values that a schema allows in a property or item that it does not declare.
#[derive(Clone, Copy, PartialEq)]
enum Content {
    Open,
    Closed,
    Partial(Id),
}

impl Content {
    fn of(model: &Model, rest: Rest) -> Self {
        let additional = rest.additional.filter(|id| *id != TRUE);
        let unevaluated = rest
            .unevaluated
            .filter(|id| model.nodes[*id].kind != Kind::Any);
        match additional.or(unevaluated) {
            None => Self::Open,
            Some(FALSE) => Self::Closed,
            Some(id) => Self::Partial(id),
        }
    }
}

/// The names that differ between the rules for properties and those for items.
struct Rules {
    removed_from_closed: &'static str,
    removed_from_partial: &'static str,
    added_to_partial: &'static str,
    /// A keyword, the rule against setting it to `false`, and the rule against restricting it.
    additional: [&'static str; 3],
    unevaluated: [&'static str; 3],
}

const PROPERTIES: Rules = Rules {
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_from_partial: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_to_partial: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    additional: [
        "additionalProperties",
        "ADDITIONAL_PROPERTIES_REMOVED",
        "ADDITIONAL_PROPERTIES_NARROWED",
    ],
    unevaluated: [
        "unevaluatedProperties",
        "UNEVALUATED_PROPERTIES_REMOVED",
        "UNEVALUATED_PROPERTIES_NARROWED",
    ],
};

const ITEMS: Rules = Rules {
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_from_partial: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_to_partial: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    additional: [
        "additionalItems",
        "ADDITIONAL_ITEMS_REMOVED",
        "ADDITIONAL_ITEMS_NARROWED",
    ],
    unevaluated: [
        "unevaluatedItems",
        "UNEVALUATED_ITEMS_REMOVED",
        "UNEVALUATED_ITEMS_NARROWED",
    ],
};

impl Comparison<'_> {
    pub(super) fn objects(
        &mut self,
        reader: &Object,
        writer: &Object,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let properties = path.join(&"properties");
        for (name, &read) in &reader.properties {
            let at = properties.property(name);
            let required = reader.required.contains(name);
            let needed = required && !self.reader.nodes[read].has_default;
            let missing = "the reader requires it and has no default, but the writer may omit it";
            if let Some(&written) = writer.properties.get(name) {
                if needed && !writer.required.contains(name) {
                    self.report(
                        "REQUIRED_ATTRIBUTE_ADDED",
                        path.join(&"required").property(name),
                        missing,
                    );
                }
                self.compare(read, written, at)?;
                continue;
            }
            let content = self.content(self.writer, writer, name, true)?;
            let open_rule = match (required, needed) {
                (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, false) => "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                (true, true) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
            };
            self.added(read, content, open_rule, &PROPERTIES, at)?;
            if needed && content != Content::Open {
                self.report(
                    "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                    at,
                    missing,
                );
            }
        }
        for (name, &written) in &writer.properties {
            if !reader.properties.contains_key(name) {
                let content = self.content(self.reader, reader, name, false)?;
                self.removed(content, written, &PROPERTIES, properties.property(name))?;
            }
        }
        self.dependencies(reader, writer, path.join(&"dependencies"))?;
        self.rests(reader.rest, writer.rest, &PROPERTIES, path)
    }

    /// A pattern that cannot be compiled is assumed to match in the writer and not in the reader.
    fn content(
        &mut self,
        model: &Model,
        object: &Object,
        name: &str,
        in_writer: bool,
    ) -> Result<Content, Error> {
        for (pattern, &id) in &object.patterns {
            if self.work.matches(pattern, name)?.unwrap_or(in_writer) {
                return Ok(Content::Partial(id));
            }
        }
        Ok(match Content::of(model, object.rest) {
            // Confluent never treats an object with patterns as open.
            Content::Open if !object.patterns.is_empty() => Content::Closed,
            content => content,
        })
    }

    fn dependencies(
        &mut self,
        reader: &Object,
        writer: &Object,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let text = "its presence adds constraints in the reader that the writer lacks";
        for (name, read) in &reader.dependent_required {
            let rule = match writer.dependent_required.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(written) if read.is_subset(written) => continue,
                Some(written) if read.is_superset(written) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            self.report(rule, path.property(name), text);
        }
        for (name, &read) in &reader.dependent_schemas {
            if let Some(&written) = writer.dependent_schemas.get(name) {
                self.compare(read, written, path.property(name))?;
            } else {
                self.report("DEPENDENCY_SCHEMA_ADDED", path.property(name), text);
            }
        }
        Ok(())
    }

    pub(super) fn arrays(
        &mut self,
        reader: &Array,
        writer: &Array,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let items = path.join(&"items");
        if let Some((read, written)) = reader.items.zip(writer.items) {
            self.compare(read, written, items)?;
        } else if reader.items.is_some() {
            let text = "the reader has a schema for all items, the writer does not";
            self.report("SCHEMA_ADDED", items, text);
        }
        for (index, &read) in reader.tuple.iter().enumerate() {
            let at = items.join(&index);
            if let Some(&written) = writer.tuple.get(index) {
                self.compare(read, written, at)?;
            } else {
                let content = Content::of(self.writer, writer.rest);
                self.added(
                    read,
                    content,
                    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                    &ITEMS,
                    at,
                )?;
            }
        }
        for (index, &written) in writer.tuple.iter().enumerate().skip(reader.tuple.len()) {
            let content = Content::of(self.reader, reader.rest);
            self.removed(content, written, &ITEMS, items.join(&index))?;
        }
        if reader.unique && !writer.unique {
            let text = "the reader requires unique items, the writer does not";
            self.report("UNIQUE_ITEMS_ADDED", path.join(&"uniqueItems"), text);
        }
        self.bounds(&reader.contains_bounds, &writer.contains_bounds, path);
        self.rests(reader.rest, writer.rest, &ITEMS, path)
    }

    /// Checks a property or item that only the reader declares.
    fn added(
        &mut self,
        reader: Id,
        writer: Content,
        open_rule: &'static str,
        rules: &Rules,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let (rule, content) = match writer {
            Content::Open if self.reader.nodes[reader].kind != Kind::Any => (open_rule, "open"),
            Content::Partial(writer) if !self.compare(reader, writer, path)? => {
                (rules.added_to_partial, "partially open")
            }
            _ => return Ok(()),
        };
        let text = format_args!(
            "only the reader declares it, and the writer's {content} content model allows other values"
        );
        self.report(rule, path, text);
        Ok(())
    }

    /// Checks a property or item that only the writer declares.
    fn removed(
        &mut self,
        reader: Content,
        writer: Id,
        rules: &Rules,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let (rule, content) = match reader {
            Content::Closed if writer != FALSE => (rules.removed_from_closed, "closed"),
            Content::Partial(reader) if !self.compare(reader, writer, path)? => {
                (rules.removed_from_partial, "partially open")
            }
            _ => return Ok(()),
        };
        let text = format_args!(
            "only the writer declares it, and the reader's {content} content model rejects it"
        );
        self.report(rule, path, text);
        Ok(())
    }

    fn rests(
        &mut self,
        reader: Rest,
        writer: Rest,
        rules: &Rules,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let additional = [reader, writer].map(|rest| rest.additional.filter(|id| *id != TRUE));
        let is_any = |model: &Model, rest: Rest| {
            rest.unevaluated
                .is_some_and(|id| model.nodes[id].kind == Kind::Any)
        };
        let narrows = is_any(self.writer, writer) && !is_any(self.reader, reader);
        let unevaluated = [reader.unevaluated, writer.unevaluated.filter(|_| !narrows)];
        for (schemas, [keyword, removed, narrowed]) in [
            (additional, rules.additional),
            (unevaluated, rules.unevaluated),
        ] {
            let path = path.join(&keyword);
            let text = format_args!("the reader's {keyword} is stricter than the writer's");
            match schemas {
                [None, _] | [_, Some(FALSE)] => {}
                [Some(FALSE), _] => self.report(removed, path, text),
                [Some(_), None] => self.report(narrowed, path, text),
                [Some(reader), Some(writer)] => {
                    self.compare(reader, writer, path)?;
                }
            }
        }
        Ok(())
    }
}
