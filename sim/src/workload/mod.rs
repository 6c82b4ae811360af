//! Clients that produce and consume over the wire, and record their requests and responses.
//!
//! They share only the wire crate with the code under test, retry as Kafka's clients do, and never reuse a value. The exception is
//! `shipped`, which tests Seedlog's own client state machines.

mod admin;
mod admin_command;
mod audit;
mod drain;
mod idempotent;
mod member;
mod operator;
mod producer;
mod reader;
mod recreation;
mod router;
mod session;
mod setup;
mod shipped;
mod wire;

pub(crate) use self::admin::configure_topic;
pub(crate) use admin_command::AdminCommand;
pub(crate) use audit::transactions::{final_read, processor};
pub(crate) use audit::{AuditPlan, PREFIX as AUDIT_PREFIX};
pub(crate) use audit::{linking, schemas, share, tenant};
pub use drain::Drain;
pub(crate) use idempotent::IdempotentProducer;
pub(crate) use member::Member;
pub use operator::Operator;
pub use producer::{Producer, ProducerProfile};
pub(crate) use reader::{Reader, ReaderProfile};
pub use recreation::Recreation;
pub use setup::{SetUp, TopicPlan};
#[cfg(all(feature = "madsim", madsim))]
pub(crate) use shipped::bridge::{Bridge, Condition};
pub(crate) use shipped::{ShippedConsumer, ShippedProcessor, ShippedProducer};
pub(crate) use wire::CLIENT_ID;
pub use wire::Target;
