//! Commands to the balancer, and its report. Kafka has no such API, and ignores them.

#[doc(inline)]
pub use super::private::balancing::{BalanceCommand, BalanceReport, PlannedMove};
