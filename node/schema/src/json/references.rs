//! Resolves `$ref` within a schema and its dependencies.

use std::{collections::BTreeMap, ptr, rc::Rc};

use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::traversal::Work;
use crate::Error;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

impl Draft {
    fn from_uri(uri: &str) -> Option<Self> {
        match uri
            .trim_end_matches('#')
            .split_once("://json-schema.org/")?
            .1
        {
            "schema" | "draft-04/schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" => Some(Self::V2019),
            "draft/2020-12/schema" => Some(Self::V2020),
            _ => None,
        }
    }

    fn declared(document: &Value) -> Option<Self> {
        Self::from_uri(document["$schema"].as_str()?)
    }

    fn id(self, schema: &Value) -> &str {
        let keyword = if self == Self::V4 { "id" } else { "$id" };
        schema[keyword].as_str().unwrap_or_default()
    }
}

#[derive(Clone)]
struct Scope<'a> {
    draft: Draft,
    base: Rc<str>,
    /// The innermost schema with its own URI.
    resource: &'a Value,
    document: &'a Value,
}

/// Identifies subschemas by their addresses.
pub(super) struct Resolver<'a> {
    root: Scope<'a>,
    scopes: BTreeMap<*const Value, Scope<'a>>,
    resources: BTreeMap<Rc<str>, &'a Value>,
    anchors: BTreeMap<(*const Value, &'a str), &'a Value>,
    work: Work,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(root: &'a Value, dependencies: &'a [(&str, Value)]) -> Result<Self, Error> {
        let draft = Draft::declared(root).unwrap_or(Draft::V7);
        let scope = |document, base| Scope {
            draft: Draft::declared(document).unwrap_or(draft),
            base,
            resource: document,
            document,
        };
        let mut resolver = Self {
            root: scope(root, join("", split(draft.id(root)).0)),
            scopes: BTreeMap::new(),
            resources: BTreeMap::new(),
            anchors: BTreeMap::new(),
            work: Work::default(),
        };
        resolver.index(root, scope(root, "".into()))?;
        for (name, document) in dependencies {
            let base = join(&resolver.root.base, split(name).0);
            resolver.work.scan(resolver.root.base.len())?;
            resolver.resources.insert(Rc::clone(&base), document);
            resolver.index(document, scope(document, base))?;
        }
        Ok(resolver)
    }

    fn index(&mut self, value: &'a Value, mut scope: Scope<'a>) -> Result<(), Error> {
        let Some(members) = value.as_object() else {
            let mut items = value.as_array().into_iter().flatten();
            return items.try_for_each(|item| self.index(item, scope.clone()));
        };
        let (uri, fragment) = split(scope.draft.id(value));
        // Up to draft 7, `$ref` overrides a subschema's id.
        let overridden = scope.draft < Draft::V2019 && members.contains_key("$ref");
        if !uri.is_empty() && (!overridden || ptr::eq(value, scope.document)) {
            self.work.scan(scope.base.len())?;
            scope.base = join(&scope.base, uri);
            scope.resource = value;
            self.resources
                .entry(Rc::clone(&scope.base))
                .or_insert(value);
        }
        let anchors = [
            Some(fragment),
            value["$anchor"].as_str(),
            value["$dynamicAnchor"].as_str(),
        ];
        for anchor in anchors
            .into_iter()
            .flatten()
            .filter(|name| !name.is_empty())
        {
            self.anchors.insert((scope.resource, anchor), value);
        }
        for (keyword, member) in members {
            match (keyword.as_str(), member) {
                ("const" | "default" | "enum" | "examples", _) => {}
                (
                    "$defs" | "definitions" | "dependencies" | "dependentSchemas"
                    | "patternProperties" | "properties",
                    Value::Object(schemas),
                ) => {
                    for schema in schemas.values() {
                        self.index(schema, scope.clone())?;
                    }
                }
                _ => self.index(member, scope.clone())?,
            }
        }
        self.scopes.insert(value, scope);
        Ok(())
    }

    fn scope(&self, schema: &Value) -> &Scope<'a> {
        self.scopes
            .get(&ptr::from_ref(schema))
            .unwrap_or(&self.root)
    }

    pub(super) fn draft(&self, schema: &Value) -> Draft {
        self.scope(schema).draft
    }

    pub(super) fn resolve(&mut self, from: &Value, reference: &str) -> Result<&'a Value, Error> {
        let scope = self.scope(from).clone();
        let (uri, fragment) = split(reference);
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let target = if uri.is_empty() {
            // Some generators give each subschema an id, yet write pointers from the document's root.
            self.find(scope.resource, &fragment)
                .or_else(|| self.find(scope.document, &fragment))
        } else {
            self.work.scan(scope.base.len() + self.root.base.len())?;
            // The names of indirect dependencies are also relative to the root.
            let bases = [&scope.base, &self.root.base];
            match bases
                .iter()
                .find_map(|base| self.resources.get(&join(base, uri)))
            {
                Some(resource) => self.find(resource, &fragment),
                // Confluent bundles the metaschemas. Here they accept any value.
                None if Draft::from_uri(uri).is_some() => Some(&Value::Bool(true)),
                None => {
                    return Err(Error::new(format!(
                        "{uri:.200} is not among the schema's references; remote schemas are never fetched"
                    )));
                }
            }
        };
        target.ok_or_else(|| Error::new(format!("{reference:.200} does not exist")))
    }

    fn find(&self, resource: &'a Value, fragment: &str) -> Option<&'a Value> {
        resource
            .pointer(fragment)
            .or_else(|| {
                self.anchors
                    .get(&(ptr::from_ref(resource), fragment))
                    .copied()
            })
            // Confluent lets `$defs` stand for `definitions`.
            .or_else(|| {
                resource
                    .get("definitions")?
                    .pointer(fragment.strip_prefix("/$defs")?)
            })
    }
}

fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// Resolves a URI against a base, which may itself be relative.
fn join(base: &str, uri: &str) -> Rc<str> {
    if uri.split('/').next().is_some_and(|head| head.contains(':')) {
        return uri.into();
    }
    let origin_length = match base.split_once("://") {
        Some((scheme, _)) if uri.starts_with("//") => return format!("{scheme}:{uri}").into(),
        Some((scheme, rest)) => scheme.len() + 3 + rest.find('/').unwrap_or(rest.len()),
        None => 0,
    };
    let (origin, path) = base.split_at(origin_length);
    let directory = match path.rsplit_once('/') {
        Some((directory, _)) if !uri.starts_with('/') => directory,
        _ => "",
    };
    let mut segments = Vec::new();
    for segment in directory.split('/').chain(uri.split('/')) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => {
                segments.pop();
            }
            _ => segments.push(segment),
        }
    }
    if uri.ends_with('/') {
        segments.push("");
    }
    format!("{origin}/{}", segments.join("/")).into()
}
