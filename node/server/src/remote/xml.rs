//! Reads the XML of S3 and STS by local names, since servers differ in their namespaces and optional elements.

use xmlparser::{ElementEnd, Reference, Stream, Token, Tokenizer};

/// Each element stores its path, so this bounds the memory of a deeply nested response.
const PATH_BYTES_MAX: usize = 128;

/// The path and text of each element, such as `/Error/Code` and `SlowDown`.
#[derive(Default)]
pub(super) struct Document(Vec<(String, String)>);

impl Document {
    /// Returns `None` if the document is malformed or incomplete.
    pub(super) fn parse(xml: &str) -> Option<Self> {
        let (mut elements, mut path, mut content) = (Vec::new(), String::new(), String::new());
        // S3 sends spaces to keep the connection of a slow copy open.
        for token in Tokenizer::from(xml.trim_start()) {
            match token.ok()? {
                Token::ElementStart { local, .. } => {
                    path.extend(["/", local.as_str()]);
                    content.clear();
                    if path.len() > PATH_BYTES_MAX {
                        return None;
                    }
                }
                Token::Text { text } => unescape(text.as_str(), &mut content)?,
                Token::Cdata { text, .. } => content.push_str(text.as_str()),
                Token::ElementEnd { end, .. } if end != ElementEnd::Open => {
                    let (parent, name) = path.rsplit_once('/')?;
                    if matches!(end, ElementEnd::Close(_, local) if local.as_str() != name) {
                        return None;
                    }
                    elements.push((path.clone(), std::mem::take(&mut content)));
                    path.truncate(parent.len());
                }
                _ => {}
            }
        }
        path.is_empty().then_some(Self(elements))
    }

    /// Returns the texts of the elements whose path ends with `suffix`.
    pub(super) fn all(&self, suffix: &'static str) -> impl Iterator<Item = &str> {
        let matches = self.0.iter().filter(move |it| it.0.ends_with(suffix));
        matches.map(|(_, text)| text.as_str())
    }

    pub(super) fn has(&self, suffix: &'static str) -> bool {
        self.all(suffix).next().is_some()
    }

    /// Returns the first text that is not blank.
    pub(super) fn text(&self, suffix: &'static str) -> Option<&str> {
        self.all(suffix).map(str::trim).find(|it| !it.is_empty())
    }
}

fn unescape(text: &str, out: &mut String) -> Option<()> {
    let mut stream = Stream::from(text);
    loop {
        out.push_str(stream.consume_bytes(|_, byte| byte != b'&').as_str());
        if stream.at_end() {
            return Some(());
        }
        match stream.consume_reference().ok()? {
            Reference::Char(character) => out.push(character),
            Reference::Entity(_) => return None,
        }
    }
}
