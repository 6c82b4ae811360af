//! Prints a schema like Java's `Schema.toString`.

use std::collections::HashSet;

use super::{
    text::{Json, Members},
    types::{Attributes, Field, Id, Kind, Types, split},
};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    /// Sorts properties and aliases.
    Normalized,
    /// Defines the types of dependencies at their first use.
    Resolved,
    /// Both normalized and resolved.
    Identity,
}

pub(super) fn print(types: &Types, form: Form) -> Json {
    let external = if matches!(form, Form::Resolved | Form::Identity) {
        0
    } else {
        types.first_own
    };
    let known = types.all[..external]
        .iter()
        .filter(|node| node.is_named())
        .map(|node| node.name.as_str())
        .collect();
    Printer {
        types,
        known,
        normalize: matches!(form, Form::Normalized | Form::Identity),
    }
    .schema(types.root, "")
}

struct Printer<'a> {
    types: &'a Types,
    known: HashSet<&'a str>,
    normalize: bool,
}

impl Printer<'_> {
    fn schema(&mut self, id: Id, enclosing: &str) -> Json {
        let node = &self.types[id];
        let (namespace, simple) = split(&node.name);
        let mut out = Members::new();
        put(&mut out, "type", Some(node.keyword()));
        if node.is_named() {
            if !self.known.insert(&node.name) {
                return self.reference(&node.name, enclosing);
            }
            put(&mut out, "name", Some(simple));
            put(
                &mut out,
                "namespace",
                (namespace != enclosing).then_some(namespace),
            );
            put(
                &mut out,
                "doc",
                node.attributes
                    .doc
                    .as_deref()
                    .filter(|doc| !(self.normalize && doc.is_empty())),
            );
        }
        match &node.kind {
            Kind::Union(ids) => {
                return Json::Array(ids.iter().map(|&id| self.schema(id, enclosing)).collect());
            }
            Kind::Array(id) => put(&mut out, "items", Some(self.schema(*id, enclosing))),
            Kind::Map(id) => put(&mut out, "values", Some(self.schema(*id, enclosing))),
            Kind::Fixed(size) => put(&mut out, "size", Some(Json::Literal(size.to_string()))),
            Kind::Enum { symbols, default } => {
                let symbols = symbols.iter().cloned().map(Json::String).collect();
                put(&mut out, "symbols", Some(Json::Array(symbols)));
                put(&mut out, "default", default.as_deref());
            }
            Kind::Record { fields, .. } => {
                let fields = fields
                    .iter()
                    .map(|field| self.field(field, namespace))
                    .collect();
                put(&mut out, "fields", Some(Json::Array(fields)));
            }
            _ if node.attributes.properties.is_empty() => return node.keyword().into(),
            _ => {}
        }
        let mut properties = self.properties(&node.attributes);
        if self.normalize {
            move_logical_type_first(&mut properties);
        }
        out.extend(properties);
        put(
            &mut out,
            "aliases",
            self.aliases(&node.attributes, namespace),
        );
        Json::Object(out)
    }

    fn reference(&self, name: &str, enclosing: &str) -> Json {
        let is_shadowed =
            !name.contains('.') && self.known.contains(format!("{enclosing}.{name}").as_str());
        if is_shadowed {
            Json::String(format!(".{name}"))
        } else {
            relative(name, enclosing)
        }
    }

    fn field(&mut self, field: &Field, namespace: &str) -> Json {
        let mut default = field.default.as_ref().map(|default| default.0.clone());
        if self.normalize
            && let Some(default) = &mut default
        {
            default.sort();
            if self.types[field.id].is_floating()
                && let Ok(number) = default.to_string().parse()
            {
                *default = Json::double(number);
            }
        }
        let mut out = Members::new();
        put(&mut out, "name", Some(field.name.as_str()));
        put(&mut out, "type", Some(self.schema(field.id, namespace)));
        put(&mut out, "doc", field.attributes.doc.as_deref());
        put(&mut out, "default", default);
        put(
            &mut out,
            "order",
            (field.order != "ascending").then_some(field.order),
        );
        put(&mut out, "aliases", self.aliases(&field.attributes, ""));
        out.extend(self.properties(&field.attributes));
        Json::Object(out)
    }

    fn properties(&self, attributes: &Attributes) -> Members {
        let mut properties = attributes.properties.clone();
        if self.normalize {
            properties.sort_by(|a, b| a.0.cmp(&b.0));
            properties.iter_mut().for_each(|property| property.1.sort());
        }
        properties
    }

    fn aliases(&self, attributes: &Attributes, namespace: &str) -> Option<Json> {
        let mut aliases: Vec<_> = attributes.aliases.iter().collect();
        if self.normalize {
            aliases.sort();
        }
        (!aliases.is_empty()).then(|| {
            Json::Array(
                aliases
                    .iter()
                    .map(|alias| relative(alias, namespace))
                    .collect(),
            )
        })
    }
}

fn move_logical_type_first(properties: &mut Members) {
    let is_decimal = properties
        .iter()
        .any(|(key, value)| key == "logicalType" && value.as_str() == Some("decimal"));
    properties.sort_by_key(|(key, value)| match key.as_str() {
        "logicalType" => 0,
        "precision" | "scale"
            if is_decimal && !matches!(value, Json::Literal(text) if text == "0") =>
        {
            1
        }
        _ => 2,
    });
}

fn relative(name: &str, enclosing: &str) -> Json {
    let (namespace, simple) = split(name);
    let is_keyword = Kind::primitive(simple).is_some()
        || ["record", "enum", "fixed", "array", "map", "union"].contains(&simple);
    if namespace.is_empty() || namespace != enclosing || is_keyword {
        name.into()
    } else {
        simple.into()
    }
}

fn put(out: &mut Members, key: &str, value: Option<impl Into<Json>>) {
    out.extend(value.map(|value| (key.to_owned(), value.into())));
}
