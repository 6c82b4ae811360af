//! Tells the steps of a conversation apart.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
};

use super::super::table::{ProxyStep, REGISTRY, STEPS_MAX};

const SHAPES_MAX: usize = 4096;

/// Equal for the same step of a handler, whatever its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Request {
    pub(super) words: u64,
    /// The exchange before it, which tells one COMMIT from another. HTTP has no such state.
    previous: Option<u64>,
    is_http: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    pub(super) request: Request,
    /// An id in the response tells a poll with results from an idle one.
    pub(super) has_result: bool,
}

impl Request {
    pub(super) fn new(start: &[u8], previous: Option<Shape>) -> Self {
        let line = start.split(|it| *it == b'\r').next().unwrap_or_default();
        let is_http = line.ends_with(b" HTTP/1.1") || line.ends_with(b" HTTP/1.0");
        let previous = previous.filter(|_| !is_http);
        Self {
            words: fingerprint(if is_http { line } else { start }),
            previous: previous.map(|it| hash((it.request.words, it.has_result))),
            is_http,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Steps {
    exchanges: u64,
    seen: BTreeMap<Shape, Seen>,
    /// In the order of their numbers, each with whether it carries ids.
    numbered: Vec<(Shape, bool)>,
}

#[derive(Debug, Default)]
struct Seen {
    count: u64,
    with_ids: u64,
    /// The numbers of its first and its latest exchange.
    first: u64,
    last: u64,
    /// Of its first exchange.
    label: Option<String>,
}

impl Steps {
    pub(super) const fn is_empty(&self) -> bool {
        self.exchanges == 0
    }

    pub(super) fn add(&mut self, shape: Shape, has_ids: bool, label: Option<String>) {
        self.exchanges += 1;
        if self.seen.len() < SHAPES_MAX || self.seen.contains_key(&shape) {
            let seen = self.seen.entry(shape).or_insert_with(|| Seen {
                first: self.exchanges,
                label,
                ..Seen::default()
            });
            seen.count += 1;
            seen.with_ids += u64::from(has_ids);
            seen.last = self.exchanges;
        }
    }

    pub(super) fn shape(&self, number: usize) -> Shape {
        self.numbered[number - 1].0
    }

    /// Makes the shapes with ids the steps if none has become usual, or else the most frequent one.
    pub(super) fn settle_for_rare(&mut self) {
        if self.numbered.is_empty() {
            let mut shapes = Vec::from_iter(
                self.seen
                    .iter()
                    .filter(|(_, it)| it.with_ids > 0)
                    .take(STEPS_MAX),
            );
            if shapes.is_empty() {
                shapes.extend(self.seen.iter().max_by_key(|(_, it)| (it.count, it.last)));
            }
            shapes.sort_by_key(|(_, it)| it.first);
            self.numbered.extend(
                shapes
                    .into_iter()
                    .map(|(shape, it)| (*shape, it.with_ids > 0)),
            );
        }
    }

    /// Numbers the shapes that have become usual, and returns all steps.
    pub(super) fn list(&mut self, proxy: &str) -> Vec<ProxyStep> {
        let most = self.seen.values().map(|it| it.count).max().unwrap_or(0);
        // A login is rare, and a statement that is now prepared has stopped. The registry gets nothing but such requests.
        let is_usual = |it: &Seen| {
            proxy == REGISTRY
                || it.count >= (most / 50).max(5)
                    && self.exchanges - it.last <= (self.exchanges / 10).max(50)
        };
        let is_new = |shape: &Shape| self.numbered.iter().all(|it| it.0 != *shape);
        let mut new = Vec::from_iter(
            self.seen
                .iter()
                .filter(|(shape, it)| is_usual(it) && is_new(shape)),
        );
        new.sort_by_key(|(_, it)| u64::MAX - it.count);
        new.truncate(STEPS_MAX - self.numbered.len());
        new.sort_by_key(|(_, it)| it.first);
        self.numbered.extend(
            new.into_iter()
                .map(|(shape, it)| (*shape, 2 * it.with_ids > it.count)),
        );
        let main = self
            .numbered
            .iter()
            .position(|(_, has_ids)| *has_ids)
            .unwrap_or(0);
        let step = |(index, (shape, has_ids)): (usize, &(Shape, bool))| ProxyStep {
            proxy: proxy.to_owned(),
            number: index + 1,
            label: self.seen[shape].label.clone(),
            is_http: shape.request.is_http,
            has_ids: *has_ids,
            is_main: index == main,
        };
        self.numbered.iter().enumerate().map(step).collect()
    }
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Covers the first words of a request, without those that may be ids. A short number may name a prepared statement.
fn fingerprint(request: &[u8]) -> u64 {
    const TLS_DATA: &[u8] = &[0x17, 3];
    if request.starts_with(TLS_DATA) {
        return request.len() as u64;
    }
    let words = request[..request.len().min(64)].split(|it| !it.is_ascii_alphanumeric());
    let is_constant = |word: &&[u8]| match word {
        [] => false,
        [only] => only.is_ascii_digit(),
        _ => word.iter().all(u8::is_ascii_alphabetic) && !word.iter().all(u8::is_ascii_hexdigit),
    };
    hash(Vec::from_iter(words.filter(is_constant).take(5)))
}
