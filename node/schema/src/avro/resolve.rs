//! Builds the graph of types from schema texts.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    mem,
};

use super::{
    text::Json,
    types::{Attributes, Field, Id, Kind, Type, Types, charge, split},
};
use crate::{Dependency, Error, limits::Budget};

const TYPE_KEYS: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "size",
    "items",
    "values",
];
const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

pub(super) fn resolve(text: &str, dependencies: &[Dependency]) -> Result<Types, Error> {
    let mut resolver = Resolver::default();
    for Dependency { name, text } in dependencies {
        resolver
            .document(text)
            .map_err(|error| Error::new(format!("reference {name:.200}: {error}")))?;
    }
    let first_own = resolver.all.len();
    let root = resolver.document(text)?;
    Ok(Types {
        all: resolver.all,
        root,
        first_own,
        deferred: resolver.deferred,
    })
}

#[derive(Default)]
struct Resolver {
    all: Vec<Type>,
    defined: HashMap<String, Id>,
    /// Names that are used and not yet defined.
    forward: BTreeMap<String, Id>,
    /// Java accepts a second definition that equals the first.
    repeated: Vec<(Id, Type)>,
    deferred: Option<Error>,
    budget: Budget,
}

impl Resolver {
    fn document(&mut self, text: &str) -> Result<Id, Error> {
        let root = self.schema(&Json::parse(text)?, "")?;
        if let Some(name) = self.forward.keys().next() {
            return Err(Error::new(format!("unknown type {name:?}")));
        }
        for (id, second) in mem::take(&mut self.repeated) {
            if !self.equal(&self.all[id], &second) {
                return Err(Error::new(format!(
                    "type {} has two different definitions",
                    second.name
                )));
            }
        }
        Ok(root)
    }

    fn schema(&mut self, json: &Json, namespace: &str) -> Result<Id, Error> {
        self.budget.step(0)?;
        let keyword = match json {
            Json::String(name) => name,
            Json::Object(_) => string(json, "type")?,
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Literal(text) => {
                return Err(Error::new(format!("expected a type, found {text}")));
            }
        };
        let kind = match (json, keyword) {
            (Json::Object(_), "record" | "error" | "enum" | "fixed") => {
                return self.definition(json, keyword, namespace);
            }
            (Json::Object(_), "array") => {
                Kind::Array(self.schema(member(json, "items")?, namespace)?)
            }
            (Json::Object(_), "map") => Kind::Map(self.schema(member(json, "values")?, namespace)?),
            _ => match Kind::primitive(keyword) {
                Some(kind) => kind,
                None => return self.reference(keyword, namespace),
            },
        };
        let id = self.add(kind, keyword);
        self.all[id].attributes.properties = attributes(json, TYPE_KEYS, Vec::new()).properties;
        Ok(id)
    }

    fn add(&mut self, kind: Kind, name: &str) -> Id {
        self.all.push(Type {
            kind,
            name: name.to_owned(),
            ..Type::default()
        });
        self.all.len() - 1
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String, Error> {
        let full = match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => simple.to_owned(),
            (namespace, simple) => format!("{namespace}.{simple}"),
        };
        charge(&mut self.budget, namespace)?;
        Ok(full)
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<Id, Error> {
        let full = self.full_name(name, namespace)?;
        let defined = self.defined.get(&full).or_else(|| self.defined.get(name));
        if let Some(&id) = defined.or_else(|| self.forward.get(&full)) {
            return Ok(id);
        }
        let id = self.add(Kind::Null, &full);
        self.forward.insert(full, id);
        Ok(id)
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<Id, Error> {
        if branches
            .iter()
            .any(|branch| matches!(branch, Json::Array(_)))
        {
            return Err(Error::new("a union cannot directly contain a union"));
        }
        let ids = branches
            .iter()
            .map(|branch| self.schema(branch, namespace))
            .collect::<Result<Vec<_>, _>>()?;
        positions(ids.iter().map(|&id| &self.all[id].name), "a union")?;
        Ok(self.add(Kind::Union(ids), "union"))
    }

    fn definition(&mut self, json: &Json, keyword: &str, enclosing: &str) -> Result<Id, Error> {
        let namespace = json
            .get("namespace")
            .and_then(Json::as_str)
            .unwrap_or(enclosing);
        let name = self.full_name(string(json, "name")?, namespace)?;
        if Kind::primitive(&name).is_some() {
            return Err(Error::new(format!(
                "the name {name} is reserved for a primitive type"
            )));
        }
        let first = self.defined.get(&name).copied();
        let id = first
            .or_else(|| self.forward.remove(&name))
            .unwrap_or_else(|| self.add(Kind::Null, &name));
        self.defined.insert(name.clone(), id);
        let namespace = split(&name).0;
        let mut full_aliases = self.aliases(json);
        for alias in &mut full_aliases {
            // The dot keeps an alias outside the type's namespace. As in Java, it then matches no writer.
            if !alias.starts_with('.') || namespace.is_empty() {
                *alias = self.full_name(alias, namespace)?;
            }
        }
        let mut attributes = attributes(json, TYPE_KEYS, full_aliases);
        let (positions, kind) = match keyword {
            "fixed" => (HashMap::new(), Kind::Fixed(size(json)?)),
            "enum" => {
                attributes
                    .properties
                    .retain(|property| property.0 != "default");
                let symbols = strings(json, "symbols")?;
                let default = json
                    .get("default")
                    .and_then(Json::as_str)
                    .map(str::to_owned);
                (
                    positions(symbols.iter(), &name)?,
                    Kind::Enum { symbols, default },
                )
            }
            _ => {
                let fields = array(json, "fields")?
                    .iter()
                    .map(|field| self.field(field, namespace));
                let fields = fields.collect::<Result<Vec<_>, _>>()?;
                let is_error = keyword == "error";
                (
                    positions(fields.iter().map(|field| &field.name), &name)?,
                    Kind::Record { fields, is_error },
                )
            }
        };
        let definition = Type {
            kind,
            name,
            attributes,
            positions,
        };
        match first {
            Some(_) => self.repeated.push((id, definition)),
            None => self.all[id] = definition,
        }
        Ok(id)
    }

    fn field(&mut self, json: &Json, namespace: &str) -> Result<Field, Error> {
        let name = string(json, "name")?.to_owned();
        let id = self.schema(member(json, "type")?, namespace)?;
        let order = json
            .get("order")
            .and_then(Json::as_str)
            .unwrap_or("ascending");
        let order = ["ascending", "descending", "ignore"]
            .into_iter()
            .find(|known| known.eq_ignore_ascii_case(order));
        let order =
            order.ok_or_else(|| invalid(json, "order", "ascending, descending or ignore"))?;
        let default = json.get("default").map(|default| {
            let quoted = default.as_str().filter(|_| self.all[id].is_floating());
            let number = quoted.and_then(|text| text.trim().parse().ok());
            let default = number.map_or_else(|| default.clone(), Json::double);
            serde_json::from_str(&default.to_string()).map(|value| (default, value))
        });
        let default = default
            .transpose()
            .map_err(|_| invalid(json, "default", "in the range of a double"))?;
        let attributes = attributes(json, FIELD_KEYS, self.aliases(json));
        Ok(Field {
            name,
            id,
            default,
            order,
            attributes,
        })
    }

    fn aliases(&mut self, json: &Json) -> Vec<String> {
        match json.get("aliases") {
            None => Vec::new(),
            Some(Json::Array(items)) if items.iter().all(|item| item.as_str().is_some()) => items
                .iter()
                .filter_map(Json::as_str)
                .map(str::to_owned)
                .collect(),
            Some(_) => {
                self.deferred
                    .get_or_insert_with(|| invalid(json, "aliases", "an array of strings"));
                Vec::new()
            }
        }
    }

    /// Like Java's equality, this ignores docs, aliases and the default of an enum.
    fn equal(&self, a: &Type, b: &Type) -> bool {
        let properties = |attributes: &Attributes| {
            let mut object = Json::Object(attributes.properties.clone());
            object.sort();
            object
        };
        let key = |field: &Field| {
            let default = field.default.clone().map(|default| default.1);
            (
                field.name.clone(),
                field.order,
                default,
                properties(&field.attributes),
            )
        };
        let equal_child = |(&a, &b): (&Id, &Id)| {
            a == b || !self.all[a].is_named() && self.equal(&self.all[a], &self.all[b])
        };
        let (left, right) = (a.children(), b.children());
        (a.keyword(), &a.name, &a.positions, left.len())
            == (b.keyword(), &b.name, &b.positions, right.len())
            && (!matches!(a.kind, Kind::Fixed(_)) || a.kind == b.kind)
            && properties(&a.attributes) == properties(&b.attributes)
            && a.fields().iter().map(key).eq(b.fields().iter().map(key))
            && left.iter().zip(&right).all(equal_child)
    }
}

fn attributes(json: &Json, reserved: &[&str], mut aliases: Vec<String>) -> Attributes {
    let mut seen = HashSet::new();
    aliases.retain(|alias| seen.insert(alias.clone()));
    let custom = json
        .members()
        .iter()
        .filter(|member| !reserved.contains(&member.0.as_str()));
    Attributes {
        doc: json.get("doc").and_then(Json::as_str).map(str::to_owned),
        aliases,
        properties: custom.cloned().collect(),
    }
}

fn positions<'a>(
    names: impl Iterator<Item = &'a String>,
    owner: &str,
) -> Result<HashMap<String, usize>, Error> {
    let mut positions = HashMap::new();
    for (index, name) in names.enumerate() {
        if positions.insert(name.clone(), index).is_some() {
            return Err(Error::new(format!("duplicate {name:?} in {owner}")));
        }
    }
    Ok(positions)
}

fn size(json: &Json) -> Result<usize, Error> {
    let size = member(json, "size")?.to_string().parse::<i32>().ok();
    size.and_then(|size| size.try_into().ok())
        .ok_or_else(|| invalid(json, "size", "an integer from 0 to 2147483647"))
}

fn strings(json: &Json, key: &str) -> Result<Vec<String>, Error> {
    let items = array(json, key)?
        .iter()
        .map(|item| item.as_str().map(str::to_owned));
    items
        .collect::<Option<_>>()
        .ok_or_else(|| invalid(json, key, "an array of strings"))
}

fn array<'a>(json: &'a Json, key: &str) -> Result<&'a [Json], Error> {
    match member(json, key)? {
        Json::Array(items) => Ok(items),
        _ => Err(invalid(json, key, "an array")),
    }
}

fn string<'a>(json: &'a Json, key: &str) -> Result<&'a str, Error> {
    member(json, key)?
        .as_str()
        .ok_or_else(|| invalid(json, key, "a string"))
}

fn member<'a>(json: &'a Json, key: &str) -> Result<&'a Json, Error> {
    json.get(key).ok_or_else(|| invalid(json, key, "present"))
}

fn invalid(json: &Json, key: &str, expected: &str) -> Error {
    Error::new(format!("{key:?} must be {expected} in {json}"))
}
