//! The values of the built-in input: --template, encoded with --schema.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use super::{TestArgs, history::Id};
use crate::{
    cli::schema::Encoder,
    client::schemas::{RegistryClient, RegistrySettings},
    embedded::Cluster,
};

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub(super) struct Template {
    text: String,
    /// By input topic.
    encoders: BTreeMap<String, Arc<Encoder>>,
}

impl Template {
    /// Waits for the registry, if there is one, and registers the schema for each input topic.
    pub(super) fn prepare(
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

    pub(super) fn value(&self, topic: &str, id: Id) -> Result<Vec<u8>, String> {
        let text = self.text.replace("{id}", &id.to_string());
        match self.encoders.get(topic) {
            Some(encoder) => encoder
                .encode(text.as_bytes())
                .map_err(|error| format!("--template: {error}")),
            None => Ok(text.into_bytes()),
        }
    }

    pub(super) const fn text_bytes(&self) -> usize {
        self.text.len()
    }
}
