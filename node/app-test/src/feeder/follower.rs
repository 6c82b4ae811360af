//! Learns where --feed has put each id, so that a commit can be compared with the output of the records that it passes.

use seedlog_server::client::{Client, Result};

use super::{
    super::{
        args::Topics,
        history::{Id, Partition},
    },
    Load,
};

/// Reads the input topics until it is dropped. Returns at once if there are none.
pub(super) async fn follow(client: Client, topics: Topics, load: Load) -> Result<()> {
    if topics.is_empty() {
        return Ok(());
    }
    let (admin, mut partitions) = (client.admin()?, Vec::new());
    for topic in &topics {
        let indexes = admin.end_offsets(topic).await?.into_keys();
        partitions.extend(indexes.map(|index| (topic.as_str(), index)));
    }

    let client = client.with("auto.offset.reset", "earliest");
    let mut consumer = client.assign(None, &partitions).await?;
    loop {
        let message = consumer.recv().await?;
        let mut fields = message.value.iter().chain(&message.key);
        if let Some(id) = fields.find_map(|it| Id::all_in(it).next()) {
            let partition = Partition {
                topic: message.topic.as_str().into(),
                index: message.partition,
            };
            load.on_stored(id, partition, message.offset);
        }
    }
}
