//! Rewrites the RE2 syntax that the regex parser lacks or reads differently.

/// A byte that no UTF-8 text contains.
pub(super) const NOTHING: &str = r"\xff";

pub(super) fn translate(mut regex: &str) -> String {
    let mut out = String::new();
    let mut in_class = false;
    while let Some(first) = regex.chars().next() {
        let through = |end: &str| regex.find(end).map(|at| at + end.len());
        // The length of a token that is copied as it is.
        let len = match first {
            '\\' => {
                regex = escape(regex, &mut out);
                continue;
            }
            '[' if !in_class => {
                in_class = true;
                ["[^]", "[]"]
                    .iter()
                    .find(|it| regex.starts_with(**it))
                    .map_or(1, |it| it.len())
            }
            '[' if regex.starts_with("[:") => through(":]").unwrap_or(regex.len()),
            ']' => {
                in_class = false;
                1
            }
            '-' if in_class && regex.starts_with("-]") => {
                out.push('\\');
                1
            }
            '{' if is_repetition(regex) => 1,
            '[' | '{' | '&' | '~' => {
                out.push('\\');
                1
            }
            _ if in_class && !first.is_ascii() => {
                out.push_str(NOTHING);
                regex = &regex[first.len_utf8()..];
                continue;
            }
            _ => first.len_utf8(),
        };
        out.push_str(&regex[..len]);
        regex = &regex[len..];
    }
    out
}

/// RE2 reads any other brace as a literal.
fn is_repetition(regex: &str) -> bool {
    let rest = regex[1..].strip_prefix(|it: char| it.is_ascii_digit());
    rest.is_some_and(|rest| {
        rest.trim_start_matches(|it: char| it.is_ascii_digit() || it == ',')
            .starts_with('}')
    })
}

/// Rewrites the escape at the start of `regex`, and returns the rest.
fn escape<'regex>(regex: &'regex str, out: &mut String) -> &'regex str {
    let (pair, mut rest) = regex.split_at(regex.ceil_char_boundary(2));
    match pair {
        r"\Q" => {
            let literal;
            (literal, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            out.extend(literal.bytes().map(|byte| format!(r"\x{byte:02x}")));
        }
        r"\p" | r"\P" | r"\x" if rest.starts_with('{') => {
            let Some((name, after)) = rest[1..].split_once('}') else {
                out.push_str(regex);
                return "";
            };
            match pair {
                r"\x" if u32::from_str_radix(name, 16).is_ok_and(|it| it > 0x7f) => {
                    out.push_str(NOTHING)
                }
                r"\x" => out.push_str(&regex[..regex.len() - after.len()]),
                _ => push_class(
                    out,
                    name.trim_start_matches('^'),
                    (pair == r"\P") != name.starts_with('^'),
                ),
            }
            rest = after;
        }
        r"\p" | r"\P" if rest.starts_with(char::is_uppercase) => {
            let name;
            (name, rest) = rest.split_at(rest.ceil_char_boundary(1));
            push_class(out, name, pair == r"\P");
        }
        r"\0" | r"\1"
            if let Some(Ok(byte)) = regex.get(1..4).map(|it| u8::from_str_radix(it, 8)) =>
        {
            out.push_str(&format!(r"\x{byte:02x}"));
            rest = &regex[4..];
        }
        r"\<" | r"\>" => out.push_str(&pair[1..]),
        // In `[\w-.]` RE2 reads the dash as a literal, where the parser expects a range.
        r"\w" | r"\d" | r"\s" | r"\W" | r"\D" | r"\S"
            if rest.starts_with('-') && !rest.starts_with("-]") =>
        {
            out.extend([pair, r"\"])
        }
        _ => out.push_str(pair),
    }
    rest
}

/// Appends a Unicode class, restricted to the characters of topic names.
fn push_class(out: &mut String, name: &str, is_negated: bool) {
    let members = match name {
        "Any" => r"\x00-\xff",
        "L" | "Latin" => "A-Za-z",
        "Lu" => "A-Z",
        "Ll" => "a-z",
        "N" | "Nd" => "0-9",
        "Common" => r"0-9._\-",
        "P" => r"._\-",
        "Pc" => "_",
        "Pd" => r"\-",
        "Po" => ".",
        "Arabic" | "Cyrillic" | "Devanagari" | "Greek" | "Han" | "Hangul" | "Hebrew"
        | "Hiragana" | "Katakana" | "Thai" => NOTHING,
        _ if name.len() <= 2 && name.starts_with(['C', 'L', 'M', 'N', 'P', 'S', 'Z']) => NOTHING,
        // The parser rejects it.
        _ => return out.extend([r"\p{", name, "}"]),
    };
    out.extend([if is_negated { "[^" } else { "[" }, members, "]"]);
}
