//! An async Kafka client that runs on real sockets and in Seedlog's simulator.
//!
//! An application takes a [`Client`] and uses it for Kafka, timers and tasks. `seedlog::client::connect` makes one for a real cluster,
//! and the test kit makes one for a simulated cluster. Retries, batching and group membership are those of [`seedlog_wire::client`].
//!
//! ```
//! use seedlog_client::{Client, Record, Result};
//!
//! async fn shout(client: Client) -> Result<()> {
//!     let producer = client.producer()?;
//!     let mut consumer = client.consumer("shouters", &["words"])?;
//!     loop {
//!         let message = consumer.recv().await?;
//!         producer.send(Record::new("shouts", message.text().to_uppercase())).await?;
//!         consumer.commit([&message]).await?;
//!     }
//! }
//! ```

mod admin;
mod client;
mod consumer;
mod error;
mod producer;
mod reader;
mod record;
pub mod runtime;
mod session;
mod settings;
mod transaction;

pub use admin::{Admin, Topic};
pub use client::Client;
pub use consumer::{Consumer, ConsumerEvent};
pub use error::{Error, Result};
pub use producer::Producer;
pub use record::{Delivery, Message, Record};
pub use seedlog_wire::{
    client::StartAt, ids::TopicPartition, protocol::ErrorCode, time::Timestamp,
};
pub use transaction::{Transaction, TransactionalProducer};
