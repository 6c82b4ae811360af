//! The values of the built-in input: --template, encoded with --schema.

use std::{collections::BTreeMap, ops::RangeInclusive, str::FromStr, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use seedlog_commands::schema::Encoder;
use seedlog_server::{
    client::schemas::{RegistryClient, RegistrySettings},
    embedded::Cluster,
};

use super::{TestArgs, history::Id};

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub(crate) struct Template {
    text: Text,
    /// By input topic.
    encoders: BTreeMap<String, Arc<Encoder>>,
}

impl Template {
    /// Waits for the registry, if there is one, and registers the schema for each input topic.
    pub(crate) fn prepare(
        args: &TestArgs,
        cluster: &Cluster,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let workload = &args.workload;
        let mut template = Self {
            text: workload.template.clone(),
            encoders: BTreeMap::new(),
        };
        // The client blocks the proxy's thread, so it connects to the brokers.
        let Some(urls) = cluster.schema_registry_url() else {
            return Ok(template);
        };
        let client = RegistryClient::new(&urls, &RegistrySettings::default(), REGISTRY_TIMEOUT)?;
        // The application is not to blame for a registry that does not work.
        client.subjects()?;
        let Some(source) = &workload.schema else {
            return Ok(template);
        };
        for topic in workload.input_topics() {
            let encoder = Encoder::new(&client, source, &topic, workload.message.clone())?;
            template.encoders.insert(topic.clone(), Arc::new(encoder));
            // All three formats store a string as its UTF-8 bytes, where the judge finds the id without the schema.
            if Id::all_in(&template.value(&topic, Id(1))?).next().is_none() {
                return Err("--template must have {id} in a string field of the schema".into());
            }
        }
        Ok(template)
    }

    pub(crate) fn value(&self, topic: &str, id: Id) -> Result<Vec<u8>, String> {
        let text = self.text.fill(id);
        match self.encoders.get(topic) {
            Some(encoder) => encoder
                .encode(text.as_bytes())
                .map_err(|error| format!("--template: {error}")),
            None => Ok(text.into_bytes()),
        }
    }

    pub(crate) const fn text_bytes(&self) -> usize {
        self.text.bytes
    }
}

/// A text with placeholders. Any other brace is itself, as in JSON.
#[derive(Clone, Debug, Default)]
pub(crate) struct Text {
    parts: Vec<Part>,
    bytes: usize,
}

#[derive(Clone, Debug)]
enum Part {
    Literal(String),
    Id,
    Int(RangeInclusive<i64>),
    OneOf(Vec<String>),
}

impl Text {
    /// An id always gets the same values, so that its duplicates are equal.
    fn fill(&self, id: Id) -> String {
        let mut rng = ChaCha8Rng::seed_from_u64(id.0.into());
        let fill = |part: &Part| match part {
            Part::Literal(text) => text.clone(),
            Part::Id => id.to_string(),
            Part::Int(range) => rng.random_range(range.clone()).to_string(),
            Part::OneOf(texts) => texts[rng.random_range(0..texts.len())].clone(),
        };
        self.parts.iter().map(fill).collect()
    }
}

impl FromStr for Text {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut pieces = text.split('{');
        let mut parts = vec![Part::Literal(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            match placeholder(piece)? {
                Some((part, rest)) => parts.extend([part, Part::Literal(rest.to_owned())]),
                None => parts.push(Part::Literal(format!("{{{piece}"))),
            }
        }
        if !parts.iter().any(|it| matches!(it, Part::Id)) {
            return Err(r#"expected a text that contains {id}, such as '{"order":"{id}"}'"#);
        }
        Ok(Self {
            parts,
            bytes: text.len(),
        })
    }
}

/// Takes the text after an opening brace. Returns its placeholder and the rest, if it starts with one.
fn placeholder(piece: &str) -> Result<Option<(Part, &str)>, &'static str> {
    let Some((inside, rest)) = piece.split_once('}') else {
        if piece.starts_with("one-of:") {
            return Err("expected texts without braces, such as {one-of:a|b}");
        }
        return Ok(None);
    };
    let part = match inside.split_once(':') {
        None if inside == "id" => Part::Id,
        Some(("one-of", texts)) => Part::OneOf(texts.split('|').map(str::to_owned).collect()),
        Some(("int", bounds))
            if bounds.contains("..") || bounds.trim_start_matches('-').contains('-') =>
        {
            let range = bounds
                .split_once("..")
                .and_then(|(low, high)| Some(low.parse().ok()?..=high.parse().ok()?));
            Part::Int(
                range
                    .filter(|it| !it.is_empty())
                    .ok_or("expected the lowest and the highest number, such as {int:1..100}")?,
            )
        }
        _ => return Ok(None),
    };
    Ok(Some((part, rest)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn values_vary_with_the_id_and_other_braces_stay() {
        let text: Text = r#"{"a":{"id":"{id}"},"n":{int:-1..1},"c":"{one-of:x|y}",{int:7}}"#
            .parse()
            .unwrap();
        let ends = BTreeSet::from_iter((1..100).map(|id| {
            let value = text.fill(Id(id));
            assert_eq!(value, text.fill(Id(id)));
            value
                .strip_prefix(&format!(r#"{{"a":{{"id":"{}"}},"#, Id(id)))
                .unwrap()
                .to_owned()
        }));
        assert!(
            ends.len() == 6 && ends.contains(r#""n":-1,"c":"y",{int:7}}"#),
            "{ends:?}"
        );
        assert!(
            [
                "{int:1..9}",
                "{id}{int:9..1}",
                "{id}{int:a..b}",
                "{id}{int:1-9}",
                "{id}{one-of:{a}|b}"
            ]
            .iter()
            .all(|it| it.parse::<Text>().is_err())
        );
    }
}
