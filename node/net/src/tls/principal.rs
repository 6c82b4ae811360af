//! From a client certificate to a principal: its subject as Java prints it (RFC 2253), then `ssl.principal.mapping.rules`.

use regex_lite::Regex;
use x509_parser::{
    asn1_rs::{Tag, ToDer},
    parse_x509_certificate,
    x509::{AttributeTypeAndValue, RelativeDistinguishedName},
};

const RULE: &str = r"^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)";

/// The first matching rule decides. `None` is `DEFAULT`, which keeps the subject.
#[derive(Debug)]
pub struct PrincipalMapper(Vec<Option<Mapping>>);

#[derive(Debug)]
struct Mapping {
    whole: Regex,
    pattern: Regex,
    replacement: String,
    convert_case: fn(&str) -> String,
}

impl PrincipalMapper {
    pub fn parse(mut text: &str) -> Result<Self, String> {
        let compile = |pattern: &str| {
            Regex::new(pattern).map_err(|error| format!("pattern {pattern}: {error}"))
        };
        let (syntax, mut rules) = (compile(RULE)?, Vec::new());
        loop {
            text = text.trim_start_matches(|next: char| next == ',' || next.is_whitespace());
            if text.is_empty() && !rules.is_empty() {
                return Ok(Self(rules));
            }
            let parts = syntax.captures(text).ok_or_else(|| {
                format!("expected DEFAULT or RULE:PATTERN/REPLACEMENT/[L|U] at {text:?}")
            })?;
            text = &text[parts[0].len()..];
            if parts.get(1).is_none() {
                rules.push(None);
                continue;
            }
            let pattern = compile(&parts[1])?;
            rules.push(Some(Mapping {
                whole: compile(&format!("^(?:{})$", &parts[1]))?,
                replacement: replacement(&parts[2], pattern.captures_len()),
                pattern,
                convert_case: match &parts[3] {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            }));
        }
    }

    pub fn principal(&self, certificate: &[u8]) -> Result<String, String> {
        let subject =
            subject(certificate).ok_or("the subject of the client certificate is unreadable")?;
        self.apply(&subject)
            .ok_or_else(|| format!("no rule of ssl.principal.mapping.rules matches {subject}"))
    }

    fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            None => Some(subject.to_owned()),
            Some(rule) => rule.whole.is_match(subject).then(|| {
                (rule.convert_case)(&rule.pattern.replace_all(subject, &rule.replacement))
            }),
        })
    }
}

/// Translates Java's replacement syntax, where `$1x` is group 1 and a backslash escapes. A missing group is literal text.
fn replacement(java: &str, groups: usize) -> String {
    let (mut chars, mut text) = (java.chars().peekable(), String::new());
    while let Some(next) = chars.next() {
        match next {
            '\\' if chars.next_if_eq(&'$').is_some() => text += "$$",
            '\\' => text.extend(chars.next()),
            '$' if chars.peek() != Some(&'{') => {
                let mut group = String::new();
                while let Some(digit) = chars.next_if(|digit| {
                    format!("{group}{digit}")
                        .parse()
                        .is_ok_and(|index: usize| index < groups)
                }) {
                    group.push(digit);
                }
                text += &if group.is_empty() {
                    "$$".to_owned()
                } else {
                    format!("${{{group}}}")
                };
            }
            other => text.push(other),
        }
    }
    text
}

pub(super) fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    let component = |name: &RelativeDistinguishedName<'_>| {
        Some(
            name.iter()
                .map(attribute)
                .collect::<Option<Vec<_>>>()?
                .join("+"),
        )
    };
    let mut components = certificate
        .subject()
        .iter_rdn()
        .map(component)
        .collect::<Option<Vec<_>>>()?;
    components.reverse();
    Some(components.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let keyword = match oid.as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        other => other,
    };
    let value = attribute.attr_value();
    let is_text = [
        Tag::Utf8String,
        Tag::PrintableString,
        Tag::Ia5String,
        Tag::T61String,
    ]
    .contains(&value.tag());
    if let Ok(text) = str::from_utf8(value.data)
        && is_text
        && keyword != oid
    {
        return Some(format!("{keyword}={}", escape(text)));
    }
    let hex: String = value
        .to_der_vec()
        .ok()?
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    Some(format!("{keyword}=#{hex}"))
}

/// Keeps a value from posing as further attributes.
fn escape(value: &str) -> String {
    let inner = value.len() - value.trim_start_matches([' ', '\r']).len()
        ..value.trim_end_matches([' ', '\r']).len();
    let escaped = value.char_indices().map(|(index, next)| match next {
        '\0' => r"\00".to_owned(),
        _ if ",=+<>#;\"\\".contains(next) || !inner.contains(&index) => format!("\\{next}"),
        _ => next.to_string(),
    });
    escaped.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_decides() {
        let rules =
            r"RULE:^CN=(.*?),OU=Apps.*$/$1/L, RULE:CN=(\w+),O=(\w+)/$1_x@$2\/$3/U,RULE:O=a\/b/\$1/";
        let strict = PrincipalMapper::parse(rules).unwrap();
        assert_eq!(strict.apply("CN=Billing,OU=Apps,C=DE").unwrap(), "billing");
        assert_eq!(strict.apply("CN=a,O=b").unwrap(), "A_X@B/$3");
        assert_eq!(strict.apply("O=a/b").unwrap(), "$1");
        assert_eq!(strict.apply("CN=a,O=b,C=DE"), None);
        let lenient = PrincipalMapper::parse(&format!("{rules}, DEFAULT")).unwrap();
        assert_eq!(lenient.apply("CN=a,O=b,C=DE").unwrap(), "CN=a,O=b,C=DE");
        for invalid in [
            "",
            "default",
            "RULE:a/b",
            "RULE:a/b/X",
            "RULE:(/b/",
            "RULE:(?=a)/b/",
        ] {
            assert!(PrincipalMapper::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn subjects_are_printed_as_java_prints_them() {
        use rustls::pki_types::{CertificateDer, pem::PemObject};
        // The first line is the result of X500Principal.getName().
        let fixture = include_str!("subject.pem");
        let certificate = CertificateDer::from_pem_slice(fixture.as_bytes()).unwrap();
        assert_eq!(subject(&certificate).as_deref(), fixture.lines().next());
    }
}
