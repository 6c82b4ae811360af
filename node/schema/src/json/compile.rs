//! Checks a schema's keywords and builds its model.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ptr,
    rc::Rc,
};

use serde_json::Value;

use super::{
    keywords::Keywords,
    model::{self, Array, Combined, FALSE, Id, Kind, Model, Node, Object, Operator, Rest, TRUE},
    references::{Draft, Resolver},
    traversal::{Path, Work},
    values::identity,
};
use crate::{Dependency, Error};

pub(super) fn compile(text: &str, dependencies: &[Dependency]) -> Result<Model, Error> {
    let root = serde_json::from_str(text).map_err(Error::new)?;
    let mut documents = Vec::new();
    for Dependency { name, text } in dependencies {
        let document = serde_json::from_str(text)
            .map_err(|error| Error::new(format!("reference {name:.200}: {error}")))?;
        documents.push((name.as_str(), document));
    }
    let mut compiler = Compiler {
        resolver: Resolver::new(&root, &documents)?,
        nodes: Vec::new(),
        ids: HashMap::new(),
        compiled: BTreeMap::new(),
        targets: Vec::new(),
        target_indexes: BTreeMap::new(),
        work: Work::default(),
    };
    // `TRUE` and `FALSE`.
    compiler
        .nodes
        .extend([Kind::Any, Kind::Never].map(|kind| Rc::new(kind.into())));
    let root = compiler.schema(&root, Path::root(&"#"))?;
    let mut targets = Vec::new();
    while let Some(&(reference, target)) = compiler.targets.get(targets.len()) {
        targets.push(compiler.schema(target, Path::root(&reference))?);
    }
    // Leaves one owner of each node.
    drop(compiler.ids);
    let nodes = compiler
        .nodes
        .into_iter()
        .filter_map(Rc::into_inner)
        .collect();
    Ok(Model {
        nodes,
        targets,
        root,
    })
}

struct Compiler<'a> {
    resolver: Resolver<'a>,
    nodes: Vec<Rc<Node>>,
    ids: HashMap<Rc<Node>, Id>,
    compiled: BTreeMap<*const Value, Id>,
    /// Targets are queued so that a chain of references takes no stack.
    targets: Vec<(&'a str, &'a Value)>,
    target_indexes: BTreeMap<*const Value, usize>,
    work: Work,
}

impl<'a> Compiler<'a> {
    fn intern(&mut self, node: Node) -> Id {
        *self.ids.entry(Rc::new(node)).or_insert_with_key(|node| {
            self.nodes.push(Rc::clone(node));
            self.nodes.len() - 1
        })
    }

    fn schema(&mut self, value: &'a Value, path: Path<'_>) -> Result<Id, Error> {
        self.work.step(path)?;
        let members = match value {
            Value::Bool(true) => return Ok(TRUE),
            Value::Bool(false) => return Ok(FALSE),
            Value::Object(members) => members,
            _ => {
                return Err(Error::new(format!(
                    "{path}: a schema must be an object or a boolean"
                )));
            }
        };
        if let Some(id) = self.compiled.get(&ptr::from_ref(value)) {
            return Ok(*id);
        }
        let keys = Keywords {
            members,
            draft: self.resolver.draft(value),
            path,
        };
        let mut parts = self.references(value, &keys)?;
        // Up to draft 7, `$ref` overrides the keywords beside it.
        let overridden = !parts.is_empty() && !keys.is_modern();
        if !overridden {
            parts.extend(self.general(&keys)?.into_iter().map(Node::from));
            // Last, because `unevaluatedProperties` depends on the results of the other parts.
            parts.extend(self.types(&keys)?);
        }
        let mut node = match parts.len() {
            0 | 1 => parts.pop().unwrap_or_default(),
            _ => self.implicit(Operator::All, parts, keys.is_modern()),
        };
        if !overridden {
            keys.annotate(&mut node)?;
        }
        let id = self.intern(node);
        self.compiled.insert(value, id);
        Ok(id)
    }

    fn implicit(&mut self, operator: Operator, parts: Vec<Node>, flattened: bool) -> Node {
        let members = parts.into_iter().map(|part| self.intern(part)).collect();
        Kind::Combined(Combined {
            operator,
            members,
            implicit: true,
            flattened,
        })
        .into()
    }

    /// Dynamic references resolve to their static targets.
    fn references(&mut self, value: &Value, keys: &Keywords<'a, '_>) -> Result<Vec<Node>, Error> {
        let mut parts = Vec::new();
        for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
            let Some(reference) = keys.string(keyword)? else {
                continue;
            };
            let target = self
                .resolver
                .resolve(value, reference)
                .map_err(|error| keys.error(keyword, error))?;
            let index = self.target_indexes.entry(target).or_insert_with(|| {
                self.targets.push((reference, target));
                self.targets.len() - 1
            });
            parts.push(Kind::Reference(*index).into());
        }
        Ok(parts)
    }

    /// Compiles the keywords that apply to values of every type.
    fn general(&mut self, keys: &Keywords<'a, '_>) -> Result<Vec<Kind>, Error> {
        self.map(keys, "$defs")?;
        let mut parts = Vec::new();
        if let Some(values) = keys.read("enum", "an array", Value::as_array)? {
            parts.push(Kind::Enum(values.iter().map(identity).collect()));
        }
        parts.extend(keys.get("const").map(identity).map(Kind::Const));
        parts.extend(self.child(keys, "not")?.map(Kind::Not));
        for operator in [Operator::All, Operator::Any, Operator::One] {
            if keys.get(operator.keyword()).is_some() {
                let members = self.list(keys, operator.keyword())?;
                parts.push(Kind::Combined(Combined {
                    operator,
                    members,
                    implicit: false,
                    flattened: false,
                }));
            }
        }
        let branches = [
            self.child(keys, "if")?,
            self.child(keys, "then")?,
            self.child(keys, "else")?,
        ];
        if branches[0].is_some() || (!keys.is_modern() && branches != [None; 3]) {
            parts.push(Kind::Conditional(branches));
        }
        Ok(parts)
    }

    /// Compiles the declared types, and those that other keywords imply.
    fn types(&mut self, keys: &Keywords<'a, '_>) -> Result<Vec<Node>, Error> {
        let mut implied = keys.implied_types();
        let mut parts = Vec::new();
        for name in keys.declared_types()? {
            let node = self.typed(keys, name)?;
            implied.remove(node.kind.name());
            parts.push(Node {
                type_name: Some(name),
                ..node
            });
        }
        if keys.get("type").is_some_and(Value::is_array) {
            parts = vec![self.implicit(Operator::Any, parts, false)];
        }
        for name in implied {
            parts.push(self.typed(keys, name)?);
        }
        Ok(parts)
    }

    fn typed(&mut self, keys: &Keywords<'a, '_>, name: &str) -> Result<Node, Error> {
        let (kind, bounds) = match name {
            "null" => return Ok(Kind::Null.into()),
            "boolean" => return Ok(Kind::Boolean.into()),
            "array" => (Kind::Array(self.array(keys)?), model::ARRAY_BOUNDS),
            "object" => (Kind::Object(self.object(keys)?), model::OBJECT_BOUNDS),
            "string" => (
                Kind::String(keys.string("pattern")?.map(str::to_owned)),
                model::STRING_BOUNDS,
            ),
            _ => {
                let divisor = keys.read("multipleOf", "a number other than 0", |value| {
                    value
                        .as_number()
                        .filter(|number| number.as_f64() != Some(0.0))
                })?;
                (Kind::Number(divisor.cloned()), model::NUMBER_BOUNDS)
            }
        };
        Ok(Node {
            bounds: keys.bounds(bounds)?,
            ..kind.into()
        })
    }

    fn array(&mut self, keys: &Keywords<'a, '_>) -> Result<Box<Array>, Error> {
        let mut array = Array {
            tuple: self.list(keys, "prefixItems")?,
            unique: keys.read("uniqueItems", "a boolean", Value::as_bool)? == Some(true),
            contains: self.child(keys, "contains")?,
            ..Array::default()
        };
        array.rest.unevaluated = self.child(keys, "unevaluatedItems")?;
        let items = keys.get("items");
        if keys.draft < Draft::V2020 && items.is_some_and(Value::is_array) {
            array.tuple = self.list(keys, "items")?;
            array.rest.additional = self.child(keys, "additionalItems")?;
        } else if !keys.is_modern() {
            array.items = self.child(keys, "items")?;
            array.rest.additional = self.child(keys, "additionalItems")?;
            array.ignores_additional = true;
        } else if array.tuple.is_empty() && items.is_some_and(Value::is_object) {
            array.items = self.child(keys, "items")?;
        } else {
            array.rest.additional = self.child(keys, "items")?;
        }
        if array.contains.is_some() && keys.is_modern() {
            array.contains_bounds = keys.bounds(model::CONTAINS_BOUNDS)?;
        }
        Ok(Box::new(array))
    }

    fn object(&mut self, keys: &Keywords<'a, '_>) -> Result<Box<Object>, Error> {
        let mut object = Object {
            properties: self.map(keys, "properties")?,
            patterns: self.map(keys, "patternProperties")?,
            rest: Rest {
                additional: self.child(keys, "additionalProperties")?,
                unevaluated: self.child(keys, "unevaluatedProperties")?,
            },
            required: keys
                .read("required", "an array of strings", strings)?
                .unwrap_or_default(),
            names: self.child(keys, "propertyNames")?,
            dependent_required: BTreeMap::new(),
            dependent_schemas: self.map(keys, "dependentSchemas")?,
        };
        for keyword in ["dependencies", "dependentRequired"] {
            for (name, value) in keys.entries(keyword)? {
                match strings(value) {
                    Some(names) if names.is_empty() => {}
                    Some(names) => {
                        object.dependent_required.insert(name.clone(), names);
                    }
                    None if keys.is_modern() || value.is_array() => {
                        return Err(keys.error(keyword, "expected arrays of strings"));
                    }
                    None => {
                        let id = self.schema(value, keys.path.join(&keyword).join(name))?;
                        object.dependent_schemas.insert(name.clone(), id);
                    }
                }
            }
        }
        Ok(Box::new(object))
    }

    fn child(&mut self, keys: &Keywords<'a, '_>, keyword: &str) -> Result<Option<Id>, Error> {
        keys.get(keyword)
            .map(|value| self.schema(value, keys.path.join(&keyword)))
            .transpose()
    }

    fn list(&mut self, keys: &Keywords<'a, '_>, keyword: &str) -> Result<Vec<Id>, Error> {
        let items = keys.read(keyword, "an array", Value::as_array)?;
        let path = keys.path.join(&keyword);
        items
            .into_iter()
            .flatten()
            .enumerate()
            .map(|(index, item)| self.schema(item, path.join(&index)))
            .collect()
    }

    fn map(
        &mut self,
        keys: &Keywords<'a, '_>,
        keyword: &str,
    ) -> Result<BTreeMap<String, Id>, Error> {
        let path = keys.path.join(&keyword);
        keys.entries(keyword)?
            .map(|(name, value)| Ok((name.clone(), self.schema(value, path.join(name))?)))
            .collect()
    }
}

fn strings(value: &Value) -> Option<BTreeSet<String>> {
    let items = value.as_array()?.iter();
    items.map(|item| item.as_str().map(str::to_owned)).collect()
}
