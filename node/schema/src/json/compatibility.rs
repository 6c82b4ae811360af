//! Compares two schemas by Confluent's default rules: references, combinations and scalars.

use std::{
    collections::{BTreeSet, HashSet, VecDeque},
    fmt::Display,
    mem,
};

use serde_json::Number;

use super::{
    model::{Bound, Combined, Id, Kind, Model, Node, Operator},
    traversal::{Path, Work},
    values::{is_multiple, order},
};
use crate::{Error, Incompatibility};

pub(super) fn incompatibilities(
    reader: &Model,
    writer: &Model,
) -> Result<Vec<Incompatibility>, Error> {
    if reader == writer {
        return Ok(Vec::new());
    }
    let mut comparison = Comparison {
        reader,
        writer,
        work: Work::default(),
        swapped: false,
        probing: false,
        failures: 0,
        found: Vec::new(),
        assumed: HashSet::new(),
        assumed_order: Vec::new(),
        failed: HashSet::new(),
    };
    comparison.compare(reader.root, writer.root, Path::root(&"#"))?;
    Ok(comparison.found)
}

/// A reader's node, a writer's node and `Comparison::swapped`.
type Pair = (Id, Id, bool);

pub(super) struct Comparison<'a> {
    pub(super) reader: &'a Model,
    pub(super) writer: &'a Model,
    pub(super) work: Work,
    /// The schemas exchange roles under `not`.
    swapped: bool,
    /// An alternative is being tried, so failures are only counted.
    probing: bool,
    failures: usize,
    found: Vec<Incompatibility>,
    /// Pairs in progress, and pairs that are compatible if those are. This ends recursion.
    assumed: HashSet<Pair>,
    assumed_order: Vec<Pair>,
    failed: HashSet<Pair>,
}

impl Comparison<'_> {
    fn is_reporting(&self) -> bool {
        !self.probing && self.found.len() < Incompatibility::COUNT_MAX
    }

    pub(super) fn report(&mut self, rule: &'static str, path: Path<'_>, text: impl Display) {
        self.failures += 1;
        if self.is_reporting() {
            let field = path.field.map(|name| format!("property '{name:.200}': "));
            let description = format!("{}{text}", field.unwrap_or_default());
            self.found
                .push(Incompatibility::new(rule, path, description));
        }
    }

    /// Returns whether the reader's node can read the writer's, and reports why not.
    pub(super) fn compare(
        &mut self,
        reader: Id,
        writer: Id,
        path: Path<'_>,
    ) -> Result<bool, Error> {
        let path = path.deeper();
        self.work.step(path)?;
        let reader = self.resolve(self.reader, reader, path)?;
        let writer = self.resolve(self.writer, writer, path)?;
        let pair = (reader, writer, self.swapped);
        if !self.is_reporting() && self.failed.contains(&pair) {
            self.failures += 1;
            return Ok(false);
        }
        if !self.assumed.insert(pair) {
            return Ok(true);
        }
        let (failures, start) = (self.failures, self.assumed_order.len());
        self.assumed_order.push(pair);
        if !self.reads_through_member(reader, writer, path)? {
            self.nodes(&self.reader.nodes[reader], &self.writer.nodes[writer], path)?;
        }
        if self.failures > failures {
            self.failed.insert(pair);
            // These may have passed only because this pair was assumed to.
            for dependent in self.assumed_order.drain(start..) {
                self.assumed.remove(&dependent);
            }
        }
        Ok(self.failures == failures)
    }

    fn resolve(&mut self, model: &Model, mut id: Id, mut path: Path<'_>) -> Result<Id, Error> {
        while let Kind::Reference(index) = model.nodes[id].kind {
            path = path.deeper();
            self.work.step(path)?;
            id = model.targets[index];
        }
        Ok(id)
    }

    /// Compares without reporting.
    fn probe(&mut self, reader: Id, writer: Id, path: Path<'_>) -> Result<bool, Error> {
        let before = (mem::replace(&mut self.probing, true), self.failures);
        let compatible = self.compare(reader, writer, path);
        (self.probing, self.failures) = before;
        compatible
    }

    fn swap(&mut self) {
        mem::swap(&mut self.reader, &mut self.writer);
        self.swapped = !self.swapped;
    }

    fn nodes(&mut self, reader: &Node, writer: &Node, path: Path<'_>) -> Result<(), Error> {
        self.work.scan(reader.kind.size() + writer.kind.size())?;
        let [reads, writes] =
            [reader, writer].map(|node| node.type_name.unwrap_or_else(|| node.kind.name()));
        let types = format_args!("the reader's type is {reads}, the writer's is {writes}");
        match (&reader.kind, &writer.kind) {
            (Kind::Any, _) | (_, Kind::Never) => return Ok(()),
            (Kind::Object(reader), Kind::Object(writer)) => self.objects(reader, writer, path)?,
            (Kind::Array(reader), Kind::Array(writer)) => self.arrays(reader, writer, path)?,
            (Kind::Combined(reader), Kind::Combined(writer)) => {
                self.combinations(reader, writer, path)?
            }
            (Kind::Number(reader), Kind::Number(writer)) => {
                if let Some(reader) = reader {
                    self.divisors(reader, writer.as_ref(), path.join(&"multipleOf"));
                }
                if reads == "integer" && writes != "integer" {
                    self.report("TYPE_NARROWED", path, types);
                }
            }
            (Kind::String(Some(reader)), Kind::String(writer))
                if Some(reader) != writer.as_ref() =>
            {
                let rule = writer
                    .as_ref()
                    .map_or("PATTERN_ADDED", |_| "PATTERN_CHANGED");
                let text = format_args!("the writer lacks the reader's pattern {reader}");
                self.report(rule, path.join(&"pattern"), text);
            }
            (Kind::Const(reader), Kind::Const(writer)) if reader != writer => {
                let text = format_args!("the reader's const is {reader}, the writer's is {writer}");
                self.report("ENUM_ARRAY_CHANGED", path.join(&"const"), text);
            }
            (Kind::Enum(reader), Kind::Enum(writer)) => self.enums(reader, writer, path),
            (Kind::Not(reader), Kind::Not(writer)) => {
                self.swap();
                let compatible = self.probe(*writer, *reader, path)?;
                self.swap();
                if !compatible {
                    let text = "the reader excludes values that the writer allows";
                    self.report("NOT_TYPE_EXTENDED", path.join(&"not"), text);
                }
            }
            (reader, writer) if reader.name() == writer.name() => {}
            // Kafka Connect has written decimals both as strings and as numbers.
            _ if reader.is_connect_bytes && writer.is_connect_bytes => return Ok(()),
            _ => {
                self.report("TYPE_CHANGED", path, types);
                return Ok(());
            }
        }
        self.bounds(&reader.bounds, &writer.bounds, path);
        Ok(())
    }

    fn enums(&mut self, reader: &BTreeSet<String>, writer: &BTreeSet<String>, path: Path<'_>) {
        if let Some(value) = writer.difference(reader).next() {
            let rule = if reader.is_subset(writer) {
                "ENUM_ARRAY_NARROWED"
            } else {
                "ENUM_ARRAY_CHANGED"
            };
            let text = format_args!("the reader's enum lacks the writer's value {value}");
            self.report(rule, path.join(&"enum"), text);
        }
    }

    fn divisors(&mut self, reader: &Number, writer: Option<&Number>, path: Path<'_>) {
        let rule = match writer {
            None => "MULTIPLE_OF_ADDED",
            Some(writer) if is_multiple(writer, reader) => return,
            Some(writer) if is_multiple(reader, writer) => "MULTIPLE_OF_EXPANDED",
            Some(_) => "MULTIPLE_OF_CHANGED",
        };
        let text = format_args!("the reader requires a multiple of {reader}, the writer does not");
        self.report(rule, path, text);
    }

    pub(super) fn bounds(&mut self, reader: &[Bound], writer: &[Bound], path: Path<'_>) {
        for Bound { keyword, limit, .. } in reader {
            let name = keyword.name;
            let (rule, other): (_, &dyn Display) =
                match writer.iter().find(|bound| bound.keyword.name == name) {
                    None => (keyword.added, &"not set"),
                    Some(other) if order(limit, &other.limit) == keyword.inside => {
                        (keyword.tightened, &other.limit)
                    }
                    Some(_) => continue,
                };
            let text = format_args!("the reader's {name} is {limit}, the writer's is {other}");
            self.report(rule, path.join(&name), text);
        }
    }

    fn members(&mut self, model: &Model, combined: &Combined) -> Result<Vec<Id>, Error> {
        let mut members = Vec::new();
        for &member in &combined.members {
            self.work.scan(0)?;
            match &model.nodes[member].kind {
                Kind::Combined(inner) if inner.flattened => members.extend(&inner.members),
                _ => members.push(member),
            }
        }
        Ok(members)
    }

    /// Where only one side is a combination, one member of the reader's union or the writer's `allOf` suffices.
    fn reads_through_member(
        &mut self,
        reader: Id,
        writer: Id,
        path: Path<'_>,
    ) -> Result<bool, Error> {
        let (model, combined, in_reader) = match (
            &self.reader.nodes[reader].kind,
            &self.writer.nodes[writer].kind,
        ) {
            (Kind::Combined(_), Kind::Combined(_)) => return Ok(false),
            (Kind::Combined(combined), _) => (self.reader, combined, true),
            (_, Kind::Combined(combined)) => (self.writer, combined, false),
            _ => return Ok(false),
        };
        let members = self.members(model, combined)?;
        if members.len() == 1 || in_reader != (combined.operator == Operator::All) {
            for member in members {
                let (reader, writer) = if in_reader {
                    (member, writer)
                } else {
                    (reader, member)
                };
                if self.probe(reader, writer, path)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn combinations(
        &mut self,
        reader: &Combined,
        writer: &Combined,
        path: Path<'_>,
    ) -> Result<(), Error> {
        let readers = self.members(self.reader, reader)?;
        let writers = self.members(self.writer, writer)?;
        let (reads, writes) = (reader.operator.keyword(), writer.operator.keyword());
        let comparable = match (
            reader.operator,
            readers.len(),
            writer.operator,
            writers.len(),
        ) {
            (Operator::Any, ..)
            | (Operator::One, _, _, 1)
            | (_, 1, Operator::All, _)
            | (_, 1, _, 1) => true,
            _ => reads == writes,
        };
        if !comparable {
            let text = format_args!("the reader has {reads}, the writer has {writes}");
            self.report("COMBINED_TYPE_CHANGED", path, text);
            return Ok(());
        }
        let [readers, writers] = [readers, writers].map(distinct);
        let from_reader = readers.len() < writers.len();
        if readers.len() > writers.len() && reader.operator == Operator::All {
            let text = "the reader combines more constraints than the writer";
            self.report("PRODUCT_TYPE_EXTENDED", path, text);
        } else if from_reader && writer.operator != Operator::All {
            let text = "the reader has fewer alternatives than the writer";
            self.report("SUM_TYPE_NARROWED", path, text);
        }
        let (fewer, candidates) = if from_reader {
            (readers, writers)
        } else {
            (writers, readers)
        };
        let mut matching = Matching {
            from_reader,
            free: candidates.into(),
            taken: Vec::new(),
            visited: BTreeSet::new(),
        };
        for member in fewer {
            matching.visited.clear();
            if !self.assign(member, &mut matching, path)? {
                let model = if from_reader {
                    self.reader
                } else {
                    self.writer
                };
                let kind = model.nodes[member].kind.name();
                let text = format_args!(
                    "the reader's {reads} and the writer's {writes} differ in a subschema ({kind})"
                );
                self.report("COMBINED_TYPE_SUBSCHEMAS_CHANGED", path, text);
                break;
            }
        }
        Ok(())
    }

    /// Finds an augmenting path. Free candidates come first, so lists in the same order take linear time.
    fn assign(
        &mut self,
        member: Id,
        matching: &mut Matching,
        path: Path<'_>,
    ) -> Result<bool, Error> {
        let from_reader = matching.from_reader;
        let fits = |this: &mut Self, candidate| {
            if from_reader {
                this.probe(member, candidate, path)
            } else {
                this.probe(candidate, member, path)
            }
        };
        for (index, &candidate) in matching.free.iter().enumerate() {
            if fits(self, candidate)? {
                matching.free.remove(index);
                matching.taken.push((candidate, member));
                return Ok(true);
            }
        }
        for index in 0..matching.taken.len() {
            let (candidate, owner) = matching.taken[index];
            if fits(self, candidate)?
                && matching.visited.insert(candidate)
                && self.assign(owner, matching, path.deeper())?
            {
                matching.taken[index].1 = member;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// A bipartite matching that gives each member of the shorter list its own candidate from the other.
struct Matching {
    from_reader: bool,
    free: VecDeque<Id>,
    /// Candidates and their members.
    taken: Vec<(Id, Id)>,
    visited: BTreeSet<Id>,
}

fn distinct(mut members: Vec<Id>) -> Vec<Id> {
    let mut seen = BTreeSet::new();
    members.retain(|member| seen.insert(*member));
    members
}
