//! Seedlog in a Rust program: a Kafka [`client`] and, with the default feature `server`, an `embedded` cluster and its `faults`.

/// An async client for Seedlog and Kafka, on tokio. Start at [`connect`](client::connect).
pub mod client {
    #[doc(inline)]
    pub use seedlog_net::client::{
        Admin, Client, ClientSecurity, Consumer, ConsumerEvent, Delivery, Error, ErrorCode,
        Message, Producer, Record, Result, SecurityError, StartAt, Timestamp, Topic,
        TopicPartition, Transaction, TransactionalProducer, connect, connect_with,
    };
}

#[cfg(feature = "server")]
#[doc(inline)]
pub use seedlog_server::{embedded, faults};
