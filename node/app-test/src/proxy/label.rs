//! Says in a few words what a request does, such as `INSERT INTO orders`.
//!
//! Reports end up in CI logs, so a label has only a verb, and the name of a table or the plain words of a path.

use std::collections::BTreeMap;

const SQL_VERBS: [&str; 14] = [
    "BEGIN",
    "CALL",
    "COMMIT",
    "DELETE",
    "INSERT",
    "LOCK",
    "MERGE",
    "RELEASE",
    "REPLACE",
    "ROLLBACK",
    "SAVEPOINT",
    "SELECT",
    "START",
    "UPDATE",
];
const NAME_BYTES_MAX: usize = 40;
/// A longer word in a path may be a token.
const WORD_BYTES_MAX: usize = 16;
const SEGMENTS_MAX: usize = 4;
const STATEMENTS_MAX: usize = 3;
/// For each connection.
const PREPARED_MAX: usize = 256;

/// Reads the requests of one connection.
#[derive(Debug, Default)]
pub(super) struct Labeller {
    /// The labels of PostgreSQL's prepared statements, whose later requests have only their name.
    prepared: BTreeMap<Vec<u8>, Option<String>>,
}

impl Labeller {
    /// Knows HTTP, and the protocols of PostgreSQL, MySQL and Redis.
    pub(super) fn label(&mut self, request: &[u8]) -> Option<String> {
        let label = http(request).or_else(|| redis(request));
        label
            .or_else(|| self.postgres(request))
            .or_else(|| mysql(request))
    }

    /// Each message has a type, and a length that includes itself.
    fn postgres(&mut self, mut request: &[u8]) -> Option<String> {
        let mut labels = Vec::new();
        while let Some((&[kind, a, b, c, d], rest)) = request.split_first_chunk() {
            let length = (u32::from_be_bytes([a, b, c, d]) as usize).saturating_sub(4);
            let (body, rest) = rest.split_at(length.min(rest.len()));
            let mut strings = body.split(|it| *it == 0);
            let (first, second) = (strings.next()?, strings.next().unwrap_or_default());
            let label = match kind {
                b'Q' => sql(first),
                b'P' => self.prepare(first, second),
                b'B' => self.prepared.get(second).cloned().flatten(),
                b'C' | b'D' | b'E' | b'H' | b'S' => None,
                _ => break,
            };
            labels.extend(label.filter(|it| !labels.contains(it)));
            request = rest;
        }
        labels.truncate(STATEMENTS_MAX);
        (!labels.is_empty()).then(|| labels.join("; "))
    }

    fn prepare(&mut self, name: &[u8], statement: &[u8]) -> Option<String> {
        if self.prepared.len() == PREPARED_MAX {
            self.prepared.clear();
        }
        let label = sql(statement);
        if name.len() <= 2 * NAME_BYTES_MAX {
            self.prepared.insert(name.to_vec(), label.clone());
        }
        label
    }
}

/// Keeps the segments of the path that are plain words, and drops the query.
fn http(request: &[u8]) -> Option<String> {
    let line = str::from_utf8(request.split(|it| *it == b'\r').next()?).ok()?;
    let [method, target, "HTTP/1.1" | "HTTP/1.0"] = Vec::from_iter(line.split(' '))[..] else {
        return None;
    };
    let is_word = |it: &str| {
        let is_version = matches!(it.as_bytes(), [b'v', b'0'..=b'9']);
        let is_plain = it.bytes().all(|it| matches!(it, b'a'..=b'z' | b'-' | b'_'));
        is_version || is_plain && it.len() <= WORD_BYTES_MAX
    };
    let path = target.split(['?', '#', ';']).next()?.strip_prefix('/');
    let segments = path.unwrap_or("*").split('/').take(SEGMENTS_MAX);
    let shown = Vec::from_iter(segments.map(|it| if is_word(it) { it } else { "*" }));
    Some(format!("{} /{}", verb(method.as_bytes())?, shown.join("/")))
}

/// A command is an array of strings. Its keys may be users' data.
fn redis(request: &[u8]) -> Option<String> {
    let mut lines = request.strip_prefix(b"*")?.split(|it| *it == b'\n');
    lines.nth(1)?.starts_with(b"$").then_some(())?;
    verb(lines.next()?.trim_ascii())
}

/// A query is the first packet of its exchange. It may begin with an empty list of attributes.
fn mysql(request: &[u8]) -> Option<String> {
    const QUERY: u8 = 3;
    const PREPARE: u8 = 0x16;
    let ([_, _, _, 0, QUERY | PREPARE], text) = request.split_first_chunk()? else {
        return None;
    };
    sql(text.strip_prefix(&[0, 1]).unwrap_or(text))
}

fn verb(word: &[u8]) -> Option<String> {
    let is_verb =
        (1..=WORD_BYTES_MAX).contains(&word.len()) && word.iter().all(u8::is_ascii_alphabetic);
    is_verb.then(|| String::from_utf8_lossy(word).to_ascii_uppercase())
}

/// Returns the verb of a statement and its first table.
fn sql(statement: &[u8]) -> Option<String> {
    // Everything from the first literal or comment on may be a secret.
    let code = statement.split(|it| b"'$#/-".contains(it)).next()?;
    let is_in_name = |it: &u8| it.is_ascii_alphanumeric() || b"_.\"`".contains(it);
    let words = code.split(|it| !is_in_name(it)).filter(|it| !it.is_empty());
    // MySQL has literals in double quotes too. A quoted name is closed within its word.
    let is_closed = |word: &&[u8]| word.iter().filter(|it| **it == b'"').count() % 2 == 0;
    let words = Vec::from_iter(words.take_while(is_closed));

    let first = verb(words.first()?).filter(|it| SQL_VERBS.contains(&&**it))?;
    let table = words.array_windows().find_map(|[before, name]| {
        let before = verb(before).filter(|it| ["INTO", "FROM", "UPDATE"].contains(&&**it))?;
        let name = String::from_utf8_lossy(name).replace(['"', '`'], "");
        // As in `substring(text FROM 5)`, a number is no table.
        (name.len() <= NAME_BYTES_MAX && !name.starts_with(|it: char| it.is_ascii_digit()))
            .then_some((before, name))
    });
    Some(match table {
        Some((before, name)) if before == first => format!("{first} {name}"),
        Some((before, name)) => format!("{first} {before} {name}"),
        None => first,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: u8, body: &str) -> Vec<u8> {
        let length = (body.len() as u32 + 4).to_be_bytes();
        [&[kind], &length[..], body.as_bytes()].concat()
    }

    #[test]
    fn label_says_what_a_request_does_and_has_no_value() {
        let query = |text: &str| message(b'Q', &format!("{text}\0"));
        for (request, label) in [
            (
                b"POST /v1/orders/seedlog-0000007?key=secret HTTP/1.1\r\nAuthorization: secret"
                    .to_vec(),
                Some("POST /v1/orders/*"),
            ),
            (
                b"GET /hooks/T0K3N/\x1b[31m HTTP/1.1\r\n".to_vec(),
                Some("GET /hooks/*/*"),
            ),
            (
                b"GET http://me:secret@host/ HTTP/1.1\r\n".to_vec(),
                Some("GET /*"),
            ),
            (
                b"*2\r\n$4\r\nauth\r\n$6\r\nsecret\r\n".to_vec(),
                Some("AUTH"),
            ),
            (
                query("insert into shop.orders(id) values ('secret')"),
                Some("INSERT INTO shop.orders"),
            ),
            (
                query(r#"SELECT "o"."id" FROM "orders" WHERE 1"#),
                Some("SELECT FROM orders"),
            ),
            (query("update stock set n = 1"), Some("UPDATE stock")),
            (query("select substring(a from 4111)"), Some("SELECT")),
            (query("select 'from secret'"), Some("SELECT")),
            (query("select $$ from secret $$"), Some("SELECT")),
            (query("alter user me password 'secret'"), None),
            (message(b'p', "select from secret\0"), None),
            (
                b"\x20\0\0\0\x03select \"x from secret\"".to_vec(),
                Some("SELECT"),
            ),
            (
                b"\x20\0\0\0\x03\0\x01delete from `jobs`".to_vec(),
                Some("DELETE FROM jobs"),
            ),
            (b"\x17\x03\x03\0\x10".to_vec(), None),
            (Vec::new(), None),
        ] {
            assert_eq!(Labeller::default().label(&request).as_deref(), label);
        }
    }

    #[test]
    fn prepared_statement_keeps_its_label() {
        let mut labeller = Labeller::default();
        let (begin, bind) = (message(b'Q', "BEGIN\0"), message(b'B', "\0s1\0secret"));
        let parse = message(b'P', "s1\0insert into inbox values ($1)\0");
        assert_eq!(labeller.label(&bind), None);
        for (request, label) in [
            ([parse, bind.clone()], "INSERT INTO inbox"),
            ([begin, bind], "BEGIN; INSERT INTO inbox"),
        ] {
            assert_eq!(labeller.label(&request.concat()).unwrap(), label);
        }
    }
}
