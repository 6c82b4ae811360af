//! Whether a reader's schema can read a writer's records. As in Java, logical types play no part.

use std::{collections::HashMap, iter, mem::discriminant};

use super::types::{Field, Id, Kind, Type, Types, charge, split};
use crate::{Error, Incompatibility, limits::Budget};

/// A type of the reader and a type of the writer.
type Pair = (Id, Id);

/// Most mismatches only rule out a union branch, so their text is written later.
enum Cause<'a> {
    Type,
    Name,
    Size(usize, usize),
    Symbol(&'a str),
    NoDefault(usize),
    NoBranch,
    Inside(&'static str, Pair),
    InField(usize, Pair),
    InWriterBranch(usize, Pair),
    InReaderBranch(Pair),
}

pub(super) fn check(reader: &Types, writer: &Types) -> Result<Vec<Incompatibility>, Error> {
    compare(reader, writer).map(|comparison| comparison.found)
}

fn compare<'a>(reader: &'a Types, writer: &'a Types) -> Result<Comparison<'a>, Error> {
    let run = |prune| {
        let mut comparison = Comparison {
            reader,
            writer,
            prune,
            causes: HashMap::new(),
            found: Vec::new(),
            budget: Budget::default(),
        };
        let roots = (reader.root, writer.root);
        comparison.reads(roots, 0)?;
        comparison.report(roots, "", "the schema", 0)?;
        Ok::<_, Error>(comparison)
    };
    let pruned = run(true)?;
    if !pruned.found.is_empty() || has_ambiguous_alias(reader, writer) != Ok(true) {
        return Ok(pruned);
    }

    // Java compares the fields of unrelated union branches, where an ambiguous alias changes its verdict. That work
    // is quadratic, so large unions go without it.
    Ok(run(false).unwrap_or(pruned))
}

/// Returns whether the name and the aliases of some field of the reader match two fields of some record of the writer.
fn has_ambiguous_alias(reader: &Types, writer: &Types) -> Result<bool, Error> {
    let fields = reader.all.iter().flat_map(Type::fields);
    let records = Vec::from_iter(writer.all.iter().filter(|it| !it.fields().is_empty()));
    let mut budget = Budget::default();
    for field in fields.filter(|it| !it.attributes.aliases.is_empty()) {
        for record in &records {
            let mut matches = 0;
            for name in iter::once(&field.name).chain(&field.attributes.aliases) {
                charge(&mut budget, name)?;
                matches += usize::from(record.positions.contains_key(name));
            }
            if matches > 1 {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// Skips the reader's union branches that have another name than the writer's type.
    prune: bool,
    /// A pair has no causes while it is being compared, which ends recursion.
    causes: HashMap<Pair, Vec<Cause<'a>>>,
    found: Vec<Incompatibility>,
    budget: Budget,
}

impl<'a> Comparison<'a> {
    fn reads(&mut self, pair: Pair, depth: usize) -> Result<bool, Error> {
        self.budget.step(depth)?;
        if let Some(causes) = self.causes.get(&pair) {
            return Ok(causes.is_empty());
        }
        // A new pair counts several times, to bound the table's memory.
        (0..4).try_for_each(|_| self.budget.step(depth))?;
        self.causes.insert(pair, Vec::new());
        let causes = self.compare(pair, depth + 1)?;
        let is_compatible = causes.is_empty();
        self.causes.insert(pair, causes);
        Ok(is_compatible)
    }

    fn compare(&mut self, pair: Pair, depth: usize) -> Result<Vec<Cause<'a>>, Error> {
        let (reader, writer) = (&self.reader[pair.0], &self.writer[pair.1]);
        let same_kind = discriminant(&reader.kind) == discriminant(&writer.kind);
        let mut causes = Vec::new();
        if same_kind && !self.corresponds(reader, writer)? {
            causes.push(Cause::Name);
        }
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                for (index, &branch) in branches.iter().enumerate() {
                    if !self.reads((pair.0, branch), depth)? {
                        causes.push(Cause::InWriterBranch(index, (pair.0, branch)));
                    }
                }
            }
            (Kind::Union(branches), _) => return self.find_branch(branches, pair.1, depth),
            (&Kind::Array(a), &Kind::Array(b)) if !self.reads((a, b), depth)? => {
                causes.push(Cause::Inside("items", (a, b)))
            }
            (&Kind::Map(a), &Kind::Map(b)) if !self.reads((a, b), depth)? => {
                causes.push(Cause::Inside("values", (a, b)))
            }
            (&Kind::Fixed(a), &Kind::Fixed(b)) if a != b => causes.push(Cause::Size(a, b)),
            (Kind::Enum { default, .. }, Kind::Enum { symbols, .. }) => {
                symbols
                    .iter()
                    .chain(default)
                    .try_for_each(|symbol| charge(&mut self.budget, symbol))?;
                let is_missing = |symbol: &&String| !reader.positions.contains_key(*symbol);
                if default.iter().all(|symbol| is_missing(&symbol)) {
                    causes.extend(
                        symbols
                            .iter()
                            .filter(is_missing)
                            .map(|symbol| Cause::Symbol(symbol)),
                    );
                }
            }
            (Kind::Record { fields, .. }, Kind::Record { .. }) => {
                for (index, field) in fields.iter().enumerate() {
                    match self.find_field(field, writer)? {
                        Some(id) if !self.reads((field.id, id), depth)? => {
                            causes.push(Cause::InField(index, (field.id, id)))
                        }
                        None if field.default.is_none() => causes.push(Cause::NoDefault(index)),
                        _ => {}
                    }
                }
            }
            (Kind::Long, Kind::Int)
            | (Kind::Float, Kind::Int | Kind::Long)
            | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::Bytes, Kind::String)
            | (Kind::String, Kind::Bytes) => {}
            _ if same_kind => {}
            _ => causes.push(Cause::Type),
        }
        Ok(causes)
    }

    /// A name matches without its namespace, an alias only with it.
    fn corresponds(&mut self, reader: &Type, writer: &Type) -> Result<bool, Error> {
        let aliases = &reader.attributes.aliases;
        let (a, b) = (split(&reader.name).1, split(&writer.name).1);
        charge(&mut self.budget, if a.len() > b.len() { a } else { b })?;
        aliases
            .iter()
            .try_for_each(|alias| charge(&mut self.budget, alias))?;
        Ok(a == b || aliases.contains(&writer.name))
    }

    fn find_branch(
        &mut self,
        branches: &[Id],
        written: Id,
        depth: usize,
    ) -> Result<Vec<Cause<'a>>, Error> {
        let mut causes = vec![Cause::NoBranch];
        for &branch in branches {
            let corresponds = self.corresponds(&self.reader[branch], &self.writer[written])?;
            if self.prune && !corresponds && self.reader[branch].is_named() {
                continue;
            }
            if self.reads((branch, written), depth)? {
                return Ok(Vec::new());
            }
            if corresponds {
                causes.push(Cause::InReaderBranch((branch, written)));
            }
        }
        Ok(causes)
    }

    fn find_field(&mut self, field: &Field, writer: &Type) -> Result<Option<Id>, Error> {
        let mut matches = Vec::new();
        for name in iter::once(&field.name).chain(&field.attributes.aliases) {
            charge(&mut self.budget, name)?;
            matches.extend(
                writer
                    .positions
                    .get(name)
                    .map(|&index| &writer.fields()[index]),
            );
        }
        // Java throws here, and Confluent reports an incompatibility without a rule.
        if let [a, b, ..] = matches[..]
            && self.found.is_empty()
        {
            let description = format!(
                "the reader's field '{}' matches both '{}' and '{}' in the writer's {}",
                field.name,
                a.name,
                b.name,
                writer.label()
            );
            self.found
                .push(Incompatibility::new("NAME_MISMATCH", "/", description));
        }
        Ok(matches.first().map(|field| field.id))
    }

    /// Reports each pair once, at its first use.
    fn report(&mut self, pair: Pair, path: &str, subject: &str, depth: usize) -> Result<(), Error> {
        self.budget.step(depth)?;
        let reader = &self.reader[pair.0];
        for cause in self.causes.remove(&pair).unwrap_or_default() {
            if self.found.len() == Incompatibility::COUNT_MAX {
                break;
            }
            match cause {
                Cause::Inside(key, inner) => {
                    self.report(inner, &format!("{path}/{key}"), subject, depth + 1)?
                }
                Cause::InWriterBranch(index, inner) => {
                    self.report(inner, &format!("{path}/{index}"), subject, depth + 1)?
                }
                Cause::InReaderBranch(inner) => self.report(inner, path, subject, depth + 1)?,
                Cause::InField(index, inner) => {
                    let subject = format!("field '{:.200}'", reader.fields()[index].name);
                    self.report(
                        inner,
                        &format!("{path}/fields/{index}/type"),
                        &subject,
                        depth + 1,
                    )?;
                }
                _ => self.found.push(self.describe(&cause, pair, path, subject)),
            }
        }
        Ok(())
    }

    fn describe(
        &self,
        cause: &Cause<'_>,
        pair: Pair,
        path: &str,
        subject: &str,
    ) -> Incompatibility {
        let (reader, writer) = (self.reader[pair.0].label(), self.writer[pair.1].label());
        let (rule, key, text) = match *cause {
            Cause::NoDefault(index) => {
                let Field { name, id, .. } = &self.reader[pair.0].fields()[index];
                let (rule, key) = match self.reader[*id].kind {
                    // Java reports this case under another rule.
                    Kind::Enum {
                        default: Some(_), ..
                    } => ("TYPE_MISMATCH", "/type"),
                    _ => ("READER_FIELD_MISSING_DEFAULT_VALUE", ""),
                };
                let text = format!(
                    "the reader's field '{name}' has no default, and the writer's {writer} lacks it"
                );
                return Incompatibility::new(rule, format!("{path}/fields/{index}{key}"), text);
            }
            Cause::Name => (
                "NAME_MISMATCH",
                "/name",
                format!("{reader} has no alias for the writer's {writer}"),
            ),
            Cause::Size(a, b) => (
                "FIXED_SIZE_MISMATCH",
                "/size",
                format!("{reader} has {a} bytes and the writer's has {b}"),
            ),
            Cause::Symbol(symbol) => (
                "MISSING_ENUM_SYMBOLS",
                "/symbols",
                format!("{reader} has no default and lacks the writer's symbol {symbol}"),
            ),
            Cause::NoBranch => (
                "MISSING_UNION_BRANCH",
                "",
                format!("union has no branch that reads the writer's {writer}"),
            ),
            _ => (
                "TYPE_MISMATCH",
                "",
                format!("{reader} cannot read the writer's {writer}"),
            ),
        };
        let key = if path.is_empty() && key.is_empty() {
            "/"
        } else {
            key
        };
        Incompatibility::new(
            rule,
            format!("{path}{key}"),
            format!("in {subject}, the reader's {text}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{super::resolve::resolve, *};

    #[test]
    fn a_union_of_event_types_compares_each_record_once() {
        let event = |n| {
            let field = json!({"name": "id", "type": "int", "aliases": ["key"]});
            json!({"type": "record", "name": format!("E{n}"), "fields": [field]})
        };
        let types = resolve(&(0..110).map(event).collect::<Value>().to_string(), &[]).unwrap();

        let comparison = compare(&types, &types).unwrap();
        assert_eq!(comparison.found, []);
        // The union with a record, the record with itself, and its field.
        assert_eq!(comparison.causes.len(), 3 * 110);
    }
}
